//! Creates the layers from their settings.

use std::time::Duration;

use leasehold_atomic::Atomic;
use leasehold_core::{Error, Layer, MAX_COUNTER_BYTES, Result, Store};
use leasehold_layers::{
    Batch, Cache, Compress, Encrypt, FaultInjection, KeyRing, Limit, Metrics, Namespace, ReadOnly, Retry,
    Timeout, Trace, Verify,
};

use super::settings::{
    AtomicSettings, BatchMode, BatchSettings, CacheMode, CacheSettings, CompressSettings, DurationText,
    EncryptSettings, FaultInjectionSettings, Interval, LayerSettings, LimitSettings, RetrySettings, SizeText,
    VerifySettings,
};

const DEFAULT_DISK_SIZE: SizeText = SizeText(16 << 30);
pub(super) const MIN_DISK_SIZE: u64 = 64 << 20;

/// Returns an error with `message` if `condition` is true.
fn reject_if(condition: bool, message: &str) -> Result<()> {
    if condition { Err(Error::invalid_input(message)) } else { Ok(()) }
}

/// Calls `method` of `builder` if the setting is present.
fn set<B, T>(builder: B, value: Option<T>, method: impl FnOnce(B, T) -> B) -> B {
    match value {
        Some(value) => method(builder, value),
        None => builder,
    }
}

impl LayerSettings {
    /// Creates the layer.
    ///
    /// Returns `InvalidInput` if a setting is not valid or has no effect.
    pub(super) async fn build(&self) -> Result<AddLayer> {
        Ok(match self {
            Self::Atomic(settings) => add(settings.build()?),
            Self::Batch(settings) => add(settings.build()?),
            Self::Cache(settings) => {
                // A view of one moment must neither read cached values nor add its old ones.
                let cache = settings.add_disk(settings.build()?).await?;
                Box::new(move |store| store.clone().layer(cache).with_moments_of(&store))
            }
            Self::Compress(settings) => add(settings.build()?),
            Self::Encrypt(settings) => add(Encrypt::new(settings.key_ring()?)),
            Self::FaultInjection(settings) => add(settings.build()?),
            Self::Limit(settings) => add(settings.build()?),
            Self::Metrics(settings) => add(Metrics::with_recorder(&settings.store)),
            Self::Namespace(settings) => add(Namespace::new(settings.name.as_str())?),
            Self::ReadOnly(_) => add(ReadOnly),
            Self::Retry(settings) => add(settings.build()?),
            Self::Timeout(settings) => {
                reject_if(settings.after.0.is_zero(), "after must be longer than 0, for example \"5s\"")?;
                add(Timeout::after(settings.after.0))
            }
            Self::Trace(settings) => {
                let trace = Trace::new();
                add(if settings.keys == Some(false) { trace.without_keys() } else { trace })
            }
            Self::Verify(settings) => add(settings.build()),
            Self::Registered(layer) => layer.build()?,
        })
    }
}

/// A function that adds a layer to a store.
pub(super) type AddLayer = Box<dyn FnOnce(Store) -> Store + Send>;

fn add(layer: impl Layer + Clone + Send + Sync + 'static) -> AddLayer {
    Box::new(move |store| store.wrap(move |store| store.layer(layer.clone())))
}

impl AtomicSettings {
    fn build(&self) -> Result<Atomic> {
        reject_if(
            self.abort_after.is_some_and(|DurationText(wait)| wait.is_zero()),
            "abort-after must be longer than 0, for example \"3s\"",
        )?;
        Ok(set(Atomic::new(), self.abort_after, |atomic, DurationText(wait)| atomic.abort_after(wait)))
    }
}

