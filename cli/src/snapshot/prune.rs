//! The command `snapshot prune`.

use std::time::SystemTime;

use clap::{ArgGroup, Args};
use indicatif::HumanBytes;
use leasehold::{
    Store,
    safety::Identity,
    snapshots::{KeepReason, KeepRule, PruneReport, Snapshot, SnapshotProgress, UnfinishedSnapshot},
};
use serde_json::{Value, json};

use super::{check_may_write, has_predecessor, open_repository, run_with_progress, select::find_id};
use crate::{
    exit::{CliError, EXIT_FAILED},
    output, store,
};

const RULES: [&str; 7] =
    ["keep", "keep_last", "keep_hourly", "keep_daily", "keep_weekly", "keep_monthly", "keep_yearly"];

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("rules").args(RULES).multiple(true)), after_help = "\
Snapshots can be created at the same time. If the command is interrupted, run it again.

The rules are those of restic, and apply to each store. A snapshot stays if any rule keeps it. Periods \
without a snapshot are not counted, and a rule that finds fewer than N also keeps the oldest snapshot. \
Periods are in UTC, and weeks start on Monday. Except with --keep, N can be 0 or \"unlimited\".

The rules count only complete snapshots whose data exists, and also keep the last one with values of a \
store that is empty. Nothing is deleted if the catalog lacks a stored snapshot. If --store names a \
store that was cloned or restored, as for staging, the rules delete only its own snapshots.

Exits with 4 if a snapshot is found to be damaged.

Examples:
  leasehold snapshot prune ./backup --keep 30
  leasehold snapshot prune ./backup --keep-daily 7 --keep-weekly 5 --keep-monthly 12 --dry-run
  leasehold snapshot prune ./backup 1f3a9c5d7e2b4860")]
pub(super) struct PruneArgs {
    /// The store with the snapshots
    repository: String,
    /// The snapshots to delete, also unfinished ones, or the starts of their names
    #[arg(required_unless_present = "rules", conflicts_with = "rules")]
    snapshots: Vec<String>,
    /// Also delete the older snapshots of the same stores
    #[arg(long, conflicts_with = "rules")]
    with_older: bool,
    /// Keep the newest N complete snapshots of each store
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    keep: Option<u16>,
    /// The name that restic has for --keep
    #[arg(long, value_name = "N", value_parser = parse_count, conflicts_with = "keep")]
    keep_last: Option<usize>,
    /// Keep the newest snapshot of each of the last N hours
    #[arg(long, value_name = "N", value_parser = parse_count)]
    keep_hourly: Option<usize>,
    /// Keep the newest snapshot of each of the last N days
    #[arg(long, value_name = "N", value_parser = parse_count)]
    keep_daily: Option<usize>,
    /// Keep the newest snapshot of each of the last N weeks
    #[arg(long, value_name = "N", value_parser = parse_count)]
    keep_weekly: Option<usize>,
    /// Keep the newest snapshot of each of the last N months
    #[arg(long, value_name = "N", value_parser = parse_count)]
    keep_monthly: Option<usize>,
    /// Keep the newest snapshot of each of the last N years
    #[arg(long, value_name = "N", value_parser = parse_count)]
    keep_yearly: Option<usize>,
    /// Print what would be deleted and why the other snapshots would stay, and delete nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

/// A snapshot that the rules do not delete.
struct Kept<'a> {
    id: &'a str,
    source: &'a str,
    started: SystemTime,
    reasons: Vec<String>,
}

