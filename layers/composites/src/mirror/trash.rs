//! Lists and recovers the deleted or overwritten values in the trash of a replica.

use std::{sync::Arc, time::SystemTime};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{
    Attributes, Body, BoxStream, Error, Key, Metadata, Object, Precondition, PutOptions, Result, Version,
    safety::{InternalFolder, Trash, TrashedValue},
};

use super::replica::{Replica, source_attribute::Stored};

/// A value that was deleted or overwritten in a replica, without proof that a caller had replaced
/// it.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[doc(alias = "trash")]
pub struct KeptCopy {
    /// The name of this value in the trash. A key can have several.
    pub id: String,
    /// The key that the value had.
    pub key: Key,
    /// The size of the value in bytes.
    pub size: u64,
    /// The time at which the value was written in the primary, if that store records it.
    pub written: Option<SystemTime>,
    /// The time at which the value was deleted or overwritten in the replica.
    pub removed: SystemTime,
    /// The name of the store that keeps the value.
    pub copy: String,
    pub(crate) source: Arc<Replica>,
    trashed: TrashedValue,
    /// The version that the value had in the primary.
    version: Version,
}

impl KeptCopy {
    /// Returns the content of the value, and the attributes that it had in the primary.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the value is not in the
    /// trash any more.
    pub async fn read(&self) -> Result<(Body, Attributes)> {
        let Some(object) = self.source.link.trash().await?.get(&self.trashed).await? else {
            let message = format!("the value {} is not in the trash any more; list the trash again", self.id);
            return Err(Error::invalid_input(message));
        };
        let attributes = self.source.original(&object)?.attributes;
        Ok((object.body, attributes))
    }

    /// Returns `true` if [`recover`](super::MirrorStore::recover) would return `false`.
    ///
    /// # Errors
    /// The error of the primary.
    pub async fn is_refused(&self) -> Result<bool> {
        Ok(self.is_refused_by(self.source.primary.head(&self.key).await?.as_ref()))
    }

    /// Returns `true` if the value was replaced, and is kept only because the replica is contested.
    pub fn is_superseded(&self) -> bool {
        self.trashed.is_superseded()
    }

    fn is_refused_by(&self, current: Option<&Metadata>) -> bool {
        // A repair has kept the same write with other bytes. That is no older state.
        InternalFolder::is_coordination(&self.key) && current.is_some_and(|it| it.version != self.version)
    }
}

impl Replica {
    /// Lists the values in the trash, the oldest first.
    pub(crate) fn trash(self: Arc<Self>) -> BoxStream<'static, Result<KeptCopy>> {
        let list = async move {
            let values = self.link.trash().await?;
            let list = values.list();
            Ok::<_, Error>(list.try_filter_map(move |trashed| self.clone().describe(values.clone(), trashed)))
        };
        stream::once(list).try_flatten().boxed()
    }

    async fn describe(self: Arc<Self>, values: Trash, trashed: TrashedValue) -> Result<Option<KeptCopy>> {
        let Some(object) = values.get(&trashed).await? else { return Ok(None) };
        let Metadata { size, modified, version, .. } = self.original(&object)?;
        let (id, key, removed, copy) =
            (trashed.id.clone(), trashed.key.clone(), trashed.since, self.to_string());
        Ok(Some(KeptCopy { id, key, size, written: modified, removed, copy, source: self, trashed, version }))
    }

    /// Writes a value from the trash to the primary. Returns `false` if a record of coordination
    /// has its key.
    pub(crate) async fn recover(&self, value: &KeptCopy) -> Result<bool> {
        let key = &value.key;
        let current = self.primary.head(key).await?;
        if value.is_refused_by(current.as_ref()) {
            return Ok(false);
        }
        // The replica must have the current value, so that it can move it to the trash in turn.
        self.copy_key(key, None).await?;
        let (body, attributes) = value.read().await?;
        let condition =
            current.map_or(Precondition::Absent, |current| Precondition::Matches(current.version));
        let options = PutOptions::from(condition).attributes(attributes);
        self.primary.put(key, body, options).await?;
        self.primary.flush().await?;
        self.copy_key(key, None).await.map(|()| true)
    }

    /// Returns the metadata that a value in the trash had in the primary.
    fn original(&self, object: &Object) -> Result<Metadata> {
        Ok(match self.read_stored(object.metadata.clone())? {
            Stored::Copy(metadata) => metadata,
            Stored::Tombstone(_) | Stored::Foreign => object.metadata.clone(),
        })
    }
}
