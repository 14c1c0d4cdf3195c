//! The settings of each layer, as they are written in the file.

use std::time::Duration;

use bytesize::ByteSize;
use serde::{Deserialize, Deserializer, de};

use super::{Place, key_source::KeySource, registered::RegisteredLayer};

/// The settings of one layer.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum LayerSettings {
    Atomic(AtomicSettings),
    Batch(BatchSettings),
    Cache(CacheSettings),
    Compress(CompressSettings),
    Encrypt(EncryptSettings),
    FaultInjection(FaultInjectionSettings),
    Limit(LimitSettings),
    Metrics(MetricsSettings),
    Namespace(NamespaceSettings),
    ReadOnly(ReadOnlySettings),
    Retry(RetrySettings),
    Timeout(TimeoutSettings),
    Trace(TraceSettings),
    Verify(VerifySettings),
    #[serde(skip)]
    Registered(RegisteredLayer),
}

impl LayerSettings {
    /// The names of the layers of Leasehold.
    pub(super) const NAMES: [&str; 14] = [
        "atomic",
        "batch",
        "cache",
        "compress",
        "encrypt",
        "fault-injection",
        "limit",
        "metrics",
        "namespace",
        "read-only",
        "retry",
        "timeout",
        "trace",
        "verify",
    ];

    /// Lets relative paths start at the directory of the file.
    pub(super) fn resolve_paths(&mut self, place: Place<'_>) {
        match self {
            Self::Encrypt(encrypt) => {
                encrypt.keys.iter_mut().for_each(|key| key.resolve_path(place));
            }
            Self::Cache(CacheSettings { disk: Some(disk), .. }) => {
                *disk = place.resolve_path(disk.as_ref()).display().to_string();
            }
            _ => {}
        }
    }

