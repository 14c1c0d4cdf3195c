//! The record of a lease as a waiting process has read it, and the time until it expires.

use std::time::Duration;

use leasehold_core::{ProcessStatus, Version};

use super::step::Now;
use crate::{age::MAX_AGE_ERROR, lease::record::Record};

/// The last record that was read, and when it was read first.
#[derive(Clone, Debug)]
pub(crate) struct ObservedRecord {
    pub(crate) record: Record,
    pub(crate) version: Version,
    /// The monotonic time after the first read that returned this version.
    pub(crate) since: Duration,
    /// The time for which the record had not changed before, if it has a confirmed age.
    pub(crate) age: Option<Duration>,
}

impl ObservedRecord {
    /// Returns the result of a read, at which the record had the confirmed `age`.
    pub(super) fn new(now: &Now, record: Record, version: Version, age: Option<Duration>) -> Self {
        let age = age.map(|age| age.saturating_sub(MAX_AGE_ERROR));
        Self { record, version, since: now.monotonic, age }
    }

    /// Returns the result of a read that follows the one of `last`.
    pub(crate) fn after(
        last: Option<Self>,
        now: &Now,
        record: Record,
        version: Version,
        age: Option<Duration>,
    ) -> Self {
        match last {
            Some(last) if last.version == version => last,
            last => {
                // The version is newer than the last one, which a previous request may have read.
                let max_age = last.map(|last| now.monotonic.saturating_sub(last.since) + MAX_AGE_ERROR);
                Self::new(now, record, version, age.filter(|age| max_age.is_none_or(|max| *age <= max)))
            }
        }
    }

    /// Returns the monotonic time at which the lease expires, unless it is renewed.
    pub(crate) fn expires_at(&self) -> Duration {
        (self.since + self.record.ttl.takeover_delay()).saturating_sub(self.age.unwrap_or_default())
    }

    /// Returns the time after which the lease may be taken over, unless it is renewed.
    pub(crate) fn remaining(&self, now: &Now, holder: ProcessStatus) -> Duration {
        let mut unchanged_for = now.monotonic.saturating_sub(self.since);
        if holder == ProcessStatus::Unknown {
            unchanged_for += self.age.unwrap_or_default();
        }
        self.record.ttl.takeover_delay().saturating_sub(unchanged_for)
    }
}
