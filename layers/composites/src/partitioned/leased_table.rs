//! The table of partitions as this process has read it, and how long it can use it.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use arc_swap::{ArcSwap, Guard};
use leasehold_core::{Environment, Error, GetResult, Key, Result, Store, Version};
use tokio::sync::Mutex;

use super::table::{Assignment, Move, MovePhase, PARTITIONS, Table, is_pinned, partition};
use crate::{
    overlay::{OldStoreUse, Overlay, VersionTags},
    reserved_attributes::ReservedAttributes,
};

/// A version of the table, and the stores of each partition.
pub(super) struct LeasedTable {
    pub(super) table: Table,
    pub(super) version: Version,
    /// The stores of each assignment. The last one is for pinned keys.
    placements: Vec<Arc<Placement>>,
    /// The index of the placement of each partition.
    by_partition: Box<[u16]>,
    /// The end of the lease on the boot time clock, in nanoseconds.
    valid_until: AtomicU64,
    /// The table is read again when this much of its lease remains.
    refresh_at: Duration,
}

/// Where the values of some partitions are.
#[derive(Debug)]
pub(super) struct Placement {
    pub(super) overlay: Overlay,
    pub(super) store: usize,
    pub(super) moved: Option<Move>,
}

impl Placement {
    /// Returns the store that has the values that are not copied yet.
    pub(super) fn source(&self) -> Option<usize> {
        self.moved.filter(|moved| moved.phase <= MovePhase::Copying).map(|moved| moved.source)
    }

    /// Returns the store that still has the values, although all of them are copied.
    pub(super) fn copied_from(&self) -> Option<usize> {
        self.moved.filter(|moved| moved.phase == MovePhase::Copied).map(|moved| moved.source)
    }

    /// Returns `true` if deletes leave no tombstones any more, and old ones can be deleted.
    pub(super) fn is_ending(&self) -> bool {
        self.moved.is_some_and(|moved| moved.phase == MovePhase::Ending)
    }

    pub(super) fn accepts_writes(&self) -> bool {
        self.moved.is_none_or(|moved| moved.phase != MovePhase::Closing)
    }
}

impl LeasedTable {
    pub(super) fn placement(&self, key: &Key) -> &Arc<Placement> {
        let index = match is_pinned(key) {
            true => self.placements.len() - 1,
            false => usize::from(self.by_partition[usize::from(self.partition(key))]),
        };
        &self.placements[index]
    }

    /// Returns `true` if no process looks for `key` in the store at `index`.
    pub(super) fn hides(&self, key: &Key, index: usize) -> bool {
        let placement = self.placement(key);
        placement.store != index && placement.moved.is_none_or(|moved| moved.source != index)
    }

    pub(super) fn partition(&self, key: &Key) -> u16 {
        partition(key, self.table.segments)
    }

    /// Returns the stores from which values are being copied.
    pub(super) fn sources(&self) -> Vec<usize> {
        let mut sources: Vec<_> = self.placements.iter().filter_map(|placement| placement.source()).collect();
        sources.sort_unstable();
        sources.dedup();
        sources
    }

    /// Returns `true` if results that were read with an older table are valid.
    fn is_compatible_with(&self, older: &Self) -> bool {
        self.table.generation <= older.table.generation + 1
    }

    fn extend(&self, start: Duration) {
        let end = start + self.table.validity();
        self.valid_until.fetch_max(end.as_nanos() as u64, Ordering::Relaxed);
    }
}

impl fmt::Debug for LeasedTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LeasedTable").field("table", &self.table).finish_non_exhaustive()
    }
}

/// Reads the table again before its lease ends.
#[derive(Debug)]
pub(super) struct TableReader {
    pub(super) stores: Vec<Store>,
    /// The key of the table in the first store.
    pub(super) key: Key,
    attributes: ReservedAttributes,
    /// Each call uses it, on all cores at the same time, so it has no lock.
    last: ArcSwap<LeasedTable>,
    is_reading: Mutex<()>,
}

impl TableReader {
    pub(super) async fn open(stores: Vec<Store>, key: Key, attributes: ReservedAttributes) -> Result<Self> {
        let start = stores[0].environment().clock.boottime();
        let Some(object) = stores[0].get(&key).await? else { return Err(missing(&stores[0], &key)) };
        let version = object.version().clone();
        let table = lease(&stores, &attributes, object.json().await?, version, start)?;
        Ok(Self { stores, key, attributes, last: ArcSwap::from_pointee(table), is_reading: Mutex::new(()) })
    }

    pub(super) fn environment(&self) -> &Environment {
        self.stores[0].environment()
    }

    /// Returns the last table that was read. Its lease can have ended.
    pub(super) fn last_read(&self) -> Guard<Arc<LeasedTable>> {
        self.last.load()
    }

