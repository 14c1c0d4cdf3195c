//! [`Migration`]: replaces a store with another one while processes use it.

mod adapter;
mod copy;
mod finish;
mod plan;
pub(crate) mod records;
mod release;
mod stores;
#[cfg(test)]
mod tests;
mod verify;

use std::{sync::Arc, time::Duration};

use leasehold_core::{
    BoxFuture, Capability, Error, Result, Store,
    safety::{Role, check_outlasts},
};
use parking_lot::Mutex;

use crate::{phase_record::PhaseRecord, scan::Progress};
use adapter::MigrationAdapter;
use finish::EndSettings;
use records::Records;
use stores::Stores;

pub use copy::{CopyStats, RemainingValues};
pub use plan::MigrationPlan;
pub use release::Release;
pub use verify::Verification;

/// Replaces a store with another one while processes use it.
///
/// ```text
///                     ┌─ new    all writes, and the values that were copied
///     one Store  ─────┤
///                     └─ old    the other values
/// ```
///
/// 1. Replace the old store with the migration in all processes. From then on, no program may write
///    to the old store directly. [`MigratingStore::verify`] reports such writes.
/// 2. Copy the values with [`MigratingStore::copy`].
/// 3. End the migration with [`MigratingStore::finish`], a day later.
/// 4. Replace the migration with the new store in all processes, at any time.
///
/// The migration never changes values in the old store, so you can keep it as a backup. It does not
/// receive new writes. Programs that open it by its URL cannot write to it until its [`Release`].
///
/// # Several processes
///
/// All processes must combine the same two stores, which is checked when they open them. Callers
/// cannot use keys below `_leasehold/` and attributes that start with `leasehold-`.
///
/// # Versions
///
/// A copied value keeps its version until the next write or the end of the migration. Only lists
/// contain the one that it has in the new store. Conditions accept both. A condition with a version
/// from before the end fails with [`Conflict`](leasehold_core::ErrorKind::Conflict) after it, and
/// the value must be read again.
///
/// # Capabilities
///
/// Both stores must be [`Linearizable`](Capability::Linearizable). The new store must also have
/// [`ConditionalPut`](Capability::ConditionalPut) and [`Attributes`](Capability::Attributes). The
/// old one must accept the record of the first process, and can be read-only after that. The result
/// has the capabilities of the new store, except [`AtomicBatch`](Capability::AtomicBatch). It is
/// [`Durable`](Capability::Durable) if both are.
///
/// # Cost
///
/// Until its value is copied, reading a key takes three requests instead of one. A put with
/// `if_absent` takes two more requests, a delete takes one to three more. Everything else costs as
/// much as in the new store. A copied value keeps a short attribute until it is written again.
///
/// If the new store lacks [`ExactListSizes`](Capability::ExactListSizes), for example because of
/// `Encrypt`, a list takes one more request for each of its keys.
///
/// # Examples
///
/// ```
/// # use std::time::Duration;
/// # use leasehold_composites::Migration;
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let (directory, bucket) = (Store::new(Memory::new()), Store::new(Memory::new()));
/// directory.put("report", "42 orders").await?;
///
/// let migration = Migration::new(directory, bucket.clone()).min_wait(Duration::ZERO).open().await?;
/// let store = migration.store();
/// assert!(store.get("report").await?.is_some());
/// store.put("report/2", "7 orders").await?;
///
/// migration.copy().await?;
/// migration.finish().await?;
/// assert!(bucket.get("report").await?.is_some());
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "the stores are combined by `open`"]
pub struct Migration {
    old: Store,
    new: Store,
    end: EndSettings,
}

impl Migration {
    /// Creates a migration from `old` to `new`.
    pub fn new(old: Store, new: Store) -> Self {
        let min_wait = Duration::from_secs(24 * 60 * 60);
        let end =
            EndSettings { min_wait, is_offline: false, skips_foreign: false, ignores_old_writes: false };
        Self { old, new, end }
    }

