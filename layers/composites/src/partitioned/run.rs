//! One run of moves: continues the interrupted ones, starts new ones, or only counts their keys.

use std::ops::Range;

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Error, ErrorKind, Key, Result, Store,
    safety::{Gate, GateOptions, Identity, Refusal, StoreId},
};
use parking_lot::Mutex;

use super::{
    PartitionedStore,
    table::{Move, MovePhase, PARTITIONS, is_pinned},
};

/// The name of the deletion guard in each store. The first store decides, because it has the table.
const GATE: &str = "partitions";

/// Ranges of partitions, each with the index of the store that should have it.
type Moves = Vec<(Range<u16>, usize)>;

/// The settings of [`PartitionedStore::run_moves`]. The default starts no new move.
#[derive(Clone, Debug, Default)]
#[must_use]
pub struct MoveOptions {
    goal: Goal,
    is_dry_run: bool,
    accepts_table: bool,
}

#[derive(Clone, Debug, Default)]
enum Goal {
    #[default]
    Continue,
    Balance,
    Store(Range<u16>, usize),
}

impl MoveOptions {
    /// Moves partitions so that all stores have the same number of them.
    pub fn balance() -> Self {
        Self { goal: Goal::Balance, ..Self::default() }
    }

    /// Moves partitions to the store with the index `to`, counted from 0.
    pub fn to_store(partitions: Range<u16>, to: usize) -> Self {
        Self { goal: Goal::Store(partitions, to), ..Self::default() }
    }

    /// Makes the run check the stores and count the keys, and write nothing.
    pub fn dry_run(mut self, is_dry_run: bool) -> Self {
        self.is_dry_run = is_dry_run;
        self
    }

    /// Accepts stores that were restored from a backup, and the table in the first one.
    ///
    /// The run still refuses it if a store has a key that the table hides, or if partitions have
    /// moved to a store that is not named.
    pub fn accept_table(mut self, accepts: bool) -> Self {
        self.accepts_table = accepts;
        self
    }
}

/// The progress or the result of [`PartitionedStore::run_moves`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct MoveStats {
    /// The number of values that were copied. A dry run returns the largest possible number.
    pub copied: u64,
    /// The number of values that were deleted from their former store.
    pub deleted: u64,
    /// The number of deleted values that stay in the trash for a week, because the new store has
    /// other ones.
    pub kept: u64,
    /// The number of values that were deleted from the trash after their week.
    pub expired: u64,
    /// The number of tombstones that were deleted.
    pub deleted_marks: u64,
    /// The number of partitions that were not moved, because their last move has not ended.
    pub postponed: usize,
}

impl PartitionedStore {
    /// Continues all interrupted moves, and then performs those of `options`.
    ///
    /// A value is deleted from its former store only after it was found in the new one. After a
    /// move, deleted keys keep a tombstone for [24 hours](super::Partitioned::min_wait). Until
    /// then, the partitions cannot be moved again. The next run deletes the tombstones.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if there is no such partition or store, if the
    ///   store has keys of other partitions, or if the first store is an old clone.
    /// - The first error of a store. The next run continues the move.
    ///
    /// # Cancel safety
    /// If the future is dropped, any process can continue the move, and waits only for the
    /// remaining time. Until then, writes to these partitions can fail with
    /// [`Unavailable`](ErrorKind::Unavailable).
    ///
    /// # Cost
    /// A move takes about 75 seconds of waiting, several lists of the stores, and three reads, one
    /// write and one delete for each value.
    pub async fn run_moves(&self, options: MoveOptions) -> Result<MoveStats> {
        let stats = self.progress.start();
        // An invalid goal fails before anything is written.
        self.moves(&options.goal).await?;
        if !options.accepts_table
            && let Some(contested) = self.find_contested(options.is_dry_run).await?
        {
            // Unfinished moves can wait, because programs find their keys in each phase.
            let is_routine = matches!(options.goal, Goal::Continue);
            return if is_routine { Ok(()) } else { contested.check_uncontested() }.map(|()| *stats.lock());
        }
        let gates = self.open_gates(&options).await?;
        let of_stores = &gates[..gates.len().min(self.tables.stores.len())];
        if !options.is_dry_run {
            self.advance_moves(of_stores, &stats).await?;
        }
        let (moves, postponed) = self.moves(&options.goal).await?;
        stats.lock().postponed = postponed;
        if options.is_dry_run {
            self.count_keys(&moves, &stats).await?;
        } else {
            if !moves.is_empty() {
                self.start_moves(&moves).await?;
                self.advance_moves(of_stores, &stats).await?;
            }
            // Only at the end, because the wait for the long lease would restart.
            self.restore_lease().await?;
        }
        for gate in &gates {
            let expired = gate.expire().await?;
            stats.lock().expired += expired;
            gate.checkpoint().await?;
        }
        Ok(*stats.lock())
    }

