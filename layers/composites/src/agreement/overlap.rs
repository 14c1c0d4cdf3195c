//! Finds underlying stores that are inside of each other.
//!
//! A name only says where to look. The proof is the record of one underlying store among the keys
//! of another.

use std::path::PathBuf;

use leasehold_core::{Error, ErrorKind, Result, Store, safety::Membership, store_url::StoreUrl};
use leasehold_formats::{log::BLOCKS, snapshots::CATALOG};

use super::record::{Member, Record, find};

/// Returns the error for two underlying stores that overlap. They must have their record with `id`.
pub(super) async fn find_overlap(members: &[Member<'_>], id: &str) -> Result<Option<Error>> {
    let paths: Vec<_> = members.iter().map(|member| local_path(member.store)).collect();
    for (outer, outer_path) in members.iter().zip(&paths) {
        for (inner, inner_path) in members.iter().zip(&paths).filter(|(inner, _)| inner.role != outer.role) {
            let is_below =
                matches!((inner_path, outer_path), (Some(inner), Some(outer)) if inner.starts_with(outer));
            if is_below || contains_record(outer.store, inner.store, id).await? {
                return Ok(Some(Error::invalid_input(format!(
                    "{} ({}) is inside of {} ({}); use separate directories, buckets or prefixes",
                    inner.role, inner.store, outer.role, outer.store
                ))));
            }
        }
    }
    Ok(None)
}

/// Returns the error for one store with two roles.
pub(super) fn same_store(first: &Member<'_>, second: &Member<'_>) -> Error {
    Error::invalid_input(format!(
        "{} ({}) and {} ({}) are the same store; use separate stores",
        first.role, first.store, second.role, second.store
    ))
}

/// Returns the prefix of a store inside `store`, if `key` shows one.
///
/// That is a part of a combined store, a repository or a block store.
pub(crate) async fn inner_store<'a>(store: &Store, key: &'a str) -> Result<Option<&'a str>> {
    if let Some(prefix) = Membership::namespace_of(key) {
        // The layers of the inner store can have made its record unreadable.
        let has_ended = |member: Membership| !member.is_current();
        let Some(record) = store.get(key).await? else { return Ok(None) };
        return Ok((!record.json().await.is_ok_and(has_ended)).then_some(prefix));
    }
    // The store of a log has records in this folder, too, but no generations and partitions.
    let block = key.split_once(BLOCKS).filter(|(_, name)| name.matches('/').count() >= 3);
    Ok(key.strip_suffix(CATALOG).or(block.map(|(start, _)| start)).and_then(|start| start.strip_suffix('/')))
}

/// Returns the error for a move of keys out of the [inner store](inner_store) at `prefix`.
pub(crate) fn refuse_inner_store(store: &Store, prefix: &str) -> Error {
    let message = format!(
        "the prefix {prefix:?} is a repository, a block store or a part of a combined store, whose users would not \
         find the keys that move; give it a separate store first, or combine empty stores, and copy all keys into \
         them with `leasehold migrate`"
    );
    Error::invalid_input(message).with_store(store)
}

/// Logs underlying stores of an existing combined store whose URLs overlap. A refusal would lock
/// out their values.
pub(super) fn warn_if_nested(members: &[Member<'_>]) {
    let names: Vec<_> = members.iter().map(|member| member.store.to_string()).collect();
    for inner in names.iter().filter(|name| name.contains("://")) {
        if let Some(outer) = names.iter().find(|outer| is_named_below(inner, outer)) {
            tracing::warn!(inner, outer, "one store is inside of another; replace it with a separate one");
        }
    }
}

/// Returns `true` if the record of `inner` is one of the keys of `outer`.
async fn contains_record(outer: &Store, inner: &Store, id: &str) -> Result<bool> {
    let ((key, _), name) = (find(inner).await?, inner.to_string());
    let (path, is_below) = (split(&name).0, is_named_below(&name, &outer.to_string()));
    // A server gives a store another name, so each end of the path can be the prefix.
    for (slash, _) in path.match_indices('/') {
        if has_record_at(outer, &format!("{}/{key}", &path[slash + 1..]), id, is_below).await? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns `true` if `key` has a record with `id`, and `if_unreadable` if it has another value.
async fn has_record_at(outer: &Store, key: &str, id: &str, if_unreadable: bool) -> Result<bool> {
    match outer.get(key).await {
        Ok(None) => Ok(false),
        // The layers of `inner` can have made the record unreadable.
        Ok(Some(object)) => Ok(object.json::<Record>().await.map_or(if_unreadable, |record| record.id == id)),
        Err(error) if error.kind() == ErrorKind::Corrupt => Ok(if_unreadable),
        // The rest of the name is not a key of `outer`.
        Err(error) if matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::Unsupported(_)) => {
            Ok(false)
        }
        Err(error) => Err(error),
    }
}

fn is_named_below(inner: &str, outer: &str) -> bool {
    let ((inner, inner_parameters), (outer, outer_parameters)) = (split(inner), split(outer));
    inner_parameters == outer_parameters
        && inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with('/'))
}

/// Splits the name of a store into its path and its parameters.
fn split(name: &str) -> (&str, &str) {
    let (path, parameters) = StoreUrl(name).split_query();
    (path.trim_end_matches('/'), parameters)
}

/// Returns the directory or the file of a store on this machine, without symbolic links.
fn local_path(store: &Store) -> Option<PathBuf> {
    let name = store.to_string();
    std::fs::canonicalize(name.strip_prefix("fs:").or_else(|| name.strip_prefix("sqlite:"))?).ok()
}
