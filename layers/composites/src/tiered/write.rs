//! Writes and deletes of values that can be in the cold store.

use futures_util::stream::{self, StreamExt};
use leasehold_core::{
    Body, Bytes, DeleteOptions, Error, ErrorKind, Key, PartReader, Precondition, PutOptions, Result, Version,
};

use super::tiers::Tiers;
use crate::placeholders::{LOOKS_LIKE_PLACEHOLDER, PLACEHOLDER_BYTES, is_placeholder_content};

/// The size of the longest stream that is read into memory, so that it can be sent again.
const MAX_BUFFERED_BYTES: usize = 8 << 20;

impl Tiers {
    /// Writes a value to the hot store.
    pub(super) async fn put(&self, key: &Key, mut body: Body, mut options: PutOptions) -> Result<Version> {
        if body.size() == Some(PLACEHOLDER_BYTES) {
            let content = body.collect(PLACEHOLDER_BYTES).await?;
            if is_placeholder_content(&content) {
                options.attributes = self.attributes.add(options.attributes, LOOKS_LIKE_PLACEHOLDER, "1")?;
            }
            body = content.into();
        }
        match &options.precondition {
            Precondition::Matches(version) => self.replace(key, body, version, &options).await,
            Precondition::None | Precondition::Absent => self.hot.put(key, body, options).await,
        }
    }

    /// Replaces the value with `version`.
    ///
    /// The value can be in the cold store, or be moved there at any moment. Its stub then has
    /// another version in the hot store, but the same one for callers.
    async fn replace(
        &self,
        key: &Key,
        body: Body,
        version: &Version,
        options: &PutOptions,
    ) -> Result<Version> {
        let put = |body: Body, stored: Version| {
            let options =
                PutOptions::from(Precondition::Matches(stored)).attributes(options.attributes.clone());
            self.hot.put(key, body, options)
        };
        match self.buffer(body).await? {
            Buffered::Bytes(bytes) => {
                let result = put(bytes.clone().into(), version.clone()).await;
                match self.moved(key, version, &result).await? {
                    Some(stored) => put(bytes.into(), stored).await,
                    None => result,
                }
            }
            Buffered::Stream(body) => {
                let stored = self.stub_version(key, version).await?.unwrap_or_else(|| version.clone());
                let result = put(body, stored.clone()).await;
                match self.moved(key, version, &result).await? {
                    Some(moved) if moved != stored => {
                        let message = "the value was moved to the cold store during the call; retry it";
                        Err(Error::new(ErrorKind::Unavailable, message).with_context("put", key))
                    }
                    _ => result,
                }
            }
        }
    }

    /// Deletes the value with `version`.
    pub(super) async fn delete_matching(&self, key: &Key, version: &Version) -> Result<()> {
        let result = self.hot.delete(key, DeleteOptions::matching(version.clone())).await;
        match self.moved(key, version, &result).await? {
            Some(stored) => self.hot.delete(key, DeleteOptions::matching(stored)).await,
            None => result,
        }
    }

    /// Returns the version of the stub if `result` is a conflict only because the value was moved.
    async fn moved<T>(&self, key: &Key, version: &Version, result: &Result<T>) -> Result<Option<Version>> {
        match result {
            Err(error) if error.is_lost_race() => self.stub_version(key, version).await,
            _ => Ok(None),
        }
    }

    /// Returns the version of the stub of a value, or `None` if the value was not moved.
    async fn stub_version(&self, key: &Key, version: &Version) -> Result<Option<Version>> {
        let Some(stored) = self.hot.head(key).await? else { return Ok(None) };
        let is_moved = self.read_stub(&stored)?.is_some_and(|stub| stub.version == *version);
        Ok(is_moved.then_some(stored.version))
    }

    async fn buffer(&self, body: Body) -> Result<Buffered> {
        let limit = self.hot.capabilities().limits().max_value_bytes;
        let announced = body.size();
        let body = match body.try_into_bytes() {
            Ok(bytes) => return Ok(Buffered::Bytes(bytes)),
            Err(stream) if announced.is_some_and(|size| size > MAX_BUFFERED_BYTES as u64) => {
                return Ok(Buffered::Stream(stream));
            }
            Err(stream) => stream,
        };
        let mut parts = PartReader::new(body, limit)?;
        let start = parts.next(MAX_BUFFERED_BYTES).await?;
        if start.is_last {
            return Ok(Buffered::Bytes(start.into_bytes()));
        }
        let rest = stream::try_unfold(Some(parts), async |parts: Option<PartReader>| {
            let Some(mut parts) = parts else { return Ok(None) };
            let part = parts.next(MAX_BUFFERED_BYTES).await?;
            let is_last = part.is_last;
            Ok(Some((part.into_bytes(), (!is_last).then_some(parts))))
        });
        let start = stream::iter(start.chunks.into_iter().map(Ok));
        Ok(Buffered::Stream(Body::from_stream(start.chain(rest).boxed(), announced)))
    }
}

/// A body that can be sent again if it is in memory.
enum Buffered {
    Bytes(Bytes),
    Stream(Body),
}
