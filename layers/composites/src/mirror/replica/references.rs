//! Decides whether a log or a repository in the primary still needs one of its keys.
//!
//! Both change a [manifest](super::manifest::Order) before they delete content. So content that is
//! absent, and that the manifest still refers to afterwards, was lost.
//!
//! An unknown format of a manifest, an index or a slot is an error, so the replica keeps its value.

mod checksums;
mod logs;

use std::{collections::HashSet, hash::Hash, sync::Arc};

use leasehold_core::{
    Bytes, Error, ErrorKind, Json, Key, Result, Store,
    safety::{Membership, Role},
    versioned,
};
use leasehold_formats::{
    KnownKey, Record, locks,
    log::{self, root::Root},
    snapshots::{self, Extent, Finished, PartSeal},
};
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::sync::OnceCell;

use super::{
    Replica,
    damage::{unless_damaged, unless_unreadable},
};

/// The names of the data objects that one catalog uses.
///
/// Without them, a sync would read all indexes for each object that a prune has deleted.
#[derive(Debug, Default)]
pub(crate) struct UsedData(Mutex<(Finished, Arc<OnceCell<HashSet<String>>>)>);

impl UsedData {
    fn of(&self, catalog: &Finished) -> Arc<OnceCell<HashSet<String>>> {
        let mut last = self.0.lock();
        if last.0 != *catalog {
            *last = (catalog.clone(), Arc::default());
        }
        last.1.clone()
    }
}

impl Replica {
    /// Returns `true` if no correct operation of a log or a repository has deleted `key`.
    pub(crate) async fn is_needed(&self, key: &Key) -> Result<bool> {
        Ok(self.scope.contains(key) && self.is_referenced(key).await? && self.keeps_its_keys().await?)
    }

    /// Returns `true` if the deleted `key` never has a value again that a program needs.
    pub(crate) async fn is_final(&self, key: &Key) -> Result<bool> {
        let Some((partition, KnownKey::Slot(name))) = KnownKey::of(key) else {
            return Ok(has_random_name(key));
        };
        // No put counts below the floor. With a root of an unknown format, the tombstone stays.
        let root = unless_damaged(self.read_root(partition).await)?;
        Ok(root.zip(log::slot_number(name)).is_some_and(|(root, number)| number < root.floor.slot))
    }

    /// Returns `false` if a combined store around the mirror can move keys out of it.
    pub(crate) async fn keeps_its_keys(&self) -> Result<bool> {
        // A hot store keeps a stub, and a cold store only loses unused values.
        let outer = Membership::read_enclosing(&self.link.primary).await?;
        Ok(outer.is_none_or(|outer| matches!(outer.role(), Role::Hot | Role::Cold)))
    }

    /// Returns `true` if `key` is a record of a log, or content that its manifest refers to.
    ///
    /// Returns `false` if the manifest cannot be read, as without its encryption key.
    async fn is_referenced(&self, key: &Key) -> Result<bool> {
        let Some((start, kind)) = KnownKey::of(key) else { return Ok(false) };
        Ok(match kind {
            // They stay even if the log is deleted.
            KnownKey::Settings | KnownKey::Root => true,
            KnownKey::Slot(name) if let Some(root) = self.read_root(start).await? => {
                self.needs_slot(start, &root, name).await?
            }
            KnownKey::Segment(name) if let Some(root) = self.read_root(start).await? => {
                self.needs_segment(start, &root, name).await?
            }
            KnownKey::Index(name) if let Some(catalog) = self.read_catalog(start).await? => {
                catalog.ids().any(|id| name.starts_with(id))
            }
            KnownKey::Data(name) if let Some(catalog) = self.read_catalog(start).await? => {
                let read = || self.read_indexes(start, &catalog, |extent| Some(extent.data));
                self.used_data.of(&catalog).get_or_try_init(read).await?.contains(name)
            }
            _ => false,
        })
    }

    /// Returns the results of `select` for the values of all snapshots in `catalog`.
    async fn read_indexes<T: Eq + Hash>(
        &self,
        namespace: &str,
        catalog: &Finished,
        select: impl Fn(Extent) -> Option<T>,
    ) -> Result<HashSet<T>> {
        let mut used = HashSet::new();
        // The primary may have lost an index, too.
        for store in [&self.link.primary, &self.link.replica] {
            for folder in Vec::from_iter(catalog.ids().map(snapshots::index_folder)) {
                for part in store.list(format!("{namespace}{folder}")).await? {
                    let text = self.read_decoded(store, &part.key).await?;
                    let lines =
                        PartSeal::open(&text).map_err(versioned::unknown)?.into_iter().flatten().skip(1);
                    used.extend(lines.flat_map(Json::from_bytes).filter_map(&select));
                }
            }
        }
        Ok(used)
    }

    async fn read_root(&self, partition: &str) -> Result<Option<Root>> {
        let key = format!("{partition}{}", log::ROOT);
        let read = |store| self.read_manifest(store, &key, log::NEWEST_FORMAT.into());
        match read(&self.link.primary).await? {
            // The primary may have lost the root, too. A lost catalog stops the whole sync.
            None => read(&self.link.replica).await,
            root => Ok(root),
        }
    }

    async fn read_catalog(&self, namespace: &str) -> Result<Option<Finished>> {
        let key = format!("{namespace}{}", snapshots::CATALOG);
        self.read_manifest(&self.link.primary, &key, snapshots::FORMAT).await
    }

    /// Returns `None` if the manifest is absent or damaged. `newest` is its last known format.
    async fn read_manifest<T: DeserializeOwned>(
        &self,
        store: &Store,
        key: &str,
        newest: u32,
    ) -> Result<Option<T>> {
        // The manifest of another region can be old here.
        if !self.scope.contains(&Key::from_stored(key)?) {
            return Ok(None);
        }
        let (json, damaged) = (self.read_decoded(store, key).await?, || Error::new(ErrorKind::Corrupt, ""));
        match versioned::decode_or(format_args!("{key:?}"), &json, newest, damaged) {
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(None),
            manifest => manifest.map(Some),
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
pub(crate) fn may_be_final(key: &str) -> bool {
    has_random_name(key) || matches!(KnownKey::of(key), Some((_, KnownKey::Slot(_))))
}

/// Returns `true` for a session of locks, and for a value with which they have tested the store.
fn has_random_name(key: &str) -> bool {
    Record::Session.matches(key) || locks::is_probe(key)
}
