//! Looks whether the store is alive from which a recovery would take a cold store or replicas over.
//!
//! This is the only place that opens a former address. Records have that address only as the
//! displayed name of a store, so this module parses such names.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use leasehold_core::{
    Error, Result, Store,
    safety::{MEMBER_RECORD, find_record},
    store_url::StoreUrl,
};
use leasehold_stack::Stack;
use tokio::time;

use crate::logs::addresses::check_address;

/// The time after which a store that does not respond counts as lost.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Refuses a takeover from the store `name` if it is seen to be alive, and is none of `new`.
pub(crate) async fn check_is_lost(name: &str, new: &[Store]) -> Result<()> {
    if new.iter().any(|store| store.to_string() == name) || !is_alive(name).await {
        return Ok(());
    }
    Err(Error::invalid_input(format!(
        "the previous store ({name}) still exists, and a takeover would lock it out; use --read-only for a trial, \
         or --force if it is never used again"
    )))
}

/// Returns `true` if each store in `name`, which can be that of a combined store, has a role.
async fn is_alive(name: &str) -> bool {
    // The old store of a migration is deleted at some time.
    let name = name.split(" replacing ").next().unwrap_or(name);
    let words = [0].into_iter().chain(name.match_indices(' ').map(|(space, _)| space + 1));
    let is_url = |text: &&str| StoreUrl(text.split(' ').next().unwrap_or_default()).scheme().is_some();
    let mut found = false;
    for text in words.map(|start| &name[start..]).filter(is_url) {
        found = stream::iter(readings(text)).any(|(url, namespace)| has_role(url, namespace)).await;
        if !found {
            break;
        }
    }
    found
}

/// Returns each URL and namespace with which `text` can start. A path can contain spaces.
fn readings(text: &str) -> Vec<(&str, &str)> {
    if !matches!(StoreUrl(text).scheme(), Some("fs" | "sqlite")) {
        // Without its parameters, a URL would name another server.
        let end = text.match_indices(' ').map(|(end, _)| end).find(|end| Some(*end) > text.find('?'));
        return vec![(text[..end.unwrap_or(text.len())].trim_end_matches(','), "")];
    }
    let names = text.match_indices([' ', ',']).map(|(end, _)| &text[..end]).chain([text]);
    names
        .flat_map(|name| {
            name.match_indices('/').map(|(at, _)| (&name[..at], &name[at + 1..])).chain([(name, "")])
        })
        .collect()
}

async fn has_role(url: &str, namespace: &str) -> bool {
    // Each process that can write to the shared store can choose the name.
    if check_address(url).is_err() || Stack::is_stack_file(url) {
        return false;
    }
    let read = async {
        let store = Stack::from_url(url)?.open_as_member().await?.store;
        let store = if namespace.is_empty() { store } else { store.namespace(namespace)? };
        find_record(&store, MEMBER_RECORD).await.1
    };
    matches!(time::timeout(RESPONSE_TIMEOUT, read).await, Ok(Ok(Some(_))))
}
