//! Moves partitions to another store while processes use them.

use std::{collections::BTreeSet, ops::Range, sync::Arc, time::SystemTime};

use futures_util::{
    future::ready,
    stream::{BoxStream, StreamExt, TryStreamExt},
};
use leasehold_core::{Entry, Error, ErrorKind, Json, ListOptions, Result, job::Memory, safety::Gate};
use parking_lot::Mutex;

use super::{
    MoveStats, PartitionedStore,
    leased_table::LeasedTable,
    table::{Assignment, Move, MovePhase, Table, is_pinned},
};
use crate::{
    agreement::{inner_store, refuse_inner_store},
    scan::visit_all,
};

impl PartitionedStore {
    /// Starts to move partitions, each range to the store with this index.
    pub(super) async fn start_moves(&self, moves: &[(Range<u16>, usize)]) -> Result<()> {
        for (partitions, to) in moves {
            self.check_target(partitions, *to).await?;
        }
        self.check_has_no_inner_store().await?;
        let next_step = |table: &Table, now| {
            // Processes read the table more often during a move, so that each phase is short.
            if table.with_lease(true).validity() != table.validity() {
                return table.with_lease(true);
            }
            moves.iter().fold(table.clone(), |table, (partitions, to)| {
                table.with_changes(partitions, |current| {
                    let moved = Some(Move { source: current.store, phase: MovePhase::Closing, since: now });
                    let can_start = current.store != *to && current.moved.is_none();
                    can_start.then(|| Assignment { store: *to, moved, ..current.clone() })
                })
            })
        };
        // Another run can restore the long lease meanwhile. Writes would then wait for that long.
        while self.change_table(next_step).await? {}
        Ok(())
    }

    /// Checks that the target has no values for partitions that belong to other stores.
    pub(super) async fn check_target(&self, partitions: &Range<u16>, to: usize) -> Result<()> {
        let table = self.tables.read().await?;
        let mut entries = self.entries(to);
        while let Some(Entry { key, .. }) = entries.try_next().await? {
            let is_hidden = table.placement(&key).store != to && !is_pinned(&key);
            if is_hidden && partitions.contains(&table.partition(&key)) {
                let message = format!(
                    "the store has the key {key:?} already, although it belongs to a partition of another \
                     store, so nothing was moved; this can be its only value, so save it by the URL of this \
                     store before you remove it there"
                );
                return Err(Error::invalid_input(message).with_store(&self.tables.stores[to]));
            }
        }
        Ok(())
    }

    /// Checks that no store contains another one, whose users name it by its own URL.
    ///
    /// The table hides some of its keys. It hides none of a store that is used through the table.
    pub(super) async fn check_has_no_inner_store(&self) -> Result<()> {
        let table = self.tables.read().await?;
        for (index, store) in self.tables.stores.iter().enumerate() {
            let (mut entries, mut inner) = (self.entries(index), BTreeSet::new());
            while let Some(Entry { key, .. }) = entries.try_next().await? {
                inner.extend(inner_store(store, &key).await?.map(str::to_owned));
            }
            for prefix in inner {
                let is_hidden = |entry: Entry| ready(table.hides(&entry.key, index));
                if store.list(format!("{prefix}/")).all().stream().try_any(is_hidden).await? {
                    return Err(refuse_inner_store(store, &prefix));
                }
            }
        }
        Ok(())
    }

    /// Advances all moves as far as possible. `gates` has the deletion guard of each store.
    pub(super) async fn advance_moves(&self, gates: &[Gate], stats: &Mutex<MoveStats>) -> Result<()> {
        if let Some(table) = self.table_with(MovePhase::Closing).await? {
            self.advance(&table, MovePhase::Closing, Some(MovePhase::Copying)).await?;
        }
        if let Some(table) = self.table_with(MovePhase::Copying).await? {
            self.copy(&table, stats).await?;
            self.advance(&table, MovePhase::Copying, Some(MovePhase::Copied)).await?;
        }
        if let Some(table) = self.table_with(MovePhase::Copied).await? {
            // Until now, a process could still read values from the sources.
            self.wait_for(&table).await;
            self.clean_sources(&table, gates, stats).await?;
            self.advance(&table, MovePhase::Copied, Some(MovePhase::Ending)).await?;
        }
        if let Some(table) = self.table_with(MovePhase::Ending).await? {
            // Until now, a process could still leave tombstones.
            self.wait_for(&table).await;
            self.delete_tombstones(&table, gates, stats).await?;
            self.advance(&table, MovePhase::Ending, None).await?;
        }
        Ok(())
    }

    /// Gives the table its normal lease, unless the phase of a move ends soon, or a move starts.
    pub(super) async fn restore_lease(&self) -> Result<()> {
        let table = &self.tables.read().await?.table;
        if table.was_shortened_last() {
            let store = &self.tables.stores[0];
            let age = store.get(&self.tables.key).await?.and_then(|stored| {
                let local_age =
                    || store.environment().clock.wall().duration_since(stored.metadata.modified?).ok();
                stored.metadata.age.or_else(local_age)
            });
            // The run that has shortened the lease still waits, unless it was interrupted.
            if age.is_none_or(|age| age < 2 * table.change_delay()) {
                return Ok(());
            }
        }
        self.change_table(|table, _| table.with_lease(table.ranges.iter().any(is_moving))).await.map(drop)
    }

