//! The two records that show whether a store was copied.

use std::time::SystemTime;

use super::InternalFolder;
use crate::{Attributes, Bytes, Capability, Error, Metadata, Result, Store, store_url::StoreUrl};

/// The name of the value whose version is recorded.
const WITNESS: &str = "origin";
/// The name of the record with that version.
const VERSION: &str = "origin-version";
/// The attribute of that record with the inode of a store that is a file or a directory.
const INODE: &str = "inode";
/// The attribute of that record with the name of the store.
const NAME: &str = "store";
/// The attribute of that record with the name of the store from which an adopted one was copied.
const PARENT: &str = "parent";
/// The attribute of that record with the time of the witness in a bucket, in seconds since 1970.
const WRITTEN: &str = "written";
/// The length of the longest recorded name. Combined stores need space for their own attributes.
const MAX_NAME_BYTES: usize = 256;
/// The length of the text that an adoption writes into the witness.
const TOKEN_BYTES: u64 = 32;

/// The records in one folder that distinguish a store from its clones.
///
/// A clone has the same content as its original. But in a directory, and wherever values are copied
/// one by one, a copied value has another version. So the store has one value that never changes,
/// the witness, and another one with its version. A copied database file keeps its versions, and so
/// do hard links. So that record also has the inode of the file or the directory. A copied bucket
/// is recognised by another URL together with another time of the witness.
///
/// Any other clone that keeps versions looks like the original. Examples are an image of a disk, a
/// dump of a database server, and a bucket that was copied without attributes.
#[derive(Clone, Debug)]
pub struct Origin {
    store: Store,
    folder: String,
}

/// The result of a comparison of the two records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Descent {
    /// The store has no record, so it becomes the original at its first use.
    Unrecorded,
    /// The token is random after an adoption, and empty before the first one.
    Original {
        token: String,
    },
    Copy,
}

impl Origin {
    /// Returns the records whose keys start with `folder`.
    pub fn new(store: &Store, folder: impl Into<String>) -> Self {
        Self { store: store.clone(), folder: folder.into() }
    }

    /// Returns the folder of `key` if it is one of the two records, and `None` for any other key.
    ///
    /// Work that rewrites or moves these keys makes the store a clone. If it was the original
    /// before, the work must call [`record`](Self::record) afterwards.
    pub fn folder_of(key: &str) -> Option<&str> {
        let folder = key.strip_suffix(WITNESS).or_else(|| key.strip_suffix(VERSION))?;
        (folder.ends_with('/') && InternalFolder::of(key).is_some()).then_some(folder)
    }