    /// Checks that no store has gone back in time. Writes nothing.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if a store is a clone from before the last
    /// [run](Self::run_moves), and the error of a store that cannot be read.
    pub async fn check_age(&self) -> Result<()> {
        for (decider, target, name) in self.pairs().await? {
            Gate::check_age(decider, target, &name).await.map_err(explain_refusal)?;
        }
        Ok(())
    }

    /// Makes all clones of the stores that exist recognisable as old, as each run does.
    ///
    /// # Errors
    /// Those of [`check_age`](Self::check_age).
    pub async fn checkpoint(&self) -> Result<()> {
        for (decider, target, name) in self.pairs().await? {
            Gate::open(decider, target, &name, GateOptions::default()).await.map_err(explain_refusal)?;
        }
        Ok(())
    }

    /// Makes these stores the only ones that may move partitions. None of them may be a clone.
    ///
    /// # Errors
    /// Those of [`check_age`](Self::check_age).
    #[doc(hidden)]
    pub async fn adopt(&self) -> Result<()> {
        self.check_age().await?;
        for (decider, target, name) in self.pairs().await? {
            Gate::replace_decider(decider, target, &name, GateOptions::default()).await?;
        }
        Ok(())
    }

    /// Returns `true` if one of the stores has two possible owners, so that no value moves.
    ///
    /// # Errors
    /// Those of [`check_age`](Self::check_age).
    pub async fn is_contested(&self) -> Result<bool> {
        Ok(self.find_contested(true).await?.is_some())
    }

    /// Returns the progress of the last run of moves that was started, or its result.
    pub fn progress(&self) -> MoveStats {
        *self.progress.last().lock()
    }

    /// Returns the moves that can start, and the number of partitions whose move cannot.
    async fn moves(&self, goal: &Goal) -> Result<(Moves, usize)> {
        let stores = self.tables.stores.len();
        let wanted: Moves = match goal {
            Goal::Continue => Vec::new(),
            Goal::Balance => self.plan().await?.into_iter().map(|next| (next.partitions, next.to)).collect(),
            Goal::Store(partitions, to)
                if partitions.is_empty() || partitions.end > PARTITIONS || *to >= stores =>
            {
                let message = format!("there are partitions 0 to {}, and {stores} stores", PARTITIONS - 1);
                return Err(Error::invalid_input(message));
            }
            Goal::Store(partitions, to) => vec![(partitions.clone(), *to)],
        };
        let (table, mut moves, mut postponed) = (self.tables.read().await?, Vec::new(), 0);
        for (partitions, to) in wanted {
            for (range, current) in table.table.iter().filter(|(_, current)| current.store != to) {
                let common = range.start.max(partitions.start)..range.end.min(partitions.end);
                match current.moved {
                    _ if common.is_empty() => {}
                    Some(_) => postponed += common.len(),
                    None => moves.push((common, to)),
                }
            }
        }
        Ok((moves, postponed))
    }

    /// Checks all deletion guards before any makes a checkpoint, and returns a contested one.
    async fn find_contested(&self, is_dry_run: bool) -> Result<Option<Gate>> {
        let mut contested = None;
        for (decider, target, name) in self.pairs().await? {
            // A clone moves nothing, so it has no reason to stop the moves of its original.
            let is_dry_run = is_dry_run || Identity::is_clone(decider).await?;
            let gate = Gate::check(decider, target, &name, is_dry_run).await.map_err(explain_refusal)?;
            contested = contested.or(gate.is_contested().then_some(gate));
        }
        Ok(contested)
    }

    /// Returns the deletion guard of each store, followed by those that only check the age of a
    /// store.
    async fn open_gates(&self, options: &MoveOptions) -> Result<Vec<Gate>> {
        let settings = GateOptions { dry_run: options.is_dry_run, ..GateOptions::default() };
        if options.accepts_table {
            self.check_nothing_is_hidden().await?;
        }
        if options.is_dry_run && options.accepts_table {
            return Ok(Vec::new());
        }
        for store in self.tables.stores.iter().filter(|_| !options.is_dry_run) {
            match options.accepts_table {
                true => Identity::adopt(store).await?,
                false => Identity::ensure(store).await?,
            };
        }
        let mut gates = Vec::new();
        for (decider, target, name) in self.pairs().await? {
            gates.push(match options.accepts_table {
                true => Gate::replace_decider(decider, target, &name, settings).await?,
                false => Gate::open(decider, target, &name, settings).await?,
            });
        }
        Ok(gates)
    }