    /// Sets the time between the end of the copy and the end of the migration. The default is 24
    /// hours.
    ///
    /// It must be longer than a process can be suspended, or a request delayed. Otherwise a deleted
    /// value could return. If no other process uses the stores, see [`offline`](Self::offline).
    pub fn min_wait(mut self, time: Duration) -> Self {
        self.end.min_wait = time;
        self
    }

    /// Declares that no other process uses the stores, and that no caller writes before the end.
    ///
    /// The migration can then end at once, and needs no conditional deletes. If it fails, a
    /// migration to another new store can replace it.
    pub fn offline(mut self) -> Self {
        self.end.is_offline = true;
        self.min_wait(Duration::ZERO)
    }

    /// Lets the migration end although the old store has files or objects without a valid key.
    ///
    /// They are never copied. [`RemainingValues::omitted`] counts them.
    pub fn skip_foreign(mut self) -> Self {
        self.end.skips_foreign = true;
        self
    }

    /// Lets the migration end although other programs have changed keys in the old store.
    ///
    /// These changes remain only there. [`Verification::changed_in_old`] counts them.
    pub fn ignore_old_writes(mut self) -> Self {
        self.end.ignores_old_writes = true;
        self
    }

    /// Opens the combined store.
    ///
    /// # Errors
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if a store lacks a capability.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if one of the stores is combined
    ///   with another one, or if the new store of a new migration has keys already. An old store
    ///   belongs to its migration until its [`Release`].
    /// - The error of a store that cannot be read. After the first call, the old store can be
    ///   unavailable: only the values that are not copied yet are, too.
    ///
    /// # Cost
    /// Four reads of the new store, and three of the old one. The first call takes about twenty.
    pub fn open(self) -> BoxFuture<'static, Result<MigratingStore>> {
        Box::pin(async move {
            self.check_capabilities()?;
            let Self { old, new, end } = self;
            let mut records = Records::read(&old, &new).await;
            if !matches!(records, Ok(Some(_))) {
                records =
                    Box::pin(Records::without_old(&old, &new)).await.map_or(records, |ended| Ok(Some(ended)));
            }
            let stores = match records? {
                Some(records) if records.has_ended() || (end.is_offline && records.offline().is_some()) => {
                    Stores::new(&old, &new, records.reserved_keys(), records.new)
                }
                Some(records) => {
                    // From now on, the new store can have writes that the old one lacks.
                    if let Some(record) = records.offline() {
                        record.set_role(Role::Old).await?;
                    }
                    let (reserved, [old, new]) = records::join(&old, &new).await?;
                    Stores::new(&old, &new, reserved, records.new)
                }
                None => {
                    new.check_plain_text_from(&old)?;
                    start(&old, &new, end.is_offline).await?
                }
            };
            let stores = Arc::new(stores);
            let store =
                Store::new(MigrationAdapter(stores.clone())).with_environment(new.environment().clone());
            let store = store.combining("migration", [("old".into(), old), ("new".into(), new)]);
            Ok(MigratingStore { store, stores, end, progress: Progress::default() })
        })
    }

    /// Returns `true` if the migration has ended, and its old store was emptied or created again.
    #[doc(hidden)]
    pub async fn has_lost_old_store(&self) -> bool {
        Records::without_old(&self.old, &self.new).await.is_some()
    }

    fn check_capabilities(&self) -> Result<()> {
        check_outlasts(&self.new, &self.old)?;
        self.old.require(Capability::Linearizable).map_err(|error| {
            let message = "the old store is not linearizable, so its reads can be outdated; remove its cache and \
                           `failover-reads`, or restore a snapshot of it into the new store";
            Error::new(error.kind(), message).with_store(&self.old)
        })?;
        let required = [Capability::Linearizable, Capability::ConditionalPut, Capability::Attributes];
        required.into_iter().try_for_each(|capability| self.new.require(capability))
    }
}

