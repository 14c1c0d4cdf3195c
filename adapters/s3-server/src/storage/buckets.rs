//! The buckets of a store. Each one has a record in the store.

use std::{
    collections::HashMap,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures_util::StreamExt;
use leasehold_core::{DeleteOptions, Entry, Key, Store};
use parking_lot::RwLock;
use s3s::{S3Error, S3Result, s3_error};
use serde::{Deserialize, Serialize};
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard};

use super::{keys, record};
use crate::{errors::store_error, keyed_locks::KeyedLocks};

/// The time for which the existence of a bucket is cached.
const CACHE_TTL: Duration = Duration::from_secs(5);

/// The number of cached buckets at which the cache is cleared.
const MAX_CACHED_BUCKETS: usize = 10_000;

/// The stored record of a bucket.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Bucket {
    /// The creation time in milliseconds since 1970, by the clock of the server that created the
    /// bucket.
    created_unix_ms: u64,
    /// The region from the request that created the bucket, if it contained one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) location: Option<String>,
}

impl Bucket {
    pub(crate) fn created(&self) -> SystemTime {
        UNIX_EPOCH + Duration::from_millis(self.created_unix_ms)
    }
}

/// Returns whether a new bucket can have this name.
pub(crate) fn is_valid_name(name: &str) -> bool {
    // Clients may write the bucket into the host, whose labels cannot start or end with a hyphen.
    s3s::path::check_bucket_name(name) && !name.contains(".-") && !name.contains("-.")
}

#[derive(Debug, Default)]
struct Cache {
    /// Buckets that existed, with the time of the last check on the monotonic clock. Missing
    /// buckets are not cached.
    checked: HashMap<String, Duration>,
    /// The number of buckets that this server has deleted. A check that started before the last one
    /// is not cached.
    deletions: u64,
}

/// Creates, finds and deletes buckets.
pub(crate) struct Buckets {
    store: Store,
    cache: RwLock<Cache>,
    /// Locks that prevent this server from deleting a bucket while it writes to the bucket.
    locks: KeyedLocks,
}

impl Buckets {
    pub(crate) fn new(store: Store) -> Self {
        Self { store, cache: RwLock::default(), locks: KeyedLocks::default() }
    }

    /// Checks that a bucket exists, or existed within the last [`CACHE_TTL`].
    ///
    /// # Errors
    /// Returns `NoSuchBucket` if it does not exist.
    pub(crate) async fn check_exists(&self, name: &str) -> S3Result<()> {
        let now = self.store.environment().clock.monotonic();
        let deletions = {
            let cache = self.cache.read();
            if cache.checked.get(name).is_some_and(|checked| now.saturating_sub(*checked) < CACHE_TTL) {
                return Ok(());
            }
            cache.deletions
        };
        match self.store.head(keys::bucket(name)).await.map_err(store_error)? {
            Some(_) => {
                self.add_to_cache(name, now, deletions);
                Ok(())
            }
            None => {
                self.cache.write().checked.remove(name);
                Err(no_such_bucket(name))
            }
        }
    }

    /// Checks that a bucket exists. This server does not delete it until the returned guard is
    /// dropped.
    ///
    /// # Errors
    /// Returns `NoSuchBucket` if it does not exist.
    pub(crate) async fn lock_for_write(&self, name: &str) -> S3Result<OwnedRwLockReadGuard<()>> {
        let guard = self.locks.read(name).await;
        self.check_exists(name).await?;
        Ok(guard)
    }

    /// Blocks writes to a bucket until the returned guard is dropped, so that it can be deleted.
    ///
    /// # Errors
    /// Returns `OperationAborted` if a write is running. Waiting for it could take long, because a
    /// client can send a body slowly.
    pub(crate) fn lock_for_delete(&self, name: &str) -> S3Result<OwnedRwLockWriteGuard<()>> {
        self.locks.try_write(name).ok_or_else(|| {
            s3_error!(
                OperationAborted,
                "a client is writing to the bucket {name:?}; nothing was deleted, retry later"
            )
        })
    }

    /// Caches a bucket that existed when there were `deletions`.
    fn add_to_cache(&self, name: &str, now: Duration, deletions: u64) {
        let mut cache = self.cache.write();
        if cache.deletions != deletions {
            return;
        }
        if cache.checked.len() >= MAX_CACHED_BUCKETS {
            cache.checked.clear();
        }
        cache.checked.insert(name.to_owned(), now);
    }

    /// Creates a bucket. Values that exist under its name become objects of the bucket.
    ///
    /// # Errors
    /// Returns `BucketAlreadyOwnedByYou` if it exists.
    pub(crate) async fn create(&self, name: &str, location: Option<String>) -> S3Result<()> {
        self.write_record(name, location).await.map_err(|error| match error {
            error if error.is_lost_race() => {
                s3_error!(BucketAlreadyOwnedByYou, "the bucket {name:?} exists already")
            }
            error => store_error(error),
        })
    }