    /// Returns the name of the layer in the file.
    pub(super) fn name(&self) -> &'static str {
        match self {
            Self::Atomic(_) => "atomic",
            Self::Batch(_) => "batch",
            Self::Cache(_) => "cache",
            Self::Compress(_) => "compress",
            Self::Encrypt(_) => "encrypt",
            Self::FaultInjection(_) => "fault-injection",
            Self::Limit(_) => "limit",
            Self::Metrics(_) => "metrics",
            Self::Namespace(_) => "namespace",
            Self::ReadOnly(_) => "read-only",
            Self::Retry(_) => "retry",
            Self::Timeout(_) => "timeout",
            Self::Trace(_) => "trace",
            Self::Verify(_) => "verify",
            Self::Registered(layer) => layer.name(),
        }
    }
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct AtomicSettings {
    /// The time after which a writer aborts a transaction that blocks it. The default is 3 seconds.
    pub(super) abort_after: Option<DurationText>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum BatchMode {
    GroupCommit,
    WriteBehind,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct BatchSettings {
    /// `group-commit` returns when a write is stored, and `write-behind` before that.
    pub(super) mode: BatchMode,
    /// The longest time that a write waits for others. The default is 100 ms.
    pub(super) wait: Option<DurationText>,
    /// The largest number of writes in a batch. The default is 1,000.
    pub(super) max_entries: Option<usize>,
    /// The largest size of a batch. The default is 8 MiB.
    pub(super) max_bytes: Option<SizeText>,
    /// Whether a put replaces a queued one of the same key. The default is `false`.
    pub(super) coalesce: Option<bool>,
    /// With `write-behind`, the number of unsent writes at which callers wait. The default is
    /// 10,000.
    pub(super) max_pending_entries: Option<usize>,
    /// The same limit as a size. Set both or neither. The default is 64 MiB.
    pub(super) max_pending_bytes: Option<SizeText>,
    /// Other waiting times for some keys. The first entry that matches applies.
    #[serde(default)]
    pub(super) intervals: Vec<Interval>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Interval {
    /// The pattern of the keys.
    pub(super) keys: String,
    /// The time for which their writes are held. With `0s`, each is sent alone.
    pub(super) interval: DurationText,
}

#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum CacheMode {
    Revalidate,
    BoundedStaleness,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct CacheSettings {
    /// `revalidate` asks the store whether each value is current, and `bounded-staleness` does not.
    pub(super) mode: CacheMode,
    /// The memory for values.
    pub(super) capacity: SizeText,
    /// The age of the oldest value that a read returns. `bounded-staleness` requires it.
    pub(super) max_age: Option<DurationText>,
    /// The size of the largest value in memory. The default is 1/32 of the capacity.
    pub(super) max_value_bytes: Option<SizeText>,
    /// The time after which an unused value expires.
    pub(super) time_to_idle: Option<DurationText>,
    /// The time for which a key counts as missing. The default and the maximum are `max-age`.
    pub(super) negative_ttl: Option<DurationText>,
    /// The path of a directory that also keeps values.
    pub(super) disk: Option<String>,
    /// The capacity of that directory, at least 64 MiB. The default is 16 GiB.
    pub(super) disk_size: Option<SizeText>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct CompressSettings {
    /// `zstd`, `gzip` or `lz4`. The first two can have a level, as in `zstd:3`. The default is
    /// `zstd`.
    pub(super) codec: Option<String>,
    /// The size up to which values are not compressed, at least 64 bytes. The default is 1 KiB.
    pub(super) min_size: Option<SizeText>,
    /// The percentage that compression must save. The default is 5.
    pub(super) min_savings_percent: Option<u8>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct EncryptSettings {
    /// The keys. The first one encrypts, and all of them decrypt.
    pub(super) keys: Vec<KeySource>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct FaultInjectionSettings {
    /// The seed of the random faults.
    #[serde(default)]
    pub(super) seed: u64,
    /// The share of calls that fail before they reach the store, from 0 to 1.
    #[serde(default)]
    pub(super) lose_request: f64,
    /// The share of calls that fail after the store has performed them.
    #[serde(default)]
    pub(super) lose_reply: f64,
    /// The share of writes that fail, and are applied later.
    #[serde(default)]
    pub(super) apply_late: f64,
    /// The share of gets whose body ends early.
    #[serde(default)]
    pub(super) truncate_body: f64,
    /// The share of lists in a wrong order.
    #[serde(default)]
    pub(super) shuffle_list: f64,
    /// The share of calls that are delayed.
    #[serde(default)]
    pub(super) delay: f64,
    /// The longest delay. The default is 100 ms.
    pub(super) max_delay: Option<DurationText>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct LimitSettings {
    /// The largest number of concurrent calls.
    pub(super) max_concurrent: Option<usize>,
    /// The largest number of calls per second.
    pub(super) per_second: Option<u32>,
    /// With `per-second`, the number of calls that can start at once. The default is 1.
    pub(super) burst: Option<u32>,
    /// The longest time that a call waits. The default is 30 seconds.
    pub(super) max_wait: Option<DurationText>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MetricsSettings {
    /// The name of the store in the labels of the metrics.
    pub(super) store: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NamespaceSettings {
    /// The prefix of all keys, without a final slash.
    pub(super) name: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadOnlySettings {}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub(super) struct RetrySettings {
    /// The number of attempts, including the first one. The default is 4.
    pub(super) max_attempts: Option<u32>,
    /// The first delay, which then doubles. The default is 50 ms.
    pub(super) initial_backoff: Option<DurationText>,
    /// The longest delay. The default is 5 seconds.
    pub(super) max_backoff: Option<DurationText>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TimeoutSettings {
    /// The time after which a call fails. The outcome of a write is then unknown.
    pub(super) after: DurationText,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TraceSettings {
    /// Whether spans contain the keys. The default is `true`.
    pub(super) keys: Option<bool>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct VerifySettings {
    /// Whether a value without a checksum counts as damaged. The default is `false`.
    pub(super) strict: Option<bool>,
}

/// A duration that is written as text, such as `"500ms"`.
#[derive(Clone, Copy, Debug)]
pub(super) struct DurationText(pub(super) Duration);

impl<'de> Deserialize<'de> for DurationText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        humantime::parse_duration(&text).map(Self).map_err(|error| {
            de::Error::custom(format!(
                "{text:?} is not a duration; write for example \"500ms\" or \"1m30s\": {error}"
            ))
        })
    }
}

/// A number of bytes that is written as text, such as `"64MiB"`.
#[derive(Clone, Copy, Debug)]
pub(super) struct SizeText(pub(super) u64);

impl<'de> Deserialize<'de> for SizeText {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map(|ByteSize(bytes)| Self(bytes)).map_err(|_| {
            de::Error::custom(format!("{text:?} is not a size; write for example \"512\" or \"64MiB\""))
        })
    }
}
