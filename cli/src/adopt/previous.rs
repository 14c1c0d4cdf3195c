//! Looks for the store from which a recovery would take a cold store or replicas over.

use std::time::Duration;

use futures_util::TryStreamExt;
use leasehold::{
    Error, ErrorKind, Result, Stack, Store,
    log::Log,
    safety::{Identity, MEMBER_RECORD, Membership, Refusal, find_record},
    store_url::StoreUrl,
};
use tokio::time;

use super::records::Records;
use crate::{
    exit::CliError,
    log::check_address,
    old_copy::ages_of_leaders,
    store::{is_clone, is_released},
};

/// The time after which a store that does not respond counts as lost.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The evidence that a store at a recorded URL is still in use.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sign {
    /// It is or was part of a combined store.
    Role,
    /// The same holds, or it has a log with block stores.
    RoleOrBlocks,
}

/// Refuses a takeover from the store `name`, unless it is seen to be lost, or is one of `new`.
pub(crate) async fn check_is_lost(name: &str, new: &[Store]) -> Result<(), CliError> {
    if new.iter().any(|store| store.to_string() == name) || is_lost(name).await {
        return Ok(());
    }
    Err(CliError::usage(format!(
        "the previous store ({name}) still exists, or cannot be checked, and a takeover would lock it out; use \
         --read-only for a trial, or --force if it is never used again"
    )))
}

/// Refuses a clone, or a replaced or released store, if the owner of the blocks is not lost.
///
/// Only the block stores know an original that was renamed or migrated after it was cloned.
pub(super) async fn check_owner_of_blocks(stack: &Stack, store: &Store, log: &Log) -> Result<(), CliError> {
    let Some(owner) = log.other_owner_of_blocks().await? else { return Ok(()) };
    let is_refused = |age: &Result<()>| age.as_ref().is_err_and(|error| Refusal::of(error).is_some());
    let opened = stack.clone().without_writes().open_as_member().await?;
    let was_replaced =
        is_refused(&log.check_age_of_blocks().await) || ages_of_leaders(&opened).await.iter().any(is_refused);
    if (was_replaced
        || is_released(store).await
        || is_clone(stack, store).await?
        || time::timeout(RESPONSE_TIMEOUT, Box::pin(has_returned(&owner))).await == Ok(true))
        && !lacks_sign(&owner, Sign::RoleOrBlocks).await
    {
        return Err(CliError::usage(format!(
            "{owner} uses the same block stores, and still exists or cannot be checked, so nothing was changed; for \
             staging, restore a snapshot instead; after a move, see `leasehold adopt --help`"
        )));
    }
    Ok(())
}

/// Returns `true` if `name` is a released store that has adopted its blocks again.
async fn has_returned(name: &str) -> bool {
    // Each process that can write to a block store can choose the name.
    if check_address(name).is_err() || Stack::is_stack_file(name) {
        return false;
    }
    let Ok(old) = async { Stack::from_url(name)?.open_as_member().await }.await else { return false };
    is_released(&old.store).await
        && Records::find(&old.store).await.is_ok_and(|records| records.copied_origins.is_empty())
}

/// Returns `true` if `name` is another URL of `store`, such as one with a second host name.
///
/// Two services can have buckets with the same name, but not with the same times of their records.
pub(super) async fn is_alias(name: &str, store: &Store) -> bool {
    let own = store.to_string();
    if StoreUrl(name).split_query().0 != StoreUrl(&own).split_query().0 || check_address(name).is_err() {
        return false;
    }
    let compare = async {
        let other = Stack::from_url(name)?.open_as_member().await?.store;
        let mut stamps = Vec::new();
        for store in [store, &other] {
            let record = find_record(store, MEMBER_RECORD).await.0 + MEMBER_RECORD;
            let listed = store.list(record).await?;
            stamps.push(
                listed.into_iter().next().map(|entry| (entry.metadata.version, entry.metadata.modified)),
            );
        }
        Ok::<_, Error>(stamps[0] == stamps[1])
    };
    matches!(time::timeout(RESPONSE_TIMEOUT, Box::pin(compare)).await, Ok(Ok(true)))
}

/// Returns `true` if the store `name` is gone, or does not respond.
pub(super) async fn is_lost(name: &str) -> bool {
    lacks_sign(name, Sign::Role).await
}

async fn lacks_sign(name: &str, sign: Sign) -> bool {
    time::timeout(RESPONSE_TIMEOUT, Box::pin(lacks_a_part(name, sign))).await != Ok(false)
}

/// Returns `true` if one of the URLs in `name` is gone. The name of a combined store has several.
async fn lacks_a_part(name: &str, sign: Sign) -> bool {
    let starts = name.match_indices(' ').map(|(space, _)| &name[space + 1..]);
    for rest in [name].into_iter().chain(starts) {
        let url = rest.split(' ').next().unwrap_or(rest).trim_end_matches(',');
        // Each process that can write to the shared store can choose the name.
        if StoreUrl(url).scheme().is_none() || check_address(url).is_err() || Stack::is_stack_file(url) {
            continue;
        }
        let may_exist = is_original_in_use(url, "", sign).await.unwrap_or_else(|error| {
            matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::InvalidInput | ErrorKind::PermissionDenied)
        });
        if !may_exist && !starts_with_local_member(rest, sign).await {
            return true;
        }
    }
    false
}

/// Finds an underlying store whose path contains spaces, or is followed by a namespace.
async fn starts_with_local_member(text: &str, sign: Sign) -> bool {
    let is_local = matches!(StoreUrl(text).scheme(), Some("fs" | "sqlite"));
    let ends = text.match_indices([' ', ',', '/']).map(|(end, _)| end).chain([text.len()]);
    for (url, rest) in
        ends.map(|end| text.split_at(end)).filter(|(url, _)| is_local && !Stack::is_stack_file(url))
    {
        let namespace = rest.split([' ', ',']).next().unwrap_or_default().trim_start_matches('/');
        // The namespace of a combined store follows the path of its last underlying store.
        for namespace in [namespace, ""] {
            // The layers of a store can make its record unreadable.
            let is_in_use = is_original_in_use(url, namespace, sign).await;
            if is_in_use.unwrap_or_else(|error| error.kind() == ErrorKind::Corrupt) {
                return true;
            }
        }
    }
    false
}

async fn is_original_in_use(url: &str, namespace: &str, sign: Sign) -> Result<bool> {
    let store = Stack::from_url(url)?.open_as_member().await?.store;
    let store = if namespace.is_empty() { store } else { store.namespace(namespace)? };
    // If the store has left its combined store, the programs continue with its replacement.
    let is_in_use = Membership::read(&store).await?.is_some()
        || sign == Sign::RoleOrBlocks && store.list("_cluster/blocks/").stream().try_next().await?.is_some();
    Ok(is_in_use && !Identity::is_clone(&store).await?)
}
