//! The data of a shard at one location, as its owner uses it.

use std::{fmt, sync::Arc};

use futures_util::{
    future::ready,
    stream::{self, BoxStream, StreamExt, TryStreamExt},
};
use leasehold_coordination::{Token, shards::ShardId};
use leasehold_core::{
    DeleteOptions, Entry, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Precondition,
    PutOptions, Result, StorageAdapter, Store, Version, safety::InternalFolder,
};

use crate::record::Location;

/// The namespace in the store of a host that contains the data of all shards.
pub(crate) const NAMESPACE: &str = InternalFolder::Shards.name();

/// The key that contains the fencing token of the current owner.
pub(crate) const OWNER: &str = "owner";

/// The key with the number of a location in the record of its shard.
pub(crate) const NUMBER: &str = "number";

/// The start of the keys that show since which number of the record a location is the active
/// location.
pub(crate) const HOME: &str = "home/";

/// The namespace of a location that contains the values.
pub(crate) const VALUES: &str = "data";

/// The number of attempts to write the fencing token of a new owner, or the number of an active
/// location.
const MAX_ATTEMPTS: u32 = 10;

/// The number of values that are copied or deleted at the same time.
pub(crate) const MAX_CONCURRENT_KEYS: usize = 32;

/// The data of a shard at one location.
///
/// The key `owner` contains the fencing token of the current owner. Each call reads it afterwards:
/// if there is a newer owner, it may have copied the data before the call changed it. So the call
/// fails, and the outcome of a write is unknown. This does not depend on clocks.
pub(crate) struct OwnedData {
    pub(crate) location: Location,
    /// The whole store of the host.
    pub(crate) host: Store,
    store: Store,
    pub(crate) values: Arc<dyn StorageAdapter>,
    /// The version of the key `owner` while this owner is the current one.
    owner: Version,
    /// The prefix of all versions that callers see. It keeps those of different locations apart.
    tag: String,
}

impl OwnedData {
    /// Creates an empty location in the store of its host.
    pub(crate) async fn create(
        host: &Store,
        shard: ShardId,
        location: Location,
        token: Token,
    ) -> Result<Self> {
        let data = Self::open(host, shard, location, token, true).await?;
        data.ok_or_else(|| Error::new(ErrorKind::Unexpected, "the location was deleted while it was created"))
    }

    /// Takes over the data that an earlier owner left. From then on, calls of that owner fail.
    ///
    /// Returns `None` if the data does not exist.
    pub(crate) async fn take_over(
        host: &Store,
        shard: ShardId,
        location: Location,
        token: Token,
    ) -> Result<Option<Self>> {
        Self::open(host, shard, location, token, false).await
    }

    async fn open(
        host: &Store,
        shard: ShardId,
        location: Location,
        token: Token,
        can_create: bool,
    ) -> Result<Option<Self>> {
        let store = host.namespace(location_name(shard, &location))?;
        let Some(owner) = write_owner(&store, token, can_create).await? else { return Ok(None) };
        let values = store.namespace(VALUES)?.adapter().clone();
        let tag = format!("{}:", location.id);
        Ok(Some(Self { location, host: host.clone(), store, values, owner, tag }))
    }

    /// Stores the number of the location, before the record of the shard names it.
    pub(crate) async fn set_number(&self, number: u64) -> Result<()> {
        self.store.put(NUMBER, number.to_string()).await.map(drop)
    }

    /// Stores that the record with this number has made the location the active location. Call this
    /// before the first write.
    ///
    /// The number is in the key, so that a late write of a former owner cannot lower it.
    pub(crate) async fn mark_as_home(&self, number: u64) -> Result<()> {
        let write = async || {
            self.store.put(format!("{HOME}{number}"), "").await?;
            self.store.flush().await
        };
        for _ in 1..MAX_ATTEMPTS {
            match write().await {
                Err(error) if error.is_transient() => {}
                result => return result,
            }
        }
        write().await
    }

    /// Checks that there is no newer owner.
    pub(crate) async fn confirm(&self) -> Result<()> {
        match self.is_current().await? {
            Some(true) => Ok(()),
            _ => Err(self.newer_owner()),
        }
    }

