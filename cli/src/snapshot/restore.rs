//! The command `snapshot restore`.

use clap::Args;
use leasehold::{
    Capability, Stack,
    safety::Identity,
    snapshots::{RestoreStats, SnapshotProgress},
};
use serde_json::json;

use super::{first_keys, open_repository, require_complete, run_with_progress, select};
use crate::{
    data::destination,
    exit::{CliError, EXIT_NEGATIVE},
    ids,
    log::{FoundLogs, check_recovered_logs},
    output, store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
If the command is interrupted, run it again. It does not write values that are equal already.

The store can be a stack file, which is created with all its underlying stores. Stop its programs \
first.

Ids may have been used after the snapshot. So all sequences of `leasehold ids` and all Rust counters are \
raised. The numbers of `incr` are ordinary values, and can repeat. Locks are not restored.

The repository is only read.

Exits with 1 if a key keeps another value, or if a saved log exists. All other \
keys are restored. Exits with 4 if the snapshot is incomplete or damaged.")]
pub(super) struct RestoreArgs {
    /// The store with the snapshots
    repository: String,
    /// The snapshot, or the start of its name [default: the newest complete one of the store, or
    /// of the only store in the repository]
    snapshot: Option<String>,
    /// Restore only the keys that start with this text
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Replace existing values. Keys that are not in the snapshot are not changed
    #[arg(long)]
    replace: bool,
    /// Replace only values that were written before the saved ones, as after `tier recover`
    #[arg(long, conflicts_with = "replace")]
    replace_older: bool,
    /// Repair unreadable values that were not written since, as after the loss of a cold store
    #[arg(long, conflicts_with = "replace")]
    replace_damaged: bool,
    /// The number of ids that each sequence and counter skips [default: they continue at a number
    /// from the clock, which is above those of earlier recoveries]
    #[arg(long, value_name = "N", value_parser = ids::parse_margin)]
    skip_ids: Option<u64>,
    /// Print what would be restored and replaced, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl RestoreArgs {
    pub(super) async fn run(self, url: &str) -> Result<u8, CliError> {
        let repository = open_repository(&self.repository).await?;
        let overwrites = self.replace || self.replace_older || self.replace_damaged;
        let stack = Stack::from_url(url)?.without_writes();
        let snapshot = match &self.snapshot {
            Some(id) => select::by_id(&repository, id).await?,
            None => Box::pin(select::for_restore(&repository, &stack, overwrites)).await?,
        };
        if let Some(layer) = snapshot.undecoded_layers().into_iter().next().filter(|_| stack.has_atomic()) {
            return Err(CliError::usage(format!(
                "snapshot {} was created without the layer {layer}, so nothing was written; restore it into a new \
                 store without that layer and without atomic, and then use the store with both",
                snapshot.id
            )));
        }
        store::refuse_database_inside(&stack, &Stack::from_url(&self.repository)?)?;
        Box::pin(destination::refuse_uncombined(&Stack::from_url(url)?)).await?;
        let prefix = self.prefix.as_deref().unwrap_or_default();
        // This can create a store, so everything else is checked first.
        let destination = destination::open(url, self.dry_run).await?;
        match Box::pin(Stack::from_url(url)?.check_is_whole()).await {
            // A dry run does not create a new store.
            Err(error) if error.kind() != leasehold::ErrorKind::StoreNotFound => return Err(error.into()),
            _ => {}
        }
        if self.snapshot.is_none() && snapshot.is_of_another_store(&destination).await? {
            let fact = format!("snapshot {} is not of {destination}", snapshot.id);
            if overwrites {
                return Err(CliError::usage(format!(
                    "{fact}, so nothing was overwritten; check both URLs, and name the snapshot only if it is the \
                     right one"
                )));
            }
            output::print_error(&format!(
                "warning: {fact}, so the values of two stores are mixed; check both URLs"
            ));
        }
        if Stack::from_url(&self.repository)?.encrypts() && !Stack::from_url(url)?.encrypts() {
            destination::warn_of_plain_text(&destination.to_string());
        }
        let progress = SnapshotProgress::default();
        let mut restore = repository.restore(&snapshot, &destination).progress(&progress);
        // The size of a part is not known.
        let bytes = self.prefix.is_none().then_some(snapshot.bytes);
        if let Some(prefix) = &self.prefix {
            restore = restore.prefix(prefix);
        }
        if self.replace {
            restore = restore.replace();
        }
        if self.replace_older {
            restore = restore.replace_older();
        }
        if self.replace_damaged {
            restore = restore.replace_damaged();
        }
        if let Some(count) = self.skip_ids {
            restore = restore.skip_ids(count);
        }
        if self.dry_run {
            restore = restore.dry_run();
        }
        // If a log has lost its settings, the restore mixes its other keys with the saved ones.
        let mut mixed_logs = FoundLogs::default();
        // The restore itself reports a store that fails.
        if !self.dry_run
            && let Ok(logs) = FoundLogs::list(&destination, prefix).await
        {
            mixed_logs = logs.without_settings(&destination).await;
        }
        let stats = run_with_progress(restore.into_future(), &progress, bytes).await?;
        if let Some(prefix) = self.prefix.as_ref().filter(|_| stats == RestoreStats::default()) {
            let message = format!("no key in the snapshot {} starts with {prefix:?}", snapshot.id);
            return Err(CliError::new(EXIT_NEGATIVE, message));
        }
        self.print(&snapshot.id, &stats)?;
        if stats.is_opaque
            && !self.dry_run
            && destination.capabilities().supports(Capability::ConditionalPut)
            && Identity::read(&destination).await.is_ok_and(|it| !it.is_original() && !it.is_copy())
        {
            // As a clone, it receives raised ids from `adopt`, and prunes only its own snapshots.
            Identity::derive(&destination).await?;
        }
        if self.skip_ids != Some(0) {
            ids::print_counters(&stats.counters, if self.dry_run { "would raise" } else { "raised" });
        }
        if stats.is_opaque {
            output::print_error(
                "warning: the values are encoded, so no ids were skipped; before programs use this store, run \
                 `leasehold adopt` with a stack file that has it and all their layers",
            );
        } else if let Some(layer) = snapshot.undecoded_layers().first() {
            output::print_error(&format!(
                "warning: values are restored as the layer {layer} has stored them; use this store with that layer"
            ));
        }
        if self.skip_ids != Some(0) && !self.json {
            output::print_note(
                "if a namespace got its first ids after the snapshot, run `leasehold adopt --accept-older` with its stack file",
            );
        }
        require_complete(&snapshot)?;
        if !self.dry_run {
            destination::confirm(url, stats.unchanged).await?;
        }
        Box::pin(check_recovered_logs(&destination, &mixed_logs)).await?;
        if stats.foreign_clusters.count() > 0 {
            return Err(CliError::new(
                EXIT_NEGATIVE,
                format!(
                    "the store has shard data of another cluster ({}), so the saved locations were not restored; restore \
                 into a new store",
                    first_keys(&stats.foreign_clusters)
                ),
            ));
        }
        if stats.existing_logs.count() > 0 {
            output::print_error(&format!(
                "logs that exist were kept ({}); to get the saved ones, restore into a new store",
                first_keys(&stats.existing_logs)
            ));
        }
        if stats.refused.count() == 0 {
            return Ok(if stats.existing_logs.count() == 0 { 0 } else { EXIT_NEGATIVE });
        }
        let count = output::count(stats.refused.count(), "key has another value", "keys have other values");
        let keys = first_keys(&stats.refused);
        let unreadable = format!(
            "and {} cannot be read; check the layers and keys, and in a mirror, see \"Damaged values\" in docs/mirrors.md; \
             otherwise see --replace-damaged in docs/backup.md",
            first_keys(&stats.unreadable)
        );
        let reason = match overwrites {
            _ if stats.unreadable.count() > 0 => &unreadable,
            true => "because they may be newer; to compare them, restore into a new store",
            false => {
                "and --replace would overwrite them all (see also --replace-older and --replace-damaged)"
            }
        };
        Err(CliError::new(EXIT_NEGATIVE, format!("{count}: {keys}; they were kept, {reason}")))
    }

    fn print(&self, id: &str, stats: &RestoreStats) -> Result<bool, CliError> {
        if self.json {
            return output::print_json(&json!({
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
                "dry_run": self.dry_run,
            }));
        }
        let (restored, raised) =
            if self.dry_run { ("would restore", "would raise") } else { ("restored", "raised") };
        let (values, unchanged) =
            (output::values(stats.restored), output::count(stats.unchanged, "was", "were"));
        let mut lines = vec![format!("{id}  {restored} {values}, {unchanged} equal already")];
        if stats.replaced > 0 {
            let verb = if self.dry_run { "would overwrite" } else { "overwrote" };
            lines.push(format!(
                "{verb} {}",
                output::count(stats.replaced, "existing value", "existing values")
            ));
        }
        let sequences = output::count(stats.sequences, "sequence or counter", "sequences and counters");
        let how = if self.skip_ids.is_some() { "by" } else { "to at least" };
        lines.push(format!(
            "{raised} {sequences}, and all unknown ones, {how} {} (--skip-ids)",
            stats.skipped_ids
        ));
        if stats.logs > 0 {
            lines.push(format!("{restored} {}", output::count(stats.logs, "log", "logs")));
        }
        if stats.locations > 0 {
            let shards = output::count(stats.locations, "shard", "shards");
            lines.push(format!("{restored} the locations of {shards}, which their hosts must confirm"));
        }
        output::print_line(&lines.join("\n"))
    }
}
