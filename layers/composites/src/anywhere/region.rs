//! Reads and changes the records in the store of one region.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, SystemTime},
};

use leasehold_core::{
    Attributes, Backoff, Environment, Error, ErrorKind, GetOptions, Key, Metadata, Object, Precondition,
    Result, StorageAdapter, Version,
};

use super::{
    format,
    record::{Content, Dot, Record},
};
use crate::{
    mirror::{CircuitBreaker, DueKeys, is_copy_or_tombstone},
    placeholders::is_placeholder_content,
    reserved_attributes::ReservedAttributes,
};

/// The latest stamp that a clock can cause: the end of the year 9999.
const MAX_CLOCK: Duration = Duration::from_secs(253_402_300_799);

/// The store of a region, and what this process knows about it.
#[derive(Debug)]
pub(super) struct Region {
    pub(super) name: String,
    pub(super) store: Arc<dyn StorageAdapter>,
    pub(super) attributes: ReservedAttributes,
    /// The keys that this process has written, and that the region may lack.
    pub(super) due: DueKeys,
    /// Decides whether reads of missing keys ask the region.
    pub(super) breaker: CircuitBreaker,
    pub(super) environment: Environment,
}

/// The state of a key in one region.
#[derive(Clone, Debug, Default)]
pub(super) struct Stored {
    pub(super) record: Record,
    /// The version in the store of the region, if it has the key.
    pub(super) version: Option<Version>,
    /// Whether the store has an ordinary value, which `record` stands for.
    pub(super) is_adopted: bool,
}

impl Stored {
    /// Returns `true` if the store has exactly this record.
    pub(super) fn has(&self, record: &Record) -> bool {
        !self.is_adopted && self.record == *record
    }
}

impl Region {
    /// Reads the record of a key.
    ///
    /// The key may have had a primary before. Its value there counts as a write of that region. Its
    /// replicas count as nothing, because they can be old.
    pub(super) async fn read(&self, key: &Key) -> Result<Stored> {
        let found = self.store.get(key, GetOptions::default()).await?.found();
        let Some(object) = found else { return Ok(Stored::default()) };
        self.interpret(object).await.map_err(|error| error.with_context("get", key).with_store(&self.store))
    }

    /// Replaces `stored` with the result of `change`, and starts over if another process was first.
    ///
    /// # Errors
    /// The error of the store or of `change`. A write with an unknown outcome is not retried.
    pub(super) async fn update(
        &self,
        key: &Key,
        mut stored: Stored,
        change: impl Fn(&Record) -> Result<Record>,
    ) -> Result<Stored> {
        let backoff = Backoff::default();
        for attempt in 0..backoff.max_attempts {
            let record = change(&stored.record)?;
            if stored.has(&record) {
                return Ok(stored);
            }
            let condition = stored.version.map_or(Precondition::Absent, Precondition::Matches);
            match self.store.put(key, format::encode(&record)?.into(), condition.into()).await {
                Ok(version) => return Ok(Stored { record, version: Some(version), is_adopted: false }),
                Err(error) if error.is_lost_race() => {}
                Err(error) => return Err(error),
            }
            backoff.wait(attempt, &self.environment).await;
            stored = self.read(key).await?;
        }
        let message = "other processes changed the key during each attempt, so nothing was written; retry";
        Err(Error::new(ErrorKind::Unavailable, message).with_context("put", key).with_store(&self.store))
    }

    /// Adds the writes of `other` to the record that was `stored`.
    pub(super) async fn receive(&self, key: &Key, stored: Stored, other: &Record) -> Result<Stored> {
        self.update(key, stored, |record| Ok(record.receive(&self.name, other))).await
    }

    /// Returns the identity for a write that starts now.
    pub(super) fn new_dot(&self) -> Dot {
        self.dot(self.environment.clock.wall(), self.environment.random.next_u64())
    }

    async fn interpret(&self, object: Object) -> Result<Stored> {
        let Metadata { version, modified, mut attributes, .. } = object.metadata.clone();
        let stored = Stored { version: Some(version.clone()), ..Stored::default() };
        if is_copy_or_tombstone(&object.metadata, &self.attributes) {
            return Ok(stored);
        }
        let bytes = object.bytes().await?;
        if format::is_record(&bytes) {
            return Ok(Stored { record: format::decode(&bytes)?, ..stored });
        }
        // A tombstone can have lost its attributes.
        if is_placeholder_content(&bytes) {
            return Ok(stored);
        }
        self.attributes.remove_from(&mut attributes);
        // All processes must give the value the same dot.
        let dot =
            self.dot(modified.unwrap_or(SystemTime::UNIX_EPOCH), format::hash(version.as_str().as_bytes()));
        let record = Record::adopt(dot, Content { bytes, attributes: to_map(&attributes) });
        Ok(Stored { record, is_adopted: true, ..stored })
    }

    fn dot(&self, time: SystemTime, nonce: u64) -> Dot {
        let time = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().min(MAX_CLOCK);
        Dot { stamp: time.as_micros() as u64, region: self.name.clone(), nonce, detached: false }
    }
}

impl Dot {
    /// Returns the version that callers see. It is the same in all regions.
    pub(super) fn version(&self) -> Version {
        Version::new(format!("{:x}-{:016x}", self.stamp, self.nonce))
    }

    pub(super) fn time(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_micros(self.stamp).min(MAX_CLOCK)
    }
}

impl Content {
    pub(super) fn attributes(&self) -> Result<Attributes> {
        self.attributes.iter().try_fold(Attributes::new(), |all, (name, value)| all.with(name, value))
    }
}

pub(super) fn to_map(attributes: &Attributes) -> BTreeMap<String, String> {
    attributes.iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}
