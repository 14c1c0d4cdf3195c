//! The log of a member, on disk.

use std::{
    fmt::Debug,
    io::{self, Read, Write},
    ops::{Bound, RangeBounds},
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use leasehold_core::{Bytes, Error, ErrorKind};
use openraft::{
    OptionalSend, RaftLogReader,
    storage::{IOFlushed, LogState, RaftLogStorage},
};
use parking_lot::RwLock;
use prost::Message;
use raft_log::{
    Config, RaftLog, RaftWalTypes,
    api::raft_log_writer::RaftLogWriter,
    chunked_wal::ChunkedWal,
    codeq::{Decode, Encode},
};
use tokio::sync::oneshot;

use super::{
    log_check,
    required_files::{FixedFile, RequiredFiles},
    syncs::{SyncTimer, Syncs},
    types::{Entry, LogId, Types, Vote},
};
use crate::messages::{CommandMessage, LogIdMessage, PayloadMessage, VoteMessage};

/// The size of a log file. Full files are deleted when a snapshot contains their entries.
pub(super) const FILE_BYTES: usize = 8 << 20;
/// The size of the latest entries that stay in memory, for followers and for the state machine.
const CACHE_BYTES: usize = 64 << 20;
/// The size of the entries that are sent to a follower at once.
const MAX_APPEND_BYTES: usize = 4 << 20;
/// The longest time for which a status waits for the log.
const MAX_STATUS_WAIT: Duration = Duration::from_millis(100);

/// The log of a member, which contains its vote as well.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    records: Arc<RwLock<RaftLog<LogTypes>>>,
    /// The last known size on disk, in bytes.
    last_bytes: Arc<AtomicU64>,
    syncs: Syncs,
    identity: Arc<OnceLock<FixedFile>>,
}

impl Log {
    /// Opens the log in a directory. Blocks until its entries are read.
    ///
    /// `min_end` is a position that the log is known to have reached, or 0 if it may be new.
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if the log is damaged or has lost a part.
    pub(crate) fn open(directory: &Path, min_end: u64) -> leasehold_core::Result<Self> {
        let not_text = || Error::invalid_input("the path of the log is not UTF-8; use another directory");
        let path = directory.to_str().ok_or_else(not_text)?;
        let mut config = Config::new(path);
        config.wal.chunk_max_size = Some(FILE_BYTES);
        config.wal.read_buffer_size = Some(1 << 20);
        // Each sync starts at once. What arrives in the meantime shares the next one.
        config.wal.flush_batch_wait = Some(Duration::ZERO);
        config.log_cache_capacity = Some(CACHE_BYTES);
        // raft-log takes a damaged length for a torn write, and removes all later records.
        config.wal.truncate_incomplete_record = Some(false);
        let lock = ChunkedWal::<RaftWalTypes<LogTypes>>::acquire_lock(&config.wal).map_err(cannot_lock)?;
        log_check::check_and_repair(directory, min_end)?;
        drop(lock);
        let log = RaftLog::<LogTypes>::open(Arc::new(config)).map_err(cannot_open)?;
        let state = log.log_state();
        let first = state.purged().map_or(0, |Stored(id)| id.index + 1);
        if state.last() > state.purged() && log.read(first, first + 1).next().is_none() {
            return Err(Error::new(
                ErrorKind::Corrupt,
                format!("the log file with entry {first} is missing"),
            ));
        }
        let last_bytes = Arc::new(AtomicU64::new(log.on_disk_size()));
        Ok(Self {
            records: Arc::new(RwLock::new(log)),
            last_bytes,
            syncs: Syncs::new(),
            identity: Arc::default(),
        })
    }

    /// Lets all writes fail after the file at `path` has changed. Only the first call has an effect.
    pub(crate) fn require_identity(&self, path: PathBuf) -> leasehold_core::Result<()> {
        _ = self.identity.set(FixedFile::open(path).map_err(cannot_open)?);
        Ok(())
    }

    /// Logs warnings while and after a sync takes at least `time`.
    pub(crate) fn warn_after(self, time: Duration) -> leasehold_core::Result<Self> {
        self.syncs.warn_after(time).map_err(cannot_open)?;
        Ok(self)
    }