impl BatchSettings {
    fn build(&self) -> Result<Batch> {
        let pending = self.max_pending_entries.is_some() || self.max_pending_bytes.is_some();
        reject_if(
            pending && self.mode == BatchMode::GroupCommit,
            "max-pending-entries and max-pending-bytes require mode \"write-behind\"; remove them",
        )?;
        reject_if(self.max_entries == Some(0), "max-entries must be at least 1")?;
        let batch = match self.mode {
            BatchMode::GroupCommit => Batch::group_commit(),
            BatchMode::WriteBehind => Batch::write_behind(),
        };
        let batch = set(batch, self.wait, |batch, DurationText(wait)| batch.wait(wait));
        let batch = set(batch, self.max_entries, Batch::max_entries);
        let batch = set(batch, self.max_bytes, |batch, SizeText(bytes)| batch.max_bytes(bytes));
        let batch = set(batch, self.coalesce, Batch::coalesce);
        let batch = match (self.max_pending_entries, self.max_pending_bytes) {
            (None, None) => batch,
            (Some(entries), Some(SizeText(bytes))) => batch.max_pending(entries, bytes),
            _ => {
                let message = "max-pending-entries and max-pending-bytes must be set together";
                return Err(Error::invalid_input(message));
            }
        };
        self.intervals
            .iter()
            .try_fold(batch, |batch, Interval { keys, interval }| batch.interval(keys, interval.0))
    }
}

impl CacheSettings {
    fn build(&self) -> Result<Cache> {
        let SizeText(capacity) = self.capacity;
        reject_if(capacity == 0, "capacity must be at least 1 byte; remove the layer to disable the cache")?;
        let cache = match (self.mode, self.max_age) {
            (CacheMode::Revalidate, None) => {
                reject_if(
                    self.negative_ttl.is_some(),
                    "negative-ttl requires mode \"bounded-staleness\"; remove it or change the mode",
                )?;
                Cache::revalidate(capacity)
            }
            (CacheMode::BoundedStaleness, Some(DurationText(age))) => Cache::bounded_staleness(capacity, age),
            (CacheMode::Revalidate, Some(_)) => {
                let message = "max-age requires mode \"bounded-staleness\"; remove it or change the mode";
                return Err(Error::invalid_input(message));
            }
            (CacheMode::BoundedStaleness, None) => {
                let message = "mode \"bounded-staleness\" requires max-age, for example max-age = \"5s\"";
                return Err(Error::invalid_input(message));
            }
        };
        let cache = set(cache, self.max_value_bytes, |cache, SizeText(bytes)| cache.max_value_bytes(bytes));
        let cache = set(cache, self.time_to_idle, |cache, DurationText(idle)| cache.time_to_idle(idle));
        Ok(set(cache, self.negative_ttl, |cache, DurationText(age)| cache.negative_ttl(age)))
    }

    /// Opens the directory in which the cache stores values, and creates it if necessary.
    async fn add_disk(&self, cache: Cache) -> Result<Cache> {
        let Some(path) = &self.disk else {
            reject_if(self.disk_size.is_some(), "disk-size requires disk, the path of a directory")?;
            return Ok(cache);
        };
        let SizeText(size) = self.disk_size.unwrap_or(DEFAULT_DISK_SIZE);
        reject_if(size < MIN_DISK_SIZE, "disk-size must be at least \"64MiB\"")?;
        Ok(set(cache, open_cache_directory(path).await?, |cache, disk| cache.on_disk(disk, size)))
    }
}

/// Returns `None` after a warning if the directory cannot be used.
#[cfg(unix)]
async fn open_cache_directory(path: &str) -> Result<Option<Store>> {
    reject_if(
        path.is_empty() || leasehold_core::store_url::StoreUrl(path).scheme().is_some(),
        "disk is the path of a directory, for example \"/var/cache/app\"",
    )?;
    // After a power failure, damaged parts are read from the store again.
    let directory = leasehold_fs::Fs::open(path).create(true).durable(false).await;
    let warn = |error: &Error| tracing::warn!(path, %error, "the disk of the cache failed; reads continue without it");
    Ok(directory.inspect_err(warn).ok().map(Store::new))
}

#[cfg(not(unix))]
async fn open_cache_directory(_path: &str) -> Result<Option<Store>> {
    Err(Error::invalid_input("disk needs Linux or macOS; remove it"))
}