    /// Advances the moves that `processed` has in phase `from`. `None` ends them.
    ///
    /// Others can be in this phase by now. Their values are not copied or deleted yet.
    pub(super) async fn advance(
        &self,
        processed: &LeasedTable,
        from: MovePhase,
        to: Option<MovePhase>,
    ) -> Result<()> {
        let ranges = processed.table.iter();
        let moves = ranges.filter_map(|(partitions, range)| Some((partitions, range.moved?)));
        let moves: Vec<_> = moves.filter(|(_, moved)| moved.phase == from).collect();
        self.change_table(|table, now| {
            let mut next = table.clone();
            for (partitions, moved) in &moves {
                let is_too_early = to == Some(MovePhase::Ending)
                    && now.saturating_sub(moved.since) < self.min_wait.as_secs();
                let next_phase = to.map(|phase| Move { phase, since: now, ..*moved });
                next = next.with_changes(partitions, |current| {
                    let can_advance = current.moved == Some(*moved) && !is_too_early;
                    can_advance.then(|| Assignment { moved: next_phase, ..current.clone() })
                });
            }
            next
        })
        .await
        .map(drop)
    }

    /// Replaces the table by the result of `change`, which receives the time of the store in
    /// seconds since 1970. Returns `false` if that result changes nothing.
    ///
    /// Waits first until no process uses an older table than the current one. So at most two
    /// neighbouring tables are in use at any moment.
    pub(super) async fn change_table(&self, change: impl Fn(&Table, u64) -> Table) -> Result<bool> {
        loop {
            let current = self.tables.read().await?;
            let has_same_ranges = |next: &Table| next.ranges == current.table.ranges;
            let next = change(&current.table, self.store_time().await?);
            if next.validity() == current.table.validity() && has_same_ranges(&next) {
                return Ok(false);
            }
            if !has_same_ranges(&next) {
                self.wait_for(&current).await;
            }
            let next = change(&current.table, self.store_time().await?).following(&current.table);
            match self.tables.stores[0]
                .put(&self.tables.key, Json(&next))
                .if_match(current.version.clone())
                .await
            {
                // Another process has changed the table, so the change starts over.
                Err(error) if error.is_lost_race() => {}
                Err(error) => return Err(error),
                Ok(_) => return self.tables.read().await.map(|_| true),
            }
        }
    }

    /// Returns the current table if a move is in `phase`.
    pub(super) async fn table_with(&self, phase: MovePhase) -> Result<Option<Arc<LeasedTable>>> {
        let table = self.tables.read().await?;
        let is_in_phase = |range: &Assignment| range.moved.is_some_and(|moved| moved.phase == phase);
        Ok(table.table.ranges.iter().any(is_in_phase).then_some(table))
    }

    /// Returns the time of the first store in seconds since 1970, or that of this machine.
    pub(super) async fn store_time(&self) -> Result<u64> {
        let store = &self.tables.stores[0];
        let metadata = store.head(&self.tables.key).await?;
        let now = metadata.and_then(|metadata| Some(metadata.modified? + metadata.age?));
        let now = now.unwrap_or_else(|| store.environment().clock.wall());
        Ok(now.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_secs())
    }

    /// Lists all keys of callers in a store.
    pub(super) fn entries(&self, store: usize) -> BoxStream<'static, Result<Entry>> {
        let reserved = self.reserved.clone();
        let entries = self.tables.stores[store].adapter().list(ListOptions::default());
        entries.try_filter(move |entry| ready(!reserved.contains(&entry.key))).boxed()
    }

    pub(super) async fn copy(&self, table: &LeasedTable, stats: &Mutex<MoveStats>) -> Result<()> {
        let memory = &Memory::default();
        for source in table.sources() {
            let copy = |entry: Entry| async move {
                let placement = table.placement(&entry.key);
                // In an earlier phase, a process could still write to the source.
                if placement.source() == Some(source) && placement.accepts_writes() {
                    let mut reservation = memory.reserve(entry.metadata.size).await;
                    self.check_table(table).await?;
                    if placement.overlay.copy_value(&entry.key, Some(&mut reservation)).await?.is_some() {
                        stats.lock().copied += 1;
                    }
                }
                Ok(())
            };
            visit_all(self.entries(source), copy).await?;
        }
        self.store.flush().await
    }

    /// Checks that no other process has advanced the moves.
    pub(super) async fn check_table(&self, table: &LeasedTable) -> Result<()> {
        if self.tables.confirm(table).await? {
            return Ok(());
        }
        let message = "another process has advanced the move; start the command again to continue it";
        Err(Error::new(ErrorKind::Unavailable, message))
    }
}

/// Returns `true` if the phase of a move ends soon.
fn is_moving(range: &Assignment) -> bool {
    range.moved.is_some_and(|moved| moved.phase != MovePhase::Copied)
}
