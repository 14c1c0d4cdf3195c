//! Refuses plain calls for keys that are used through the layer `Atomic`.
//!
//! The layer writes a marker before its first value. It can be in any namespace, so the guard lists
//! those in a record at the root. The keys are named here, because programs that are built without
//! the layer open such stores, too.
//!
//! A layer below the guard, as on a server, hides these keys. So its clients are not refused.

use std::{
    collections::BTreeSet,
    sync::{OnceLock, RwLock},
};

use futures_util::future::join;
use leasehold_core::{
    Change, Error, ErrorKind, Key, Result, Store,
    safety::{Announcement, InternalFolder, is_out_of_reach},
    versioned,
};
use leasehold_formats::{
    atomic::{MARKER, NAMESPACES},
    namespace_of,
};
use serde::{Deserialize, Serialize};

const FORMAT: u32 = 1;
const NOT_POISONED: &str = "no thread panics with the lock";

/// Starts of keys. Each is empty, or a namespace with its final slash.
type Prefixes = BTreeSet<String>;

/// The record of the namespaces in which the layer is used.
#[derive(Serialize, Deserialize)]
struct Namespaces {
    format: u32,
    #[serde(default)]
    prefixes: Prefixes,
}

/// The keys that one handle of a store must leave to the layer.
pub(super) struct AtomicGuard {
    store: Store,
    /// The store combines others. If one of them fails, the keys of the others must stay usable.
    is_combined: bool,
    /// Where the layer is used. It is read once.
    marked: OnceLock<Prefixes>,
    /// Where this handle is used with the layer, or the marker is gone.
    allowed: RwLock<Prefixes>,
}

impl AtomicGuard {
    pub(super) fn new(store: Store, is_combined: bool) -> Self {
        Self { store, is_combined, marked: OnceLock::new(), allowed: RwLock::default() }
    }

    /// Returns `true` if [`check`](Self::check) would succeed without a request.
    pub(super) fn is_known_to_allow(&self, key: &str) -> bool {
        self.marked.get().is_some_and(|marked| self.owner(marked, key).is_none()) || is_plain(key)
    }

    /// Checks that `key` does not belong to a layer that this handle lacks.
    pub(super) async fn check(&self, key: &str) -> Result<()> {
        if is_plain(key) {
            return Ok(());
        }
        self.check_against(self.marked().await?, key).await
    }

    /// Works like [`check`](Self::check) for a value that starts like a header of the layer.
    ///
    /// The first write through the layer may be later than the first call of this handle.
    pub(super) async fn check_again(&self, key: &str) -> Result<()> {
        if is_plain(key) || self.allowed.read().expect(NOT_POISONED).iter().any(|it| key.starts_with(it)) {
            return Ok(());
        }
        self.check_against(&self.read().await?, key).await
    }

    async fn check_against(&self, marked: &Prefixes, key: &str) -> Result<()> {
        while let Some(prefix) = self.owner(marked, key) {
            if self.has_marker(prefix).await? {
                let namespace = namespace_phrase(prefix);
                return Err(Error::invalid_input(format!(
                    "the store is used through the layer Atomic{namespace}, and other access would break its \
                     transactions; use the stack file that has atomic = {{}}, or add Atomic::new() in a program"
                )));
            }
            self.allow(prefix);
        }
        Ok(())
    }

    /// Lets the calls of a layer pass if `key` is its announcement.
    pub(super) fn notice_read(&self, key: &Key) {
        if let Some(Announcement::Atomic(prefix)) = Announcement::of(key) {
            self.allow(prefix);
        }
    }

    /// Returns the prefix of a layer if `key` is its marker.
    pub(super) fn marked_by(key: &Key) -> Option<&str> {
        namespace_of(key, MARKER).filter(|_| !InternalFolder::Conformance.contains(key))
    }

    /// Records that a layer is about to write its marker below `prefix`.
    ///
    /// Refuses a layer whose keys overlap with those of another one. Each would lock the other out.
    pub(super) async fn register(&self, prefix: &str) -> Result<()> {
        for other in self.read().await?.iter().filter(|other| *other != prefix) {
            if (other.starts_with(prefix) || prefix.starts_with(other)) && self.has_marker(other).await? {
                let namespace =
                    if other.is_empty() { " without a namespace".into() } else { namespace_phrase(other) };
                return Err(Error::invalid_input(format!(
                    "these keys are already used through the layer Atomic{namespace}; add the layer at the same \
                     place in all programs"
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
        match self.store.update_json(NAMESPACES, add).await {
            Err(error) if !is_out_of_reach(&error) => Err(error),
            _ => Ok(()),
        }
    }

    /// Returns the prefix of the layer to which this handle must leave `key`.
    fn owner<'k>(&self, marked: &Prefixes, key: &'k str) -> Option<&'k str> {
        if marked.is_empty() {
            return None;
        }
        let allowed = self.allowed.read().expect(NOT_POISONED);
        let mut prefixes = [""].into_iter().chain(key.match_indices('/').map(|(slash, _)| &key[..=slash]));
        prefixes.find(|prefix| marked.contains(*prefix) && !allowed.contains(*prefix))
    }

    fn allow(&self, prefix: &str) {
        self.allowed.write().expect(NOT_POISONED).insert(prefix.to_owned());
    }

    async fn marked(&self) -> Result<&Prefixes> {
        // The first calls can all read. With a lock, a list that is not polled would block the
        // others.
        if let Some(marked) = self.marked.get() {
            return Ok(marked);
        }
        let marked = match self.read().await {
            Err(error) if self.is_combined && error.kind() != ErrorKind::InvalidInput => Prefixes::new(),
            marked => marked?,
        };
        Ok(self.marked.get_or_init(|| marked))
    }

    async fn read(&self) -> Result<Prefixes> {
        let (has_marker, record) = join(self.has_marker(""), self.store.get_json(NAMESPACES)).await;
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

    async fn has_marker(&self, prefix: &str) -> Result<bool> {
        // On S3, a `head` of a missing key takes a second request, which finds a missing bucket.
        match self.store.get(format!("{prefix}{MARKER}")).await {
            Err(error) if is_out_of_reach(&error) => Ok(false),
            marker => Ok(marker?.is_some()),
        }
    }
}

/// Returns `true` for keys that the layer passes on unchanged, and for those of conformance tests.
fn is_plain(key: &str) -> bool {
    use InternalFolder::{Conformance, Leasehold};
    InternalFolder::is_coordination(key) || Leasehold.contains(key) || Conformance.contains(key)
}

pub(super) fn namespace_phrase(prefix: &str) -> String {
    prefix.strip_suffix('/').map(|name| format!(" over the namespace {name:?}")).unwrap_or_default()
}