    /// Returns the number of bytes that were written to the log since its creation.
    pub(crate) fn end(&self) -> u64 {
        self.records.read().stat().open_chunk.global_end
    }

    /// Returns the last entry that was deleted because a snapshot contains it.
    pub(crate) fn purged(&self) -> Option<LogId> {
        self.records.read().log_state().purged().map(|Stored(id)| (*id).into())
    }

    /// Waits until everything that was written is on disk.
    pub(crate) async fn sync(&self) -> io::Result<()> {
        let (sender, synced) = oneshot::channel();
        let timer = self.syncs.start().await;
        self.flush(&mut self.records.write(), |files| Synced::Waiter(sender, timer, files))?;
        synced.await.map_err(|_| io::Error::other("the writer of the log has stopped"))?
    }

    /// Starts a sync. Its callback runs before a later purge deletes any of the required files.
    fn flush(
        &self,
        log: &mut RaftLog<LogTypes>,
        then: impl FnOnce(RequiredFiles) -> Synced,
    ) -> io::Result<()> {
        let stat = log.stat();
        let files = stat.closed_chunks.iter().chain([&stat.open_chunk]);
        let files = files.map(|file| (log.config().wal.chunk_path(file.chunk_id), file.size)).collect();
        log.flush(true, Some(then(RequiredFiles { log: files, identity: self.identity.clone() })))
    }

    fn read(&self, start: u64, end: u64, max_bytes: usize) -> io::Result<Vec<Entry>> {
        let log = self.records.read();
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for entry in log.read(start, end) {
            let (Stored(id), Stored(payload)) = entry?;
            bytes += payload.encoded_len();
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            let payload = payload.into_payload().map_err(io::Error::other)?;
            entries.push(Entry { log_id: id.into(), payload });
        }
        Ok(entries)
    }
}

/// Returns the error for a log that cannot be read for another reason than its content.
pub(crate) fn cannot_open(error: io::Error) -> Error {
    let message = format!("the log of the member cannot be opened: {error}");
    Error::new(ErrorKind::Unexpected, message).with_source(error)
}

fn cannot_lock(error: io::Error) -> Error {
    if error.kind() != io::ErrorKind::WouldBlock {
        return cannot_open(error);
    }
    let message = "the directory is locked, because the member is running; stop it first";
    Error::new(ErrorKind::Unexpected, message)
}

/// The facts about a log that the status of a member contains.
///
/// Only `last_before` waits for a stalled disk, on which a writer can keep the lock of the log.
pub(crate) trait LogStatus: Debug + Send + Sync {
    /// Returns the size on disk, in bytes.
    fn bytes(&self) -> u64;

    /// Returns the number of the last entry in the files that at least `bytes` follow.
    fn last_before(&self, bytes: u64) -> Option<u64>;

    /// Returns the time of the first command after the entry `index`, in milliseconds since 1970.
    /// Returns `None` if the log has no such command, or if the disk is too busy.
    fn time_after(&self, index: u64) -> Option<u64>;

    /// Returns the age of the oldest unfinished sync, or zero if there is none.
    fn stalled(&self) -> Duration;
}

impl LogStatus for Log {
    fn bytes(&self) -> u64 {
        if let Some(log) = self.records.try_read() {
            self.last_bytes.store(log.on_disk_size(), Ordering::Relaxed);
        }
        self.last_bytes.load(Ordering::Relaxed)
    }

    fn last_before(&self, bytes: u64) -> Option<u64> {
        let files = self.records.read().stat();
        let end = files.open_chunk.global_end;
        let file = files.closed_chunks.iter().rfind(|file| file.global_end + bytes <= end)?;
        file.log_state.last().map(|Stored(id)| id.index)
    }

    fn time_after(&self, index: u64) -> Option<u64> {
        // An old entry is read from the disk.
        if self.stalled() > 10 * MAX_STATUS_WAIT {
            return None;
        }
        let log = self.records.try_read_for(MAX_STATUS_WAIT)?;
        let command = log.read(index + 1, u64::MAX).find_map(|entry| entry.ok()?.1.0.command)?;
        Some(CommandMessage::decode(command).ok()?.time)
    }

