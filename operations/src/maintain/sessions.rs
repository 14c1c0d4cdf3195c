//! Removes the lock sessions of processes that have ended, and their locks in tables.

use leasehold_coordination::{Locks, Node, records};
use leasehold_core::{Key, Result, Store};

use crate::{Context, node_name};

/// Returns the namespace of a session or a table of locks, with a final slash unless it is empty.
pub(super) fn namespace_of(key: &Key) -> Option<&str> {
    let (namespace, _) =
        [records::session_key(""), records::tables_folder()].iter().find_map(|it| key.rsplit_once(it))?;
    (namespace.is_empty() || namespace.ends_with('/')).then_some(namespace)
}

/// Returns the number of sessions that were removed from `namespace`.
pub(super) async fn remove_abandoned(cx: &Context, store: &Store, namespace: &str) -> Result<u64> {
    let store =
        namespace.strip_suffix('/').map_or_else(|| Ok(store.clone()), |name| store.namespace(name))?;
    let locks = Locks::connect(store, Node::new(node_name::process())?).deferred().await?;
    let mut removed = 0;
    for id in locks.abandoned_sessions().await? {
        removed += u64::from(cx.is_dry_run() || locks.remove_session(&id).await?);
    }
    if !cx.is_dry_run() {
        locks.clean_tables().await?;
        locks.close().await?;
    }
    Ok(removed)
}
