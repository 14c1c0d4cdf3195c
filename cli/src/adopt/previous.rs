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
    /// It has a role, or does not respond.
    RoleOrSilence,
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

/// Returns `true` unless the `owner` of blocks is lost, or starts with one of `replaced`.
pub(crate) async fn is_other_user(owner: &str, replaced: &[String]) -> bool {
    !replaced.iter().any(|name| is_named(owner, name)) && !lacks_sign(owner, Sign::RoleOrBlocks).await
}

/// Returns `true` if `owner` is the store `name`, a namespace of it, or starts with it.
pub(super) fn is_named(owner: &str, name: &str) -> bool {
    owner.strip_prefix(name).is_some_and(|rest| rest.is_empty() || rest.starts_with([' ', '/']))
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

/// Returns `true` if the store `name` is seen to be gone. An outage is no evidence of that.
pub(super) async fn is_removed(name: &str) -> bool {
    lacks_sign(name, Sign::RoleOrSilence).await
}

/// Returns `true` if all stores in `name` are gone, except those that the store `own` has, too.
///
/// An original with one store that is not mounted, or that does not respond, is still in use.
pub(super) async fn is_wholly_lost(name: &str, own: &str) -> bool {
    let is_own = |part: &&str| parts(own).iter().any(|it| first_url(it) == first_url(part));
    for part in parts(name).into_iter().filter(|part| !is_own(part)) {
        if !is_gone(part, Sign::RoleOrSilence).await {
            return false;
        }
    }
    is_lost(name).await
}

/// Returns `true` if one of the stores in `name` is gone. A mirror works without its replicas.
async fn lacks_sign(name: &str, sign: Sign) -> bool {
    let mut is_replica = false;
    for part in parts(name) {
        if !is_replica && is_gone(part, sign).await {
            return true;
        }
        is_replica = part.ends_with(" with copies in ") || is_replica && part.ends_with(", ");
    }
    false
}

/// Splits the name of a combined store before each URL. Omits the old stores of migrations.
fn parts(name: &str) -> Vec<&str> {
    let words = name.match_indices(' ').map(|(space, _)| space + 1);
    let is_url = |start: &usize| StoreUrl(first_url(&name[*start..])).scheme().is_some();
    let starts = Vec::from_iter([0].into_iter().chain(words).filter(is_url));
    let ends = starts.iter().skip(1).copied().chain([name.len()]);
    let parts = starts.iter().zip(ends).filter(|(start, _)| !name[..**start].ends_with(" replacing "));
    parts.map(|(start, end)| &name[*start..end]).collect()
}

fn first_url(text: &str) -> &str {
    text.split(' ').next().unwrap_or_default().trim_end_matches(',')
}

/// Returns `true` if no store is in use whose name is a start of `text`.
async fn is_gone(text: &str, sign: Sign) -> bool {
    use ErrorKind::{Corrupt, InvalidInput, PermissionDenied, Throttled, Timeout, Unavailable};
    // The name of a path that is not UTF-8 leads to no store.
    if text.contains(char::REPLACEMENT_CHARACTER) {
        return false;
    }
    for (index, (url, namespace)) in readings(text).into_iter().enumerate() {
        // Each process that can write to the shared store can choose the name.
        if check_address(url).is_err() || Stack::is_stack_file(url) {
            if index == 0 {
                return false;
            }
            continue;
        }
        match is_original_in_use(url, namespace, sign).await.map_err(|error| error.kind()) {
            // The layers of a store can make its record unreadable.
            Ok(true) | Err(Corrupt | Throttled) => return false,
            // Later readings need not be valid URLs.
            Err(InvalidInput | PermissionDenied) if index == 0 => return false,
            // All readings name the same server, or the same mount.
            Err(kind) if kind == Timeout || kind == Unavailable && url.contains("://") => {
                return sign != Sign::RoleOrSilence;
            }
            _ => {}
        }
    }
    true
}

/// Returns each URL and namespace with which `text` can start. Both can contain spaces.
fn readings(text: &str) -> Vec<(&str, &str)> {
    let is_local = matches!(StoreUrl(text).scheme(), Some("fs" | "sqlite"));
    // Without its parameters, a URL would name another server.
    let parameters = text.find('?').filter(|_| !is_local).unwrap_or(0);
    let ends = text.match_indices([' ', ',']).map(|(end, _)| end).chain([text.len()]);
    // A comma inside of a word separates the hosts of one server.
    let ends = ends.filter(|end| *end > parameters && (is_local || !is_inside_word(text, *end)));
    let mut readings = Vec::new();
    for name in ends.map(|end| &text[..end]) {
        readings.push((name, ""));
        for (slash, _) in name.match_indices('/').filter(|_| is_local) {
            // The namespace of a combined store follows the path of its last underlying store.
            readings.extend([(&name[..slash], &name[slash + 1..]), (&name[..slash], "")]);
        }
    }
    readings
}

fn is_inside_word(text: &str, position: usize) -> bool {
    text[position..].strip_prefix(',').is_some_and(|rest| !rest.is_empty() && !rest.starts_with(' '))
}

async fn is_original_in_use(url: &str, namespace: &str, sign: Sign) -> Result<bool> {
    let first_read = async {
        let store = Stack::from_url(url)?.open_as_member().await?.store;
        let store = if namespace.is_empty() { store } else { store.namespace(namespace)? };
        Membership::read(&store).await.map(|member| (store, member))
    };
    // A store that has responded once is only slow.
    let Ok(read) = time::timeout(RESPONSE_TIMEOUT, Box::pin(first_read)).await else {
        return Err(Error::new(ErrorKind::Timeout, "the store does not respond"));
    };
    let (store, member) = read?;
    // If the store has left its combined store, the programs continue with its replacement.
    let is_in_use = member.is_some()
        || sign == Sign::RoleOrBlocks && store.list("_cluster/blocks/").stream().try_next().await?.is_some();
    Ok(is_in_use && !Identity::is_clone(&store).await?)
}
