//! [`Disk`]: a disk that loses what was not synced.

use std::{
    collections::BTreeMap,
    fmt::Debug,
    io,
    ops::RangeBounds,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use openraft::{
    OptionalSend, RaftLogReader,
    storage::{IOFlushed, LogState, RaftLogStorage},
};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::world::World;
use crate::engine::{Entry, LogId, LogStatus, Types, Vote};

/// A file to which the log only appends, as in `raft-log`.
#[derive(Clone, Debug, Default)]
pub(super) struct Disk(Arc<Mutex<File>>);

#[derive(Clone, Debug, Default)]
struct File {
    records: Vec<Record>,
    /// The number of records that survive in any case.
    synced: usize,
    /// The size that the log reports for each entry.
    entry_bytes: u64,
}

#[derive(Clone, Debug)]
enum Record {
    Vote(Vote),
    Committed(Option<LogId>),
    Append(Entry),
    TruncateAfter(Option<LogId>),
    Purge(LogId),
}

impl Disk {
    /// Returns a disk with the same records.
    pub(super) fn copy(&self) -> Self {
        Self(Arc::new(Mutex::new(self.0.lock().clone())))
    }

    /// Sets the size that the log reports for each entry. The default is 0.
    pub(super) fn set_entry_bytes(&self, bytes: u64) {
        self.0.lock().entry_bytes = bytes;
    }

    /// Ends the process that uses the disk. A random part of the unsynced records survives.
    pub(super) fn lose_unsynced(&self, world: &World) {
        let mut file = self.0.lock();
        let unsynced = file.records.len() - file.synced;
        let kept = file.synced + world.below(unsynced + 1);
        file.records.truncate(kept);
        file.synced = kept;
    }
}

/// The log of a running process.
#[derive(Clone, Debug)]
pub(super) struct SimulatedLog {
    world: World,
    disk: Disk,
    is_running: Arc<AtomicBool>,
    content: Arc<Mutex<Content>>,
}

#[derive(Debug)]
struct Content {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
    /// The time at which the last sync ends.
    last_sync: Instant,
}

impl Content {
    fn apply(&mut self, record: Record) {
        match record {
            Record::Vote(vote) => self.vote = Some(vote),
            Record::Committed(id) => self.committed = id,
            Record::Append(entry) => _ = self.entries.insert(entry.log_id.index, entry),
            Record::TruncateAfter(last) => {
                _ = self.entries.split_off(&last.map_or(0, |id| id.index + 1));
            }
            Record::Purge(id) => {
                self.entries = self.entries.split_off(&(id.index + 1));
                self.purged = self.purged.max(Some(id));
            }
        }
    }
}

impl SimulatedLog {
    /// Reads the records on a disk.
    pub(super) fn open(world: &World, disk: &Disk, is_running: Arc<AtomicBool>) -> Self {
        let mut content = Content {
            vote: None,
            committed: None,
            purged: None,
            entries: BTreeMap::new(),
            last_sync: Instant::now(),
        };
        disk.0.lock().records.iter().cloned().for_each(|record| content.apply(record));
        let content = Arc::new(Mutex::new(content));
        Self { world: world.clone(), disk: disk.clone(), is_running, content }
    }

    fn check_running(&self) -> io::Result<()> {
        match self.is_running.load(Ordering::Relaxed) {
            true => Ok(()),
            false => Err(io::Error::other("the process has ended")),
        }
    }

    fn write(&self, record: Record) -> io::Result<()> {
        self.check_running()?;
        self.disk.0.lock().records.push(record.clone());
        self.content.lock().apply(record);
        Ok(())
    }

    /// Returns when all records that exist at the time of the call are synced.
    fn sync(&self) -> impl Future<Output = io::Result<()>> + Send + 'static {
        let length = self.disk.0.lock().records.len();
        let log = self.clone();
        let duration = Duration::from_millis(1 + self.world.below(5) as u64);
        let end = {
            let mut content = self.content.lock();
            content.last_sync = content.last_sync.max(Instant::now()) + duration;
            content.last_sync
        };
        async move {
            tokio::time::sleep_until(end).await;
            log.check_running()?;
            let mut file = log.disk.0.lock();
            file.synced = file.synced.max(length);
            Ok(())
        }
    }
}

impl LogStatus for SimulatedLog {
    fn bytes(&self) -> u64 {
        self.disk.0.lock().entry_bytes * self.content.lock().entries.len() as u64
    }

    fn last_before(&self, bytes: u64) -> Option<u64> {
        let entries = bytes.checked_div(self.disk.0.lock().entry_bytes)?;
        self.content.lock().entries.keys().nth_back(entries as usize).copied()
    }

    fn time_after(&self, _: u64) -> Option<u64> {
        None
    }

    fn stalled(&self) -> Duration {
        Duration::ZERO
    }
}

impl RaftLogReader<Types> for SimulatedLog {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        let content = self.content.lock();
        Ok(content.entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.content.lock().vote)
    }
}

impl RaftLogStorage<Types> for SimulatedLog {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        let content = self.content.lock();
        let last = content.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: content.purged, last_log_id: last.or(content.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write(Record::Vote(*vote))?;
        self.sync().await
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.write(Record::Committed(committed))
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.content.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        for entry in entries {
            self.write(Record::Append(entry))?;
        }
        let sync = self.sync();
        self.world.spawn_detached(async move { callback.io_completed(sync.await) });
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        self.write(Record::TruncateAfter(last))?;
        self.sync().await
    }

    async fn purge(&mut self, id: LogId) -> io::Result<()> {
        self.write(Record::Purge(id))?;
        self.sync().await
    }
}
