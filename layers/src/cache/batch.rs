//! Batches of reads: cached values are returned from memory, the others are read in one batch.

use leasehold_core::{
    BatchOptions, ByteRange, Error, ErrorKind, GetOptions, GetResult, Key, Object, Operation, Outcome,
    Result, batch_by_key, validate_batch,
};

use super::{
    adapter::{CacheAdapter, Lookup},
    invalidation::ReadGuard,
    loader::Loaded,
};
use crate::cached_read::CachedRead;

/// The number of gets of a batch that run at the same time if the cache has a disk.
const MAX_CONCURRENT_GETS: usize = 16;

/// A get that is sent to the store.
struct SentGet {
    /// The position in the caller's batch.
    index: usize,
    key: Key,
    options: GetOptions,
    /// Set if the whole value is read, so that the result can be cached.
    read: Option<ReadGuard<Loaded>>,
    /// The cached value that the get revalidates.
    cached: Option<CachedRead>,
}

impl CacheAdapter {
    /// Runs a batch that contains only gets.
    pub(super) async fn get_many(
        &self,
        operations: Vec<Operation>,
        options: BatchOptions,
    ) -> Vec<Result<Outcome>> {
        if let Some(refused) = validate_batch(&self.loader.inner.capabilities(), &operations, options) {
            return refused;
        }
        if options.atomic {
            return self.loader.inner.batch(operations, options).await;
        }
        if self.loader.disk.is_some() {
            // Each get can need the disk, or the store, or both.
            return batch_by_key(self, operations, options, MAX_CONCURRENT_GETS).await;
        }
        let mut results: Vec<Option<Result<Outcome>>> = (0..operations.len()).map(|_| None).collect();
        let mut sent = Vec::new();
        let mut inner_operations = Vec::new();
        for (index, operation) in operations.into_iter().enumerate() {
            let Operation::Get(key, options) = operation else {
                inner_operations.push(operation);
                continue;
            };
            let stale = match self.lookup(&key) {
                Lookup::Fresh(entry) => {
                    self.record_hit();
                    results[index] = Some(self.respond(&key, &entry.value, &options).map(Outcome::Got));
                    continue;
                }
                Lookup::Stale(entry) => Some(entry),
                Lookup::Miss => None,
            };
            let is_whole = options.range == ByteRange::Full && options.if_none_match.is_none();
            let cached = stale
                .filter(|_| is_whole && self.loader.has_unique_versions)
                .map(|entry| entry.value.clone());
            let version =
                cached.as_ref().and_then(CachedRead::metadata).map(|metadata| metadata.version.clone());
            let mut inner_options = options.clone();
            inner_options.if_none_match = inner_options.if_none_match.or(version);
            inner_operations.push(Operation::Get(key.clone(), inner_options));
            let read = is_whole.then(|| self.in_flight.start_read(&key));
            sent.push(SentGet { index, key, options, read, cached });
        }
        if !inner_operations.is_empty() {
            self.loader.record_load();
            let inner_results = self.loader.inner.batch(inner_operations, options).await;
            for (get, result) in sent.into_iter().zip(inner_results) {
                let index = get.index;
                results[index] = Some(self.finish_get(get, result).await);
            }
        }
        let missing = || {
            Err(Error::new(ErrorKind::Unexpected, "the store below returned too few results; this is a bug"))
        };
        results.into_iter().map(|result| result.unwrap_or_else(missing)).collect()
    }

    /// Caches the result of a get if possible, and returns what the caller asked for.
    async fn finish_get(&self, get: SentGet, result: Result<Outcome>) -> Result<Outcome> {
        let Outcome::Got(result) = result? else {
            let message = "the store below returned the result of another operation; this is a bug";
            return Err(Error::new(ErrorKind::Unexpected, message));
        };
        let insert = |value: CachedRead| {
            if let Some(read) = &get.read {
                read.insert(value);
            }
        };
        match (result, get.cached) {
            (GetResult::NotModified, Some(value)) => {
                self.record_hit();
                insert(value.clone());
                self.respond(&get.key, &value, &get.options).map(Outcome::Got)
            }
            (GetResult::Found(object), _) if get.read.is_some() && self.loader.is_cacheable(&object) => {
                self.record_miss();
                let Object { metadata, body, .. } = object;
                let bytes = body.receive(self.loader.max_value_bytes).await?;
                let value = CachedRead::compact(metadata, bytes);
                insert(value.clone());
                self.respond(&get.key, &value, &get.options).map(Outcome::Got)
            }
            (result, _) => {
                self.record_miss();
                if matches!(result, GetResult::NotFound) {
                    insert(CachedRead::Absent);
                }
                Ok(Outcome::Got(result))
            }
        }
    }
}