/// Writes the records of a new migration.
async fn start(old: &Store, new: &Store, is_offline: bool) -> Result<Stores> {
    records::prepare(old, new).await?;
    let (reserved, [old, new]) = records::join(old, new).await?;
    let cancelled = || Error::conflict("the migration was cancelled while it started; retry");
    let stores = Stores::new(&old, &new, reserved, PhaseRecord::open(&new).await?.ok_or_else(cancelled)?);
    if is_offline {
        stores.old_record().await?.ok_or_else(cancelled)?.set_role(Role::OldOffline).await?;
    }
    Ok(stores)
}

/// The store of a [`Migration`]. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct MigratingStore {
    store: Store,
    stores: Arc<Stores>,
    end: EndSettings,
    /// The counters of the last copy that was started.
    progress: Progress<Mutex<CopyStats>>,
}

impl MigratingStore {
    /// Returns the combined store.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns whether the migration has ended. [`copy`](Self::copy) then does nothing.
    ///
    /// # Errors
    /// The error of the new store.
    pub async fn has_ended(&self) -> Result<bool> {
        self.stores.has_ended().await
    }

    /// Copies all values to the new store that it does not have yet.
    ///
    /// Any number of processes can do this at the same time. They repeat some work, but lose
    /// nothing. Call it again if values failed.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a namespace of the old store
    ///   is a hot store, a replica, a region or a partition.
    /// - The error of a store whose keys cannot be listed. Values that cannot be copied are counted
    ///   in the result and reported as an event of `tracing`.
    ///
    /// # Cancel safety
    /// If the future is dropped, another copy continues the work.
    ///
    /// # Cost
    /// A list of both stores, and one read and one write for each value.
    pub async fn copy(&self) -> Result<CopyStats> {
        let stats = self.progress.start();
        self.stores.copy_all(&stats).await?;
        Ok(*stats.lock())
    }

    /// Returns the progress of the last copy that was started, or its result.
    pub fn progress(&self) -> CopyStats {
        *self.progress.last().lock()
    }

    /// Counts the values that are not copied yet.
    ///
    /// # Errors
    /// The error of a store whose keys cannot be listed.
    ///
    /// # Cost
    /// A list of both stores.
    pub async fn remaining(&self) -> Result<RemainingValues> {
        self.stores.remaining().await
    }

    /// Reads all copied values in both stores, and compares their content.
    ///
    /// Values that callers have written or deleted since the copy are not compared. The result
    /// also contains the keys that other programs have changed in the old store. After the end,
    /// the call looks only for those.
    ///
    /// # Errors
    /// The first error of a store.
    ///
    /// # Cost
    /// A list of both stores, and three requests for each value.
    pub async fn verify(&self) -> Result<Verification> {
        self.stores.verify(true).await
    }

    /// Ends the migration: from now on, all processes only use the new store.
    ///
    /// If keys were deleted during the migration, this deletes their tombstones in the new store.
    /// Call it again if it was interrupted. If a process was killed while it deleted a key, one
    /// tombstone can remain, which is a value of 42 bytes. Call it again after that process.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if not all values are copied, if
    ///   the old store has [foreign files](Migration::skip_foreign), or if [other programs have
    ///   changed it](Migration::ignore_old_writes).
    /// - [`Unavailable`](leasehold_core::ErrorKind::Unavailable) if the copy has ended less than
    ///   [`min_wait`](Migration::min_wait) ago. The message contains the remaining time.
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if there are tombstones, the new
    ///   store has no [`ConditionalDelete`](Capability::ConditionalDelete), and the migration is
    ///   not [offline](Migration::offline).
    /// - The first error of a store.
    ///
    /// # Cost
    /// Several lists of both stores, one request for each key, and two for each deleted key.
    pub async fn finish(&self) -> Result<()> {
        self.stores.finish(self.end, &self.progress.last()).await
    }
}
