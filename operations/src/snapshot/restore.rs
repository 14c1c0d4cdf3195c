//! Writes the values of a snapshot to a store.

use leasehold_core::{Capability, Error, ErrorKind, Result, Store, async_trait, safety::Identity};
use leasehold_snapshots::{Restore, RestoreStats, Snapshot, SnapshotProgress, SnapshotRepository};
use leasehold_stack::{Stack, check_is_whole};
use serde_json::json;

use super::{
    repository::{name_keys, open_repository, require_complete, run_with_progress},
    select,
};
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Severity, Status, Summary,
    ids::SkipIds,
    logs::{found::FoundLogs, recovered::check_recovered_logs},
    mirror::sync::confirm_writes,
    stores::{
        destination::{open_destination, warn_of_plain_text},
        paths::refuse_database_inside,
        roles::refuse_uncombined,
    },
    text::{count, escape_control, rfc3339, shell_word, values},
};

/// The operation of `leasehold snapshot restore`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct RestoreSnapshot {
    pub url: String,
    pub repository: String,
    pub snapshot: Option<String>,
    pub name: Option<String>,
    pub prefix: Option<String>,
    pub replace: bool,
    pub replace_older: bool,
    pub replace_damaged: bool,
    pub skip_ids: SkipIds,
}

/// The plan of [`RestoreSnapshot`].
pub struct SnapshotRestorePlan {
    request: RestoreSnapshot,
    repository: SnapshotRepository,
    snapshot: Snapshot,
    destination: Store,
}

/// The result of [`RestoreSnapshot`].
#[derive(Debug)]
pub struct RestoredSnapshot {
    /// The snapshot that was chosen.
    pub snapshot: Snapshot,
    /// The values that were written and kept.
    pub stats: RestoreStats,
    skip_ids: SkipIds,
}

#[async_trait(?Send)]
impl Operation for RestoreSnapshot {
    type Plan = SnapshotRestorePlan;

    async fn plan(self, cx: &Context) -> Result<SnapshotRestorePlan> {
        let repository = open_repository(cx, &self.repository).await?;
        let (stack, repository_stack) = (Stack::from_url(&self.url)?, Stack::from_url(&self.repository)?);
        let snapshot = match &self.snapshot {
            Some(id) => select::by_id(&repository, id).await?,
            None => {
                let all = select::read_series(&repository, self.name.as_deref()).await?;
                select::for_restore(cx, &all, &stack.clone().without_writes(), &self.repository).await?
            }
        };
        if let Some(layer) = snapshot.undecoded_layers().first().filter(|_| stack.has_atomic()) {
            return Err(Error::invalid_input(format!(
                "snapshot {} was created without the layer {layer}, so nothing was written; restore it into a new \
                 store without that layer and without atomic, and then use the store with both",
                snapshot.id
            )));
        }
        refuse_database_inside(&stack, &repository_stack)?;
        refuse_uncombined(&stack).await?;
        // This can create a store, so everything else is checked first.
        let destination = open_destination(cx, &self.url).await?;
        match check_is_whole(&stack).await {
            // A dry run does not create a new store.
            Err(error) if error.kind() == ErrorKind::StoreNotFound => {}
            checked => checked?,
        }
        // The store may have opened only with writes, so that the choice has not seen its identity.
        if self.snapshot.is_none() && snapshot.is_of_another_store(&destination).await? {
            return Err(Error::invalid_input(format!(
                "snapshot {} is not of {destination}, so nothing was written; check both URLs, and name the \
                 snapshot only if it is the right one",
                snapshot.id
            )));
        }
        if repository_stack.encrypts() && !stack.encrypts() {
            warn_of_plain_text(cx, &destination.to_string());
        }
        Ok(SnapshotRestorePlan { request: self, repository, snapshot, destination })
    }
}

#[async_trait(?Send)]
impl Plan for SnapshotRestorePlan {
    type Report = RestoredSnapshot;

    async fn execute(self, cx: &Context, emit: Emit<'_, RestoredSnapshot>) -> Result<()> {
        let Self { request, repository, snapshot, destination } = self;
        // If a log has lost its settings, the restore mixes its other keys with the saved ones.
        let mut mixed_logs = FoundLogs::default();
        // The restore itself reports a store that fails.
        if !cx.is_dry_run()
            && let Ok(logs) =
                FoundLogs::list(&destination, request.prefix.as_deref().unwrap_or_default()).await
        {
            mixed_logs = logs.without_settings(&destination).await;
        }
        let (progress, bytes) =
            (SnapshotProgress::default(), request.prefix.is_none().then_some(snapshot.bytes));
        let restore = request.configure(repository.restore(&snapshot, &destination).progress(&progress));
        let restore = if cx.is_dry_run() { restore.dry_run() } else { restore };
        let stats = run_with_progress(cx, restore.into_future(), &progress, bytes).await?;
        if let Some(prefix) = request.prefix.as_ref().filter(|_| stats == RestoreStats::default()) {
            return Err(Error::conflict(format!(
                "no key in the snapshot {} starts with {prefix:?}",
                snapshot.id
            )));
        }
        emit(RestoredSnapshot {
            snapshot: snapshot.clone(),
            stats: stats.clone(),
            skip_ids: request.skip_ids,
        });
        if stats.is_opaque
            && !cx.is_dry_run()
            && destination.capabilities().supports(Capability::ConditionalPut)
            && Identity::read(&destination).await.is_ok_and(|it| !it.is_original() && !it.is_of_clone())
        {
            // The ids are encoded, and were not raised. `adopt` raises them only in a clone.
            Identity::derive(&destination).await?;
        }
        require_complete(&snapshot)?;
        if !cx.is_dry_run() {
            confirm_writes(cx, &request.url, stats.unchanged).await?;
        }
        check_recovered_logs(cx, &destination, &mixed_logs).await?;
        request.require_all_written(&stats)
    }
}

