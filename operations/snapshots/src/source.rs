//! Refuses the stores of which a snapshot would look complete, and not be.

use std::{fmt, future::ready, sync::Arc};

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    BoxFuture, Entry, Error, ErrorKind, Result, Store,
    safety::{FOLDER, MAX_DEPTH, Membership, Role, find_record},
};
use leasehold_formats::snapshots::CATALOG;

use crate::{key_kind::KeyKind, origin::read_record};

/// Opens a source again, and fails if its underlying stores have changed.
#[derive(Clone)]
pub(crate) struct Reopen(pub(crate) Arc<dyn Fn() -> BoxFuture<'static, Result<()>> + Send + Sync>);

impl fmt::Debug for Reopen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reopen").finish_non_exhaustive()
    }
}

/// Returns `true` if keys may have left `source` since it had the record with `id` and `generation`.
///
/// A list and a read do not distinguish these from keys that a program has deleted.
pub(crate) async fn has_changed(
    source: &Store,
    id: Option<String>,
    generation: u64,
    reopen: Option<&Reopen>,
) -> Result<bool> {
    use ErrorKind::{Corrupt, InvalidInput, StoreNotFound};
    let check = async {
        check_source(source).await?;
        if let Some(Reopen(reopen)) = reopen {
            reopen().await?;
        }
        let Some(id) = id else { return Ok(false) };
        Ok::<_, Error>(
            read_record(source).await?.is_none_or(|own| own.id != id || own.generation < generation),
        )
    };
    match check.await {
        Err(error) if matches!(error.kind(), Corrupt | InvalidInput | StoreNotFound) => Ok(true),
        has_changed => has_changed,
    }
}

/// Checks that `source` is not only a part of a store, or only a repository.
///
/// Returns `true` for a replica, to which a snapshot must write nothing.
pub(crate) async fn check_source(source: &Store) -> Result<bool> {
    let member = if_readable(Membership::read_outermost(source).await)?;
    let is_marked = member.is_none() && if_readable(Membership::has_marker(source).await)? == Some(true);
    let message = match member.flatten().filter(|member| !member.has_all_values()) {
        Some(member) if matches!(member.role(), Role::Replica(_)) && is_complete_replica(source).await? => {
            return Ok(true);
        }
        Some(member) if member.is_replaced() => {
            "the store is the old store of a migration, so it lacks later writes; save the store that the \
             programs use"
                .to_owned()
        }
        Some(member) => {
            format!(
                "the store is {member}, so it lacks values; save the combined store through its stack file"
            )
        }
        None if is_marked => {
            "the store was migrated, or is part of a combined store, so it lacks values; save the \
                              store through the stack file of the programs"
                .to_owned()
        }
        None if is_only_repository(source).await? => {
            "the store is a repository, and has no values of its own; check both URLs, or use `leasehold \
             mirror` for a second copy of its snapshots"
                .to_owned()
        }
        None => return Ok(false),
    };
    Err(Error::invalid_input(message).with_store(source))
}

/// Returns `true` if `key` shows that a namespace of `source` lacks values of its combined store.
pub(crate) async fn shows_partial_namespace(source: &Store, key: &str) -> Result<bool> {
    let Some(name) = Membership::namespace_of(key) else { return Ok(false) };
    let member = if_readable(Membership::read_outermost(&source.namespace(name)?).await)?.flatten();
    let Some(member) = member.filter(|member| !member.has_all_values()) else { return Ok(false) };
    if member.is_current()
        && matches!(member.role(), Role::Store(_) | Role::Region(_) | Role::Old | Role::New)
    {
        return Ok(!has_whole_route(source, &member).await?);
    }
    // A store with other values can also hold a cold store, a replica or a migrated store. A hot
    // store has all values, or stubs that show it.
    let prefix = &key[..=name.len()];
    let is_inside =
        |entry: Entry| ready(entry.key.starts_with(prefix) || KeyKind::of(&entry.key) != KeyKind::Value);
    source.list("").all().stream().try_all(is_inside).await
}

/// Returns `true` if `member` is a store of a route, and all its stores are namespaces of `source`.
async fn has_whole_route(source: &Store, member: &Membership) -> Result<bool> {
    let Some(mut missing) = member.stores_of_route() else { return Ok(false) };
    let mut entries = source.list("").all().stream();
    while let Some(Entry { key, .. }) = entries.try_next().await? {
        let Some(name) = Membership::namespace_of(&key) else { continue };
        // A store of a route can have its own layer `Encrypt`, which hides its record.
        let other = if_readable(Membership::read(&source.namespace(name)?).await)?.flatten();
        missing = missing.saturating_sub(other.is_none_or(|other| other.id() == member.id()).into());
    }
    Ok(missing == 0)
}

/// Returns `None` for a record that was written through other layers, or that the caller may not
/// read.
pub(crate) fn if_readable<T>(record: Result<T>) -> Result<Option<T>> {
    use ErrorKind::{Corrupt, InvalidInput, PermissionDenied};
    match record {
        Err(error) if matches!(error.kind(), Corrupt | InvalidInput | PermissionDenied) => Ok(None),
        record => record.map(Some),
    }
}

async fn is_only_repository(source: &Store) -> Result<bool> {
    if source.list(CATALOG).await?.is_empty() {
        return Ok(false);
    }
    let mut entries = source.list("").all().stream();
    while let Some(entry) = entries.try_next().await? {
        if matches!(KeyKind::of(&entry.key), KeyKind::Value | KeyKind::LogArchive) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Returns `true` if a sync has copied all values of a primary to its replica `store`.
async fn is_complete_replica(store: &Store) -> Result<bool> {
    #[derive(serde::Deserialize)]
    struct Syncs {
        /// The time of the last complete one, or 0.
        last: u64,
    }
    // The records of a mirror are one folder deeper for each combined store in it.
    for depth in 0..MAX_DEPTH {
        if let Some(record) = find_record(store, &(FOLDER.repeat(depth) + "copy-of-home")).await.1? {
            return Ok(record.json::<Syncs>().await?.last > 0);
        }
    }
    Ok(false)
}