    /// Returns the deciding store, the target and the name of each deletion guard.
    ///
    /// A deletion guard checks only its deciding store, so the first store also has one for each
    /// other store.
    async fn pairs(&self) -> Result<Vec<(&Store, &Store, String)>> {
        let stores = &self.tables.stores;
        let mut pairs: Vec<_> = stores.iter().map(|store| (&stores[0], store, GATE.to_owned())).collect();
        for store in &stores[1..] {
            pairs.extend(StoreId::read(store).await?.map(|id| (store, &stores[0], format!("{GATE}-{id}"))));
        }
        Ok(pairs)
    }

    /// Checks that each key is in a store in which the table expects it.
    async fn check_nothing_is_hidden(&self) -> Result<()> {
        let Some((store, key)) = self.find_hidden_key(|_| true).await? else { return Ok(()) };
        let message = format!(
            "the table does not expect the key {key:?} in this store; if a program has written it by this URL, move \
             it into the combined store; if partitions have moved since the backup of a restored store, export each \
             store alone, with the layers of the programs, and import into new stores"
        );
        Err(Error::invalid_input(message).with_store(&store))
    }

    /// Returns a chosen key that is in another store than the table expects, and that store.
    ///
    /// # Errors
    /// The first error of a store.
    #[doc(hidden)]
    pub async fn find_hidden_key(&self, is_chosen: fn(&str) -> bool) -> Result<Option<(Store, Key)>> {
        let mut table = self.tables.read().await?;
        for (index, store) in self.tables.stores.iter().enumerate() {
            let mut entries = self.entries(index);
            while let Some(entry) = entries.try_next().await? {
                if !is_chosen(&entry.key) || !table.hides(&entry.key, index) {
                    continue;
                }
                // A move may have started since.
                table = self.tables.read().await?;
                if table.hides(&entry.key, index) && store.head(&entry.key).await?.is_some() {
                    return Ok(Some((store.clone(), entry.key)));
                }
            }
        }
        Ok(None)
    }

    /// Counts the keys that the interrupted moves and `moves` would copy and delete.
    async fn count_keys(&self, moves: &Moves, stats: &Mutex<MoveStats>) -> Result<()> {
        for (partitions, to) in moves {
            self.check_target(partitions, *to).await?;
        }
        if !moves.is_empty() {
            self.check_has_no_inner_store().await?;
        }
        let (table, now) = (self.tables.read().await?, self.store_time().await?);
        let ends = |moved: Move| {
            let has_waited = now.saturating_sub(moved.since) >= self.min_wait.as_secs();
            moved.phase == MovePhase::Ending || (moved.phase == MovePhase::Copied && has_waited)
        };
        for index in 0..self.tables.stores.len() {
            let mut entries = self.entries(index);
            while let Some(entry) = entries.try_next().await? {
                let (placement, partition) = (table.placement(&entry.key), table.partition(&entry.key));
                let is_primary = placement.store == index && !is_pinned(&entry.key);
                let starts =
                    is_primary && moves.iter().any(|(partitions, _)| partitions.contains(&partition));
                let is_copied = starts || placement.source() == Some(index);
                let is_placeholder = is_primary
                    && placement.moved.is_some_and(ends)
                    && placement.overlay.has_conditional_delete()
                    && placement.overlay.tombstone_version(&entry).await?.is_some();
                let mut stats = stats.lock();
                stats.copied += u64::from(is_copied);
                stats.deleted += u64::from(is_copied || placement.copied_from() == Some(index));
                stats.deleted_marks += u64::from(is_placeholder);
            }
        }
        Ok(())
    }
}

/// Adds the next step to the error of a deletion guard that has refused a store.
fn explain_refusal(error: Error) -> Error {
    if error.kind() != ErrorKind::InvalidInput {
        return error;
    }
    let explained = Error::invalid_input(format!(
        "{} (if a store comes from a backup, run `leasehold partitions move --accept-table`)",
        error.message()
    ));
    match Refusal::of(&error) {
        // The role shows that the store is not foreign. It is older than its id.
        Some(Refusal::Foreign) => explained.with_refusal(Refusal::OldCopy),
        Some(refusal) => explained.with_refusal(refusal),
        None => explained,
    }
}
