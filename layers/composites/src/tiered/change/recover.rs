//! Writes stubs for values of the cold store that the hot store has lost.

use std::time::SystemTime;

use futures_util::{future::try_join_all, stream::TryStreamExt};
use leasehold_core::{
    Entry, GetOptions, Key, ListOptions, Precondition, Prefix, PutOptions, Result, Version,
    job::MAX_CONCURRENT_KEYS,
};

use super::{
    Run,
    pairing::{Pairing, RECOVER, finish},
};
use crate::{
    scan::visit_all,
    tiered::{
        Tiered,
        cold_name::{ColdName, PREFIX},
        slot::{Slot, may_be_stub},
        stub::Stub,
        tiers::Tiers,
    },
};

/// One version of a key in the cold store.
#[derive(Clone, Debug)]
pub(super) struct ColdValue {
    key: Key,
    pub(super) name: ColdName,
    /// The time of its write. For a name without an owner, the time of its move.
    time: Option<SystemTime>,
}

impl ColdValue {
    fn from_entry(entry: &Entry) -> Option<Self> {
        let (key, name) = ColdName::split(&entry.key)?;
        let time = if name.owner().is_some() { name.written() } else { entry.metadata.modified };
        Some(Self { key, name, time })
    }

    /// Returns a value that is greater for later versions.
    ///
    /// The two kinds of times are from different clocks, but owners came after all other names.
    fn order(&self) -> (bool, Option<SystemTime>) {
        (self.name.written().is_some(), self.time)
    }
}

