//! Decides whether a log or a repository in the primary still needs one of its keys.
//!
//! Both change a [manifest](Order::Manifest) before they delete content. So content that is absent,
//! and that the manifest still refers to afterwards, was lost.

mod checksums;
mod logs;

use std::{collections::HashSet, hash::Hash, sync::Arc};

use leasehold_core::{
    Bytes, Json, Key, Result, Store,
    safety::{Membership, Role},
};
use parking_lot::Mutex;
use serde::{Deserialize, de::DeserializeOwned};
use tokio::sync::OnceCell;

use super::{
    copy::Replica,
    damage::unless_unreadable,
    manifest::{Order, is_log_record},
};

/// The finished snapshots of a repository.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
struct Catalog {
    snapshots: Vec<CatalogEntry>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
struct CatalogEntry {
    id: String,
}

#[derive(PartialEq, Eq, Hash, Deserialize)]
struct IndexLine {
    /// The name of the data object with the value.
    data: String,
    /// The position of the value in that object, in bytes.
    offset: u64,
    size: u64,
    crc64: String,
}

/// The names of the data objects that one catalog uses.
///
/// Without them, a sync would read all indexes for each object that a prune has deleted.
#[derive(Debug, Default)]
pub(super) struct UsedData(Mutex<(Catalog, Arc<OnceCell<HashSet<String>>>)>);

impl UsedData {
    fn of(&self, catalog: &Catalog) -> Arc<OnceCell<HashSet<String>>> {
        let mut last = self.0.lock();
        if last.0 != *catalog {
            *last = (catalog.clone(), Arc::default());
        }
        last.1.clone()
    }
}

impl Replica {
    /// Returns `true` if no correct operation of a log or a repository has deleted `key`.
    pub(super) async fn is_needed(&self, key: &Key) -> Result<bool> {
        Ok(self.scope.contains(key)
            && (is_log_record(key) || self.is_referenced(key).await?)
            && self.keeps_its_keys().await?)
    }

    /// Returns `true` if the deleted `key` never has a value again that a program needs.
    pub(super) async fn is_final(&self, key: &Key) -> Result<bool> {
        let Some((manifest, slot)) = split_slot(key) else { return Ok(has_random_name(key)) };
        Ok(self.read_manifest::<logs::Root>(&manifest).await?.is_some_and(|root| root.has_compacted(slot)))
    }

    /// Returns `false` if a combined store around the mirror can move keys out of it.
    pub(super) async fn keeps_its_keys(&self) -> Result<bool> {
        // A hot store keeps a stub, and a cold store only loses unused values.
        let outer = Membership::read_enclosing(&self.link.home).await?;
        Ok(outer.is_none_or(|outer| matches!(outer.role(), Role::Hot | Role::Cold)))
    }

    /// Returns `true` if `key` is content that its manifest refers to.
    ///
    /// Returns `false` if the manifest cannot be read, as without its encryption key.
    async fn is_referenced(&self, key: &Key) -> Result<bool> {
        let Some((manifest, folder, name)) = split_content(key) else { return Ok(false) };
        Ok(match name.split_once('/') {
            Some(("slots", name)) if let Some(root) = self.read_manifest(&manifest).await? => {
                self.needs_slot(folder, &root, name).await?
            }
            Some(("segments", name)) if let Some(root) = self.read_manifest(&manifest).await? => {
                self.needs_segment(folder, &root, name).await?
            }
            Some(("index", name))
                if let Some(Catalog { snapshots }) = self.read_manifest(&manifest).await? =>
            {
                snapshots.iter().any(|snapshot| name.starts_with(&snapshot.id))
            }
            Some(("data", name)) if let Some(catalog) = self.read_manifest(&manifest).await? => {
                let read = || self.read_indexes(folder, &catalog, |line| Some(line.data));
                self.used_data.of(&catalog).get_or_try_init(read).await?.contains(name)
            }
            _ => false,
        })
    }

    /// Returns the results of `select` for the values of all snapshots in `catalog`.
    async fn read_indexes<T: Eq + Hash>(
        &self,
        folder: &str,
        catalog: &Catalog,
        select: impl Fn(IndexLine) -> Option<T>,
    ) -> Result<HashSet<T>> {
        let mut used = HashSet::new();
        // The primary may have lost an index, too.
        for store in [&self.link.home, &self.link.replica] {
            for CatalogEntry { id } in &catalog.snapshots {
                for part in store.list(format!("{folder}index/{id}/")).await? {
                    let text = self.read_decoded(store, &part.key).await?;
                    if !checksums::is_intact_index(&text) {
                        continue;
                    }
                    let lines = text.split(|byte| *byte == b'\n').flat_map(Json::<IndexLine>::from_bytes);
                    used.extend(lines.filter_map(&select));
                }
            }
        }
        Ok(used)
    }

    async fn read_manifest<T: DeserializeOwned + Send>(&self, key: &str) -> Result<Option<T>> {
        // The manifest of another region can be old here.
        if !self.scope.contains(&Key::from_stored(key)?) {
            return Ok(None);
        }
        let read =
            |store| async move { self.read_decoded(store, key).await.map(|it| Json::from_bytes(&it).ok()) };
        match read(&self.link.home).await? {
            // The primary may have lost the root, too. A lost catalog stops the whole sync.
            None if is_log_record(key) => read(&self.link.replica).await,
            manifest => Ok(manifest),
        }
    }

    /// Reads `key` through the layers above the mirror. Returns no bytes if they cannot read it.
    async fn read_decoded(&self, store: &Store, key: &str) -> Result<Bytes> {
        let (store, key) = self.with_layers(store, key)?;
        let read = async {
            let Some(object) = store.get(key).await? else { return Ok(Bytes::new()) };
            object.bytes().await
        };
        unless_unreadable(read.await)
    }

    fn with_layers(&self, store: &Store, key: &str) -> Result<(Store, Key)> {
        let layered = self.scope.above.as_ref().map(|above| above.apply(store, key)).transpose()?.flatten();
        Ok(layered.unwrap_or((store.clone(), Key::from_stored(key)?)))
    }
}

/// Returns `false` if the name of `key` shows that it is not [final](Replica::is_final).
pub(super) fn may_be_final(key: &str) -> bool {
    has_random_name(key) || split_slot(key).is_some()
}

/// Returns `true` for a session of locks, and for a value with which they have tested the store.
fn has_random_name(key: &str) -> bool {
    match Vec::from_iter(key.split('/'))[..] {
        [.., "_locks", ".sessions", _] => true,
        [.., "_locks", ".preflight", name] => name.starts_with("probe-"),
        _ => false,
    }
}

/// Returns the root and the name of a slot of a log, or `None` for any other key.
fn split_slot(key: &str) -> Option<(String, &str)> {
    let (manifest, _, name) = split_content(key)?;
    Some((manifest, name.strip_prefix("slots/")?))
}

/// Returns the manifest of the content `key`, the folder of both, and the rest of the key.
fn split_content(key: &str) -> Option<(String, &str, &str)> {
    let Order::Content { manifest } = Order::of(key)? else { return None };
    let (folder, rest) = key.split_at(manifest.rfind('/')? + 1);
    Some((manifest, folder, rest))
}
