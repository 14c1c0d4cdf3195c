//! The command `partitions`: shows and moves the partitions of a store.

mod kept;

use std::ops::Range;

use clap::{Args, Subcommand};
use leasehold::{
    Stack,
    layers::{MoveOptions, MoveStats, PartitionedStore},
};
use serde_json::json;

use crate::{
    adopt::adopt_recovered,
    exit::{CliError, EXIT_FAILED},
    ids::SkipIds,
    opened_stores, output,
    pass_report::PassReport,
    progress::Progress,
    store::StackArg,
    table::{Table, escape_control},
};

/// The note after the values were moved.
const UNFINISHED: &str = "run `leasehold partitions move` again after 24 hours; until then, each deleted key \
                          leaves a small tombstone";

#[derive(Args, Debug)]
#[command(after_help = "\
The stack file names the stores:

  store = { partitions = [\"s3://data-1\", \"s3://data-2\"] }

To use another store, add it at the end of the list in all processes. Then run leasehold partitions \
move. Processes can read and write during the move, except that writes wait for some seconds once.

If a store is lost, the others can still be read by their own URLs.")]
pub(crate) struct PartitionsArgs {
    #[command(subcommand)]
    command: PartitionsCommand,
}

impl PartitionsArgs {
    pub(crate) fn is_plan(&self) -> bool {
        matches!(self.command, PartitionsCommand::Plan(_))
    }
}

#[derive(Subcommand, Debug)]
enum PartitionsCommand {
    /// Print which store has which partitions
    Status(PartitionsOptions),
    /// Print the moves after which all stores have the same number of partitions
    Plan(PartitionsOptions),
    /// Move partitions as planned, or to a certain store, and continue interrupted moves
    Move(MoveArgs),
    /// List the values that moves have deleted and keep for a week
    Kept(kept::KeptArgs),
}

#[derive(Args, Debug)]
struct PartitionsOptions {
    #[command(flatten)]
    file: StackArg,
    /// Print one line of JSON for each range of partitions
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
struct MoveArgs {
    #[command(flatten)]
    options: PartitionsOptions,
    /// Move these partitions, for example 0-8191
    #[arg(long, value_name = "FIRST-LAST", value_parser = parse_range, requires = "to")]
    partitions: Option<Range<u16>>,
    /// Move them to the store with this number, counted from 1
    #[arg(long, value_name = "STORE", requires = "partitions", value_parser = clap::value_parser!(u16).range(1..))]
    to: Option<u16>,
    /// Print how many values would be copied and deleted, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Continue although a store was restored from a backup, if the table hides no key
    #[arg(long)]
    accept_table: bool,
    #[command(flatten)]
    skip_ids: SkipIds,
}

fn parse_range(text: &str) -> Result<Range<u16>, String> {
    let parse = || {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        let (first, last) = (first.parse().ok()?, last.parse::<u16>().ok()?);
        (first <= last).then_some(first..last.checked_add(1)?)
    };
    parse().ok_or_else(|| "write the first and the last partition, for example 0-8191".into())
}

pub(crate) async fn run(arguments: PartitionsArgs, url: Option<String>) -> Result<u8, CliError> {
    let options = match &arguments.command {
        PartitionsCommand::Status(options) | PartitionsCommand::Plan(options) => options,
        PartitionsCommand::Move(arguments) => &arguments.options,
        PartitionsCommand::Kept(arguments) => &arguments.options,
    };
    let url = options.file.or(url)?;
    let stack = Stack::from_url(&url)?;
    let opened = opened_stores::add_complete(stack.open_existing().await?)?;
    let [partitioned] = &*opened.partitioned else {
        let message = format!("{url} does not have one partitioned store; see leasehold partitions --help");
        return Err(CliError::usage(message));
    };
    let stores: Vec<_> = partitioned.stores().iter().map(ToString::to_string).collect();
    // Inside of another combined store, the keys and values are those of that store.
    let layers = (opened.levels[0].name == "partitions").then_some(&stack);
    match &arguments.command {
        PartitionsCommand::Status(options) => print_status(partitioned, &stores, options.json).await?,
        PartitionsCommand::Plan(options) => print_plan(partitioned, &stores, options.json).await?,
        PartitionsCommand::Move(arguments) => {
            // Until the first move, programs can still use the first store alone.
            if !stack.key_prefix().is_empty()
                && partitioned.partitions().await?.iter().all(|range| range.store == 0)
            {
                Box::pin(stack.check_has_all_keys()).await?;
            }
            if arguments.accept_table && arguments.dry_run && !arguments.options.json {
                arguments.skip_ids.print_step()?;
            }
            Box::pin(move_partitions(partitioned, arguments)).await?;
            if arguments.accept_table && !arguments.dry_run {
                Box::pin(adopt_recovered(&opened.store)).await?;
                Box::pin(arguments.skip_ids.raise_in(&stack)).await?;
            }
        }
        PartitionsCommand::Kept(arguments) => Box::pin(kept::run(partitioned, layers, arguments)).await?,
    }
    Ok(0)
}

/// Returns the first and the last partition.
fn bounds(partitions: &Range<u16>) -> String {
    format!("{}-{}", partitions.start, partitions.end - 1)
}

async fn print_status(partitioned: &PartitionedStore, stores: &[String], json: bool) -> Result<(), CliError> {
    let mut table = Table::new(["PARTITIONS", "STORE", "URL", "MOVING FROM"]);
    let ranges = partitioned.partitions().await?;
    let has_unfinished = ranges.iter().any(|range| range.leaves_marks);
    for range in ranges {
        let (store, source) = (range.store + 1, range.source.map(|source| source + 1));
        if json {
            output::print_json(&json!({
                "first": range.partitions.start,
                "last": range.partitions.end - 1,
                "store": store,
                "url": stores[range.store],
                "moving_from": source,
                "is_finished": !range.leaves_marks,
            }))?;
            continue;
        }
        let source = source.map_or_else(String::new, |source| source.to_string());
        table.add_row([bounds(&range.partitions), store.to_string(), stores[range.store].clone(), source]);
    }
    if !json {
        output::print_bytes(table.text(output::stdout_has_colors()).as_bytes())?;
        if has_unfinished {
            output::print_note(UNFINISHED);
        }
    }
    match partitioned.check_age().await {
        // The table is printed first, because it is most useful during an outage.
        Err(error) if error.is_retryable() => {
            Err(CliError::new(EXIT_FAILED, format!("a store was not checked: {error}")))
        }
        result => Ok(result?),
    }
}

async fn print_plan(partitioned: &PartitionedStore, stores: &[String], json: bool) -> Result<(), CliError> {
    let plan = partitioned.plan().await?;
    if plan.is_empty() && !json {
        output::print_line("nothing to move: all stores have the same number of partitions")?;
    }
    for planned in plan {
        if json {
            output::print_json(&json!({
                "first": planned.partitions.start,
                "last": planned.partitions.end - 1,
                "from": planned.from + 1,
                "to": planned.to + 1,
            }))?;
        } else {
            let [from, to] = [planned.from, planned.to].map(|store| escape_control(&stores[store]));
            let (partitions, number) = (bounds(&planned.partitions), planned.to + 1);
            output::print_line(&format!("move {partitions} from {from} to store {number}, {to}"))?;
        }
    }
    Ok(())
}

async fn move_partitions(partitioned: &PartitionedStore, arguments: &MoveArgs) -> Result<(), CliError> {
    if arguments.to.is_some_and(|to| usize::from(to) > partitioned.stores().len()) {
        let message = format!("there are {} stores; --to is the number of one", partitioned.stores().len());
        return Err(CliError::usage(message));
    }
    let options = match (&arguments.partitions, arguments.to) {
        (Some(partitions), Some(to)) => MoveOptions::to_store(partitions.clone(), usize::from(to) - 1),
        _ => MoveOptions::balance(),
    };
    if !arguments.dry_run {
        output::print_note("this takes about a minute, and longer for many values");
    }
    let report =
        run_moves(partitioned, options.accept_table(arguments.accept_table), arguments.dry_run).await?;
    report.print(arguments.options.json)?;
    if arguments.accept_table {
        output::print_error(
            "warning: the keys of a restored store lack all writes since its backup; if the replaced store \
             still exists, keep it and read them by its own URL",
        );
    }
    if partitioned.partitions().await?.iter().any(|range| range.leaves_marks) {
        output::print_note(UNFINISHED);
    }
    Ok(())
}

/// Continues the interrupted moves, and performs those of `options`.
pub(crate) async fn run_moves(
    partitioned: &PartitionedStore,
    options: MoveOptions,
    is_dry_run: bool,
) -> Result<PassReport, CliError> {
    let moves = Box::pin(partitioned.run_moves(options.dry_run(is_dry_run)));
    let done = || {
        let MoveStats { copied, deleted, deleted_marks, .. } = partitioned.progress();
        copied + deleted + deleted_marks
    };
    let stats = Progress::of_keys("values copied or deleted").follow(moves, done).await?;
    let json = json!({
        "copied": stats.copied,
        "deleted": stats.deleted,
        "kept": stats.kept,
        "expired": stats.expired,
        "deleted_marks": stats.deleted_marks,
        "postponed": stats.postponed,
        "dry_run": is_dry_run,
    });
    let (moved, deleted) = if is_dry_run { ("would move", "would delete") } else { ("moved", "deleted") };
    let mut report = PassReport::new(format!("{moved} {}", output::values(stats.copied)), json);
    let lines = [
        (stats.deleted, format!("{deleted} {} from former stores", output::values(stats.deleted))),
        (
            stats.kept,
            format!("kept {} of them in the trash for a week; see leasehold partitions kept", stats.kept),
        ),
        (
            stats.expired,
            format!("{deleted} {} that were in the trash for a week", output::values(stats.expired)),
        ),
        (
            stats.deleted_marks,
            format!("{deleted} the tombstones of {}", output::count(stats.deleted_marks, "key", "keys")),
        ),
    ];
    report.lines.extend(lines.into_iter().filter(|(count, _)| *count > 0).map(|(_, line)| line));
    if stats.postponed > 0 {
        let partitions = output::count(stats.postponed as u64, "partition is", "partitions are");
        report
            .notes
            .push(format!("{partitions} not moved, because the last move was less than 24 hours ago"));
    }
    Ok(report)
}
