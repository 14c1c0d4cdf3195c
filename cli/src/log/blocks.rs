//! The options and the reports for the block stores of a log.

use clap::{Args, ValueEnum};
use futures_util::future::try_join_all;
use leasehold::{
    Stack, Store,
    log::{BlockStatus, BlockStores, Log, Placement},
    safety::Encoding,
};
use serde_json::{Value, json};

use super::addresses;
use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
    table::Table,
};

/// The next step for a block store that lacks the encryption of its log.
pub(crate) const ENCRYPT_ADVICE: &str =
    "migrate it to a stack file with the layer encrypt, and run leasehold log repair --replace";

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
        let addresses = self.stores.iter().map(|url| addresses::for_new_store(url, home));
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
    let problems = block_problems(status);
    problems.iter().for_each(|problem| output::print_error(&format!("log {name:?}: {problem}")));
    !problems.is_empty()
}

/// Returns the messages about the block stores that fail, and the copies that are missing.
pub(crate) fn block_problems(status: &BlockStatus) -> Vec<String> {
    let errors = status.stores.iter().filter_map(|store| store.problem.clone());
    let mut problems = Vec::from_iter(errors.map(|error| CliError::from(error).message));
    problems.dedup();
    if let Some(end) = status.unreadable.first() {
        let count = output::count(status.unreadable.len() as u64, "block", "blocks");
        problems.push(format!(
            "no usable store has {count}, the first before position {end}; see docs/block-stores.md"
        ));
    } else if status.missing() > 0 {
        let count = output::count(status.missing(), "copy is", "copies are");
        problems.push(format!("{count} missing; run leasehold log repair when all block stores work"));
    }
    problems
}

/// Returns a block store without encryption, if the log's own `store` encrypts.
///
/// A migration can add the layer `encrypt` after the log was created.
pub(crate) fn unencrypted_store<'a>(store: &Store, status: &'a BlockStatus) -> Option<&'a str> {
    let mut addresses = status.stores.iter().map(|blocks| &*blocks.address);
    let plain = addresses.find(|address| Stack::from_url(address).is_ok_and(|stack| !stack.encrypts()));
    plain.filter(|_| Encoding::of(store).encrypts())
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
