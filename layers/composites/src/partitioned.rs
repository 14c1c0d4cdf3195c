//! [`Partitioned`]: divides the keys between several stores, and moves them while they are used.

mod adapter;
mod cleanup;
mod late_writes;
mod leased_table;
mod list;
mod mover;
mod plan;
mod run;
mod table;
#[cfg(test)]
mod tests;
mod wait;

use std::{sync::Arc, time::Duration};

use leasehold_core::{
    BoxFuture, Capability, Error, Json, Key, Precondition, Result, Store,
    safety::{Role, check_outlasts},
};
use parking_lot::Mutex;

use crate::{
    agreement::{Member, agree_without_hiding, has_keys, has_unrelated_keys},
    phase_record::PhaseRecord,
    reserved_attributes::ReservedAttributes,
    reserved_keys::ReservedKeys,
    scan::Progress,
};
use adapter::PartitionedAdapter;
use leased_table::TableReader;
use table::Table;

pub use plan::{PartitionRange, PlannedMove};
pub use run::{MoveOptions, MoveStats};

/// The name of the table in the folder of the first store.
pub(crate) const TABLE_RECORD: &str = "partitions";

/// Divides the keys evenly between several stores.
///
/// ```text
///                     ┌─ partitions     0 to  5,460   bucket 1
///     one Store  ─────┼─ partitions 5,461 to 10,921   bucket 2
///                     └─ partitions 10,922 to 16,383  bucket 3
/// ```
///
/// A hash assigns each key to one of 16,384 partitions, and a table in the first store assigns each
/// partition to a store. To use more stores, or fewer, move partitions with
/// [`PartitionedStore::run_moves`]. Processes can read and write all keys during a move, except
/// that writes to the moved partitions wait for about 3 seconds once.
///
/// Keys have the same name in their store. If the first store has keys when the table is created,
/// it receives all partitions.
///
/// # Several processes
///
/// All processes must have the same stores in the same order. To add a store, add it at the end in
/// all processes, then move partitions to it. No other program may write to the stores directly.
/// Callers cannot use keys below `_leasehold/` and attributes that start with `leasehold-`.
///
/// Each process reads the table every 20 seconds. If the first store is unavailable, keys in the
/// others remain available for a minute.
///
/// # Locks and leases
///
/// Keys with a segment `_locks` or `_cluster` are always in the first store. So locks, leases and
/// clusters never move.
///
/// # Capabilities
///
/// All stores must be [`Linearizable`](Capability::Linearizable), and have
/// [`ConditionalPut`](Capability::ConditionalPut), [`Attributes`](Capability::Attributes) and
/// [`ExactListSizes`](Capability::ExactListSizes). The result claims what all of them claim, except
/// [`AtomicBatch`](Capability::AtomicBatch).
///
/// A write fails with an unknown outcome if its partition was moved while the process was
/// suspended, or while the call took longer than 3 seconds. Once a read has returned such a
/// write, it is not lost.
///
/// # Cost
///
/// No request. A list uses all stores at the same time. An increment takes one read and one write.
///
/// While the values of a partition are copied, a read or a conditional write takes one more
/// request. It copies its key first, unless that has been done.
#[derive(Clone, Debug)]
#[must_use = "the stores are combined by `open`"]
pub struct Partitioned {
    stores: Vec<Store>,
    segments: Option<usize>,
    lease: Duration,
    min_wait: Duration,
}

impl Partitioned {
    /// Creates a partitioned store with the default settings. The first store has the table.
    pub fn new(first: Store) -> Self {
        let (lease, min_wait) = (Duration::from_secs(60), Duration::from_secs(24 * 60 * 60));
        Self { stores: vec![first], segments: None, lease, min_wait }
    }

    /// Adds a store.
    pub fn store(mut self, store: Store) -> Self {
        self.stores.push(store);
        self
    }

    /// Keeps keys in the same store if their first `segments` segments are equal.
    ///
    /// With 2, `users/42/name` and `users/42/mail` are in the same store. By default, the whole key
    /// counts. The table keeps the first setting, so all processes must have the same one.
    pub fn segments(mut self, segments: usize) -> Self {
        self.segments = Some(segments.max(1));
        self
    }

    /// Sets how long a process can use the table without reading it again. The default is 60
    /// seconds. The first process stores the setting for all others.
    ///
    /// A move begins after this time. With a longer one, the stores remain available for longer if
    /// the first store fails.
    pub fn table_lease(mut self, time: Duration) -> Self {
        self.lease = time;
        self
    }

    /// Sets how long deleted keys keep a tombstone in their new store after a move. The default is
    /// 24 hours.
    ///
    /// It must be longer than a process can be suspended, or a request delayed, during a move.
    /// Otherwise a deleted value could return.
    pub fn min_wait(mut self, time: Duration) -> Self {
        self.min_wait = time;
        self
    }

    /// Returns `true` if the store at `index` has partitions, so that no new store can take its
    /// place. Reads only the first store.
    ///
    /// # Errors
    /// The error of the first store.
    pub async fn uses(&self, index: usize) -> Result<bool> {
        Ok(used_stores(&self.stores).await?.get(index) == Some(&true))
    }