impl PruneArgs {
    pub(super) async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        check_may_write(&self.repository).await?;
        let repository = open_repository(&self.repository).await?;
        let rules = self.rules();
        let progress = SnapshotProgress::default();
        let mut prune = repository.pruning().progress(&progress);
        if self.dry_run {
            prune = prune.dry_run();
        }
        if !rules.is_empty()
            && let Some(store) = Box::pin(find_descendant(url.as_deref())).await
        {
            prune = prune.only_of(&store);
        }
        let report = match rules.is_empty() {
            false => run_with_progress(Box::pin(prune.keep_by(&rules)), &progress, None).await?,
            true => {
                let (finished, unfinished) = (repository.finished().await?, repository.unfinished().await?);
                let ids = finished.iter().map(|snapshot| &snapshot.id);
                let ids: Vec<&str> =
                    ids.chain(unfinished.iter().map(|snapshot| &snapshot.id)).map(|id| &**id).collect();
                let find = |start: &String| match start.len() <= 2 && start.parse::<u8>().is_ok() {
                    true => Err(CliError::usage(format!(
                        "{start} can be a count or a name, so nothing was deleted; use --keep {start}, or more digits \
                         of the name"
                    ))),
                    false => Ok(ids[find_id(ids.iter().copied(), start)?].to_owned()),
                };
                let mut deleted: Vec<String> =
                    self.snapshots.iter().map(find).collect::<Result<_, CliError>>()?;
                for history in if self.with_older { repository.by_source().await? } else { Vec::new() } {
                    let named = history.iter().rposition(|snapshot| deleted.contains(&snapshot.id));
                    let older = history.into_iter().take(named.unwrap_or(0)).map(|snapshot| snapshot.id);
                    deleted.extend(older.filter(|id| !deleted.contains(id)).collect::<Vec<_>>());
                }
                run_with_progress(Box::pin(prune.delete(&deleted)), &progress, None).await?
            }
        };
        let unfinished = if rules.is_empty() { Vec::new() } else { repository.unfinished().await? };
        let kept = report.kept.iter().map(Kept::finished).chain(unfinished.iter().map(Kept::unfinished));
        self.print(&report, &kept.collect::<Vec<_>>())?;
        if report.kept.iter().any(|(_, reasons)| reasons.contains(&KeepReason::OfOriginal)) {
            output::print_note(
                "the store is a clone or was restored, so the snapshots of other stores are kept",
            );
        }
        for name in &report.shared_names {
            output::print_note(&format!(
                "the snapshots of {name} may be of different stores, so each has kept its own; see leasehold snapshot list"
            ));
        }
        for (id, values) in &report.damaged {
            let values = output::values(*values);
            output::print_error(&format!(
                "snapshot {id} lacks the data of {values}, so it was not counted; create another snapshot"
            ));
        }
        Ok(if report.damaged.is_empty() { 0 } else { EXIT_FAILED })
    }

    fn rules(&self) -> Vec<(KeepRule, usize)> {
        let rules = [
            (KeepRule::Last, self.keep.map(usize::from).or(self.keep_last)),
            (KeepRule::Hourly, self.keep_hourly),
            (KeepRule::Daily, self.keep_daily),
            (KeepRule::Weekly, self.keep_weekly),
            (KeepRule::Monthly, self.keep_monthly),
            (KeepRule::Yearly, self.keep_yearly),
        ];
        rules.into_iter().filter_map(|(rule, count)| Some((rule, count?))).collect()
    }

    fn print(&self, report: &PruneReport, kept: &[Kept<'_>]) -> Result<bool, CliError> {
        let PruneReport { deleted, remaining, stats, .. } = report;
        if self.json {
            return output::print_json(&json!({
                "remaining": remaining,
                "objects": stats.objects,
                "bytes": stats.bytes,
                "deleted": deleted,
                "kept": kept.iter().map(Kept::to_json).collect::<Vec<_>>(),
                "damaged": report.damaged.iter().map(|(id, _)| id).collect::<Vec<_>>(),
                "dry_run": self.dry_run,
            }));
        }
        for Kept { id, source, started, reasons } in kept.iter().filter(|_| self.dry_run) {
            let (started, reasons) = (output::rfc3339(*started), reasons.join(", "));
            output::print_line(&format!("would keep snapshot {id} of {source} from {started}: {reasons}"))?;
        }
        let verb = if self.dry_run { "would delete" } else { "deleted" };
        for id in deleted {
            output::print_line(&format!("{verb} snapshot {id}"))?;
        }
        let remaining = output::count(*remaining, "complete snapshot remains", "complete snapshots remain");
        output::print_line(&format!("{verb} {}; {remaining}", HumanBytes(stats.bytes)))
    }
}

impl<'a> Kept<'a> {
    fn finished((snapshot, reasons): &'a (Snapshot, Vec<KeepReason>)) -> Self {
        let reasons = reasons.iter().map(KeepReason::to_string).collect();
        Self { id: &snapshot.id, source: &snapshot.source, started: snapshot.started, reasons }
    }

    fn unfinished(snapshot: &'a UnfinishedSnapshot) -> Self {
        let reasons = vec!["unfinished".to_owned()];
        Self { id: &snapshot.id, source: &snapshot.source, started: snapshot.started, reasons }
    }

    fn to_json(&self) -> Value {
        let Self { id, source, started, reasons } = self;
        json!({"id": id, "store": source, "started": output::rfc3339(*started), "reasons": reasons})
    }
}

/// Returns the store at `url` if it is a clone or was restored, and so may be for staging.
async fn find_descendant(url: Option<&str>) -> Option<Store> {
    let store = store::open_existing(url?).await.ok()?;
    (Identity::is_clone(&store).await.unwrap_or(false) || has_predecessor(&store).await).then_some(store)
}

fn parse_count(text: &str) -> Result<usize, &'static str> {
    match text {
        "unlimited" => Ok(usize::MAX),
        _ => text.parse().map_err(|_| "use a number such as 7, or unlimited"),
    }
}