    /// Returns `true` if the store was copied after the records were written.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn is_copy(&self) -> Result<bool> {
        Ok(self.read().await? == Descent::Copy)
    }

    /// Records that the store is the original, also if it is a clone.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn record(&self) -> Result<()> {
        self.write(self.attribute(PARENT).await.unwrap_or_default()).await
    }

    /// Makes the store count as a clone until the next [`record`](Self::record).
    ///
    /// # Errors
    /// The error of the store.
    pub async fn revoke(&self) -> Result<()> {
        self.store.delete(self.key(WITNESS)).await?;
        self.store.flush().await
    }

    /// Works like [`record`](Self::record), for a store that was copied from `parent`.
    pub(super) async fn write(&self, parent: Option<String>) -> Result<()> {
        let (version, location) = self.describe(parent).await?;
        self.store.put(self.key(VERSION), version).attributes(location).await?;
        self.store.flush().await
    }

    pub(super) async fn read(&self) -> Result<Descent> {
        let Some(recorded) = self.store.get(self.key(VERSION)).await? else { return Ok(Descent::Unrecorded) };
        let inodes = recorded.metadata.attributes.get(INODE).zip(self.store.capabilities().inode());
        if inodes.is_some_and(|(recorded, own)| recorded != own.to_string()) {
            return Ok(Descent::Copy);
        }
        let location = recorded.metadata.attributes.clone();
        let recorded = recorded.bytes().await?;
        let witness = self.store.get(self.key(WITNESS)).await?;
        let Some(witness) = witness.filter(|witness| witness.version().as_str().as_bytes() == recorded)
        else {
            return Ok(Descent::Copy);
        };
        // One bucket can have several URLs, so the name alone proves nothing.
        let times = location.get(WRITTEN).zip(self.time_in_bucket(&witness.metadata));
        if times.is_some_and(|(recorded, own)| recorded != own)
            && location.get(NAME).is_some_and(|name| name != self.store.to_string())
        {
            return Ok(Descent::Copy);
        }
        let token = if witness.metadata.size == TOKEN_BYTES { witness.text().await? } else { String::new() };
        Ok(Descent::Original { token })
    }

    /// Works like [`record`](Self::record), but leaves existing records as they are.
    pub(super) async fn record_if_absent(&self) -> Result<()> {
        let (version, location) = self.describe(None).await?;
        match self.store.put(self.key(VERSION), version).attributes(location).if_absent().await {
            Err(error) if !error.is_conflict() => Err(error),
            _ => self.store.flush().await,
        }
    }

    /// Works like [`record`](Self::record), with a new token that no other clone has.
    pub(super) async fn renew(&self) -> Result<()> {
        // An adoption also replaces records that cannot be read.
        let parent = self.name_of_original().await.unwrap_or_default();
        self.store.put(self.key(WITNESS), self.store.environment().random_id()).await?;
        self.write(parent).await
    }

    pub(super) async fn name_of_original(&self) -> Result<Option<String>> {
        let Some(Metadata { mut attributes, .. }) = self.store.head(self.key(VERSION)).await? else {
            return Ok(None);
        };
        let (name, parent) = (attributes.remove(NAME), attributes.remove(PARENT));
        // Most stores have their recorded name. This saves each start of a process two requests.
        if parent.is_none() && name == Some(self.store.to_string()) {
            return Ok(None);
        }
        Ok(if self.is_copy().await? { name } else { parent })
    }

    pub(super) async fn follow_rename(&self) -> Result<()> {
        let name = self.store.to_string();
        // Only a local store can be renamed. Its name on a server must not replace its path.
        if !matches!(StoreUrl(&name).scheme(), Some("fs" | "sqlite")) {
            return Ok(());
        }
        let Some(record) = self.store.get(self.key(VERSION)).await? else { return Ok(()) };
        let Metadata { mut attributes, version, .. } = record.metadata;
        if attributes.get(NAME).is_none_or(|recorded| recorded == name) || self.is_copy().await? {
            return Ok(());
        }
        let (_, location) = self.describe(attributes.remove(PARENT)).await?;
        self.store.put(self.key(VERSION), record.body).attributes(location).if_match(version).await?;
        self.store.flush().await
    }

    async fn attribute(&self, name: &str) -> Result<Option<String>> {
        let record = self.store.head(self.key(VERSION)).await?;
        Ok(record.and_then(|mut record| record.attributes.remove(name)))
    }

    /// Returns the attributes that say where the original is, as far as the store accepts them.
    fn location(&self, witness: &Metadata, parent: Option<String>) -> Attributes {
        let capabilities = self.store.capabilities();
        let inode = capabilities.inode().map(|inode| (INODE, inode.to_string()));
        let name = Some((NAME, self.store.to_string())).filter(|(_, name)| name.len() <= MAX_NAME_BYTES);
        let written = self.time_in_bucket(witness).map(|time| (WRITTEN, time));
        let parent = parent.map(|name| (PARENT, name));
        let mut attributes = Attributes::new();
        for (attribute, value) in [inode, name, written, parent].into_iter().flatten() {
            // A name that is not ASCII stays unknown.
            _ = attributes.insert(attribute, &value);
        }
        let is_accepted = capabilities.supports(Capability::Attributes)
            && attributes.bytes() <= capabilities.limits().max_attributes_bytes;
        if is_accepted { attributes } else { Attributes::new() }
    }

    /// Returns the time of the witness, if the store is a single bucket.
    fn time_in_bucket(&self, witness: &Metadata) -> Option<String> {
        // A combined store, whose name has several words, can move the witness.
        let is_bucket = !self.store.capabilities().supports(Capability::UniqueVersions)
            && !self.store.to_string().contains(' ');
        let time = witness.modified.filter(|_| is_bucket)?.duration_since(SystemTime::UNIX_EPOCH).ok()?;
        Some(time.as_secs().to_string())
    }

    /// Returns the content and the attributes of the record. Creates the witness if there is none.
    async fn describe(&self, parent: Option<String>) -> Result<(String, Attributes)> {
        let key = self.key(WITNESS);
        if self.store.head(&key).await?.is_none()
            && let Err(error) = self.store.put(&key, Bytes::new()).if_absent().await
            && !error.is_conflict()
        {
            return Err(error);
        }
        // A layer that delays writes knows the stored version only after this.
        self.store.flush().await?;
        let deleted = || Error::conflict(format!("{key:?} was deleted while it was created; retry"));
        let witness = self.store.head(&key).await?.ok_or_else(deleted)?;
        Ok((witness.version.as_str().to_owned(), self.location(&witness, parent)))
    }

    fn key(&self, name: &str) -> String {
        format!("{}{name}", self.folder)
    }
}
