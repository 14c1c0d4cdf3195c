//! The command `ids`: allocates ranges of unique ids.

use clap::{Args, Subcommand};
use leasehold::coordination::{IdAllocator, IdRange};
use serde_json::{Value, json};

use crate::{
    exit::CliError,
    output::{self, require_printed},
    store,
};

#[derive(Args, Debug)]
#[command(after_help = "\
An id is never allocated twice, unless it was released. A process allocates many ids with one \
write, and then uses them without access to the store.

A range is printed as NAME:START-END:RECEIPT:CHECK, where END is the first id after the range. Pass \
a range to `split` and `release` exactly as it was printed. Each range can be split or released \
once. Ids that are neither used nor released, or are released in another store, are never allocated \
again. A clone counts as another store only after `leasehold detach`.

Example:
  leasehold ids allocate orders 1000")]
pub(crate) struct IdsArgs {
    #[command(subcommand)]
    command: IdsCommand,
}

#[derive(Subcommand, Debug)]
enum IdsCommand {
    /// Allocate consecutive ids and print their range
    Allocate {
        /// The name of the sequence, without a "/"
        name: String,
        /// The number of ids
        count: u64,
        /// Print one line of JSON
        #[arg(long)]
        json: bool,
    },
    /// Split a range into parts of about equal size and print them
    Split {
        /// The name of the sequence
        name: String,
        /// The range, as it was printed
        range: String,
        /// The number of parts, at most 40000
        parts: u32,
        /// The first unused id of the range; the ids before it are not part of the result
        #[arg(long, value_name = "ID")]
        from: Option<u64>,
        /// Print one line of JSON for each part
        #[arg(long)]
        json: bool,
    },
    /// Release the unused ids of a range, so that they can be allocated again
    Release {
        /// The name of the sequence
        name: String,
        /// The range, as it was printed
        range: String,
        /// The first unused id of the range; the ids before it are not released
        #[arg(long, value_name = "ID")]
        from: u64,
        /// Print one line of JSON
        #[arg(long)]
        json: bool,
    },
}

pub(crate) async fn run(arguments: IdsArgs, url: String) -> Result<u8, CliError> {
    match arguments.command {
        IdsCommand::Allocate { name, count, json } => {
            print(&[with_ids(&url, name, async |ids| ids.allocate(count).await).await?], json)?;
        }
        IdsCommand::Split { name, range, parts, from, json } => {
            let range = parse_unused(&range, from)?;
            print(&with_ids(&url, name, async |ids| ids.split(range, parts).await).await?, json)?;
        }
        IdsCommand::Release { name, range, from, json } => {
            let range = parse_unused(&range, Some(from))?;
            let released = json!({"released": {"start": range.position(), "end": range.end()}});
            with_ids(&url, name, async |ids| ids.release(range).await).await?;
            if json {
                require_printed(output::print_json(&released))?;
            }
        }
    }
    Ok(0)
}

/// Changes the sequence `name`, and waits until the replicas of the store have the change, too.
async fn with_ids<T>(
    url: &str,
    name: String,
    change: impl AsyncFnOnce(&IdAllocator) -> leasehold::Result<T>,
) -> Result<T, CliError> {
    let store = store::open_shared(url).await?;
    let result = change(&IdAllocator::connect(store.clone(), name).await?).await?;
    if let Err(error) = store.flush().await {
        // The change is applied, so its result must still be printed.
        output::print_warning(&CliError::from(error).message);
    }
    Ok(result)
}

/// Parses a range and marks the ids before `from` as used.
fn parse_unused(range: &str, from: Option<u64>) -> Result<IdRange, CliError> {
    let mut range: IdRange = range.trim().parse()?;
    if let Some(from) = from {
        range.use_up_to(from)?;
    }
    Ok(range)
}

/// Prints all ranges with one write. A range that is not printed would be lost.
fn print(ranges: &[IdRange], json: bool) -> Result<(), CliError> {
    let line = |range: &IdRange| if json { range_json(range).to_string() } else { range.to_string() };
    let lines: Vec<String> = ranges.iter().map(line).collect();
    require_printed(output::print_line(&lines.join("\n")))
}

fn range_json(range: &IdRange) -> Value {
    json!({"range": range.to_string(), "start": range.start(), "end": range.end()})
}
