//! [`SnapshotFiles`]: the snapshots of a member on disk.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{Body, BoxStream, ByteRange, Bytes, ErrorKind, Object, Result, Store};
use openraft::type_config::alias::SnapshotOf;
use tokio::sync::{Mutex, mpsc};

use super::{
    snapshot_parts::{Parts, damaged, encode, to_meta},
    types::{LogId, Types},
};
use crate::replica::Replica;

/// The key of the text that names the current snapshot.
const CURRENT: &str = "current";

/// A snapshot with its metadata.
pub(crate) type Snapshot = SnapshotOf<Types, SnapshotFile>;

/// The store with the snapshots of a member.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFiles {
    store: Arc<Store>,
    /// The current snapshot. Locked while it is replaced.
    current: Arc<Mutex<Option<SnapshotFile>>>,
    /// The names of the snapshots that were written, but not selected.
    unselected: Arc<parking_lot::Mutex<Vec<Arc<str>>>>,
}

/// A complete snapshot on disk.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    store: Arc<Store>,
    name: Arc<str>,
    is_damaged: Arc<AtomicBool>,
}

impl SnapshotFiles {
    /// Finds an intact snapshot that contains the entries up to `purged`, which the log lacks.
    ///
    /// Deletes other files only if the snapshot that is named as the current one is such a one.
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if a snapshot is needed and there is none.
    pub(crate) async fn open(store: Store, purged: Option<LogId>) -> Result<Self> {
        let files = Self { store: Arc::new(store), current: Arc::default(), unselected: Arc::default() };
        let named = match files.store.get(CURRENT).await? {
            Some(name) => Some(name.bytes().await?),
            None => None,
        };
        let keys = files.store.list("").all().await?.into_iter().map(|entry| entry.key);
        let all = keys.filter(|key| key.as_str() != CURRENT).map(|key| files.file(key.as_str()));
        let (current, others): (Vec<_>, Vec<_>) =
            all.partition(|file| Some(file.name.as_bytes()) == named.as_deref());
        if let Some(snapshot) = oldest_intact(&current, purged).await? {
            for other in others {
                other.delete().await?;
            }
            *files.current.lock().await = Some(snapshot.snapshot);
        } else if purged.is_some() {
            let missing = || damaged("state/snapshots% has no intact snapshot of the entries before the log");
            let snapshot = oldest_intact(&others, purged).await?.ok_or_else(missing)?;
            tracing::warn!(file = &*snapshot.snapshot.name, "restoring the name of the current snapshot");
            files.select(snapshot).await?;
        } else if named.is_some() {
            tracing::warn!("the snapshot is damaged or missing; using the log, which has all entries");
        }
        Ok(files)
    }

    fn file(&self, name: &str) -> SnapshotFile {
        SnapshotFile { store: self.store.clone(), name: name.into(), is_damaged: Arc::default() }
    }

    pub(super) fn new_name(&self) -> String {
        format!("{:016x}", self.store.environment().random.next_u64())
    }

    /// Writes a snapshot of `replica`.
    pub(crate) async fn write(&self, replica: Replica) -> Result<SnapshotFile> {
        let (sender, parts) = mpsc::channel(4);
        tokio::task::spawn_blocking(move || {
            // Sending fails if the write has failed.
            _ = encode(&replica, |part| sender.blocking_send(Ok(part)));
        });
        let parts = stream::unfold(parts, async |mut parts| Some((parts.recv().await?, parts)));
        self.receive(parts.boxed()).await
    }

    /// Writes a snapshot that another member sends. Deletes those that were not needed.
    pub(crate) async fn receive(&self, content: BoxStream<'static, Result<Bytes>>) -> Result<SnapshotFile> {
        let unused: Vec<_> =
            self.unselected.lock().extract_if(.., |name| Arc::strong_count(name) == 1).collect();
        for name in unused {
            self.store.delete(&*name).await?;
        }
        let file = self.file(&self.new_name());
        self.store.put(&*file.name, Body::from_stream(content, None)).await?;
        self.unselected.lock().push(file.name.clone());
        Ok(file)
    }