    /// Opens the combined store.
    ///
    /// # Errors
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if a store lacks a capability.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the stores were combined in
    ///   another way before, or if a new store has keys already.
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the first store has lost the table.
    /// - The error of a store that cannot be read. After the first call, each store but the first
    ///   can be unavailable: only its keys are, too.
    ///
    /// # Cost
    /// Two reads for each store.
    pub fn open(self) -> BoxFuture<'static, Result<PartitionedStore>> {
        Box::pin(async move {
            let Self { stores, segments, lease, min_wait } = self;
            for store in &stores {
                for capability in [
                    Capability::Linearizable,
                    Capability::ConditionalPut,
                    Capability::Attributes,
                    Capability::ExactListSizes,
                ] {
                    store.require(capability)?;
                }
            }
            // Partitions can move in both directions.
            for pair in stores.windows(2) {
                check_outlasts(&pair[0], &pair[1]).and(check_outlasts(&pair[1], &pair[0]))?;
            }
            let is_used = used_stores(&stores).await?;
            let mut members = Vec::new();
            for (index, store) in stores.iter().enumerate() {
                let can_join = is_used.get(index) != Some(&true);
                members.push(Member { role: Role::Store(index + 1), store, can_join });
            }
            for member in members.iter().skip(1).filter(|member| member.can_join) {
                let has_keys = match has_unrelated_keys(member.store).await {
                    // The store is checked at its first use.
                    Err(error) if error.is_retryable() && !is_used.is_empty() => false,
                    result => result?,
                };
                if has_keys {
                    let message = "the store has keys already, which would become invisible; use it as the first \
                               store, or use an empty one";
                    return Err(Error::invalid_input(message).with_store(member.store));
                }
            }
            let settings = match segments {
                None => "partitions".to_owned(),
                Some(segments) => format!("partitions by {segments} segments"),
            };
            let (reserved, stores) = agree_without_hiding(&members, &settings, &|_, _| false).await?;
            let members = Vec::from_iter(members.iter().map(|it| (it.role.to_string(), it.store.clone())));
            let key = Key::new(format!("{}{TABLE_RECORD}", reserved.folder()))?;
            if stores[0].head(&key).await?.is_none() {
                create_table(&stores, &key, segments, lease).await?;
            }
            let attributes = ReservedAttributes::new(&reserved);
            let environment = stores[0].environment().clone();
            let tables = Arc::new(TableReader::open(stores, key, attributes.clone()).await?);
            let adapter =
                PartitionedAdapter { tables: tables.clone(), reserved: reserved.clone(), attributes };
            let store = Store::new(adapter).with_environment(environment).combining("partitions", members);
            Ok(PartitionedStore { store, tables, reserved, min_wait, progress: Progress::default() })
        })
    }
}

/// Creates the table, unless another process is faster.
async fn create_table(stores: &[Store], key: &Key, segments: Option<usize>, lease: Duration) -> Result<()> {
    for store in &stores[1..] {
        // Only a table can have sent keys there. Another table would hide them.
        if has_keys(store).await? {
            let table = stores[0].head(key).await?;
            return table.map(drop).ok_or_else(|| leased_table::missing(&stores[0], key));
        }
    }
    let used_stores = if has_keys(&stores[0]).await? { 1 } else { stores.len() };
    let table = Table::new(used_stores, segments, lease);
    match stores[0].put(key, Json(&table)).precondition(Precondition::Absent).await {
        Err(error) if error.is_conflict() => Ok(()),
        result => result.map(drop),
    }
}

/// Returns for each store whether a partition is assigned to it. Returns nothing if there is no
/// table.
async fn used_stores(stores: &[Store]) -> Result<Vec<bool>> {
    let Some(table) = read_table(&stores[0]).await? else { return Ok(Vec::new()) };
    Ok((0..stores.len()).map(|store| table.uses(store)).collect())
}

/// Returns `true` if `store` is a first store with all partitions, and no move is open.
pub(crate) async fn has_all_partitions(store: &Store) -> Result<bool> {
    let is_at_rest =
        |table: Table| table.ranges.iter().all(|range| range.store == 0 && range.moved.is_none());
    Ok(read_table(store).await?.is_some_and(is_at_rest))
}

async fn read_table(first: &Store) -> Result<Option<Table>> {
    let Some(record) = PhaseRecord::open(first).await? else { return Ok(None) };
    let mut reserved = ReservedKeys::default();
    reserved.include(&record.key);
    first.get_json(format!("{}{TABLE_RECORD}", reserved.folder())).await
}

/// The store of a [`Partitioned`]. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct PartitionedStore {
    store: Store,
    tables: Arc<TableReader>,
    reserved: ReservedKeys,
    min_wait: Duration,
    /// The counters of the last run that was started.
    progress: Progress<Mutex<MoveStats>>,
}

impl PartitionedStore {
    /// Returns the combined store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the stores, in the order in which they were given.
    pub fn stores(&self) -> &[Store] {
        &self.tables.stores
    }

    /// Returns the stores of all partitions, in order.
    ///
    /// # Errors
    /// The error of the first store.
    pub async fn partitions(&self) -> Result<Vec<PartitionRange>> {
        Ok(plan::describe(&self.tables.read().await?.table))
    }

    /// Returns the moves after which all stores have the same number of partitions.
    ///
    /// # Errors
    /// The error of the first store.
    pub async fn plan(&self) -> Result<Vec<PlannedMove>> {
        Ok(plan::balance(&self.tables.read().await?.table, self.tables.stores.len()))
    }

    /// Moves partitions so that all stores have the same number of them, as [`plan`](Self::plan)
    /// describes. Returns the number of values that were copied.
    ///
    /// # Errors
    /// The errors of [`run_moves`](Self::run_moves).
    ///
    /// # Cancel safety
    /// As for [`run_moves`](Self::run_moves).
    pub async fn balance(&self) -> Result<u64> {
        Ok(self.run_moves(MoveOptions::balance()).await?.copied)
    }
}