    /// Creates a bucket if it does not exist.
    pub(crate) async fn create_if_missing(&self, name: &str) -> leasehold_core::Result<()> {
        match self.write_record(name, None).await {
            Err(error) if error.is_lost_race() => Ok(()),
            result => result,
        }
    }

    async fn write_record(&self, name: &str, location: Option<String>) -> leasehold_core::Result<()> {
        let clock = &self.store.environment().clock;
        let since_epoch = clock.wall().duration_since(UNIX_EPOCH).unwrap_or_default();
        let bucket = Bucket { created_unix_ms: since_epoch.as_millis() as u64, location };
        let deletions = self.cache.read().deletions;
        self.store.put(keys::bucket(name), record::encode(&bucket)?).if_absent().await?;
        self.add_to_cache(name, clock.monotonic(), deletions);
        Ok(())
    }

    /// Returns the record of a bucket.
    ///
    /// # Errors
    /// Returns `NoSuchBucket` if it does not exist.
    pub(crate) async fn get(&self, name: &str) -> S3Result<Bucket> {
        let stored = self.store.get(keys::bucket(name)).await.map_err(store_error)?;
        let bytes = stored.ok_or_else(|| no_such_bucket(name))?.bytes().await.map_err(store_error)?;
        record::decode(&bytes).map_err(store_error)
    }

    /// Deletes an empty bucket. The caller must hold [`lock_for_delete`](Self::lock_for_delete).
    ///
    /// # Errors
    /// - `NoSuchBucket` if it does not exist
    /// - `BucketNotEmpty` if it contains an object
    pub(crate) async fn delete(&self, name: &str) -> S3Result<()> {
        let key = Key::new(keys::bucket(name)).map_err(store_error)?;
        let record = self.store.head(&key).await.map_err(store_error)?.ok_or_else(|| no_such_bucket(name))?;
        if let Some(first) = self.store.list(format!("{name}/")).all().stream().next().await {
            first.map_err(store_error)?;
            return Err(s3_error!(
                BucketNotEmpty,
                "the bucket {name:?} is not empty; delete its objects first"
            ));
        }
        // The condition protects a bucket that another server has deleted and created again.
        let deleted = self.store.adapter().delete(&key, DeleteOptions::matching(record.version)).await;
        let mut cache = self.cache.write();
        cache.checked.remove(name);
        cache.deletions += 1;
        drop(cache);
        deleted.map_err(store_error)
    }

    /// Returns the names and records of buckets in alphabetical order, and whether there are more.
    ///
    /// The names start with `prefix`, are greater than `start_after`, and fulfil `filter`.
    pub(crate) async fn list(
        &self,
        prefix: &str,
        start_after: Option<&str>,
        max_entries: usize,
        filter: impl Fn(&str) -> bool,
    ) -> S3Result<(Vec<(String, Bucket)>, bool)> {
        let parent = keys::bucket("");
        let mut list = self.store.list(format!("{parent}{prefix}")).all();
        if let Some(start_after) = start_after.filter(|name| !name.is_empty()) {
            list = list.start_after(keys::bucket(start_after));
        }
        let mut entries = list.stream();
        let mut buckets = Vec::new();
        while let Some(entry) = entries.next().await {
            let Entry { key, .. } = entry.map_err(store_error)?;
            let name = &key.as_str()[parent.len()..];
            if !filter(name) {
                continue;
            }
            if buckets.len() == max_entries {
                return Ok((buckets, true));
            }
            // The record is missing if the bucket was deleted since it was listed.
            if let Some(stored) = self.store.get(&key).await.map_err(store_error)? {
                let bytes = stored.bytes().await.map_err(store_error)?;
                buckets.push((name.to_owned(), record::decode(&bytes).map_err(store_error)?));
            }
        }
        Ok((buckets, false))
    }
}

fn no_such_bucket(name: &str) -> S3Error {
    s3_error!(NoSuchBucket, "the bucket {name:?} does not exist")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bucket_format_matches_the_sample() {
        for (location, sample) in [
            (None, r#"{"format":1,"created_unix_ms":1700000000000}"#),
            (Some("eu"), r#"{"format":1,"created_unix_ms":1700000000000,"location":"eu"}"#),
        ] {
            let bucket = Bucket { created_unix_ms: 1_700_000_000_000, location: location.map(str::to_owned) };
            assert_eq!(record::encode(&bucket).unwrap(), sample);
            assert_eq!(record::decode::<Bucket>(sample.as_bytes()).unwrap(), bucket);
        }
    }
}
