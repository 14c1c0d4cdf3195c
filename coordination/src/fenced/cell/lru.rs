//! A map with a limit of bytes, which evicts the entries that were used least recently.

use std::{collections::BTreeMap, sync::Arc};

/// The number of an ownership, and a full key.
pub(super) type Id = (u64, Arc<str>);

/// The map is ordered, so that the end of one ownership does not scan the entries of all others.
pub(super) struct Lru<V> {
    entries: BTreeMap<Id, Entry<V>>,
    by_use: BTreeMap<u64, Id>,
    uses: u64,
    bytes: usize,
    max_bytes: usize,
}

struct Entry<V> {
    value: V,
    bytes: usize,
    last_use: u64,
}

impl<V> Lru<V> {
    pub(super) fn new() -> Self {
        Self { entries: BTreeMap::new(), by_use: BTreeMap::new(), uses: 0, bytes: 0, max_bytes: 0 }
    }

    pub(super) fn get(&mut self, id: &Id) -> Option<&V> {
        let entry = self.entries.get_mut(id)?;
        self.uses += 1;
        let id = self.by_use.remove(&entry.last_use).expect("each entry has a last use");
        self.by_use.insert(self.uses, id);
        entry.last_use = self.uses;
        Some(&entry.value)
    }

    /// Replaces an entry. A value above the limit only removes it.
    pub(super) fn insert(&mut self, id: &Id, value: V, bytes: usize) {
        self.remove(id);
        if bytes <= self.max_bytes {
            self.uses += 1;
            self.bytes += bytes;
            self.by_use.insert(self.uses, id.clone());
            self.entries.insert(id.clone(), Entry { value, bytes, last_use: self.uses });
            self.set_max_bytes(self.max_bytes);
        }
    }

    pub(super) fn remove(&mut self, id: &Id) {
        if let Some(entry) = self.entries.remove(id) {
            self.by_use.remove(&entry.last_use);
            self.bytes -= entry.bytes;
        }
    }

    pub(super) fn remove_ownership(&mut self, ownership: u64) {
        let entries = self.entries.range((ownership, Arc::default())..(ownership + 1, Arc::default()));
        let ids: Vec<_> = entries.map(|(id, _)| id.clone()).collect();
        ids.iter().for_each(|id| self.remove(id));
    }

    pub(super) fn set_max_bytes(&mut self, max_bytes: usize) {
        self.max_bytes = max_bytes;
        while self.bytes > max_bytes
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.remove(&oldest);
        }
    }
}
