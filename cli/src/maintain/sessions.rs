//! The part of `maintain` that removes the lock sessions of processes that have ended.

use std::collections::BTreeSet;

use leasehold::{
    Key, Result, Store,
    coordination::{Locks, Node},
};
use serde_json::json;

use super::Printer;
use crate::{exit::CliError, node_name, output, pass_report::PassReport};

/// Returns the namespace of a session's record, with a final slash unless it is empty.
pub(super) fn namespace_of(key: &Key) -> Option<&str> {
    let (namespace, _) = key.as_str().rsplit_once("_locks/.sessions/")?;
    (namespace.is_empty() || namespace.ends_with('/')).then_some(namespace)
}

pub(super) async fn run(
    store: &Store,
    namespaces: &BTreeSet<String>,
    is_dry_run: bool,
    printer: &mut Printer,
) -> Result<(), CliError> {
    let mut removed = 0;
    for namespace in namespaces {
        // A record that remains is harmless, and this stack may have no right to take locks.
        removed += remove_abandoned(store, namespace, is_dry_run).await.unwrap_or(0);
    }
    if removed == 0 {
        return Ok(());
    }
    let verb = if is_dry_run { "would remove" } else { "removed" };
    let line = format!("{verb} {} of ended processes", output::count(removed, "session", "sessions"));
    printer.part("locks", None, Ok(PassReport::new(line, json!({ "removed": removed }))))
}

async fn remove_abandoned(store: &Store, namespace: &str, is_dry_run: bool) -> Result<u64> {
    let store =
        namespace.strip_suffix('/').map_or_else(|| Ok(store.clone()), |name| store.namespace(name))?;
    let locks = Locks::connect(store, Node::new(node_name::process())?).deferred().await?;
    let mut removed = 0;
    for id in locks.abandoned_sessions().await? {
        removed += u64::from(is_dry_run || locks.remove_session(&id).await?);
    }
    Ok(removed)
}
