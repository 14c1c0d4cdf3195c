//! The reads of processes that have ended. With them, separate commands fill the disk.

use std::{collections::HashSet, mem, sync::Arc};

use leasehold_core::{Body, GetOptions, Key, PutOptions, Result, StorageAdapter};
use parking_lot::Mutex;
use tokio::sync::OnceCell;

/// The record on the disk: hashes of 8 bytes in little-endian order, the newest last. Another
/// format needs another name.
const NAME: &str = "reads-1";
const MAX_HASHES: usize = 8_192;

/// The hashes of the reads that have not saved their value.
pub(super) struct EarlierReads {
    disk: Arc<dyn StorageAdapter>,
    stored: OnceCell<HashSet<u64>>,
    unsaved: Mutex<Vec<u64>>,
}

impl EarlierReads {
    pub(super) fn new(disk: Arc<dyn StorageAdapter>) -> Self {
        Self { disk, stored: OnceCell::new(), unsaved: Mutex::default() }
    }

    /// Reads the record, unless this process has read it. A failure counts as an empty record.
    pub(super) async fn load(&self) {
        // Callers do not wait for each other, because the runtime of one can be idle.
        if !self.stored.initialized() {
            let _ = self.stored.set(self.read().await.unwrap_or_default().into_iter().collect());
        }
    }

    pub(super) fn contains(&self, hash: u64) -> bool {
        self.stored.get().is_some_and(|stored| stored.contains(&hash))
    }

    pub(super) fn add(&self, hashes: [u64; 2]) {
        let mut unsaved = self.unsaved.lock();
        if unsaved.len() < MAX_HASHES {
            unsaved.extend(hashes);
        }
    }

    /// Adds the new reads to the record, with one write. Those of a concurrent process can be lost.
    pub(super) async fn save(&self) -> Result<()> {
        let unsaved = mem::take(&mut *self.unsaved.lock());
        if unsaved.is_empty() {
            return Ok(());
        }
        let all = [self.read().await.unwrap_or_default(), unsaved].concat();
        let newest = all[all.len().saturating_sub(MAX_HASHES)..].iter();
        let bytes: Vec<u8> = newest.flat_map(|hash| hash.to_le_bytes()).collect();
        self.disk.put(&Key::new(NAME)?, Body::from(bytes), PutOptions::default()).await.map(drop)
    }

    async fn read(&self) -> Result<Vec<u64>> {
        let Some(record) = self.disk.get(&Key::new(NAME)?, GetOptions::default()).await?.found() else {
            return Ok(Vec::new());
        };
        let bytes = record.body.receive(8 * MAX_HASHES as u64).await?;
        Ok(bytes.as_chunks().0.iter().map(|hash| u64::from_le_bytes(*hash)).collect())
    }
}
