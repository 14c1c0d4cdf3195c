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
    Capability, Entry, Error, ErrorKind, Stack, Store,
    safety::{FOLDER, Frame, Gate, InternalFolder, SNAPSHOT_CATALOG},
    snapshots::SnapshotRepository,
};
use serde_json::json;

use crate::{
    adopt::inner_first,
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    layer_check, log, old_copy, output,
    progress::Progress,
    snapshot, store,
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

A key that the command replaces is retired. A process that starts later cannot write with it, for \
example a timer with an outdated stack file.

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
    /// Accept a store or a repository that others use, or a repository that lacks the last snapshot
    /// or whose new key differs
    #[arg(long)]
    force: bool,
    /// Accept a first key that no program has written with yet, if all programs have it
    #[arg(long)]
    unused_key: bool,
    /// Accept a server whose layers change values, if you know that none of them encrypts
    #[arg(long)]
    trust_server: bool,
    /// Use the first key although it is retired, or its values are older than those of another key
    #[arg(long, conflicts_with = "dry_run")]
    reinstate: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: RekeyArgs, url: Option<String>) -> Result<u8, CliError> {
    let RekeyArgs { repositories, dry_run, force, unused_key, trust_server, reinstate, json } = arguments;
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
        store::check_job(stack).await?;
        Box::pin(old_copy::refuse(stack)).await?;
        Box::pin(refuse_empty(stack, (index > 0 || url.is_none()) && !is_blocks(index))).await?;
        Box::pin(refuse_missing_layer(stack)).await?;
        if !trust_server {
            Box::pin(refuse_encoding_server(stack)).await?;
        }
        Box::pin(old_copy::refuse_older_values(stack)).await?;
    }
    if !dry_run && !force {
        // The store itself can be a repository.
        for (index, repository) in stacks.iter().enumerate().filter(|(_, stack)| stack.encrypts()) {
            Box::pin(refuse_shared(repository, &stacks[0])).await?;
            Box::pin(refuse_shared_blocks(repository, is_blocks(index))).await?;
            Box::pin(refuse_other_namespaces(repository)).await?;
            Box::pin(refuse_inner_stores(repository)).await?;
            if let Some(id) = repository.find_differing_key(&stacks[0])? {
                return Err(CliError::usage(format!(
                    "key {id:?} has other bytes in a repository than in the store, so nothing was written; check the \
                     names of its files, and add --force only if the repository shall have a key of its own"
                )));
            }
        }
    }
    for repository in stacks.iter().skip(1).filter(|_| url.is_some() && !force) {
        Box::pin(refuse_outdated(repository, &stacks[0])).await?;
    }
    if !unused_key && !reinstate {
        Box::pin(refuse_unused_key(&stacks[0])).await?;
    }
    for stack in &stacks {
        if reinstate {
            Box::pin(stack.reinstate_keys()).await?;
        }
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
    if findings.rewritten + findings.failed == 0 && findings.needed.is_empty() {
        // Plain values need no old key either, but the caller expects an encrypted store.
        layer_check::for_job(&stacks[0].open_existing().await?.store).await?;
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

/// Refuses a first key that no program has used. It may be that of a clone for staging.
async fn refuse_unused_key(stack: &Stack) -> Result<(), CliError> {
    let Some(key) = layer_check::unused_key_of_original(stack).await else { return Ok(()) };
    let store = stack.open_existing().await?.store;
    Err(CliError::usage(format!(
        "{store} is no clone, and no program has written to it with the key {key:?}, so nothing was written; check its \
         URL, and wait until its programs have written (if all of them have that key, add --unused-key)"
    )))
}

/// Refuses a clone of a repository. The snapshots in its original would still need the old key.
async fn refuse_outdated(repository: &Stack, stack: &Stack) -> Result<(), CliError> {
    let (repository, source) = (repository.open_existing().await?.store, stack.open_existing().await?.store);
    let Ok(snapshots) = SnapshotRepository::new(repository.clone()) else { return Ok(()) };
    if !snapshots.is_behind(&source).await? {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "{repository} lacks the last snapshot of {source}, so it may be a clone, and nothing was written; name the \
         repository of the backup job (if that snapshot was deleted or resumed, wait for the next one, or add --force)"
    )))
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

/// Refuses an encrypted store that is named without its keys. None of its values would be checked.
async fn refuse_missing_layer(stack: &Stack) -> Result<(), CliError> {
    let store = stack.open_existing().await?.store;
    // A repository has the values of a snapshot by URL as they were stored.
    let found = Frame::find(&store, Frame::changes_records).await?;
    match found.filter(|(key, _)| !stack.encrypts() && !key.starts_with("_snapshots/data/")) {
        None => Ok(()),
        Some((key, layer)) => Err(CliError::usage(format!(
            "{key:?} in {store} was written through the layer {layer}, so nothing was written; use the stack file \
             that has this layer"
        ))),
    }
}

/// Refuses a server that changes values. It may encrypt them with keys that no client can see.
async fn refuse_encoding_server(stack: &Stack) -> Result<(), CliError> {
    for server in inner_first(stack).into_iter().filter(|it| it.members().is_empty() && store::has_server(it))
    {
        let store = server.below_all_layers().open_as_member().await?.store;
        if !store.capabilities().supports(Capability::ExactListSizes) {
            return Err(CliError::usage(format!(
                "the server {store} has a layer that may encrypt, so nothing was written; name its stack file, with \
                 the layers of its clients (if it does not encrypt, add --trust-server)"
            )));
        }
    }
    Ok(())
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

/// Refuses a repository with snapshots of other stores, whose backup jobs may lack the new key.
async fn refuse_shared(repository: &Stack, stack: &Stack) -> Result<(), CliError> {
    // A host without the key saves the store by its URL.
    let by_url = stack.below_all_layers().open_existing().await?.store;
    let (repository, source) = (repository.open_existing().await?.store, stack.open_existing().await?.store);
    // A store that cannot be a repository has no snapshots.
    let Ok(snapshots) = SnapshotRepository::new(repository.clone()) else { return Ok(()) };
    for history in snapshots.by_source().await? {
        // The newest snapshot lacks the identity if the store was read-only at that time.
        let newest = history.iter().rfind(|snapshot| snapshot.source_id().is_some()).or(history.last());
        if let Some(snapshot) = newest
            && !snapshot.is_only_of(&source).await?
            && !snapshot.is_only_of(&by_url).await?
        {
            return Err(CliError::usage(format!(
                "{repository} has snapshots of another store, such as {} of {}, so nothing was written; check its \
                 URL, because staging needs its own (if all its backup jobs have the new key, name that store with \
                 --store, or add --force)",
                snapshot.id, snapshot.source
            )));
        }
    }
    match snapshots.user_of_another_encoding(Some(&snapshot::name_of(stack, &source))).await? {
        Some(other) => snapshot::refuse_successor(&other, stack, &source, "--force").await,
        None => Ok(()),
    }
}

/// Refuses a namespace if `rekey` would also change what the programs of other namespaces read.
async fn refuse_other_namespaces(stack: &Stack) -> Result<(), CliError> {
    let (prefix, below) = (stack.key_prefix(), stack.below_all_layers());
    let shared = match prefix.is_empty() {
        false if below.encrypts() => "an underlying store also encrypts",
        false if stack.encrypts_shared_records() => "the encrypted records of the layer atomic also serve",
        _ => return Ok(()),
    };
    let is_outside = |Entry { key, .. }: &Entry| {
        let is_record =
            key.starts_with(FOLDER) || key.contains("_cluster/atomic/") || key.contains("_cluster/commits/");
        ready(!key.starts_with(&prefix) && !is_record)
    };
    let entries = below.open_as_member().await?.store.list("").stream();
    let Some(Entry { key, .. }) = entries.try_filter(is_outside).try_next().await? else { return Ok(()) };
    Err(CliError::usage(format!(
        "{shared} the keys outside of {prefix:?}, such as {key:?}, so nothing was written; give the new key to the \
         programs of all namespaces, and then add --force"
    )))
}

/// Refuses a store in which a namespace is a repository, or is saved by itself.
///
/// Such a namespace has a stack file of its own, which may lack the new key.
async fn refuse_inner_stores(stack: &Stack) -> Result<(), CliError> {
    let store = stack.open_existing().await?.store;
    let namespace = |entry: Entry| {
        let name = entry.key.split_once("/_snapshots/").map(|(name, _)| name.to_owned());
        ready(Ok(name.filter(|_| InternalFolder::at_root(&entry.key).is_none())))
    };
    let Some(name) = store.list("").stream().try_filter_map(namespace).try_next().await? else {
        return Ok(());
    };
    Err(CliError::usage(format!(
        "the namespace {name:?} of {store} has its own backup job, so nothing was written; use the stack file of one \
         namespace, or give the new key to the programs of all namespaces, and then add --force"
    )))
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

/// Refuses a block store, unless it has the logs of one store, and that store `is_named`.
///
/// Only the stack file that a log names is known to have the keys of its programs.
async fn refuse_shared_blocks(stack: &Stack, is_named: bool) -> Result<(), CliError> {
    let store = stack.open_existing().await?.store;
    let owners = owners_of_blocks(&store).await;
    let advice = match owners.len() {
        0 => return Ok(()),
        1 if is_named => return Ok(()),
        1 => {
            "name it after that store, as in `leasehold --store STORE rekey BLOCKS`, by the path that its logs have"
        }
        _ => "give the new key to the programs of all of them, and then add --force",
    };
    let (several, owners) =
        (if owners.len() > 1 { "several stores" } else { "a store" }, Vec::from_iter(owners).join(", "));
    Err(CliError::usage(format!(
        "{store} has the blocks of {several} ({owners}), so nothing was written; {advice}"
    )))
}

/// Returns the names of the stores that have their blocks in `store`.
async fn owners_of_blocks(store: &Store) -> BTreeSet<String> {
    // The command itself reports records that this key cannot read.
    BTreeSet::from_iter(Gate::last_deciders(store, Gate::OF_LOG).await.unwrap_or_default())
}
