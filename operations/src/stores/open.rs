//! Opens and creates stores, and the underlying stores of combined ones.

use std::{path::Path, time::Duration};

use futures_util::StreamExt;
use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_stack::{Frames, OpenStack, Stack, checking_frames};
use tokio::time;

use super::{
    paths::{check_new_paths, databases, is_store},
    shape::{inner_first, lasting_members},
};
use crate::{Context, error::failed};

/// The time for which an underlying store may delay the command.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns the stack at `url`.
///
/// # Errors
/// Refuses `mem:`, which only one process can see.
pub fn shared_stack(url: &str) -> Result<Stack> {
    let stack = Stack::from_url(url)?;
    if stack.stores().contains(&"mem:") {
        return Err(Error::invalid_input(
            "other processes cannot open mem:, so it cannot coordinate them; use a directory or a bucket",
        ));
    }
    Ok(stack)
}

/// Lets `stack` replace no encrypted or verified value by a plain one.
pub fn protected(stack: Stack) -> Stack {
    checking_frames(stack, Frames::Protected)
}

/// Opens an existing store.
pub async fn open_existing(cx: &Context, url: &str) -> Result<Store> {
    Ok(cx.register(protected(Stack::from_url(url)?).open_existing().await?).store)
}

/// Opens an existing store, and shows its stubs and tombstones as they are stored.
pub async fn open_as_member(cx: &Context, stack: &Stack) -> Result<Store> {
    Ok(cx.register(stack.open_as_member().await?).store)
}

/// Opens the store that a job fills. Creates a missing one, and says so.
///
/// # Errors
/// Refuses a directory that contains other files: the keys of values could be their names.
pub async fn open_or_create(cx: &Context, stack: &Stack) -> Result<Store> {
    match protected(stack.clone()).open_existing().await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound => {
            create_in_empty_directories(cx, stack).await
        }
        opened => Ok(cx.register(opened?).store),
    }
}

pub(crate) async fn create_in_empty_directories(cx: &Context, stack: &Stack) -> Result<Store> {
    check_new_paths(stack)?;
    let is_extended = stack.directories().into_iter().any(is_store);
    let store = create_store(cx, stack).await?;
    let what = if is_extended { "the missing parts of" } else { "a new store in" };
    cx.note(&format!("created {what} {store}"));
    Ok(store)
}

/// Creates the directory or the bucket of a store that does not exist.
pub async fn create_store(cx: &Context, stack: &Stack) -> Result<Store> {
    let is_value = |file: &&Path| file.parent().is_some_and(is_store) && !file.exists();
    if let Some(file) = databases(stack).find(is_value) {
        return Err(Error::invalid_input(format!(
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
            Err(failed(message))
        }
        created => Ok(cx.register(created?).store),
    }
}

/// Reads the first page of a list, because opening a bucket sends no request.
pub async fn probe(opened: Result<OpenStack>) -> Result<Store> {
    let store = opened?.store;
    store.list("").all().stream().next().await.transpose()?;
    Ok(store)
}

/// Returns the roles of the missing stores of a combined store, which also opens without some.
pub async fn find_missing_stores(stack: &Stack) -> Vec<String> {
    let mut missing = Vec::new();
    for (role, member) in inner_first(stack).into_iter().flat_map(lasting_members) {
        let result = async { probe(member.open_as_member().await).await };
        if member.members().is_empty()
            && let Ok(Err(error)) = time::timeout(RESPONSE_TIMEOUT, result).await
            && error.kind() == ErrorKind::StoreNotFound
        {
            missing.push(role);
        }
    }
    missing
}
