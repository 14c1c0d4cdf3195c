//! The command `rekey`: replaces old encryption keys, and reports what still needs them.

mod findings;

use std::{
    collections::BTreeSet,
    future::ready,
    sync::atomic::{AtomicU64, Ordering},
};

use clap::Args;
use futures_util::stream::TryStreamExt;
use leasehold::{
    Error, ErrorKind, Stack, Store,
    safety::{Gate, SNAPSHOT_CATALOG},
};
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    log, output,
    progress::Progress,
    store,
};
use findings::Findings;

#[derive(Args, Debug)]
#[command(after_help = "\
First put the new key at the start of `keys` in each stack file, and restart the programs. They can \
continue while this command runs. If it is interrupted, run it again.

It also encrypts locks, ids, logs and Leasehold's other records again. Each value receives a new version, \
and cold values return to the hot store. Then it searches all underlying stores and block stores, and lists \
what still needs an old key. Values in the trash and unused cold values stay until a sync or a tier run \
deletes them after their grace period. Values that are not encrypted stay so; `leasehold \
migrate` encrypts a store.

Exits with 1 if an old key is still needed, and with 4 if a value cannot be encrypted again.

Examples:
  leasehold --config app.toml rekey --dry-run
  leasehold --config app.toml rekey backup.toml")]
pub(crate) struct RekeyArgs {
    /// Repositories and block stores, which are encrypted again and searched, too
    #[arg(value_name = "REPOSITORY")]
    repositories: Vec<String>,
    /// List what needs an old key, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    // These have no effect. Released scripts can pass them.
    #[arg(long, hide = true)]
    force: bool,
    #[arg(long, hide = true)]
    unused_key: bool,
    #[arg(long, hide = true)]
    trust_server: bool,
    #[arg(long, hide = true)]
    reinstate: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: RekeyArgs, url: Option<String>) -> Result<u8, CliError> {
    let RekeyArgs { repositories, dry_run, json, .. } = arguments;
    let url = if repositories.is_empty() { Some(store::require_url(url)?) } else { url };
    let stacks = url.iter().chain(&repositories).map(|url| Stack::from_url(url));
    let stacks = stacks.collect::<Result<Vec<_>, _>>()?;
    if !stacks.iter().any(Stack::encrypts) {
        return Err(CliError::usage("the store has no layer encrypt; use the stack file that has the keys"));
    }
    let (mut findings, mut first_error) = (Findings::default(), None);
    let blocks = Box::pin(named_block_stores(url.as_deref(), &repositories)).await;
    let is_blocks = |index: usize| url.is_some() && index > 0 && blocks.contains(&repositories[index - 1]);
    for (index, stack) in stacks.iter().enumerate() {
        // A primary has all values, but does not show which keys its replicas need.
        store::refuse_member(stack).await?;
        Box::pin(stack.check_has_all_replicas()).await?;
        Box::pin(stack.check_age()).await?;
        Box::pin(refuse_empty(stack, (index > 0 || url.is_none()) && !is_blocks(index))).await?;
    }
    for stack in &stacks {
        let checked = AtomicU64::new(0);
        let rekey = Box::pin(stack.rekey_among(&stacks, dry_run, &checked));
        let report =
            Progress::of_keys("values checked").follow(rekey, || checked.load(Ordering::Relaxed)).await;
        let mut report = report.map_err(explain_missing_store)?;
        first_error = first_error.or(report.first_error.take());
        findings.add(report);
    }
    Box::pin(findings.add_block_stores(&stacks)).await?;
    for repository in repositories.iter().filter(|url| !blocks.contains(url)) {
        findings.add_snapshots(repository, url.is_some() && stacks[0].encrypts()).await?;
    }
    findings.add_unchecked(&stacks);
    match json {
        true => {
            let mut line = json!(findings);
            line["dry_run"] = dry_run.into();
            output::print_json(&line)?
        }
        false => output::print_line(&findings.text(dry_run))?,
    };
    if let Some(error) = first_error {
        let (values, error) = (output::values(findings.failed), CliError::from(error).message);
        return Err(CliError::new(EXIT_FAILED, format!("{values} cannot be encrypted again: {error}")));
    }
    Ok(if findings.needed.is_empty() { 0 } else { EXIT_NEGATIVE })
}

/// Refuses a store whose URL may be mistyped. It is no evidence that a key is unused.
async fn refuse_empty(stack: &Stack, is_repository: bool) -> Result<(), CliError> {
    let store = stack.open_existing().await?.store;
    let is_repository = is_repository && owners_of_blocks(&store).await.is_empty();
    let (prefix, content) = if is_repository { (SNAPSHOT_CATALOG, "snapshots") } else { ("", "keys") };
    match store.list(prefix).stream().try_any(|entry| ready(!store::is_trace_of_job(&entry.key))).await? {
        true => Ok(()),
        false => Err(CliError::usage(format!(
            "{store} has no {content}, so nothing was written; check its URL and its namespace"
        ))),
    }
}

/// Replaces the advice to create a store. The stack has opened, so an underlying store is missing.
fn explain_missing_store(error: Error) -> CliError {
    match error.kind() {
        ErrorKind::StoreNotFound => CliError::new(
            EXIT_FAILED,
            "an underlying store is missing; check its URL, and that its file system is mounted, with `leasehold check`",
        ),
        _ => error.into(),
    }
}

/// Returns those of the `named` stores that the logs of the store at `url` name as block stores.
///
/// A clone names none, because its block stores are those of the original.
async fn named_block_stores(url: Option<&str>, named: &[String]) -> Vec<String> {
    let addresses = async {
        let stack = Stack::from_url(url.filter(|_| !named.is_empty())?).ok()?.without_writes();
        let store = stack.open_existing().await.ok()?.store;
        match store::is_clone(&stack, &store).await {
            Ok(false) => log::block_stores(&store).await.ok(),
            _ => None,
        }
    };
    let addresses = addresses.await.unwrap_or_default();
    named.iter().filter(|url| addresses.contains(&log::absolute(url))).cloned().collect()
}

/// Returns the names of the stores that have their blocks in `store`.
async fn owners_of_blocks(store: &Store) -> BTreeSet<String> {
    // The command itself reports records that this key cannot read.
    BTreeSet::from_iter(Gate::last_deciders(store, Gate::OF_LOG).await.unwrap_or_default())
}
