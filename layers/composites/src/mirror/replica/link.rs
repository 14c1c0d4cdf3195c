//! The records that tie a replica to its primary, and the deletion guard that they open.

use std::time::{Duration, SystemTime};

use futures_util::future::{FutureExt, try_join};
use leasehold_core::{
    Change, Error, Json, Result, Store,
    safety::{Frame, Gate, GateOptions, Identity, Refusal, StoreId, Trash},
};
use serde::{Deserialize, Serialize};

use crate::{
    agreement::{find, unrecorded_replica},
    gates::PartGates,
    mirror::sync::{options::MirrorOptions, report::SyncReport},
};

/// The next step if the primary has gone back in time.
const OLDER_PRIMARY_ADVICE: &str = "if the current primary is lost, run `leasehold mirror restore` with a new, empty \
                                 store; `leasehold mirror run --help` explains how to accept the older one";

const RESTORE_ADVICE: &str =
    "if the current primary is lost, run `leasehold mirror restore` with a new, empty store";

/// A primary and one of its replicas.
#[derive(Clone, Debug)]
pub(crate) struct Link {
    pub(crate) primary: Store,
    /// The stores between which the keys of the primary are divided.
    pub(crate) parts: Vec<Store>,
    pub(crate) replica: Store,
    /// The start of the keys of the records.
    pub(crate) folder: String,
    /// The name of the primary in its combined store.
    pub(crate) name: String,
}

/// The primary of a replica, and the syncs that copied all keys that differed.
///
/// The replica contains this record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SyncRecord {
    /// The random ID of the primary.
    #[serde(rename = "home")]
    pub(crate) primary: String,
    /// The number of syncs in which no key failed.
    #[serde(rename = "passes")]
    pub(crate) syncs: u64,
    /// The number of syncs that have compared all keys, and could not copy some.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    partial: Option<u64>,
    /// The end of the last sync that missed nothing, in seconds since 1970, or 0.
    last: u64,
    /// The name that the primary had in the last sync. A restore looks there for a primary that is
    /// alive.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) address: Option<String>,
}

impl SyncRecord {
    /// Returns the end of the last complete sync.
    pub(crate) fn last_sync(&self) -> Option<SystemTime> {
        let last = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(self.last));
        last.filter(|_| self.syncs > 0 && self.last > 0)
    }

    /// Returns the number of syncs that have compared all keys. It is the clock of tombstones.
    ///
    /// Releases up to 0.1.2 count only `syncs`. With the lower number, tombstones stay longer.
    pub(crate) fn scans(&self) -> u64 {
        self.syncs.saturating_add(self.partial.unwrap_or(0))
    }

    /// Returns this record with the current name of the primary of `link`.
    fn seen_through(self, link: &Link) -> Self {
        Self { address: Some(link.primary.to_string()), ..self }
    }
}

impl Link {
    /// Opens the deletion guard for a sync or a repair, and makes a checkpoint.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the replica has the
    /// values of another primary, or if the primary has gone back in time.
    pub(crate) async fn open_gate(&self, options: MirrorOptions) -> Result<Gate> {
        let is_tied = self.check_replica().await?;
        let gate = match is_tied && options.accepts_older_primary {
            true => self.accept_older_home(options.gate).await,
            false => Box::pin(self.gates().open(options.gate)).await,
        };
        self.tie(gate, is_tied).await
    }

    /// Works like [`open_gate`](Self::open_gate), and repeats the refusal of an earlier sync.
    pub(crate) async fn open_gate_of_sync(&self, options: MirrorOptions) -> Result<Gate> {
        let gate = self.open_gate(options).await?;
        if !options.accepts_older_primary {
            self.check_was_not_older().await?;
        }
        Ok(gate)
    }

    /// Works like [`open_gate`](Self::open_gate), but writes only if the stores meet for the first
    /// time.
    pub(crate) async fn open_gate_without_checkpoint(&self) -> Result<Gate> {
        let is_tied = self.check_replica().await?;
        let gate = Box::pin(self.gates().open_without_checkpoint()).await;
        self.tie(gate, is_tied).await
    }

    /// Works like [`open_gate`](Self::open_gate), but writes nothing.
    pub(crate) async fn check_gate(&self) -> Result<Gate> {
        self.open_gate(MirrorOptions::default().dry_run()).await
    }

    /// Checks that the primary has not gone back in time. Accepts a clone, and writes nothing.
    pub(crate) async fn check_age(&self) -> Result<()> {
        self.check_primary().await?;
        self.gates().check_age().await.map(drop).map_err(explain_refusal)
    }

