//! The record of the namespaces that are used through the layer `Atomic`.
//!
//! The layer writes a marker before its first value. It can be in any namespace, so the guard lists
//! those in a record at the root. A layer below the guard, as on a server, hides these keys. So its
//! clients are not refused.

use std::collections::BTreeSet;

use futures_util::future::join;
use leasehold_core::{Change, Error, Result, Store, safety::is_out_of_reach, versioned};
use leasehold_formats::atomic::{MARKER, NAMESPACES};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;

/// Starts of keys. Each is empty, or a namespace with its final slash.
type Prefixes = BTreeSet<String>;

#[derive(Serialize, Deserialize)]
struct Namespaces {
    format: u32,
    #[serde(default)]
    prefixes: Prefixes,
}

/// The keys that one handle of a store must leave to the layer.
#[derive(Debug, Default)]
pub(super) struct AtomicUse {
    /// Where the layer is used, once that was read.
    pub(super) marked: Option<Prefixes>,
    /// Where this handle is used with the layer, or the marker is gone.
    allowed: Prefixes,
}

impl AtomicUse {
    pub(super) fn is_known(&self) -> bool {
        self.marked.is_some()
    }

    pub(super) fn is_unused(&self) -> bool {
        self.marked.as_ref().is_some_and(Prefixes::is_empty)
    }

    /// Returns the prefix of the layer to which this handle must leave `key`.
    pub(super) fn owner<'k>(&self, key: &'k str) -> Option<&'k str> {
        let marked = self.marked.as_ref()?;
        prefixes(key).find(|prefix| marked.contains(*prefix) && !self.allowed.contains(*prefix))
    }

    pub(super) fn allows(&self, key: &str) -> bool {
        prefixes(key).any(|prefix| self.allowed.contains(prefix))
    }

    pub(super) fn allow(&mut self, prefix: &str) {
        self.allowed.insert(prefix.to_owned());
    }
}

fn prefixes(key: &str) -> impl Iterator<Item = &str> {
    [""].into_iter().chain(key.match_indices('/').map(|(slash, _)| &key[..=slash]))
}

/// Records that a layer is about to write its marker below `prefix`.
///
/// Refuses a layer whose keys overlap with those of another one. Each would lock the other out.
pub(super) async fn register(store: &Store, prefix: &str) -> Result<()> {
    for other in read_namespaces(store).await?.iter().filter(|other| *other != prefix) {
        if (other.starts_with(prefix) || prefix.starts_with(other)) && has_marker(store, other).await? {
            let namespace =
                if other.is_empty() { " without a namespace".into() } else { namespace_phrase(other) };
            return Err(Error::invalid_input(format!(
                "these keys are already used through the layer Atomic{namespace}; add the layer at the same place \
                 in all programs"
            )));
        }
    }
    if prefix.is_empty() {
        return Ok(());
    }
    let add = |stored: Option<Namespaces>| {
        let mut record = stored.unwrap_or(Namespaces { format: FORMAT, prefixes: Prefixes::new() });
        if record.prefixes.insert(prefix.to_owned()) { Change::Put(record) } else { Change::Keep }
    };
    match store.update_json(NAMESPACES, add).await {
        Err(error) if !is_out_of_reach(&error) => Err(error),
        _ => Ok(()),
    }
}

pub(super) async fn read_namespaces(store: &Store) -> Result<Prefixes> {
    let (has_marker, record) = join(has_marker(store, ""), store.get_json(NAMESPACES)).await;
    let mut marked = match record {
        Ok(Some(Namespaces { format, prefixes })) => {
            versioned::check(format_args!("{NAMESPACES:?}"), format.into(), FORMAT)?;
            prefixes
        }
        Err(error) if !is_out_of_reach(&error) => return Err(error),
        _ => Prefixes::new(),
    };
    marked.extend(has_marker?.then(String::new));
    Ok(marked)
}

pub(super) async fn has_marker(store: &Store, prefix: &str) -> Result<bool> {
    // On S3, a `head` of a missing key takes a second request, which finds a missing bucket.
    match store.get(format!("{prefix}{MARKER}")).await {
        Err(error) if is_out_of_reach(&error) => Ok(false),
        marker => Ok(marker?.is_some()),
    }
}

pub(super) fn namespace_phrase(prefix: &str) -> String {
    prefix.strip_suffix('/').map(|name| format!(" over the namespace {name:?}")).unwrap_or_default()
}
