//! [`Liveness`]: whether a process still renews its record.

use std::time::Duration;

use leasehold::{Result, Store};
use leasehold_operations::health::{Health, Section};

use super::records::RecordCache;

/// The state of a process, as the age of its record shows it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Liveness {
    /// The record is younger than its ttl.
    Renewed,
    /// The store reports no ages, and the status page has seen no renewal since it was opened.
    Unknown,
    /// The process has ended, or exceeded its ttl. The record has at least this age.
    Expired(Duration),
}

impl Liveness {
    /// Reads the record `key` from `store`, which has the layer `cache`.
    pub(super) async fn read(store: &Store, cache: &RecordCache, key: &str, ttl: Duration) -> Result<Self> {
        Ok(match store.head(key).await?.and_then(|metadata| metadata.age) {
            Some(age) if age > ttl => Self::Expired(age),
            _ if cache.has_unknown_age(key) => Self::Unknown,
            _ => Self::Renewed,
        })
    }
}

/// Reports that the state of `subject` is [unknown](Liveness::Unknown). Returns its health and
/// state.
pub(super) fn report_unknown(section: &mut Section, subject: &str) -> (Health, &'static str) {
    let detail = "the store does not report the age of records; keep this page open for the ttl";
    (section.warning(format!("{subject} is not yet known to be running"), detail), "unknown")
}