    /// Makes the replica follow a primary that was restored from it, or adopted.
    pub(crate) async fn replace_primary(&self) -> Result<()> {
        self.gates().replace_decider(GateOptions::default()).await?;
        let primary = self.ensure_primary_id().await?;
        let follow = |record: Option<SyncRecord>| {
            Change::Put(
                SyncRecord { primary: primary.clone(), ..record.unwrap_or_default() }.seen_through(self),
            )
        };
        self.replica.update_json(self.record_key(), follow).await.map(drop)
    }

    /// Gives a restored store the ids and the age of the primary that the replica follows.
    pub(crate) async fn inherit(&self) -> Result<()> {
        let Some(record) = self.sync_record().await? else { return Ok(()) };
        self.primary.put(self.id_key(), record.primary).await?;
        Gate::inherit(&self.primary, &self.replica, &self.gate_name()).await
    }

    /// Returns `true` if the replica names this primary, and `false` if it names none.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if it names another one.
    pub(crate) async fn check_primary(&self) -> Result<bool> {
        let (record, early_id) = Box::pin(try_join(self.sync_record(), self.primary_id().map(Ok))).await?;
        match record {
            None => Ok(false),
            Some(record) if Some(&record.primary) == early_id?.as_ref() => Ok(true),
            // Another process may have written the id and the record since the first read.
            Some(record) if Some(&record.primary) == self.primary_id().await?.as_ref() => Ok(true),
            Some(_) => {
                let message = "the replica has the values of another primary, so nothing was changed; check \
                               all URLs, and if that primary is lost, run `leasehold mirror restore`; if a restore \
                               has replaced it already, keep this replica for its later writes, and name an empty one";
                Err(Error::invalid_input(message).with_refusal(Refusal::Foreign).with_store(&self.replica))
            }
        }
    }

    /// Returns the record, or `None` if nothing was copied yet.
    pub(crate) async fn sync_record(&self) -> Result<Option<SyncRecord>> {
        match self.replica.get(self.record_key()).await? {
            Some(object) => object.json().await.map(Some),
            None => Ok(None),
        }
    }

    /// Counts a sync that has compared all keys.
    ///
    /// A clone does not record its name, or a restore would take it for the lost primary.
    pub(crate) async fn count_sync(&self, report: &SyncReport, is_clone: bool) -> Result<()> {
        let Some(object) = self.replica.get(self.record_key()).await? else { return Ok(()) };
        let version = object.version().clone();
        let record = object.json::<SyncRecord>().await?;
        let mut record = if is_clone { record } else { record.seen_through(self) };
        *(if report.failed == 0 { &mut record.syncs } else { record.partial.get_or_insert(0) }) += 1;
        if report.missed().is_none() {
            let now = self.primary.environment().clock.wall().duration_since(SystemTime::UNIX_EPOCH);
            record.last = now.unwrap_or_default().as_secs();
        }
        match self.replica.put(self.record_key(), Json(record)).if_match(version).await {
            // Another process has counted its sync.
            Err(error) if error.is_conflict() => {}
            result => _ = result?,
        }
        // The replica can be a mirror, which copies in the background. Its sync reports failures.
        _ = self.replica.flush().await;
        Ok(())
    }

    /// Returns the values that the deletion guard keeps in the trash of the replica.
    pub(crate) async fn trash(&self) -> Result<Trash> {
        Trash::open(&self.replica, &self.gate_name()).await
    }

    /// Returns the error for a key whose value in the primary is older than its copy.
    pub(crate) fn older_primary(&self, key: &str) -> Error {
        let Self { primary, replica, .. } = self;
        Error::invalid_input(format!(
            "{primary} has an older value of {key:?} than its replica {replica}, or has lost it, now or in the last \
             sync, so the replica was not changed further; {OLDER_PRIMARY_ADVICE}"
        ))
        .with_refusal(Refusal::OldCopy)
    }

    /// Returns the key of the random ID of the primary.
    pub(crate) fn id_key(&self) -> String {
        format!("{}id", self.folder)
    }

    /// Works like [`check_primary`](Self::check_primary), and refuses a replica that was emptied
    /// after the mirror was opened.
    async fn check_replica(&self) -> Result<bool> {
        let is_tied = self.check_primary().await?;
        if !is_tied && Box::pin(find(&self.replica)).await?.1.is_none() {
            return Err(unrecorded_replica(&self.replica));
        }
        Ok(is_tied)
    }

    /// Makes the replica follow an older state of its primary.
    async fn accept_older_home(&self, options: GateOptions) -> Result<Gate> {
        // The deletion guard of a dry run would refuse a primary that is not adopted yet. It writes
        // nothing.
        match self.adopt_backup(options.dry_run).await? && options.dry_run {
            true => Gate::replace_decider(&self.replica, &self.replica, &self.gate_name(), options).await,
            false => Box::pin(self.gates().replace_decider(options)).await,
        }
    }

