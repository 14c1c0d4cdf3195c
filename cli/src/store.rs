//! Opens the store that the command line names.

mod missing;
mod paths;

use std::{future::ready, path::Path};

use clap::Args;
use futures_util::TryStreamExt;
use leasehold::{
    ErrorKind, Key, Stack, Store,
    safety::{Encoding, FOLDER, Identity, Membership, Role, SNAPSHOT_HISTORY, find_record},
    store_url::StoreUrl,
};
use serde_json::Value;

pub(crate) use self::{
    missing::{error_of_member, find_missing_stores, probe},
    paths::{
        check_new_paths, databases, directory_inside, enclosing_store, is_store, refuse_database_inside,
        resolve,
    },
};
use crate::{
    exit::{CliError, EXIT_FAILED},
    maintain, opened_stores, output,
};

/// The part of a stack that a command cannot see if it [has a server](has_server).
pub(crate) const BEHIND_SERVER: &str = "the encryption, replicas and tiers behind a server; if it has any, also run this command \
     with its stack file and the layers of its clients";

#[derive(Args, Debug)]
pub(crate) struct StackArg {
    /// The stack file or the store, instead of --config or --store
    #[arg(value_name = "STACK")]
    file: Option<String>,
}

impl StackArg {
    /// Returns the argument, or else the `url` of the global options. Fails if both are missing.
    pub(crate) fn or(&self, url: Option<String>) -> Result<String, CliError> {
        require_url(self.file.clone().or(url))
    }
}

/// Returns the URL, or an error that says how to give one.
pub(crate) fn require_url(url: Option<String>) -> Result<String, CliError> {
    url.ok_or_else(|| {
        CliError::usage("no store is given; use --store URL or set LEASEHOLD_STORE, for example to fs:./data")
    })
}

/// Opens an existing store.
///
/// Only `init` and commands that write values create a store. With a mistyped path or a missing
/// mount, a read would otherwise return nothing, and each machine would have its own locks.
///
/// # Errors
/// Exit code 2 if the directory is not a store. The first request reports a missing bucket.
pub(crate) async fn open_existing(url: &str) -> Result<Store, CliError> {
    Ok(opened_stores::add(Stack::from_url(url)?.open_existing().await?).store)
}

/// Opens an existing store for a server. Its clients receive stubs and tombstones as they are
/// stored, because they can be the processes that combine it with other stores.
pub(crate) async fn open_to_serve(url: &str) -> Result<Store, CliError> {
    Ok(opened_stores::add(Stack::from_url(url)?.open_as_member().await?).store)
}

/// Opens an existing store that other processes can open too.
///
/// # Errors
/// Exit code 2 for `mem:`, which only one process can see, and for the reasons of
/// [`open_existing`].
pub(crate) async fn open_shared(url: &str) -> Result<Store, CliError> {
    Ok(opened_stores::add(Box::pin(shared(url)?.open_existing()).await?).store)
}

/// Works like [`open_shared`], for a command that only shows locks, leaders or members.
///
/// Their clients would test the store with writes, which a replica or a partition must not receive.
pub(crate) async fn open_to_observe(url: &str) -> Result<Store, CliError> {
    Ok(Stack::for_observers(opened_stores::add(Box::pin(shared(url)?.open_existing()).await?).store))
}

/// Opens a store for a command that writes a value. Creates a missing directory and says so.
///
/// # Errors
/// Exit code 2 if the directory contains other files: the keys of values could be their names.
pub(crate) async fn open_or_create(url: &str) -> Result<Store, CliError> {
    open_or_create_stack(&Stack::from_url(url)?).await
}

/// Works like [`open_or_create`].
pub(crate) async fn open_or_create_stack(stack: &Stack) -> Result<Store, CliError> {
    match stack.open_existing().await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound => create_in_empty_directories(stack).await,
        opened => Ok(opened_stores::add(opened?).store),
    }
}

/// Creates a missing store and says so.
///
/// # Errors
/// Those of [`open_or_create`].
pub(crate) async fn create_in_empty_directories(stack: &Stack) -> Result<Store, CliError> {
    check_new_paths(stack)?;
    let store = create(stack).await?;
    output::print_note(&format!("created a new store in {store}"));
    Ok(store)
}

/// Returns `true` if `stack` has a store on a server, whose own stores and layers are unknown.
pub(crate) fn has_server(stack: &Stack) -> bool {
    stack.stores().into_iter().any(|url| StoreUrl(url).scheme() == Some("leasehold"))
}

/// Returns `true` if `maintain` or `snapshot create` also writes `key` below a mistyped prefix.
pub(crate) fn is_trace_of_job(key: &Key) -> bool {
    key.starts_with(FOLDER) || key.as_str() == SNAPSHOT_HISTORY || maintain::is_own_record(key)
}

/// Returns `true` if `store` has a key that a program has written. A mistyped prefix has none.
pub(crate) async fn is_used(store: &Store) -> leasehold::Result<bool> {
    store.list("").stream().try_any(|entry| ready(!is_trace_of_job(&entry.key))).await
}

