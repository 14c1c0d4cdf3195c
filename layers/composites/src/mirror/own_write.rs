//! What a write through the mirror proves about the value that it replaces in a replica.

use std::time::{Duration, SystemTime};

use leasehold_core::{Capability, Clock, Key, Metadata, StorageAdapter, safety::InternalFolder};

use super::manifest::is_log_record;

/// The largest error of the difference between two times of one store.
const TIME_RESOLUTION: Duration = Duration::from_secs(2);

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
    pub(super) async fn before(
        home: &dyn StorageAdapter,
        key: &Key,
        if_absent: bool,
        clock: &dyn Clock,
    ) -> Self {
        let started = clock.wall();
        if if_absent {
            return Self::Created { started };
        }
        // On a bucket, the read would double the time of the write, and times are only seconds.
        if !home.capabilities().supports(Capability::UniqueVersions) {
            return Self::Unchecked;
        }
        match home.head(key).await {
            Ok(Some(Metadata { modified: None, .. })) => Self::Unchecked,
            Ok(Some(Metadata { modified, .. })) => Self::Checked { previous: modified, started },
            // A damaged value must stay replaceable, and its copy is worth keeping.
            Ok(None) | Err(_) => Self::Checked { previous: None, started },
        }
    }

    /// Returns `false` if the primary may never have had the value that was `copied`.
    pub(super) fn supersedes(self, copied: &Metadata) -> bool {
        match self {
            Self::Unchecked => true,
            Self::Created { started } => copied.modified >= Some(started),
            Self::Checked { previous, started } => {
                copied.modified.is_some_and(|written| Some(written) <= previous || written >= started)
            }
        }
    }

    /// Returns `true` if the primary, which has the value `current`, never had the `copied` one.
    ///
    /// That value is later than the previous one, but older than this write. Only differences of
    /// times count, so the clocks need not agree.
    pub(super) fn contradicts(
        self,
        key: &Key,
        copied: &Metadata,
        current: &Metadata,
        now: SystemTime,
    ) -> bool {
        // Their writes are conditional. Other values can have a time long before they appear.
        let is_record = InternalFolder::is_coordination(key) || InternalFolder::Snapshots.contains(key);
        let (previous, started) = match self {
            Self::Checked { previous: previous @ Some(_), started } => (previous, started),
            // The replica can have missed the deletion of any key, but these are never deleted.
            Self::Created { started } if is_log_record(key) || is_sequence(key) => (None, started),
            _ => return false,
        };
        let age = copied
            .modified
            .filter(|time| Some(*time) > previous)
            .and_then(|time| current.modified?.duration_since(time).ok());
        is_record
            && age
                .zip(now.duration_since(started).ok())
                .is_some_and(|(age, elapsed)| age > elapsed + TIME_RESOLUTION)
    }
}

/// Returns `true` for the record of a sequence or a counter. No operation deletes one.
pub(super) fn is_sequence(key: &str) -> bool {
    let segments = Vec::from_iter(key.split('/'));
    matches!(segments[..], [.., "_cluster", "ids", _, "pool"])
        || segments.windows(3).any(|part| matches!(part, ["_cluster", "counters", _]))
}

#[cfg(test)]
mod tests {
    use leasehold_core::Version;

    use super::*;

    #[test]
    fn only_a_record_from_before_the_write_contradicts_it() {
        let time = |seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds);
        let written = |seconds| Metadata::new(Version::new("v"), 0).modified_at(time(seconds));
        // The clock of the process is ahead, and the write has started at 90 in the store.
        let write = OwnWrite::Checked { previous: Some(time(10)), started: time(990) };
        let contradicts = |key, copied| {
            write.contradicts(&Key::new(key).unwrap(), &written(copied), &written(100), time(1000))
        };
        assert_eq!(
            [10, 50, 89, 95].map(|copied| contradicts("_locks/a", copied)),
            [false, true, false, false]
        );
        assert!(!contradicts("a", 50));
    }
}
