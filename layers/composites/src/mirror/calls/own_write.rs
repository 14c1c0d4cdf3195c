//! What a write through the mirror proves about the value that it replaces in a replica.

use std::time::SystemTime;

use leasehold_core::{Capability, Clock, Key, Metadata, StorageAdapter};
use leasehold_formats::Record;

/// A write of this process that the primary has acknowledged.
///
/// It supersedes only values that the primary has had. A replica can also have others: those of the
/// time after the backup from which the primary was restored, or those of a clone of the primary.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OwnWrite {
    /// Nothing is known about the previous value.
    Unchecked,
    /// The key did not exist when the write started.
    Created { started: SystemTime },
    /// The primary had no write of the key between these two times.
    Checked {
        /// The time of the previous value, or `None` if the key did not exist.
        previous: Option<SystemTime>,
        started: SystemTime,
    },
}

impl OwnWrite {
    /// Describes a write of `key` that is about to start. `if_absent` says that it succeeds only if
    /// the key does not exist.
    pub(crate) async fn before(
        primary: &dyn StorageAdapter,
        key: &Key,
        if_absent: bool,
        clock: &dyn Clock,
    ) -> Self {
        let started = clock.wall();
        if if_absent {
            return Self::Created { started };
        }
        // On a bucket, the read would double the time of the write, and times are only seconds.
        if !primary.capabilities().supports(Capability::UniqueVersions) {
            return Self::Unchecked;
        }
        match primary.head(key).await {
            Ok(Some(Metadata { modified: None, .. })) => Self::Unchecked,
            Ok(Some(Metadata { modified, .. })) => Self::Checked { previous: modified, started },
            // A damaged value must stay replaceable, and its copy is worth keeping.
            Ok(None) | Err(_) => Self::Checked { previous: None, started },
        }
    }

    /// Returns the evidence of this write, if a `later` one follows before the key is copied.
    ///
    /// The later write has seen the time that the primary gave to this one. That time can be before
    /// its start, because the primary has another clock or only milliseconds.
    pub(crate) fn followed_by(mut self, later: Self) -> Self {
        let Self::Checked { previous: Some(written), started: next } = later else { return self };
        match &mut self {
            Self::Checked { previous, .. } if *previous >= Some(written) => {}
            Self::Created { started } | Self::Checked { started, .. } if *started <= next => {
                *started = written.min(*started);
            }
            _ => {}
        }
        self
    }

    /// Returns `false` if the primary may never have had the value that was `copied`.
    pub(crate) fn supersedes(self, copied: &Metadata) -> bool {
        match self {
            Self::Unchecked => true,
            Self::Created { started } => copied.modified >= Some(started),
            Self::Checked { previous, started } => {
                copied.modified.is_some_and(|written| Some(written) <= previous || written >= started)
            }
        }
    }
}

/// Returns `true` for the record of a sequence or a counter. No operation deletes one.
pub(crate) fn is_sequence(key: &str) -> bool {
    Record::all(key)
        .any(|(_, record)| matches!(record, Record::IdPool | Record::Counter | Record::CounterFloor))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use leasehold_core::Version;

    use super::*;

    #[test]
    fn delete_supersedes_a_put_with_a_rounded_time() {
        let at = |micros| SystemTime::UNIX_EPOCH + Duration::from_micros(micros);
        let copy = |micros| Metadata::new(Version::new("1"), 1).modified_at(at(micros));
        let put = OwnWrite::Checked { previous: Some(at(1_000)), started: at(9_400) };
        let delete = |previous| OwnWrite::Checked { previous: Some(at(previous)), started: at(9_900) };
        assert!(put.followed_by(delete(9_000)).supersedes(&copy(9_000)));
        // The primary has never had this value, whichever one the delete has seen.
        assert!([1_000, 9_000].iter().all(|it| !put.followed_by(delete(*it)).supersedes(&copy(5_000))));
    }
}
