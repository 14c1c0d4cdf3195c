//! Rebuilds the catalog of a repository from its stored snapshots.

use leasehold_core::{Error, Result, async_trait, safety::MissingKey};
use leasehold_snapshots::{Snapshot, SnapshotRepository};

use super::repository::{check_may_write, open_repository, snapshot_json};
use crate::{Context, Emit, Mode, Operation, Plan, Report, Summary, error::failed, text::values};

/// The operation of `leasehold snapshot repair`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct RepairCatalog {
    pub repository: String,
    pub key_is_lost: bool,
}

/// The plan of [`RepairCatalog`].
pub struct CatalogPlan {
    repository: SnapshotRepository,
    key_is_lost: bool,
}

/// A snapshot that the catalog lacked.
#[derive(Debug)]
pub struct FoundSnapshot(pub Snapshot);

#[async_trait(?Send)]
impl Operation for RepairCatalog {
    type Plan = CatalogPlan;

    async fn plan(self, cx: &Context) -> Result<CatalogPlan> {
        let repository = open_repository(cx, &self.repository).await?;
        check_may_write(&self.repository).await?;
        Ok(CatalogPlan { repository, key_is_lost: self.key_is_lost })
    }
}

#[async_trait(?Send)]
impl Plan for CatalogPlan {
    type Report = FoundSnapshot;

    async fn execute(self, cx: &Context, emit: Emit<'_, FoundSnapshot>) -> Result<()> {
        let found = match (self.key_is_lost, cx.is_dry_run()) {
            (true, is_dry_run) => self.repository.repair_after_key_loss(is_dry_run).await,
            (false, true) => self.repository.unlisted().await,
            (false, false) => self.repository.repair().await,
        };
        let found = found.map_err(|error| match MissingKey::of(&error) {
            None => error,
            Some(key) => failed(format!(
                "the repository needs the key {key:?}; add it to `keys`, or use --key-is-lost if it was destroyed"
            )),
        })?;
        if found.is_empty() {
            if !self.repository.finished().await?.iter().any(Snapshot::is_complete) {
                return Err(Error::conflict(
                    "the repository has no snapshots; check its URL, and that its file system is mounted",
                ));
            }
            cx.note("the catalog has all snapshots");
        }
        found.into_iter().map(FoundSnapshot).for_each(emit);
        Ok(())
    }
}

impl Report for FoundSnapshot {
    fn summary(&self, mode: Mode) -> Summary {
        let Self(snapshot @ Snapshot { id, source, .. }) = self;
        let (added, saved) = (mode.pick("added", "would add"), values(snapshot.values));
        let state = if snapshot.is_complete() { "" } else { ", incomplete" };
        Summary::new(snapshot_json(snapshot)).line(format!("{added} {id}  {saved} of {source}{state}"))
    }
}
