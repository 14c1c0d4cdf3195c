//! A client of the edge cache, which is a Cloudflare Worker.

use std::{collections::HashMap, time::Duration};

use leasehold_core::{
    Environment, Error, ErrorKind, GetOptions, GetResult, Key, Metadata, Result, StorageAdapter,
};
use leasehold_s3::S3;
use parking_lot::Mutex;

/// The time limit for a response of the Worker. It is short, because the bucket can respond
/// instead.
const EDGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The largest number of keys in [`RecentWrites`].
const MAX_RECENT_WRITES: usize = 10_000;

/// A client of the Worker in front of a bucket. For reads, the Worker behaves like the bucket.
#[derive(Debug)]
pub(crate) struct EdgeClient {
    worker: S3,
    recent_writes: RecentWrites,
    environment: Environment,
}

impl EdgeClient {
    /// Creates a client of the Worker at `url`. `max_age` is the largest age of the values that the
    /// Worker returns.
    pub(crate) async fn open(
        bucket: &str,
        url: &str,
        token: &str,
        max_age: Duration,
        environment: Environment,
    ) -> Result<Self> {
        let worker = S3::bucket(bucket)
            .region("auto")
            .endpoint(url)
            .bucket_endpoint()
            .fips(false)
            .documented()
            .bearer_token(token)
            .timeout(EDGE_TIMEOUT)
            .connect_timeout(EDGE_TIMEOUT)
            .max_attempts(1)
            .environment(environment.clone());
        Ok(Self { worker: worker.await?, recent_writes: RecentWrites::new(max_age), environment })
    }

    /// Reads a value through the cache.
    ///
    /// Returns `None` if the caller must read from the bucket: the Worker is not available or does
    /// not accept the key, or the cache may be older than a write of this handle, or the
    /// caller needs the latest value.
    pub(crate) async fn get(&self, key: &Key, options: GetOptions) -> Result<Option<GetResult>> {
        if options.is_latest {
            // The caller may learn that its value is old. Its next read must not return that again.
            self.record_write(key);
            return Ok(None);
        }
        if !accepts(key) || self.was_written(key) {
            return Ok(None);
        }
        none_if_unavailable(self.worker.get(key, options).await)
    }

    /// Reads metadata through the cache. Returns `None` in the same cases as [`get`](Self::get).
    pub(crate) async fn head(&self, key: &Key) -> Result<Option<Option<Metadata>>> {
        if !accepts(key) || self.was_written(key) {
            return Ok(None);
        }
        none_if_unavailable(self.worker.head(key).await)
    }

    /// Lets this handle read `key` from the bucket until the cached value has expired.
    pub(crate) fn record_write(&self, key: &Key) {
        self.recent_writes.insert(key, self.environment.clock.monotonic());
    }

    /// Removes a value from the cache, so that other clients read the new one. If this fails, they
    /// read it after the cached value has expired.
    pub(crate) async fn purge(&self, key: &Key) {
        if accepts(key) {
            let _ = self.worker.request(http::Method::POST, key, "purge").await;
        }
    }

    fn was_written(&self, key: &Key) -> bool {
        self.recent_writes.contains(key, self.environment.clock.monotonic())
    }
}

/// Returns whether the Worker can serve `key`.
///
/// Cloudflare resolves empty, `.` and `..` segments in URLs, so the Worker would receive another
/// key.
fn accepts(key: &Key) -> bool {
    key.has_regular_segments()
}

fn none_if_unavailable<T>(result: Result<T>) -> Result<Option<T>> {
    let is_unavailable = |error: &Error| {
        matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::Throttled)
    };
    match result {
        Ok(value) => Ok(Some(value)),
        Err(error) if is_unavailable(&error) => Ok(None),
        Err(error) => Err(error),
    }
}

/// The keys that were written so recently that the cache may still have an old value.
#[derive(Debug)]
struct RecentWrites {
    max_age: Duration,
    expirations: Mutex<Expirations>,
}

/// The monotonic times at which writes stop being recent.
#[derive(Debug, Default)]
struct Expirations {
    by_key: HashMap<Key, Duration>,
    /// For all keys. Set if there were more than [`MAX_RECENT_WRITES`].
    all_keys: Option<Duration>,
}

impl RecentWrites {
    fn new(max_age: Duration) -> Self {
        Self { max_age, expirations: Mutex::default() }
    }

    fn insert(&self, key: &Key, now: Duration) {
        let expiration = now.saturating_add(self.max_age);
        let mut expirations = self.expirations.lock();
        if expirations.by_key.len() >= MAX_RECENT_WRITES {
            expirations.by_key.retain(|_, expiration| *expiration > now);
        }
        if expirations.by_key.len() >= MAX_RECENT_WRITES {
            expirations.by_key.clear();
            expirations.all_keys = Some(expiration);
        }
        expirations.by_key.insert(key.clone(), expiration);
    }

    fn contains(&self, key: &Key, now: Duration) -> bool {
        let expirations = self.expirations.lock();
        let expiration = expirations.by_key.get(key).copied().max(expirations.all_keys);
        expiration.is_some_and(|expiration| now < expiration)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_AGE: Duration = Duration::from_secs(60);

    #[test]
    fn recent_write_expires_after_max_age() {
        let recent_writes = RecentWrites::new(MAX_AGE);
        let (written, other) = (Key::new("written").unwrap(), Key::new("other").unwrap());
        let seconds = Duration::from_secs;
        assert!(!recent_writes.contains(&written, seconds(0)));
        recent_writes.insert(&written, seconds(0));
        assert!(recent_writes.contains(&written, seconds(59)));
        assert!(!recent_writes.contains(&written, seconds(60)));
        assert!(!recent_writes.contains(&other, seconds(0)));
    }

    #[test]
    fn too_many_recent_writes_count_as_all_keys() {
        let recent_writes = RecentWrites::new(MAX_AGE);
        for number in 0..=MAX_RECENT_WRITES {
            recent_writes.insert(&Key::new(format!("{number}")).unwrap(), Duration::ZERO);
        }
        assert!(recent_writes.expirations.lock().by_key.len() <= MAX_RECENT_WRITES);
        let (other, seconds) = (Key::new("other").unwrap(), Duration::from_secs);
        assert!(recent_writes.contains(&other, seconds(59)) && !recent_writes.contains(&other, seconds(60)));
    }
}
