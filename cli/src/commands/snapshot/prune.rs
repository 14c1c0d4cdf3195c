//! The command `snapshot prune`.

use clap::{ArgGroup, Args};
use leasehold::snapshots::KeepRule;
use leasehold_operations::snapshot::prune::PruneSnapshots;

use crate::{exit::CliError, operation};

const RULES: [&str; 7] =
    ["keep", "keep_last", "keep_hourly", "keep_daily", "keep_weekly", "keep_monthly", "keep_yearly"];

#[derive(Args, Debug)]
#[command(group(ArgGroup::new("rules").args(RULES).multiple(true)), after_help = "\
Snapshots can be created at the same time. If the command is interrupted, run it again.

The rules are those of restic, and apply to each series: the snapshots that one store has saved. \
A snapshot stays if any rule keeps it. Periods without a snapshot are not counted, and a rule that \
finds fewer than N also keeps the oldest snapshot. \
Periods are in UTC, and weeks start on Monday. Except with --keep, N can be 0 or \"unlimited\".

The rules count only complete snapshots whose data exists, and also keep the last one with values of a \
store that is empty. Nothing is deleted if the catalog lacks a stored snapshot. With --store or \
LEASEHOLD_STORE, the rules delete only in the series of that store. If it cannot be read, the command \
fails.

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
    /// Also delete the older snapshots of the same series
    #[arg(long, conflicts_with = "rules")]
    with_older: bool,
    /// Apply the rules only to the series whose newest snapshot has this name
    #[arg(long, conflicts_with = "snapshots")]
    name: Option<String>,
    /// Count all series of one name together, as for a volume that is copied for each run
    #[arg(long, conflicts_with = "snapshots")]
    by_name: bool,
    /// Keep the newest N complete snapshots of each series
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

impl PruneArgs {
    pub(super) async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        let (rules, Self { repository, snapshots, with_older, name, by_name, json, .. }) =
            (self.rules(), self);
        operation::run(PruneSnapshots { url, repository, rules, snapshots, with_older, name, by_name }, json)
            .await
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
}

fn parse_count(text: &str) -> Result<usize, &'static str> {
    match text {
        "unlimited" => Ok(usize::MAX),
        _ => text.parse().map_err(|_| "use a number such as 7, or unlimited"),
    }
}