    /// Returns the table. Reads it again if a third of its lease has passed.
    ///
    /// # Errors
    /// The error of the first store if the lease has ended.
    pub(super) async fn current(&self) -> Result<Arc<LeasedTable>> {
        let last = self.last.load_full();
        let remaining = self.remaining(&last);
        if remaining > last.refresh_at {
            return Ok(last);
        }
        Box::pin(self.refresh(last, remaining)).await
    }

    async fn refresh(&self, last: Arc<LeasedTable>, remaining: Duration) -> Result<Arc<LeasedTable>> {
        if remaining.is_zero() {
            return self.read().await;
        }
        // The table is still valid, so only one caller reads it, and errors do not matter.
        let Ok(_guard) = self.is_reading.try_lock() else { return Ok(last) };
        Ok(self.read().await.unwrap_or(last))
    }

    /// Returns `true` if the result of a call is valid that used `table`.
    ///
    /// It is valid until the ranges have changed twice. If the lease has ended during the call,
    /// this reads the table again.
    pub(super) async fn confirm(&self, table: &LeasedTable) -> Result<bool> {
        if !self.remaining(table).is_zero() {
            return Ok(true);
        }
        Ok(Box::pin(self.read()).await?.is_compatible_with(table))
    }

    /// Returns `true` if the result of a read is valid that used the [last](Self::last_read) table.
    ///
    /// Reads need no valid table before they start, because an invalid result is discarded. So they
    /// read the clock only once.
    pub(super) async fn confirm_read(&self, table: &Arc<LeasedTable>) -> Result<bool> {
        let remaining = self.remaining(table);
        if remaining > table.refresh_at {
            return Ok(true);
        }
        let latest = Box::pin(self.refresh(table.clone(), remaining)).await?;
        Ok(!remaining.is_zero() || latest.is_compatible_with(table))
    }

    fn remaining(&self, table: &LeasedTable) -> Duration {
        let end = Duration::from_nanos(table.valid_until.load(Ordering::Relaxed));
        end.saturating_sub(self.environment().clock.boottime())
    }

    /// Reads the table from the first store.
    pub(super) async fn read(&self) -> Result<Arc<LeasedTable>> {
        let last = self.last.load_full();
        let start = self.environment().clock.boottime();
        match self.stores[0].get(&self.key).if_none_match(last.version.clone()).await? {
            GetResult::NotModified => {
                last.extend(start);
                Ok(last)
            }
            GetResult::Found(object) => {
                let version = object.version().clone();
                let table = lease(&self.stores, &self.attributes, object.json().await?, version, start)?;
                let table = Arc::new(table);
                self.last.store(table.clone());
                Ok(table)
            }
            GetResult::NotFound => Err(missing(&self.stores[0], &self.key)),
        }
    }
}

pub(super) fn missing(store: &Store, key: &Key) -> Error {
    let message = format!(
        "the table of partitions {key:?} is missing; use a complete clone of the first store, or read each \
         store alone, with the layers of the programs"
    );
    Error::new(leasehold_core::ErrorKind::Corrupt, message).with_store(store)
}

fn lease(
    stores: &[Store],
    attributes: &ReservedAttributes,
    table: Table,
    version: Version,
    start: Duration,
) -> Result<LeasedTable> {
    table.check(stores.len())?;
    let place = |assignment: &Assignment| {
        let source = assignment.moved.map_or(assignment.store, |moved| moved.source);
        let old_use = match assignment.moved.map(|moved| moved.phase) {
            Some(MovePhase::Closing | MovePhase::Copying) => OldStoreUse::Always,
            Some(MovePhase::Copied) => OldStoreUse::OnlyLateCopies,
            Some(MovePhase::Ending) | None => OldStoreUse::Never,
        };
        Arc::new(Placement {
            store: assignment.store,
            moved: assignment.moved,
            overlay: Overlay {
                old: stores[source].adapter().clone(),
                new: stores[assignment.store].adapter().clone(),
                has_exact_sizes: true,
                old_use,
                tags: VersionTags::numbers(source, assignment.store),
                attributes: attributes.clone(),
                environment: stores[0].environment().clone(),
            },
        })
    };
    let pinned = Assignment { from: 0, store: 0, moved: None };
    let placements = table.ranges.iter().chain([&pinned]).map(place).collect();
    let mut by_partition = vec![0; usize::from(PARTITIONS)].into_boxed_slice();
    for (index, (range, _)) in table.iter().enumerate() {
        by_partition[usize::from(range.start)..usize::from(range.end)].fill(index as u16);
    }
    let refresh_at = table.validity() * 2 / 3;
    let valid_until = AtomicU64::new(0);
    let leased = LeasedTable { table, version, placements, by_partition, valid_until, refresh_at };
    leased.extend(start);
    Ok(leased)
}
