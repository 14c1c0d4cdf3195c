//! Reads and advances the phase of a combined store.

use std::time::{Duration, UNIX_EPOCH};

use leasehold_core::{
    Change, Error, ErrorKind, GetResult, Key, Result, Store, Version,
    safety::{FOLDER, Membership, Phase, Role},
};
use parking_lot::Mutex;

use crate::agreement::{Record, find};

/// The record of a combined store in one of its underlying stores, with the phase of the combined
/// store.
#[derive(Debug)]
pub(crate) struct PhaseRecord {
    pub(crate) store: Store,
    pub(crate) key: Key,
    /// The ID of the combined store.
    pub(crate) id: String,
    /// The part of the store in the combined store.
    pub(crate) role: Role,
    last: Mutex<(Version, Phase)>,
}

impl PhaseRecord {
    /// Reads the record in `store`. Returns `None` if there is none.
    pub(crate) async fn open(store: &Store) -> Result<Option<Self>> {
        Self::open_at(store, find(store).await?.0).await
    }

    /// Works like [`open`](Self::open), but a primary has the role of its mirror, if any.
    pub(crate) async fn open_outermost(store: &Store) -> Result<Option<Self>> {
        let mut record = Self::open(store).await?;
        while let Some(primary) = record.as_ref().filter(|record| record.role == Role::Primary) {
            record = Self::open_at(store, Key::new(format!("{FOLDER}{}", primary.key))?).await?;
        }
        Ok(record)
    }

    async fn open_at(store: &Store, key: Key) -> Result<Option<Self>> {
        let Some(object) = store.get(&key).await? else { return Ok(None) };
        let version = object.version().clone();
        let record: Record = object.json().await?;
        let last = Mutex::new((version, record.phase));
        Ok(Some(Self { store: store.clone(), key, id: record.id, role: record.role, last }))
    }

    /// Returns the phase that was read last.
    pub(crate) fn last_known(&self) -> Phase {
        self.last.lock().1
    }

    /// Returns the current phase.
    ///
    /// # Cost
    /// One conditional read. Nothing after the combined store has ended.
    pub(crate) async fn read(&self) -> Result<Phase> {
        let (version, phase) = self.last.lock().clone();
        if phase == Phase::Ended {
            return Ok(phase);
        }
        match self.store.get(&self.key).if_none_match(version).await? {
            GetResult::NotModified => Ok(phase),
            GetResult::Found(object) => {
                let version = object.version().clone();
                let phase = object.json::<Record>().await?.phase;
                *self.last.lock() = (version, phase);
                Ok(phase)
            }
            GetResult::NotFound => {
                let message = "the record of how the stores are combined was deleted; stop all processes that \
                               use them";
                Err(Error::new(ErrorKind::Corrupt, message).with_context("get", &self.key))
            }
        }
    }

    /// Advances the combined store to `phase`. Has no effect if it is further already.
    ///
    /// The phase `Copied` starts again if its time is missing or in the future.
    pub(crate) async fn advance(&self, phase: Phase) -> Result<()> {
        let now = self.now().as_secs();
        let lacks_time = |record: &Record| {
            record.phase == Phase::Copied && record.copied.is_none_or(|copied| copied > now)
        };
        let advance = |record: Option<Record>| match record {
            Some(mut record) if record.phase < phase || record.phase == phase && lacks_time(&record) => {
                (record.phase, record.copied) = (phase, (phase == Phase::Copied).then_some(now));
                Change::Put(record)
            }
            _ => Change::Keep,
        };
        self.store.update_json(&self.key, advance).await?;
        Box::pin(Membership::update_marker(&self.store)).await
    }

    /// Changes the role of the store. Has no effect if it belongs to another combined store by now.
    pub(crate) async fn set_role(&self, role: Role) -> Result<()> {
        let change = |record: Option<Record>| match record {
            Some(mut record) if record.id == self.id && record.role != role => {
                role.clone_into(&mut record.role);
                Change::Put(record)
            }
            _ => Change::Keep,
        };
        self.store.update_json(&self.key, change).await?;
        Box::pin(Membership::update_marker(&self.store)).await?;
        self.store.flush().await
    }

    /// Deletes the record, so that the store belongs to no combined store.
    pub(crate) async fn delete(&self) -> Result<()> {
        self.store.delete(&self.key).await?;
        Box::pin(Membership::update_marker(&self.store)).await?;
        self.store.flush().await
    }

    /// Returns the time since the start of the phase `Copied`, or `None` if it is not known.
    ///
    /// It is the smaller of the record's ages by the store and by the time in the record. Some
    /// servers keep the time of the first write of a key, and a machine can have a wrong clock.
    pub(crate) async fn age(&self) -> Result<Option<Duration>> {
        let Some(object) = self.store.get(&self.key).await? else { return Ok(None) };
        let (stored, now) = (&object.metadata, self.now());
        let by_store =
            stored.age.or_else(|| now.checked_sub(stored.modified?.duration_since(UNIX_EPOCH).ok()?));
        let copied = object.json::<Record>().await?.copied;
        Ok(by_store.min(copied.map(|copied| now.saturating_sub(Duration::from_secs(copied)))))
    }

    /// Returns the time since 1970 on the clock of this machine.
    fn now(&self) -> Duration {
        self.store.environment().clock.wall().duration_since(UNIX_EPOCH).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use leasehold_core::{Clock, SystemClock};
    use leasehold_memory::Memory;
    use leasehold_testkit::{FixedAge, Hooked, with_wall_time};

    use super::*;
    use crate::Migration;

    const DAY: Duration = Duration::from_secs(24 * 60 * 60);

    #[tokio::test]
    async fn migration_ends_only_if_both_ages_exceed_the_wait() {
        let (old, new) = (Store::new(Memory::new()), Memory::new());
        let finish = async |days_by_store: u32, days_by_machine: u32| {
            let clock = with_wall_time(move || SystemClock.wall() + DAY * days_by_machine);
            let new = Store::new(Hooked(FixedAge(new.clone(), DAY * days_by_store))).with_environment(clock);
            let migration = Migration::new(old.clone(), new).open().await.unwrap();
            migration.finish().await.map(drop).map_err(|error| error.kind())
        };
        // The first time in the record is far in the future, so the second attempt replaces it.
        for (by_store, by_machine) in [(2, 700), (2, 0), (2, 0), (0, 2)] {
            assert_eq!(finish(by_store, by_machine).await, Err(ErrorKind::Unavailable));
        }
        assert_eq!(finish(2, 2).await, Ok(()));
    }
}
