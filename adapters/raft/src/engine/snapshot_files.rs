//! [`SnapshotFiles`]: the snapshots of a member on disk.
//!
//! A snapshot is a sequence of parts. Each starts with its length and its CRC-32.

use std::sync::Arc;

use futures_util::stream::{self, StreamExt};
use leasehold_core::{Attributes, Body, BoxStream, Bytes, Error, ErrorKind, Key, Result, Store, Version};
use leasehold_memory::{State, StoredValue};
use prost::Message;
use tokio::sync::{Mutex, mpsc};

use super::types::{LogId, Snapshot, SnapshotMeta, StoredMembership};
use crate::{
    checksums,
    messages::{SnapshotHeader, SnapshotPart, ValueMessage},
    replica::Replica,
    sessions::Sessions,
};

/// The size after which a part ends, in bytes.
const PART_BYTES: usize = 1 << 20;
/// The size of the largest part that is read.
const MAX_PART_BYTES: usize = 256 << 20;
/// The key of the text that names the current snapshot.
const CURRENT: &str = "current";

/// The store with the snapshots of a member.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFiles {
    store: Arc<Store>,
    /// Locked while the current snapshot is replaced.
    selecting: Arc<Mutex<()>>,
    /// The names of the snapshots that were written, but not selected.
    unselected: Arc<parking_lot::Mutex<Vec<Arc<str>>>>,
}

/// A complete snapshot on disk.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotFile {
    store: Arc<Store>,
    name: Arc<str>,
}

impl SnapshotFiles {
    /// Deletes what an earlier process has left in the store.
    pub(crate) async fn open(store: Store) -> Result<Self> {
        let files = Self { store: Arc::new(store), selecting: Arc::default(), unselected: Arc::default() };
        let current = files.current_name().await?;
        for entry in files.store.list("").await? {
            let name = entry.key;
            if name.as_str() != CURRENT && Some(name.as_str()) != current.as_deref() {
                files.store.delete(&name).await?;
            }
        }
        Ok(files)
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
        let name: Arc<str> = format!("{:016x}", self.store.environment().random.next_u64()).into();
        self.store.put(&*name, Body::from_stream(content, None)).await?;
        self.unselected.lock().push(name.clone());
        Ok(SnapshotFile { store: self.store.clone(), name })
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
        let _selecting = self.selecting.lock().await;
        let previous = self.current().await?;
        if let Some(newer) = previous.as_ref().filter(|previous| previous.meta.last_log_id > meta.last_log_id)
        {
            file.delete().await?;
            return Ok(newer.clone());
        }
        self.store.put(CURRENT, file.name.as_bytes().to_vec()).await?;
        self.unselected.lock().retain(|name| *name != file.name);
        if let Some(previous) = previous.filter(|previous| previous.snapshot.name != file.name) {
            previous.snapshot.delete().await?;
        }
        Ok(Snapshot { meta, snapshot: file })
    }

    /// Returns the current snapshot, or `None` if there is none yet.
    pub(crate) async fn current(&self) -> Result<Option<Snapshot>> {
        let Some(name) = self.current_name().await? else { return Ok(None) };
        SnapshotFile { store: self.store.clone(), name: name.into() }.into_snapshot().await.map(Some)
    }

    /// Returns the size of the current snapshot in bytes, or 0 if there is none.
    pub(crate) async fn bytes(&self) -> Result<u64> {
        let Some(name) = self.current_name().await? else { return Ok(0) };
        Ok(self.store.head(&name).await?.map_or(0, |metadata| metadata.size))
    }

    async fn current_name(&self) -> Result<Option<String>> {
        match self.store.get(CURRENT).await? {
            Some(name) => name.text().await.map(Some),
            None => Ok(None),
        }
    }
}

impl SnapshotFile {
    /// Returns the content, to send it to another member.
    pub(crate) async fn content(&self) -> Result<BoxStream<'static, Result<Bytes>>> {
        let object = self.store.get(&*self.name).await?;
        let object = object.ok_or_else(|| {
            Error::new(ErrorKind::Unavailable, "a newer snapshot has replaced this one; send that")
        })?;
        Ok(object.body.into_stream())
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
        Ok(Parts { content: self.content().await?, buffer: Vec::new() })
    }

    /// Deletes a snapshot that was not installed.
    pub(crate) async fn delete(&self) -> Result<()> {
        self.store.delete(&*self.name).await
    }

    /// Reads the replica.
    pub(crate) async fn read(&self) -> Result<Replica> {
        let mut parts = self.parts().await?;
        let mut header = None;
        let (mut values, mut sessions) = (Vec::new(), Sessions::default());
        loop {
            let part = parts.next().await?;
            header = header.or(part.header);
            for value in part.values {
                values.push(to_value(value)?);
            }
            sessions.0.extend(part.sessions);
            if part.is_last {
                break;
            }
        }
        let header = header.ok_or_else(|| damaged("a snapshot has no header"))?;
        Ok(Replica {
            values: State::restore(values, header.writes, u64::MAX).with_checksum(checksums::hash),
            sessions,
            applied: header.applied.map(LogId::from),
            time: header.time,
            membership: membership(header)?,
        })
    }
}