impl Run<'_> {
    pub(super) async fn recover(&self, tiered: &Tiered, pairing: Pairing) -> Result<()> {
        let change = match self.is_dry_run {
            true => None,
            false => Some(pairing.begin(self.tiers, &tiered.members(), RECOVER).await?),
        };
        self.check_stubs().await?;
        self.restore_all().await?;
        let Some(change) = change else { return Ok(()) };
        self.tiers.restore_outer_records().await?;
        finish(change, tiered, &[]).await
    }

    /// Repairs all damaged stubs, and counts those whose value is missing.
    pub(super) async fn check_stubs(&self) -> Result<()> {
        let check = async |entry: Entry| match may_be_stub(&entry.metadata) {
            true => self.check_stub(&entry.key).await,
            false => Ok(()),
        };
        visit_all(self.tiers.hot.list(ListOptions::default()), check).await
    }

    async fn check_stub(&self, key: &Key) -> Result<()> {
        let is_missing = match self.tiers.slot(key).await? {
            Slot::Empty | Slot::Value(_) => false,
            Slot::Stub(..) => self.tiers.is_missing(key).await?,
            Slot::Damaged(content, stored) => match self.tiers.value_of_damaged(key, &content).await? {
                Some(value) => {
                    let is_written = self.write_stub(&value, Precondition::Matches(stored.version)).await?;
                    self.report.lock().repaired += u64::from(is_written);
                    false
                }
                None => true,
            },
        };
        if is_missing {
            self.count_missing(key);
        }
        Ok(())
    }

    /// Compares the last cold value of each key with the hot store.
    pub(super) async fn restore_all(&self) -> Result<()> {
        let nested = self.tiers.nested_stores().await?;
        let is_own = |value: &ColdValue| match value.name.owner() {
            Some(owner) => owner == self.tiers.owner,
            None => !nested.iter().any(|prefix| value.key.starts_with(prefix)),
        };
        let (mut entries, mut latest) =
            (self.tiers.cold.list(ListOptions::default()), Vec::<ColdValue>::new());
        while let Some(entry) = entries.try_next().await? {
            let Some(value) = ColdValue::from_entry(&entry).filter(is_own) else { continue };
            // The versions of a key follow each other in the list.
            if let Some(known) = latest.iter_mut().find(|known| known.key == value.key) {
                if value.order() > known.order() {
                    *known = value;
                }
                continue;
            }
            if latest.len() == MAX_CONCURRENT_KEYS {
                try_join_all(latest.drain(..).map(|value| self.restore(value))).await?;
            }
            latest.push(value);
        }
        try_join_all(latest.into_iter().map(|value| self.restore(value))).await.map(drop)
    }

    async fn restore(&self, value: ColdValue) -> Result<()> {
        if self.is_read_only {
            return self.fetch(&value.key, &value.name, None, Precondition::Absent).await.map(drop);
        }
        let slot = self.tiers.slot(&value.key).await?;
        if self.tiers.needs(&slot, &value.name) {
            return Ok(());
        }
        let (stored, is_older) = match &slot {
            Slot::Empty | Slot::Damaged(..) => {
                let is_written = self.write_stub(&value, Precondition::Absent).await?;
                self.report.lock().restored += u64::from(is_written);
                return Ok(());
            }
            Slot::Value(stored) => (stored, is_before(stored.modified, value.name.written())),
            Slot::Stub(stub, stored) => (stored, self.is_older(stub, &value).await?),
        };
        if !is_older && !self.prefers_cold {
            self.report.lock().unchanged += 1;
            return Ok(());
        }
        match slot {
            Slot::Value(_) if !self.is_dry_run => self.keep(&value.key).await?,
            // The value of an old stub may have been swept, and was counted as missing.
            Slot::Stub(..) if self.tiers.is_missing(&value.key).await? => {
                let mut report = self.report.lock();
                report.missing = report.missing.saturating_sub(1);
                report.missing_keys.retain(|key| *key != value.key);
            }
            _ => {}
        }
        let is_written = self.write_stub(&value, Precondition::Matches(stored.version.clone())).await?;
        self.report.lock().replaced += u64::from(is_written);
        Ok(())
    }

    /// Returns `true` if `stub` refers to an earlier version than `value`.
    async fn is_older(&self, stub: &Stub, value: &ColdValue) -> Result<bool> {
        if value.name.owner().is_some() || stub.name.owner().is_some() {
            return Ok(is_before(stub.modified, value.name.written()));
        }
        let moved = self.tiers.cold.head(&stub.name.cold_key(&value.key)?).await?;
        Ok(is_before(moved.map_or(stub.modified, |moved| moved.modified), value.time))
    }

    /// Copies a hot value that is about to be replaced into the cold store.
    async fn keep(&self, key: &Key) -> Result<()> {
        let Some(object) = self.tiers.hot.get(key, GetOptions::default()).await?.found() else {
            return Ok(());
        };
        // Without a time in its name, a retried recovery does not take it for the last version.
        let name = ColdName::new(&self.tiers.owner, &Version::new(self.tiers.environment.random_id()), None);
        self.tiers.put_cold(&name.cold_key(key)?, object).await
    }

    /// Writes the stub of `value`. Returns `false` if the value or the key has changed meanwhile.
    async fn write_stub(&self, value: &ColdValue, precondition: Precondition) -> Result<bool> {
        if self.is_dry_run {
            return Ok(true);
        }
        let tiers = self.tiers;
        let Some(cold) = tiers.cold.head(&value.name.cold_key(&value.key)?).await? else { return Ok(false) };
        // The hot store could give any version of its own to a later value of the key.
        let version = Version::new(tiers.environment.random_id());
        let stub = Stub { name: value.name.clone(), version, size: cold.size, modified: value.time };
        let attributes = stub.add_to(tiers.saved_attributes(&cold)?, &tiers.attributes)?;
        let options = PutOptions::of_job(precondition, attributes);
        tiers.raise_format().await?;
        match tiers.hot.put(&value.key, stub.name.stub_content().into(), options).await {
            Err(error) if error.is_lost_race() => Ok(false),
            result => result.map(|_| true),
        }
    }
}

impl Tiers {
    /// Returns the cold value of a damaged stub with this content.
    pub(super) async fn value_of_damaged(&self, key: &Key, content: &[u8]) -> Result<Option<ColdValue>> {
        let mut entries = self.cold.list(ListOptions::prefix(Prefix::new(format!("{key}/{PREFIX}"))?));
        let mut last_unowned: Option<ColdValue> = None;
        while let Some(entry) = entries.try_next().await? {
            let Some(value) = ColdValue::from_entry(&entry).filter(|value| value.key == *key) else {
                continue;
            };
            if value.name.stub_content().as_bytes() == content {
                return Ok(Some(value));
            }
            if value.name.owner().is_none() && last_unowned.as_ref().is_none_or(|last| value.time > last.time)
            {
                last_unowned = Some(value);
            }
        }
        // The content of a stub of format 1 is random. Its value is the one that was moved last.
        Ok(last_unowned.filter(|_| content.starts_with(b"leasehold-mark/1")))
    }
}

/// Returns `true` if both times are known, and the first one is earlier.
fn is_before(first: Option<SystemTime>, second: Option<SystemTime>) -> bool {
    first.zip(second).is_some_and(|(first, second)| first < second)
}