    /// Adopts the primary and returns `true` if it is a backup in the place of the original.
    ///
    /// A clone in another place has not replaced the original.
    pub(crate) async fn adopt_backup(&self, is_dry_run: bool) -> Result<bool> {
        let address = self.sync_record().await?.and_then(|record| record.address);
        Ok(address.is_none_or(|address| address == self.primary.to_string())
            && self.check_primary().await?
            && self.adopt_clones(is_dry_run).await?)
    }

    /// Adopts the primary and each of its parts that is a clone. Returns `false` if none is one.
    pub(crate) async fn adopt_clones(&self, is_dry_run: bool) -> Result<bool> {
        let mut has_clone = false;
        for store in self.gates().deciders().await? {
            let is_clone = Identity::is_clone(store).await?;
            if is_clone && !is_dry_run {
                Identity::adopt(store).await?;
            }
            has_clone |= is_clone;
        }
        Ok(has_clone)
    }

    /// Stores the ID of the primary in the replica, after the deletion guard has accepted the
    /// primary.
    async fn tie(&self, gate: Result<Gate>, is_tied: bool) -> Result<Gate> {
        let gate = gate.map_err(explain_refusal)?;
        if !is_tied && !gate.is_dry_run() {
            let record = SyncRecord { primary: self.ensure_primary_id().await?, ..Default::default() }
                .seen_through(self);
            match self.replica.put(self.record_key(), Json(record)).if_absent().await {
                Err(error) if error.is_conflict() => _ = self.check_primary().await?,
                result => _ = result?,
            }
        }
        Ok(gate)
    }

    fn gates(&self) -> PartGates<'_> {
        PartGates {
            decider: &self.primary,
            parts: &self.parts,
            target: &self.replica,
            name: self.gate_name(),
        }
    }

    fn gate_name(&self) -> String {
        format!("mirror-{}", self.name)
    }

    fn record_key(&self) -> String {
        format!("{}copy-of-{}", self.folder, self.name)
    }

    pub(crate) async fn primary_id(&self) -> Result<Option<String>> {
        let Some(object) = self.primary.get(self.id_key()).await? else { return Ok(None) };
        let id = object.bytes().await?;
        match Frame::of(&id) {
            // The layers above the mirror have written it before the store became a primary.
            Some(_) => Ok(StoreId::read(&self.primary).await?.map(|id| id.to_string())),
            None => Ok(Some(String::from_utf8_lossy(&id).into_owned())),
        }
    }

    /// Returns the ID of the primary, and creates it if there is none.
    ///
    /// It is the `StoreId`, unless a replica is a combined store: all records are in a deeper
    /// folder then.
    async fn ensure_primary_id(&self) -> Result<String> {
        if let Some(id) = self.primary_id().await? {
            return Ok(id);
        }
        let id = self.primary.environment().random_id();
        match self.primary.put(self.id_key(), id.clone()).if_absent().await {
            Err(error) if error.is_conflict() => self.primary_id().await?.ok_or(error),
            result => result.map(|_| id),
        }
    }
}

/// Adds the next step to the error of a deletion guard that has refused an old or foreign primary.
fn explain_refusal(error: Error) -> Error {
    match Refusal::of(&error) {
        Some(refusal @ (Refusal::OldCopy | Refusal::Foreign)) => {
            // The error for an old copy says how to accept it, and that also works for a clone.
            let advice = if refusal == Refusal::OldCopy { RESTORE_ADVICE } else { OLDER_PRIMARY_ADVICE };
            Error::invalid_input(format!("{}, or, {advice}", error.message())).with_refusal(refusal)
        }
        _ => error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_matches_the_sample() {
        let record =
            SyncRecord { primary: "7f".to_owned(), syncs: 2, last: 1_700_000_000, ..Default::default() };
        assert_eq!(
            record.last_sync(),
            SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(1_700_000_000))
        );
        assert_eq!(Json(&record).to_bytes().unwrap(), r#"{"home":"7f","passes":2,"last":1700000000}"#);
        assert_eq!(SyncRecord { syncs: 0, ..record }.last_sync(), None);
    }

    #[test]
    fn record_with_partial_syncs_matches_the_sample() {
        let sample = r#"{"home":"7f","passes":0,"partial":3,"last":0}"#;
        let record: SyncRecord = Json::from_bytes(sample.as_bytes()).unwrap();
        assert_eq!((record.scans(), record.last_sync()), (3, None));
        assert_eq!(Json(&record).to_bytes().unwrap(), sample);
    }
}
