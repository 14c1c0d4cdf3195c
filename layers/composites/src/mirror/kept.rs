//! Lists and recovers the values that a copy keeps after they were deleted or overwritten.

use std::{sync::Arc, time::SystemTime};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{
    Attributes, Body, BoxStream, Error, Key, Metadata, Object, Precondition, PutOptions, Result,
    safety::{InternalFolder, Kept, KeptValues},
};

use super::{copy::MirrorCopy, source_mark::Stored};

/// A value that was deleted or overwritten in a copy, without proof that a caller had replaced it.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct KeptCopy {
    /// The name of this value among all kept ones. A key can have several.
    pub id: String,
    /// The key that the value had.
    pub key: Key,
    /// The size of the value in bytes.
    pub size: u64,
    /// The time at which the value was written at home, if that store records it.
    pub written: Option<SystemTime>,
    /// The time at which the value was deleted or overwritten in the copy.
    pub removed: SystemTime,
    /// The name of the store that keeps the value.
    pub copy: String,
    pub(super) source: Arc<MirrorCopy>,
    kept: Kept,
}

impl KeptCopy {
    /// Returns the content of the value, and the attributes that it had at home.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the value is not kept
    /// any more.
    pub async fn read(&self) -> Result<(Body, Attributes)> {
        let Some(object) = self.source.link.kept().await?.get(&self.kept).await? else {
            let message = format!("the value {} is not kept any more; list the kept values again", self.id);
            return Err(Error::invalid_input(message));
        };
        let attributes = self.source.original(&object)?.attributes;
        Ok((object.body, attributes))
    }
}

impl MirrorCopy {
    /// Lists the kept values, the oldest first.
    pub(super) fn kept(self: Arc<Self>) -> BoxStream<'static, Result<KeptCopy>> {
        let list = async move {
            let values = self.link.kept().await?;
            let list = values.list();
            Ok::<_, Error>(list.try_filter_map(move |kept| self.clone().describe(values.clone(), kept)))
        };
        stream::once(list).try_flatten().boxed()
    }

    async fn describe(self: Arc<Self>, values: KeptValues, kept: Kept) -> Result<Option<KeptCopy>> {
        let Some(object) = values.get(&kept).await? else { return Ok(None) };
        let Metadata { size, modified, .. } = self.original(&object)?;
        let (id, key, removed, copy) = (kept.id.clone(), kept.key.clone(), kept.since, self.to_string());
        Ok(Some(KeptCopy { id, key, size, written: modified, removed, copy, source: self, kept }))
    }

    /// Writes a kept value at home. Returns `false` if a record of coordination has its key.
    pub(super) async fn recover(&self, value: &KeptCopy) -> Result<bool> {
        let key = &value.key;
        let current = self.home.head(key).await?;
        if current.is_some() && InternalFolder::is_coordination(key) {
            return Ok(false);
        }
        // The copy must have the current value, so that it can keep it in turn.
        self.copy_key(key, None).await?;
        let (body, attributes) = value.read().await?;
        let condition =
            current.map_or(Precondition::Absent, |current| Precondition::Matches(current.version));
        let options = PutOptions::from(condition).attributes(attributes);
        self.home.put(key, body, options).await?;
        self.home.flush().await?;
        self.copy_key(key, None).await.map(|()| true)
    }

    /// Returns the metadata that a kept value had at home.
    fn original(&self, object: &Object) -> Result<Metadata> {
        Ok(match self.read_stored(object.metadata.clone())? {
            Stored::Copy(metadata) => metadata,
            Stored::Tombstone(_) | Stored::Foreign => object.metadata.clone(),
        })
    }
}
