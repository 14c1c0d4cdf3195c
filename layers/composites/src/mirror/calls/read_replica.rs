//! Reads from a replica, with the versions and attributes that the values have in the primary.

use std::{sync::Arc, sync::atomic::Ordering};

use futures_util::{
    future::{join_all, ready},
    stream::{self, StreamExt},
};
use leasehold_core::{
    Attributes, Body, BoxFuture, BoxStream, ByteRange, Bytes, Entry, ErrorKind, GetOptions, GetResult, Key,
    ListOptions, Object, Result, StorageAdapter, Version,
};

use crate::mirror::replica::{Replica, source_attribute::Stored};

/// The number of requests that a list sends at the same time.
const MAX_CONCURRENT_REQUESTS: usize = 16;

/// A read of one key.
#[derive(Clone, Debug)]
pub(crate) enum ReadRequest {
    /// Returns an object without a body.
    Head,
    Get(GetOptions),
}

impl ReadRequest {
    pub(crate) fn send<'a>(
        &self,
        store: &'a dyn StorageAdapter,
        key: &'a Key,
    ) -> BoxFuture<'a, Result<GetResult>> {
        match self {
            Self::Get(options) => store.get(key, options.clone()),
            Self::Head => Box::pin(async move {
                let object =
                    |metadata| GetResult::Found(Object::new(metadata, 0..0, Body::from(Bytes::new())));
                Ok(store.head(key).await?.map_or(GetResult::NotFound, object))
            }),
        }
    }

    /// Returns the name of the operation for errors.
    pub(crate) fn operation(&self) -> &'static str {
        match self {
            Self::Head => "head",
            Self::Get(_) => "get",
        }
    }

    /// Returns `true` if the request contains a version of the primary.
    pub(crate) fn has_condition(&self) -> bool {
        matches!(self, Self::Get(GetOptions { if_none_match: Some(_), .. }))
    }
}

impl Replica {
    /// Reads a key from the replica. Returns `None` if the replica has never had the key.
    pub(crate) async fn read(&self, key: &Key, request: &ReadRequest) -> Result<Option<GetResult>> {
        if let ReadRequest::Get(GetOptions { if_none_match: Some(known), range, .. }) = request {
            return Box::pin(self.read_if_changed(key, *range, known)).await;
        }
        match request.send(&*self.store, key).await {
            Ok(GetResult::Found(object)) => self.copied_object(object),
            Ok(_) => Ok(None),
            // A tombstone is short, so a range can be past its end.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                match self.store.head(key).await?.map(|stored| self.read_stored(stored)).transpose()? {
                    Some(Stored::Tombstone(_)) => Ok(Some(GetResult::NotFound)),
                    _ => Err(error),
                }
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the result for a value in the replica, or `None` if the value was not copied from
    /// the primary.
    pub(crate) fn copied_object(&self, mut object: Object) -> Result<Option<GetResult>> {
        Ok(match self.read_stored(object.metadata)? {
            Stored::Copy(metadata) => {
                object.metadata = metadata;
                Some(GetResult::Found(object))
            }
            Stored::Tombstone(_) => Some(GetResult::NotFound),
            Stored::Foreign => None,
        })
    }

    /// Reads a key unless it still has the version `known` of the primary. The replica has another
    /// version.
    async fn read_if_changed(
        &self,
        key: &Key,
        range: ByteRange,
        known: &Version,
    ) -> Result<Option<GetResult>> {
        let Some(stored) = self.store.head(key).await? else { return Ok(None) };
        match self.read_stored(stored)? {
            Stored::Copy(metadata) if metadata.version == *known => Ok(Some(GetResult::NotModified)),
            _ => self.read(key, &ReadRequest::Get(GetOptions::default().range(range))).await,
        }
    }

    /// Returns `true` if the replica has had all keys of the primary at some time.
    ///
    /// Before that, a key that it lacks can exist in the primary for a long time.
    pub(crate) async fn is_complete(&self) -> Result<bool> {
        if !self.is_complete.load(Ordering::Relaxed) {
            let record = self.link.sync_record().await?;
            self.is_complete.store(record.is_some_and(|record| record.syncs > 0), Ordering::Relaxed);
        }
        Ok(self.is_complete.load(Ordering::Relaxed))
    }

    /// Lists the keys that the replica shows.
    pub(crate) fn list_copied(self: &Arc<Self>, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let replica = self.clone();
        let resolve = move |entry: Result<Entry>| {
            let replica = replica.clone();
            async move { replica.resolve(entry?).await }
        };
        // All requests of a group finish before its first entry is returned. Otherwise requests
        // would time out while the caller processes an entry and does not poll the stream.
        let groups = self.store.list(options).chunks(MAX_CONCURRENT_REQUESTS);
        let entries = groups.then(move |group| join_all(group.into_iter().map(&resolve)));
        entries.flat_map(stream::iter).filter_map(|entry| ready(entry.transpose())).boxed()
    }

    /// Replaces the metadata of an entry by that of the primary. Returns `None` if callers do not
    /// see it.
    async fn resolve(&self, Entry { key, .. }: Entry) -> Result<Option<Entry>> {
        let Some(stored) = self.store.head(&key).await? else { return Ok(None) };
        let Stored::Copy(mut metadata) = self.read_stored(stored)? else { return Ok(None) };
        metadata.age = None;
        metadata.attributes = Attributes::new();
        Ok(Some(Entry::new(key, metadata)))
    }
}
