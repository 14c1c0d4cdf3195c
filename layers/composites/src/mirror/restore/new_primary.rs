//! The store that a restore fills, and its record of how far the restore has come.

use leasehold_core::{
    Error, Json, Key, Result, Store,
    safety::{Identity, SNAPSHOT_HISTORY, UNFINISHED_RESTORE},
    versioned,
};
use leasehold_formats::mirror::Started;
use parking_lot::Mutex;

use super::{
    COMMAND, active_record,
    values::{RestoreStats, Sources},
};
use crate::{
    agreement::{Member, Record, has_keys, settle, settle_beside},
    mirror::replica::link::Link,
};

const FORMAT: u32 = 2;

/// A new primary, and the replicas from which it is restored.
#[derive(Debug)]
pub(crate) struct NewPrimary {
    pub(crate) sources: Sources,
    started: Started,
}

impl NewPrimary {
    /// Checks that a restore of `composite` cannot mix its values with others in `primary`.
    pub(crate) async fn check(primary: &Member<'_>, sources: Sources, composite: &str) -> Result<Self> {
        let started = match read_started(&sources.0[0].link).await?.filter(|it| it.composite == composite) {
            Some(started) if !started.replicas.is_empty() => started,
            earlier => {
                if earlier.is_none() {
                    check_is_empty(primary, composite).await?;
                }
                let replicas = sources.fingerprints().await?;
                Started { format: FORMAT, composite: composite.to_owned(), replicas, is_filled: false }
            }
        };
        Ok(Self { sources, started })
    }

    pub(crate) fn is_filled(&self) -> bool {
        self.started.is_filled
    }

    /// Returns `true` if a replica has other values than when the first one was restored.
    pub(crate) async fn is_outdated(&self) -> Result<bool> {
        Ok(self.sources.fingerprints().await?.iter().any(|replica| !self.started.replicas.contains(replica)))
    }

    /// Writes the values that the store lacks.
    pub(crate) async fn fill(&self, accepts_ambiguous: bool, stats: &Mutex<RestoreStats>) -> Result<()> {
        self.store().put(started_key(self.link()), Json(&self.started)).await?;
        self.store().put(UNFINISHED_RESTORE, "").await?;
        self.store().flush().await?;
        self.sources.copy_to_primary(accepts_ambiguous, stats).await?;
        // The snapshots of the lost primary can have values that the replicas lack.
        self.store().delete(SNAPSHOT_HISTORY).await?;
        self.store().flush().await?;
        // The lost primary may itself have been filled only in part.
        if !self.sources.has_value(&Key::new(UNFINISHED_RESTORE)?).await? {
            self.store().delete(UNFINISHED_RESTORE).await?;
        }
        self.store().flush().await
    }

    /// Ends a read-only restore. The store is a clone of the primary that the replicas follow.
    ///
    /// With the record of a `replica`, it can also take the place of that primary.
    pub(crate) async fn finish_alone(&self, replica: Option<&Record>) -> Result<()> {
        // With the id of the primary, the store must never pass for the original.
        Identity::derive(self.store()).await?;
        match replica {
            Some(replica) => {
                for replica in &self.sources.0 {
                    replica.link.inherit().await?;
                }
                settle_beside(self.store(), replica).await?;
            }
            None => settle(self.store()).await?,
        }
        let started = Started { is_filled: true, ..self.started.clone() };
        self.store().put(started_key(self.link()), Json(started)).await?;
        self.store().flush().await
    }

    /// Ends a restore after which the replicas follow the store.
    pub(crate) async fn finish(&self) -> Result<()> {
        self.store().delete(started_key(self.link())).await?;
        self.store().flush().await
    }

    pub(crate) fn store(&self) -> &Store {
        &self.link().primary
    }

    fn link(&self) -> &Link {
        &self.sources.0[0].link
    }
}

async fn read_started(link: &Link) -> Result<Option<Started>> {
    let key = started_key(link);
    let Some(object) = link.primary.get(&key).await? else { return Ok(None) };
    let bytes = object.bytes().await?;
    versioned::decode(format_args!("{key:?}"), &bytes, FORMAT).map(Some)
}

async fn check_is_empty(primary: &Member<'_>, composite: &str) -> Result<()> {
    // A restore gives the store its role before it writes anything else.
    let is_own = |record: &Record| {
        record.role == primary.role
            && (record.origin() == composite || record.changing.as_deref() == Some(COMMAND))
    };
    let problem = match active_record(primary.store).await?.filter(|record| !is_own(record)) {
        Some(record) => format!("the store is {} of {} with other stores", record.role, record.settings()),
        None if has_keys(primary.store).await? => "the store has keys".to_owned(),
        None => return Ok(()),
    };
    let message = format!("{problem}, so nothing was restored; use a new, empty store as {}", primary.role);
    Err(Error::invalid_input(message).with_store(primary.store))
}

fn started_key(link: &Link) -> String {
    format!("{}{}", link.folder, Started::NAME)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_matches_the_sample() {
        let sample = include_str!("../../../../../tests/samples/0.1.1/mirror-restore.json").trim_end();
        let record =
            Started { format: FORMAT, composite: "7f".to_owned(), replicas: vec![17, 4], is_filled: true };
        assert_eq!(Json::<Started>::from_bytes(sample.as_bytes()).unwrap(), record);
        assert_eq!(Json(record).to_bytes().unwrap(), sample);
    }
}