/// Creates the directory or the bucket of a store that does not exist.
pub(crate) async fn create(stack: &Stack) -> Result<Store, CliError> {
    let is_value = |file: &&Path| file.parent().is_some_and(is_store) && !file.exists();
    if let Some(file) = databases(stack).find(is_value) {
        return Err(CliError::usage(format!(
            "{file:?} would be a value of the store in that directory, which can move or replace it; use another \
             directory"
        )));
    }
    // A directory without write permission is opened, too, but it does not become a store.
    let opened = stack.create().await?.store;
    match stack.open_existing().await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound => {
            let message =
                format!("{opened} cannot be written, so it cannot become a store; check its owner and mode");
            Err(CliError::new(EXIT_FAILED, message))
        }
        created => Ok(opened_stores::add(created?).store),
    }
}

/// Refuses an underlying store of a combined store, for a command whose result is about the whole
/// store.
pub(crate) async fn refuse_member(stack: &Stack) -> Result<(), CliError> {
    let (store, membership) = Box::pin(find_membership(stack)).await?;
    let problem = match membership {
        Some(member) if member.is_current() && !is_trial(&store).await => {
            format!("{member}, so only a part of a combined store; use the stack file of that store")
        }
        Some(member) if member.is_replaced() => {
            "the old store of a migration or of a change of routes; use the new store".to_owned()
        }
        _ => return Ok(()),
    };
    Err(CliError::usage(format!("{store} is {problem}")))
}

/// Returns `true` for the old store of a migration or of a change of routes, after its release.
pub(crate) async fn is_released(store: &Store) -> bool {
    Membership::read_outermost(store).await.is_ok_and(|it| it.is_some_and(|it| *it.role() == Role::Released))
}

/// Refuses to call a move of `old` complete, if programs may have used that store again.
pub(crate) async fn refuse_released(old: &Store) -> Result<(), CliError> {
    if !is_released(old).await {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "{old} was released after its move, so the new store can lack its later writes, and nothing was copied; \
         to move it again, name a new, empty store"
    )))
}

/// Returns `true` if `stack`, which is open as `store`, has a store that still counts as a clone.
pub(crate) async fn is_clone(stack: &Stack, store: &Store) -> leasehold::Result<bool> {
    match Box::pin(stack.has_copy()).await {
        // The caller does not need a replica that is down.
        Err(_) if !stack.members().is_empty() => Ok(Identity::is_clone(store).await?),
        result => result,
    }
}

/// Returns `true` for the finished result of a read-only `mirror restore`.
pub(crate) async fn is_trial(store: &Store) -> bool {
    let Ok(Some(record)) = find_record(store, "restore").await.1 else { return false };
    record.json::<Value>().await.is_ok_and(|record| record["is_filled"] == true)
        && Membership::read_outermost(store)
            .await
            .is_ok_and(|it| it.is_some_and(|it| *it.role() == Role::Home))
}

/// Returns `true` for the old store of a migration or of a change of routes.
pub(crate) async fn is_replaced(stack: &Stack) -> bool {
    matches!(Box::pin(find_membership(stack)).await, Ok((_, Some(member))) if member.is_replaced())
}

/// Fails after many writes, if the store was replaced meanwhile. A handle reads its role only once.
pub(crate) async fn check_still_in_use(url: &str) -> Result<(), CliError> {
    if !is_replaced(&Stack::from_url(url)?).await {
        return Ok(());
    }
    let message = "the store was migrated, so the new one may lack these writes; run the command again with the \
                   new store";
    Err(CliError::new(EXIT_FAILED, message))
}

/// Returns the membership of a stack, or of its store below the layers, with the store that has it.
pub(crate) async fn find_membership(stack: &Stack) -> Result<(Store, Option<Membership>), CliError> {
    let open = async |stack: Stack| stack.without_writes().open_as_member().await.map(|opened| opened.store);
    let store = open(stack.clone()).await?;
    let own = Membership::read_outermost(&store).await;
    // A namespace hides the record of the store below it, and `encrypt` cannot read that record.
    if own.is_err() || matches!(own, Ok(None)) && !stack.key_prefix().is_empty() {
        let below = open(stack.below_all_layers()).await?;
        if let Ok(Some(membership)) = Membership::read_outermost(&below).await {
            return Ok((below, Some(membership)));
        }
    }
    Ok((store, own?))
}

/// Returns the stack without its layers, if these hide the role and the identity of its store.
///
/// They are then the layers of a combined store, of which the stack names only one part.
pub(crate) async fn hidden_member(stack: &Stack) -> Option<Stack> {
    let (below, open) =
        (stack.below_all_layers(), async |stack: Stack| stack.without_writes().open_as_member().await);
    let [above_layers, below_layers] =
        [open(stack.clone()).await.ok()?.store, open(below.clone()).await.ok()?.store];
    let is_hidden =
        Encoding::of(&above_layers).changes_records() && !Encoding::of(&below_layers).changes_records();
    (is_hidden && Membership::read(&below_layers).await.ok()??.is_current()).then_some(below)
}

/// Returns the stack at `url`.
///
/// # Errors
/// Exit code 2 for `mem:`, which only one process can see.
pub(crate) fn shared(url: &str) -> Result<Stack, CliError> {
    let stack = Stack::from_url(url)?;
    if stack.stores().contains(&"mem:") {
        return Err(CliError::usage(
            "other processes cannot open mem:, so it cannot coordinate them; use a directory or a bucket",
        ));
    }
    Ok(stack)
}