    /// Works like [`confirm`](Self::confirm) for a location that its host can have lost.
    pub(crate) async fn confirm_exists(&self) -> Result<()> {
        match self.is_current().await? {
            Some(true) => Ok(()),
            Some(false) => Err(self.newer_owner()),
            None => {
                let message = "the copy of the shard was deleted";
                Err(Error::new(ErrorKind::Corrupt, message).with_store(&self.store))
            }
        }
    }

    /// Returns whether this owner is the last one, or `None` if the location was deleted.
    async fn is_current(&self) -> Result<Option<bool>> {
        Ok(self.store.head(OWNER).await?.map(|owner| owner.version == self.owner))
    }

    fn newer_owner(&self) -> Error {
        let message = "another node owns the shard now; stop the work that depends on it";
        Error::new(ErrorKind::Fenced, message).with_store(&self.store)
    }

    /// Returns a version as callers see it.
    pub(crate) fn visible(&self, version: &Version) -> Version {
        Version::new(format!("{}{version}", self.tag))
    }

    /// Returns the stored version, or `None` if `visible` comes from another location.
    pub(crate) fn stored(&self, visible: &Version) -> Option<Version> {
        visible.as_str().strip_prefix(&*self.tag).map(Version::new)
    }

    /// Returns the condition with the stored version.
    ///
    /// # Errors
    /// Returns `Conflict` if the version comes from another location.
    pub(crate) fn condition(&self, precondition: Precondition) -> Result<Precondition> {
        let Precondition::Matches(visible) = precondition else { return Ok(precondition) };
        let stored = self.stored(&visible).map(Precondition::Matches);
        stored.ok_or_else(|| Error::conflict("the shard has moved; read the value again"))
    }

    /// Lists the values. Fails at the end if there is a newer owner.
    pub(crate) fn list(self: Arc<Self>, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let entries = self.values.list(options);
        let data = self.clone();
        let entries = entries.map_ok(move |mut entry| {
            entry.metadata.version = data.visible(&entry.metadata.version);
            entry
        });
        let confirm = stream::once(async move { self.confirm().await });
        entries.chain(confirm.filter_map(|confirmed| ready(confirmed.err().map(Err)))).boxed()
    }

    /// Copies the current value of `key` to another location, and returns its size in bytes.
    pub(crate) async fn copy_key(&self, key: &Key, target: &Self) -> Result<u64> {
        let GetResult::Found(object) = self.values.get(key, GetOptions::default()).await? else {
            target.values.delete(key, DeleteOptions::default()).await?;
            return Ok(0);
        };
        let size = object.metadata.size;
        let options = PutOptions::default().attributes(object.metadata.attributes);
        target.values.put(key, object.body, options).await?;
        Ok(size)
    }
}

impl fmt::Debug for OwnedData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "OwnedData({})", self.store)
    }
}

/// Returns the namespace of a location in the store of its host.
pub(crate) fn location_name(shard: ShardId, location: &Location) -> String {
    format!("{NAMESPACE}/{}", location_folder(shard, location))
}

/// Returns the namespace of a location below [`NAMESPACE`].
pub(crate) fn location_folder(shard: ShardId, Location { token, id, .. }: &Location) -> String {
    format!("{shard}/{token}-{id}")
}

/// Writes the fencing token of a new owner, and returns the version of the key.
///
/// Returns `None` if the location does not exist and may not be created.
async fn write_owner(location: &Store, token: Token, can_create: bool) -> Result<Option<Version>> {
    let mut last_error = None;
    for _ in 0..MAX_ATTEMPTS {
        let condition = match location.get(OWNER).await? {
            None if can_create => Precondition::Absent,
            None => return Ok(None),
            Some(stored) => {
                let version = stored.version().clone();
                let current = stored.json::<Token>().await?;
                if current == token {
                    return Ok(Some(version));
                }
                if current > token {
                    let message = format!("a node with fencing token {current} owns the shard now");
                    return Err(Error::new(ErrorKind::Fenced, message).with_store(location));
                }
                Precondition::Matches(version)
            }
        };
        match location.put(OWNER, token.to_string()).precondition(condition).await {
            Ok(version) => return Ok(Some(version)),
            // The next read shows the outcome.
            Err(error) if error.is_conflict() || error.is_indeterminate() => last_error = Some(error),
            Err(error) => return Err(error),
        }
    }
    Err(last_error.unwrap_or_else(|| Error::conflict("other nodes took over the shard during each attempt")))
}
