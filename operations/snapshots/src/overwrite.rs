//! Decides which existing values a restore replaces.

use std::future::ready;

use futures_util::stream::TryStreamExt;
use leasehold_coordination::SequenceRecord;
use leasehold_core::{GetResult, Result, Store};

use crate::{
    Snapshot,
    base::stamp,
    index::{SavedValue, read_index, write_time},
    key_kind::is_lock,
    source::if_readable,
};

const MICROS_PER_SECOND: u64 = 1_000_000;

/// The kinds of existing values that a restore replaces.
#[derive(Debug, Default)]
pub(crate) struct Overwrite {
    pub(crate) all: bool,
    pub(crate) damaged: bool,
    pub(crate) older: bool,
    /// The [time](write_time) after which the saved store has seen each write of the destination.
    seen_since: Option<u64>,
}

impl Overwrite {
    /// Returns `false` if a write needs an absent key. Only a key that `was_listed` was compared.
    pub(crate) fn is_allowed(&self, was_listed: bool) -> bool {
        self.all || was_listed && (self.damaged || self.older)
    }

    /// Restricts `older` to times of the same store, and after the last recovery of that store.
    ///
    /// A recovery can give new times to old values.
    pub(crate) async fn restrict_times(
        &mut self,
        repository: &Store,
        snapshot: &Snapshot,
        destination: &Store,
    ) -> Result<()> {
        if !self.older {
            return Ok(());
        }
        // Otherwise a later write in a clone for staging would replace a value of production.
        if snapshot.is_of_a_copy() || snapshot.is_of_another_store(destination).await? {
            self.older = false;
            return Ok(());
        }
        // Each recovery writes the floor of ids, so its time is that of the last recovery.
        let floors = read_index(repository, snapshot)
            .try_filter(|value| ready(SequenceRecord::at(&value.key).is_some_and(|it| it.is_unknown())));
        self.seen_since = floors.try_fold(None, |last, floor| ready(Ok(floor.modified.max(last)))).await?;
        Ok(())
    }

    /// Returns `true` if `saved` replaces the different value in `store`.
    pub(crate) async fn applies(&self, store: &Store, saved: &SavedValue, is_damaged: bool) -> Result<bool> {
        let applies = self.all
            || self.damaged && is_damaged && is_same_write(store, saved).await?
            || self.older && self.is_older(store, saved, None).await?;
        Ok(applies && !is_lock(store, &saved.key).await?)
    }

    /// Works like [`applies`](Self::applies) for a counter, which can have recorded its own `time`.
    pub(crate) async fn applies_to_counter(
        &self,
        store: &Store,
        saved: &SavedValue,
        time: Option<u64>,
    ) -> Result<bool> {
        Ok(self.all || self.older && self.is_older(store, saved, time).await?)
    }

    async fn is_older(&self, store: &Store, saved: &SavedValue, time: Option<u64>) -> Result<bool> {
        // A list of a tiered store has the time of the stub, and not that of the value.
        let stored = if_readable(store.head(&saved.key).await)?.flatten();
        let time = time.or(stored.as_ref().and_then(write_time));
        Ok(time > self.seen_since && is_lower(time.map(round_up), saved.modified))
    }
}

/// Returns `true` if the key was not written since it was `saved`. This needs no readable value.
///
/// A later value may be intact in a replica, or through other layers or keys.
pub(crate) async fn is_same_write(store: &Store, saved: &SavedValue) -> Result<bool> {
    let listed =
        store.list(saved.key.as_str()).all().stream().try_next().await?.filter(|it| it.key == saved.key);
    if saved.stamp.is_some() && listed.is_some_and(|it| stamp(store, &it.metadata) == saved.stamp) {
        return Ok(true);
    }
    // A value that was moved between two stores has another version in lists.
    let result = if_readable(store.get(&saved.key).if_none_match(saved.version.clone()).await)?;
    Ok(matches!(result, Some(GetResult::NotModified)))
}

/// Returns the end of a whole second. Some buckets have milliseconds in lists, but not in headers.
fn round_up(time: u64) -> u64 {
    match time % MICROS_PER_SECOND {
        0 => time.saturating_add(MICROS_PER_SECOND - 1),
        _ => time,
    }
}

/// Returns `true` if both numbers are known, and `new` is the lower one.
fn is_lower(new: Option<u64>, old: Option<u64>) -> bool {
    new.is_some() && new < old
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_second_or_unknown_time_is_not_older() {
        for (stored, saved, is_older) in [
            (Some(7_000_000), Some(7_300_000), false),
            (Some(7_000_000), Some(8_000_000), true),
            (Some(7_200_000), Some(7_300_000), true),
            (Some(7_000_000), None, false),
            (None, Some(7_000_000), false),
        ] {
            assert_eq!(is_lower(stored.map(round_up), saved), is_older, "{stored:?} {saved:?}");
        }
    }
}