fn damaged(what: &str) -> Error {
    let advice = "remove the member from its group, delete its directory, and start it again";
    Error::new(ErrorKind::Corrupt, format!("{what}; {advice}"))
}

fn to_meta(header: Option<SnapshotHeader>) -> Result<SnapshotMeta> {
    let header = header.ok_or_else(|| damaged("a snapshot has no header"))?;
    Ok(SnapshotMeta { last_log_id: header.applied.map(LogId::from), last_membership: membership(header)? })
}

fn membership(header: SnapshotHeader) -> Result<StoredMembership> {
    let membership = header.membership.unwrap_or_default().into_membership()?;
    Ok(StoredMembership::new(header.membership_id.map(LogId::from), membership))
}

/// Passes all parts of a snapshot to `send`, until it fails.
fn encode<E>(replica: &Replica, mut send: impl FnMut(Bytes) -> Result<(), E>) -> Result<(), E> {
    let header = SnapshotHeader {
        applied: replica.applied.map(Into::into),
        membership: Some(replica.membership.membership().into()),
        membership_id: replica.membership.log_id().map(Into::into),
        writes: replica.values.writes(),
        time: replica.time,
    };
    let mut part = SnapshotPart { header: Some(header), ..SnapshotPart::default() };
    let mut bytes = 0;
    for (key, value) in replica.values.values() {
        bytes += key.as_str().len() + value.bytes.len();
        part.values.push(to_message(key, value));
        if bytes >= PART_BYTES {
            send(frame(&std::mem::take(&mut part)))?;
            bytes = 0;
        }
    }
    for (number, session) in &replica.sessions.0 {
        bytes += session.encoded_len();
        part.sessions.insert(*number, session.clone());
        if bytes >= PART_BYTES {
            send(frame(&std::mem::take(&mut part)))?;
            bytes = 0;
        }
    }
    part.is_last = true;
    send(frame(&part))
}

fn frame(part: &SnapshotPart) -> Bytes {
    let content = part.encode_to_vec();
    let mut frame = Vec::with_capacity(8 + content.len());
    frame.extend((content.len() as u32).to_le_bytes());
    frame.extend(crc32fast::hash(&content).to_le_bytes());
    frame.extend(content);
    frame.into()
}

/// Reads the parts of a snapshot.
struct Parts {
    content: BoxStream<'static, Result<Bytes>>,
    buffer: Vec<u8>,
}

impl Parts {
    async fn next(&mut self) -> Result<SnapshotPart> {
        let head = self.take(8).await?;
        let number = |bytes: &[u8]| u32::from_le_bytes(bytes.try_into().expect("the slice has 4 bytes"));
        let (length, checksum) = (number(&head[..4]) as usize, number(&head[4..]));
        if length > MAX_PART_BYTES {
            return Err(damaged("a snapshot is damaged"));
        }
        let content = self.take(length).await?;
        if crc32fast::hash(&content) != checksum {
            return Err(damaged("a snapshot is damaged"));
        }
        SnapshotPart::decode(Bytes::from(content)).map_err(|_| damaged("a snapshot is damaged"))
    }

    async fn take(&mut self, length: usize) -> Result<Vec<u8>> {
        while self.buffer.len() < length {
            let chunk = self.content.next().await.ok_or_else(|| damaged("a snapshot is incomplete"))?;
            self.buffer.extend(chunk?);
        }
        let rest = self.buffer.split_off(length);
        Ok(std::mem::replace(&mut self.buffer, rest))
    }
}

fn to_message(key: &Key, value: &StoredValue) -> ValueMessage {
    let modified = value.modified.duration_since(std::time::SystemTime::UNIX_EPOCH).unwrap_or_default();
    ValueMessage {
        key: key.as_str().to_owned(),
        content: value.bytes.clone(),
        version: value.version.as_str().to_owned(),
        modified: u64::try_from(modified.as_millis()).unwrap_or(u64::MAX),
        attributes: value.attributes.to_json(),
    }
}

fn to_value(message: ValueMessage) -> Result<(Key, StoredValue), Error> {
    let value = StoredValue {
        // The message shares the memory of its part. A copy lets the part be freed.
        bytes: Bytes::copy_from_slice(&message.content),
        attributes: Attributes::from_json(message.attributes.as_deref())?,
        version: Version::new(message.version),
        modified: std::time::SystemTime::UNIX_EPOCH + std::time::Duration::from_millis(message.modified),
    };
    Ok((Key::from_stored(message.key)?, value))
}
