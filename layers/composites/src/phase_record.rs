//! Reads and advances the phase of a composite.

use std::time::Duration;

use leasehold_core::{
    Change, Error, ErrorKind, GetResult, Key, Result, Store, Version,
    safety::{Phase, Role},
};
use parking_lot::Mutex;

use crate::agreement::{Record, find};

/// The record of a composite in one of its members, with the phase of the composite.
#[derive(Debug)]
pub(crate) struct PhaseRecord {
    store: Store,
    pub(crate) key: Key,
    /// The ID of the composite.
    pub(crate) id: String,
    /// The part of the store in the composite.
    pub(crate) role: Role,
    last: Mutex<(Version, Phase)>,
}

impl PhaseRecord {
    /// Reads the record in `store`. Returns `None` if there is none.
    pub(crate) async fn open(store: &Store) -> Result<Option<Self>> {
        let (key, _) = find(store).await?;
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
    /// One conditional read. Nothing after the composite has ended.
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

    /// Advances the composite to `phase`. Has no effect if it is further already.
    pub(crate) async fn advance(&self, phase: Phase) -> Result<()> {
        let advance = |record: Option<Record>| match record {
            Some(mut record) if record.phase < phase => {
                record.phase = phase;
                Change::Put(record)
            }
            _ => Change::Keep,
        };
        self.store.update_json(&self.key, advance).await.map(drop)
    }

    /// Changes the role of the store. Has no effect if it belongs to another composite by now.
    pub(crate) async fn set_role(&self, role: Role) -> Result<()> {
        let change = |record: Option<Record>| match record {
            Some(mut record) if record.id == self.id && record.role != role => {
                role.clone_into(&mut record.role);
                Change::Put(record)
            }
            _ => Change::Keep,
        };
        self.store.update_json(&self.key, change).await?;
        self.store.flush().await
    }

    /// Deletes the record, so that the store belongs to no composite.
    pub(crate) async fn delete(&self) -> Result<()> {
        self.store.delete(&self.key).await?;
        self.store.flush().await
    }

    /// Returns the time since the last change of the phase. If the store does not know it, this
    /// compares the time of the store with that of this machine.
    pub(crate) async fn age(&self) -> Result<Option<Duration>> {
        let Some(metadata) = self.store.head(&self.key).await? else { return Ok(None) };
        let now = self.store.environment().clock.wall();
        Ok(metadata.age.or_else(|| now.duration_since(metadata.modified?).ok()))
    }
}