    fn stalled(&self) -> Duration {
        self.syncs.stalled()
    }
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end + 1,
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.read(start, end, usize::MAX)
    }

    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read(start, end, MAX_APPEND_BYTES)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.records.read().log_state().vote().map(|Stored(vote)| (*vote).into()))
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let log = self.records.read();
        let state = log.log_state();
        let to_id = |id: Option<&Stored<LogIdMessage>>| id.map(|Stored(id)| LogId::from(*id));
        Ok(LogState { last_purged_log_id: to_id(state.purged()), last_log_id: to_id(state.last()) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.records.write().save_vote(Stored((*vote).into()))?;
        self.sync().await
    }

    /// Adds the position to the next write. It only speeds up a restart, so it needs no sync.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        if let Some(id) = committed {
            self.records.write().commit(Stored(id.into()))?;
        }
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.records.read().log_state().committed().map(|Stored(id)| (*id).into()))
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let timer = self.syncs.start().await;
        let entries =
            entries.into_iter().map(|entry| (Stored(entry.log_id.into()), Stored((&entry.payload).into())));
        let mut log = self.records.write();
        log.append(entries)?;
        self.last_bytes.store(log.on_disk_size(), Ordering::Relaxed);
        self.flush(&mut log, |files| Synced::Append(callback, timer, files))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let start = last.map_or(0, |id| id.index + 1);
        {
            let mut log = self.records.write();
            if log.log_state().last().is_none_or(|Stored(last)| last.index < start) {
                return Ok(());
            }
            log.truncate(start)?;
        }
        self.sync().await
    }

    async fn purge(&mut self, id: LogId) -> io::Result<()> {
        self.records.write().purge(Stored(id.into()))?;
        self.sync().await
    }
}

/// The types of the log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LogTypes;

impl raft_log::Types for LogTypes {
    type LogId = Stored<LogIdMessage>;
    type LogPayload = Stored<PayloadMessage>;
    type Vote = Stored<VoteMessage>;
    type Callback = Synced;
    type UserData = String;

    fn log_index(id: &Self::LogId) -> u64 {
        id.0.index
    }

    fn payload_size(payload: &Self::LogPayload) -> u64 {
        payload.0.encoded_len() as u64
    }
}

/// What happens when a write is on disk.
pub(super) enum Synced {
    Append(IOFlushed<Types>, SyncTimer, RequiredFiles),
    Waiter(oneshot::Sender<io::Result<()>>, SyncTimer, RequiredFiles),
}

impl raft_log::Callback for Synced {
    fn send(self, result: io::Result<()>) {
        match self {
            Self::Append(callback, timer, files) => {
                callback.io_completed(result.and_then(|()| files.check()));
                timer.finish();
            }
            // The waiter may have been dropped.
            Self::Waiter(sender, _timer, files) => _ = sender.send(result.and_then(|()| files.check())),
        }
    }
}

/// A message with its length before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Stored<M>(M);

impl<M: Message> Encode for Stored<M> {
    fn encode<W: Write>(&self, mut writer: W) -> io::Result<usize> {
        let length = self.0.encoded_len();
        let mut bytes = Vec::with_capacity(4 + length);
        bytes.extend(u32::try_from(length).map_err(io::Error::other)?.to_le_bytes());
        self.0.encode(&mut bytes).expect("a vector grows as needed");
        writer.write_all(&bytes)?;
        Ok(bytes.len())
    }
}

impl<M: Message + Default> Decode for Stored<M> {
    fn decode<R: Read>(mut reader: R) -> io::Result<Self> {
        let mut length = [0; 4];
        reader.read_exact(&mut length)?;
        // The length may be damaged. So memory is reserved only for bytes that exist.
        let length = u64::from(u32::from_le_bytes(length));
        let mut bytes = Vec::new();
        if reader.take(length).read_to_end(&mut bytes)? as u64 != length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        M::decode(Bytes::from(bytes)).map(Self).map_err(io::Error::other)
    }
}

#[cfg(test)]
mod tests;