impl CompressSettings {
    fn build(&self) -> Result<Compress> {
        reject_if(
            self.min_savings_percent.is_some_and(|percent| percent > 99),
            "min-savings-percent must be 0 to 99",
        )?;
        let max_counter_bytes = MAX_COUNTER_BYTES as u64;
        reject_if(
            self.min_size.is_some_and(|SizeText(bytes)| bytes < max_counter_bytes),
            "min-size must be at least \"64\"; smaller values can be counters, which are not compressed",
        )?;
        let compress = self.codec.as_deref().map_or_else(|| Ok(Compress::default()), str::parse)?;
        let compress = set(compress, self.min_size, |compress, SizeText(bytes)| {
            compress.min_size(usize::try_from(bytes).unwrap_or(usize::MAX))
        });
        Ok(set(compress, self.min_savings_percent, Compress::min_savings_percent))
    }
}

impl EncryptSettings {
    pub(super) fn build(&self) -> Result<Encrypt> {
        self.key_ring().map(Encrypt::new)
    }

    pub(super) fn key_ring(&self) -> Result<KeyRing> {
        let Some((first, others)) = self.keys.split_first() else {
            return Err(Error::invalid_input(
                "encrypt needs a key, for example keys = [{ id = \"2026-11\", file = \"/path\" }]",
            ));
        };
        let keys = KeyRing::new(&first.id, *first.read()?)?;
        others.iter().try_fold(keys, |keys, source| keys.with_key(&source.id, *source.read()?))
    }
}

impl VerifySettings {
    pub(super) fn build(&self) -> Verify {
        if self.strict == Some(true) { Verify::new().strict() } else { Verify::new() }
    }
}

impl FaultInjectionSettings {
    fn build(&self) -> Result<FaultInjection> {
        let Self {
            seed,
            lose_request,
            lose_reply,
            apply_late,
            truncate_body,
            shuffle_list,
            delay,
            max_delay,
        } = *self;
        let shares = [lose_request, lose_reply, apply_late, truncate_body, shuffle_list, delay];
        if shares.iter().any(|share| !(0.0..=1.0).contains(share)) || shares.iter().sum::<f64>() > 1.0 {
            let message = "the shares of the faults must be 0 to 1, and at most 1 in total";
            return Err(Error::invalid_input(message));
        }
        reject_if(
            max_delay.is_some() && delay == 0.0,
            "max-delay requires delay, the share of delayed calls",
        )?;
        let max_delay = max_delay.map_or(Duration::from_millis(100), |DurationText(delay)| delay);
        let faults = FaultInjection::seeded(seed)
            .lose_request(lose_request)
            .lose_reply(lose_reply)
            .apply_late(apply_late);
        Ok(faults.truncate_body(truncate_body).shuffle_list(shuffle_list).delay(delay, max_delay))
    }
}

impl LimitSettings {
    fn build(&self) -> Result<Limit> {
        let unlimited = self.max_concurrent.is_none() && self.per_second.is_none();
        reject_if(unlimited, "limit needs max-concurrent or per-second")?;
        reject_if(self.burst.is_some() && self.per_second.is_none(), "burst requires per-second")?;
        let zero = self.max_concurrent == Some(0) || self.per_second == Some(0) || self.burst == Some(0);
        reject_if(zero, "max-concurrent, per-second and burst must be at least 1")?;
        let limit = set(Limit::new(), self.max_concurrent, Limit::max_concurrent);
        let limit =
            set(limit, self.per_second, |limit, calls| limit.per_second(calls, self.burst.unwrap_or(1)));
        Ok(set(limit, self.max_wait, |limit, DurationText(wait)| limit.max_wait(wait)))
    }
}

impl RetrySettings {
    fn build(&self) -> Result<Retry> {
        reject_if(self.max_attempts == Some(0), "max-attempts must be at least 1")?;
        let retry = set(Retry::new(), self.max_attempts, Retry::max_attempts);
        let initial_backoff =
            self.initial_backoff.map_or(Duration::from_millis(50), |DurationText(wait)| wait);
        let max_backoff = self.max_backoff.map_or(Duration::from_secs(5), |DurationText(wait)| wait);
        reject_if(
            max_backoff < initial_backoff,
            "max-backoff must not be shorter than initial-backoff; the defaults are 5s and 50ms",
        )?;
        Ok(retry.backoff(initial_backoff, max_backoff))
    }
}
