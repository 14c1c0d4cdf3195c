//! The command `partitions`: shows and moves the partitions of a store.

mod trash;

use std::ops::Range;

use clap::{Args, Subcommand};
use leasehold::{layers::partitioned::PartitionedStore, safety::Kind};
use leasehold_operations::partitions::{MovePartitions, UNFINISHED_MOVE, open_partitions};
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_FAILED},
    operation::{self, context},
    output,
    skip_ids::SkipIdsArg,
    store::StackArg,
    table::{Table, escape_control},
};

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
    Kept(trash::TrashArgs),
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
    skip_ids: SkipIdsArg,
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
    let open = async |options: &PartitionsOptions| {
        Ok::<_, CliError>(open_partitions(context(), &options.file.or(url.clone())?).await?)
    };
    match arguments.command {
        PartitionsCommand::Status(options) => print_status(&open(&options).await?.2, options.json).await?,
        PartitionsCommand::Plan(options) => print_plan(&open(&options).await?.2, options.json).await?,
        PartitionsCommand::Move(MoveArgs { options, partitions, to, accept_table, skip_ids, .. }) => {
            let (url, target) = (options.file.or(url)?, partitions.zip(to.map(|to| usize::from(to) - 1)));
            let moves = MovePartitions { url, target, accept_table, skip_ids: skip_ids.into() };
            return operation::run(moves, options.json).await;
        }
        PartitionsCommand::Kept(arguments) => {
            let (stack, _, partitioned) = open(&arguments.options).await?;
            // Inside of another combined store, the keys and values are those of that store.
            let layers = (stack.kind() == Some(Kind::Partitions)).then_some(&stack);
            trash::run(&partitioned, layers, &arguments).await?;
        }
    }
    Ok(0)
}

/// Returns the first and the last partition.
fn bounds(partitions: &Range<u16>) -> String {
    format!("{}-{}", partitions.start, partitions.end - 1)
}

async fn print_status(partitioned: &PartitionedStore, json: bool) -> Result<(), CliError> {
    let stores = Vec::from_iter(partitioned.stores().iter().map(ToString::to_string));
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
            output::print_note(UNFINISHED_MOVE);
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

async fn print_plan(partitioned: &PartitionedStore, json: bool) -> Result<(), CliError> {
    let stores = Vec::from_iter(partitioned.stores().iter().map(ToString::to_string));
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