    /// Makes a snapshot the current one, and deletes the one before. Returns the current one.
    ///
    /// If the current snapshot is newer, it remains. The leader can send one while this member
    /// creates its own. The log no longer has the entries between the two.
    pub(crate) async fn select(&self, snapshot: Snapshot) -> Result<Snapshot> {
        let Snapshot { meta, snapshot: mut file } = snapshot;
        if !Arc::ptr_eq(&self.store, &file.store) {
            // openraft allows this, and its tests do it.
            file = self.receive(file.content().await?).await?;
        }
        let mut current = self.current.lock().await;
        // A snapshot that cannot be read is replaced.
        if let Some(previous) = current.clone()
            && let Ok(previous) = previous.into_snapshot().await
            && previous.meta.last_log_id > meta.last_log_id
        {
            file.delete().await?;
            return Ok(previous);
        }
        self.store.put(CURRENT, file.name.as_bytes().to_vec()).await?;
        self.unselected.lock().retain(|name| *name != file.name);
        if let Some(previous) = current.replace(file.clone()).filter(|previous| previous.name != file.name) {
            previous.delete().await?;
        }
        Ok(Snapshot { meta, snapshot: file })
    }

    /// Returns the current snapshot, or `None` if there is none yet.
    ///
    /// # Errors
    /// Fails if its first part cannot be read, or if it is known to be damaged.
    pub(crate) async fn current(&self) -> Result<Option<Snapshot>> {
        let current = self.current.lock().await;
        let Some(file) = current.clone() else { return Ok(None) };
        if file.is_damaged.load(Ordering::Relaxed) {
            return Err(damaged("a snapshot is damaged"));
        }
        file.into_snapshot().await.map(Some)
    }

    /// Returns the size of the current snapshot in bytes, or 0 if there is none.
    pub(crate) async fn bytes(&self) -> Result<u64> {
        let Some(file) = self.current.lock().await.clone() else { return Ok(0) };
        Ok(self.store.head(&*file.name).await?.map_or(0, |metadata| metadata.size))
    }
}

/// Returns the oldest intact snapshot that contains the entries up to `purged`.
///
/// A newer one may have been received, but never installed.
async fn oldest_intact(files: &[SnapshotFile], purged: Option<LogId>) -> Result<Option<Snapshot>> {
    let mut intact = Vec::new();
    for file in files {
        match file.check().await {
            Ok(snapshot) => intact.push(snapshot),
            Err(error) if error.kind() == ErrorKind::Corrupt => {}
            Err(error) => return Err(error),
        }
    }
    intact.retain(|snapshot| snapshot.meta.last_log_id >= purged);
    Ok(intact.into_iter().min_by_key(|snapshot| snapshot.meta.last_log_id))
}

impl SnapshotFile {
    pub(super) fn name(&self) -> &str {
        &self.name
    }

    /// Returns the content from `offset` on, to send it to another member.
    pub(super) async fn open_at(&self, offset: u64) -> Result<Object> {
        let object = self.store.get(&*self.name).range(ByteRange::Offset(offset)).await?;
        object.ok_or_else(|| damaged("a snapshot is missing"))
    }

    async fn content(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        Ok(self.open_at(0).await?.body.into_stream())
    }

    /// Records that the file cannot be read. If it is still the current snapshot, the member writes
    /// a new one before it sends one again.
    pub(crate) fn set_damaged(&self) {
        self.is_damaged.store(true, Ordering::Relaxed);
    }

    /// Returns the snapshot with its metadata, which are in its first part.
    async fn into_snapshot(self) -> Result<Snapshot> {
        let header = self.parts().await?.next().await?.header;
        Ok(Snapshot { meta: to_meta(header)?, snapshot: self })
    }

    /// Checks that the snapshot is complete and undamaged, and returns it with its metadata.
    pub(crate) async fn check(&self) -> Result<Snapshot> {
        let mut parts = self.parts().await?;
        let mut part = parts.next().await?;
        let meta = to_meta(part.header.take())?;
        while !part.is_last {
            part = parts.next().await?;
        }
        Ok(Snapshot { meta, snapshot: self.clone() })
    }

    async fn parts(&self) -> Result<Parts> {
        self.content().await.map(Parts::new)
    }

    /// Deletes a snapshot that was not installed.
    pub(crate) async fn delete(&self) -> Result<()> {
        self.store.delete(&*self.name).await
    }

    /// Reads the replica.
    pub(crate) async fn read(&self) -> Result<Replica> {
        self.parts().await?.into_replica().await
    }
}