impl RestoreSnapshot {
    fn overwrites(&self) -> bool {
        self.replace || self.replace_older || self.replace_damaged
    }

    fn configure(&self, restore: Restore) -> Restore {
        let restore = self.prefix.iter().fold(restore, |restore, prefix| restore.prefix(prefix));
        let restore = self.skip_ids.margin.into_iter().fold(restore, Restore::skip_ids);
        let restore = if self.replace { restore.replace() } else { restore };
        let restore = if self.replace_older { restore.replace_older() } else { restore };
        if self.replace_damaged { restore.replace_damaged() } else { restore }
    }

    /// Fails if the store has kept values in place of saved ones.
    fn require_all_written(&self, stats: &RestoreStats) -> Result<()> {
        if stats.foreign_clusters.count() > 0 {
            return Err(Error::conflict(format!(
                "the store has shard data of another cluster ({}), so the saved locations were not restored; restore \
                 into a new store",
                name_keys(&stats.foreign_clusters)
            )));
        }
        if stats.refused.count() == 0 {
            return Ok(());
        }
        let refused = count(stats.refused.count(), "key has another value", "keys have other values");
        let (keys, first) = (name_keys(&stats.unreadable), stats.unreadable.first().first());
        let next_step = match first.filter(|_| self.replace_damaged) {
            Some(key) => format!(
                "they were written after the snapshot, so to accept the older values, delete each, as with \
                 `leasehold --store {} del {}`, and restore again",
                shell_word(&self.url),
                shell_word(key)
            ),
            None => "otherwise see --replace-damaged in docs/backup.md".to_owned(),
        };
        let unreadable = format!(
            "and {keys} cannot be read; check the layers and keys, and in a mirror, see \"Damaged values\" in \
             docs/mirrors.md; {next_step}"
        );
        let reason = match self.overwrites() {
            _ if stats.unreadable.count() > 0 => &unreadable,
            true => "because they may be newer; to compare them, restore into a new store",
            false => {
                "and --replace would overwrite them all (see also --replace-older and --replace-damaged)"
            }
        };
        Err(Error::conflict(format!("{refused}: {}; they were kept, {reason}", name_keys(&stats.refused))))
    }
}

impl RestoredSnapshot {
    /// Adds the changes of ids to `summary`, if the snapshot has any.
    fn add_ids(&self, summary: Summary, mode: Mode) -> Summary {
        let Self { stats, skip_ids, .. } = self;
        if stats.sequences == 0 {
            return summary;
        }
        let sequences = count(stats.sequences, "sequence or counter", "sequences and counters");
        let (raised, ids) = (mode.pick("raised", "would raise"), stats.skipped_ids);
        let how = if skip_ids.margin.is_some() { "by" } else { "to at least" };
        summary
            .line(format!("{raised} the ids of {sequences}, and all unknown ones, {how} {ids} (--skip-ids)"))
    }

    fn encoding_warning(&self) -> Option<String> {
        if self.stats.is_opaque {
            let warning = "the values are encoded, so no ids were skipped; before programs use this store, run \
                           `leasehold adopt` with a stack file that has it and all their layers";
            return Some(warning.to_owned());
        }
        let layer = self.snapshot.undecoded_layers().into_iter().next()?;
        Some(format!(
            "values are restored as the layer {layer} has stored them; use this store with that layer"
        ))
    }
}

impl Report for RestoredSnapshot {
    fn summary(&self, mode: Mode) -> Summary {
        let Self { snapshot: Snapshot { id, source, started, .. }, stats, .. } = self;
        let json = json!({
            "id": id,
            "restored": stats.restored,
            "replaced": stats.replaced,
            "unchanged": stats.unchanged,
            "refused": stats.refused.count(),
            "skipped_ids": stats.skipped_ids,
            "sequences": stats.sequences,
            "locations": stats.locations,
            "logs": stats.logs,
            "existing_logs": stats.existing_logs.count(),
            "dry_run": mode.is_dry_run(),
        });
        let restored = mode.pick("restored", "would restore");
        let unchanged = count(stats.unchanged, "was", "were");
        let replaced = count(stats.replaced, "existing value", "existing values");
        let shards = count(stats.locations, "shard", "shards");
        let (keeps_logs, logs) = (stats.existing_logs.count() > 0, name_keys(&stats.existing_logs));
        let logs =
            format!("logs that exist were kept ({logs}); to get the saved ones, restore into a new store");
        let summary = Summary::new(json)
            .line(format!("{id}  {restored} {}, {unchanged} equal already", values(stats.restored)))
            .line_if(stats.replaced > 0, format!("{} {replaced}", mode.pick("overwrote", "would overwrite")));
        self.add_ids(summary, mode)
            .line_if(stats.logs > 0, format!("{restored} {}", count(stats.logs, "log", "logs")))
            .line_if(
                stats.locations > 0,
                format!("{restored} the locations of {shards}, which their hosts must confirm"),
            )
            .line(format!("the snapshot was taken at {} from {}", rfc3339(*started), escape_control(source)))
            .messages(Severity::Warning, self.encoding_warning())
            .message_if(keeps_logs, Severity::Notice, logs)
            .status_if(keeps_logs, Status::Negative)
    }
}
