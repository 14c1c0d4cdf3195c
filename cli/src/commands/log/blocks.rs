//! The options and the reports for the block stores of a log.

use clap::{Args, ValueEnum};
use futures_util::future::try_join_all;
use leasehold::log::{BlockStatus, BlockStores, Log, Placement};
use leasehold_operations::logs::{addresses::address_of_new_store, blocks::named_block_problems};
use serde_json::{Value, json};

use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
    table::Table,
};

#[derive(Args, Debug)]
#[command(next_help_heading = "Block stores")]
pub(super) struct BlockArgs {
    /// Keep the segments in this existing store: a URL or a stack file. Repeat it for copies
    #[arg(long = "block-store", value_name = "URL")]
    stores: Vec<String>,
    /// The number of block stores that get each segment [default: all, but at most 3]
    #[arg(long, value_name = "N", requires = "stores")]
    copies: Option<usize>,
    /// The number of copies without which a compaction fails [default: a majority]
    #[arg(long, value_name = "N", requires = "stores")]
    write_quorum: Option<usize>,
    /// Choose the stores for each partition, or for each block [default: partition]
    #[arg(long, value_name = "UNIT", requires = "stores")]
    placement: Option<Unit>,
}

#[derive(ValueEnum, Clone, Copy, Debug)]
enum Unit {
    Partition,
    Block,
}

impl BlockArgs {
    /// Returns the block stores for a log in the store `home`, if any are given.
    pub(super) async fn to_stores(&self, home: &str) -> Result<Option<BlockStores>, CliError> {
        let addresses = self.stores.iter().map(|url| address_of_new_store(url, home));
        let mut stores = BlockStores::new(try_join_all(addresses).await?);
        if let Some(count) = self.copies {
            stores = stores.copies(count);
        }
        if let Some(count) = self.write_quorum {
            stores = stores.write_quorum(count);
        }
        if let Some(Unit::Block) = self.placement {
            stores = stores.placement(Placement::Block);
        }
        Ok((!self.stores.is_empty()).then_some(stores))
    }
}

/// Fails with exit code 4 if the blocks of `log` have problems, and prints these.
pub(super) async fn require_healthy(log: &Log) -> Result<(), CliError> {
    match log.block_status().await? {
        Some(status) if report_problems(log.name(), &status) => Err(CliError::silent(EXIT_FAILED)),
        _ => Ok(()),
    }
}

/// Prints the problems of the blocks of the log `name` to stderr. Returns `true` if it has any.
pub(super) fn report_problems(name: &str, status: &BlockStatus) -> bool {
    let problems = named_block_problems(name, Some(status));
    problems.iter().for_each(|problem| output::print_error(problem));
    !problems.is_empty()
}

pub(super) fn to_text(status: &BlockStatus) -> String {
    let mut table = Table::new(["BLOCK STORE", "MISSING", "STATE"]);
    for store in &status.stores {
        let state = if store.problem.is_some() { "error" } else { "ok" };
        table.add_row([store.address.clone(), store.missing.to_string(), state.to_owned()]);
    }
    format!(
        "{}, {} each, write quorum {}, placed by {}\n\n{}",
        output::count(status.blocks, "block", "blocks"),
        output::count(status.copies as u64, "copy", "copies"),
        status.write_quorum,
        placement(status),
        table.text(output::stdout_has_colors()).trim_end()
    )
}

pub(super) fn to_json(status: &BlockStatus) -> Value {
    let stores = status.stores.iter().map(|store| {
        let error = store.problem.as_ref().map(ToString::to_string);
        json!({"address": store.address, "missing": store.missing, "error": error})
    });
    json!({
        "count": status.blocks,
        "copies": status.copies,
        "write_quorum": status.write_quorum,
        "placement": placement(status),
        "missing": status.missing(),
        "unreadable": status.unreadable.iter().map(ToString::to_string).collect::<Value>(),
        "stores": stores.collect::<Value>(),
    })
}

fn placement(status: &BlockStatus) -> &'static str {
    match status.placement {
        Placement::Partition => "partition",
        Placement::Block => "block",
    }
}
