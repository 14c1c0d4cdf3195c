//! [`SnapshotRepository`]: the operations on the snapshots in a store.

use leasehold_core::{Capability, Error, Result, Store};

use crate::{
    AffectedKeys, CreateSnapshot, Prune, Restore, Snapshot, SnapshotProgress, UnfinishedSnapshot,
    catalog::Catalog,
    data::StoredData,
    limits::find_unfit,
    origin::record_adoption,
    repair::{read_current, repair},
    series::{SeriesList, with_failures},
    source::check_source,
    verify::{find_damaged, find_missing, record_damage},
};

/// A store that contains snapshots of other stores.
///
/// A snapshot has the values and attributes of all keys. Writers do not have to stop. If the store
/// [has moments](Store::has_moments), the snapshot shows one of them. Otherwise each value is one
/// that its key had while the snapshot was created.
///
/// - Only values that have changed since the last snapshot are copied. Small values are stored
///   together in objects of about 8 MiB.
/// - Every value has a checksum, which is verified before the value is restored.
/// - If [`create`](Self::create) or [`restore`](Self::restore) is interrupted, another process can
///   continue it.
///
/// Add the layer `Encrypt` or `Compress` to the repository to change how the snapshots are stored.
/// After a change of these layers or of the current key, the next snapshot copies all values. The
/// keys of a repository start with `_snapshots/`, so it can contain other values too.
///
/// # Leasehold's own records
///
/// Sequences of ids, counters and the locations of shard data are saved, but not counted as values.
/// [`Restore::skip_ids`] explains how they continue. A log is saved without a gap, with the offsets
/// of its groups, and counts as one value. It is restored only where it is absent or deleted.
///
/// Locks and the other records below `_locks/` and `_cluster/` are neither saved nor restored,
/// because an old state of them must never return. In a namespace, that costs one read for each
/// lock, because applications can have such a folder, too. The keys below `_leasehold/`,
/// `_object_store/`, `_conformance/` and `_snapshots/` at the top of the store are left out.
///
/// # Examples
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// # use leasehold_snapshots::SnapshotRepository;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let [store, backup, new_store] = [(); 3].map(|()| Store::new(Memory::new()));
/// store.put("users/42", "ada").await?;
/// let repository = SnapshotRepository::new(backup)?;
/// let snapshot = repository.create(&store).await?;
/// assert_eq!((snapshot.values, snapshot.bytes), (1, 3));
///
/// let stats = repository.restore(&snapshot, &new_store).await?;
/// assert_eq!(stats.restored, 1);
/// assert_eq!(new_store.get("users/42").await?.unwrap().text().await?, "ada");
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct SnapshotRepository(Store);

impl SnapshotRepository {
    /// Uses `store` as a repository. Writes nothing.
    ///
    /// # Errors
    /// Returns [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if the store lacks
    /// [`LatestReads`](Capability::LatestReads). The calls that change the repository also need
    /// [`ConditionalPut`](Capability::ConditionalPut), so a read-only one can only be listed,
    /// verified and restored.
    pub fn new(store: Store) -> Result<Self> {
        let store = store.latest();
        store.require(Capability::Linearizable)?;
        Ok(Self(store))
    }

    /// Creates a snapshot of `source`.
    ///
    /// See [`CreateSnapshot`] for options and errors.
    pub fn create(&self, source: &Store) -> CreateSnapshot {
        CreateSnapshot::new(self.0.clone(), source.clone())
    }

    /// Checks that a snapshot of `source` would have all values of its programs.
    ///
    /// [`create`](Self::create) does this itself. But a layer such as `Encrypt` or `Namespace` can
    /// hide that the store below it is an underlying store, so check that store, too.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `source` is part of a
    ///   combined store other than a primary or a complete replica, the old store of a migration,
    ///   or a repository without other values.
    /// - The error of the store.
    pub async fn check_source(source: &Store) -> Result<()> {
        check_source(source).await.map(drop)
    }

    /// Returns `true` if a restore has started to fill a new `store`, and has not ended.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn has_unfinished_restore(store: &Store) -> Result<bool> {
        Ok(!store.list(leasehold_core::safety::UNFINISHED_RESTORE).await?.is_empty())
    }

    /// Returns the finished snapshots, from the oldest to the newest.
    ///
    /// Those that lack values are not [complete](Snapshot::is_complete).
    ///
    /// # Errors
    /// The error of the store.
    pub async fn finished(&self) -> Result<Vec<Snapshot>> {
        with_failures(&self.0, Catalog::read(&self.0).await?.snapshots).await
    }

    /// Returns the [finished](Self::finished) snapshots, to be sorted into series.
    ///
    /// # Errors
    /// The errors of [`check_catalog`](Self::check_catalog).
    pub async fn series(&self) -> Result<SeriesList> {
        with_failures(&self.0, read_current(&self.0).await?.snapshots).await.map(SeriesList)
    }

    /// Records in `store` that it is adopted. Call it while a clone still counts as one.
    ///
    /// A clone starts its own series, unless it has done so. The next snapshots show the adoption
    /// to [a restore](SeriesList::for_restore). A store that was never saved is not changed.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn record_adoption(store: &Store) -> Result<()> {
        record_adoption(store).await
    }

    /// Checks that the list of snapshots has all that are stored.
    ///
    /// # Errors
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if it was lost, damaged or replaced by an
    ///   old copy. Call [`repair`](Self::repair) then.
    /// - The error of the store.
    pub async fn check_catalog(&self) -> Result<()> {
        read_current(&self.0).await.map(drop)
    }

    /// Adds the stored snapshots to the list that it lacks, and returns them. Deletes nothing.
    ///
    /// A snapshot of format 1, or one that was never finished, is added as incomplete.
    ///
    /// # Errors
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if nothing in the repository can be read,
    ///   for example with a wrong encryption key.
    /// - The error of the store.
    pub async fn repair(&self) -> Result<Vec<Snapshot>> {
        repair(&self.0, false, false).await
    }

    /// Works like [`repair`](Self::repair) after an encryption key was destroyed.
    ///
    /// A catalog with that key is rebuilt. The snapshots that need it are added as incomplete.
    ///
    /// # Errors
    /// The errors of [`repair`](Self::repair).
    pub async fn repair_after_key_loss(&self, is_dry_run: bool) -> Result<Vec<Snapshot>> {
        repair(&self.0, is_dry_run, true).await
    }

    /// Returns the snapshots that [`repair`](Self::repair) would add.
    ///
    /// # Errors
    /// The errors of [`repair`](Self::repair).
    pub async fn unlisted(&self) -> Result<Vec<Snapshot>> {
        repair(&self.0, true, false).await
    }

    /// Returns the snapshots that are being created, and those whose creation was interrupted.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn unfinished(&self) -> Result<Vec<UnfinishedSnapshot>> {
        Ok(Catalog::read(&self.0).await?.unfinished)
    }

    /// Restores all values of a snapshot to `destination`.
    ///
    /// Existing values are not changed, unless [`Restore::replace`] is called. If the restore is
    /// interrupted, retry the call. Values that are equal already are not written again.
    ///
    /// # Errors
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the saved data of some values is
    ///   damaged. All others were restored.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the destination has a layer
    ///   that values were [saved without](Snapshot::undecoded_layers), or lacks one through which
    ///   it is used, or if it contains the snapshot. Nothing was written.
    /// - The error of one of the stores.
    ///
    /// # Cost
    /// Two lists of the destination, and one write for each value. Small values are read together.
    pub fn restore(&self, snapshot: &Snapshot, destination: &Store) -> Restore {
        Restore::new(self.0.clone(), snapshot.clone(), destination.clone())
    }

    /// Checks that the data of all values exists and has the correct size. Returns the keys of the
    /// damaged ones.
    ///
    /// # Errors
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the index of the snapshot is damaged.
    /// - [`PermissionDenied`](leasehold_core::ErrorKind::PermissionDenied) if the repository lacks
    ///   an encryption key that the snapshot needs.
    /// - The error of the store.
    ///
    /// # Cost
    /// A list of the repository. Takes 16 bytes of memory for each of its objects.
    pub async fn verify(&self, snapshot: &Snapshot) -> Result<AffectedKeys> {
        let find = async {
            find_missing(&self.0, snapshot, &StoredData::list_with_sizes(&self.0, snapshot).await?).await
        };
        self.unless_deleted(snapshot, find.await).await
    }

    /// Returns `true` if all parts of the index of `snapshot` exist. It sends one list.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn has_index(&self, snapshot: &Snapshot) -> Result<bool> {
        let parts = self.0.list(leasehold_formats::snapshots::index_folder(&snapshot.id)).await?;
        Ok(parts.len() as u64 >= snapshot.parts)
    }

    /// Returns the keys of the saved values whose size or attributes `store` does not accept.
    ///
    /// # Errors
    /// The errors of [`verify`](Self::verify).
    pub async fn find_unfit(&self, snapshot: &Snapshot, store: &Store) -> Result<AffectedKeys> {
        find_unfit(&self.0, snapshot, store).await
    }

    /// Reads all values of a snapshot and verifies their checksums. Returns the keys of the damaged
    /// ones.
    ///
    /// # Errors
    /// Those of [`verify`](Self::verify).
    pub async fn verify_checksums(
        &self,
        snapshot: &Snapshot,
        progress: &SnapshotProgress,
    ) -> Result<AffectedKeys> {
        let damaged = find_damaged(&self.0, snapshot, |_| true, progress).await;
        self.unless_deleted(snapshot, damaged).await
    }

    /// Stores the result of a verification: the number of damaged values of a snapshot.
    ///
    /// With damaged values, the snapshot is incomplete, and the next snapshots are full ones.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn set_damaged(&self, snapshot: &Snapshot, values: u64) -> Result<()> {
        Catalog::change(&self.0, |catalog| Ok(catalog.set_damaged(&snapshot.id, values))).await.map(drop)
    }

    /// Works like [`set_damaged`](Self::set_damaged), also for the snapshots with the same data.
    ///
    /// # Errors
    /// Those of [`verify`](Self::verify).
    ///
    /// # Cost
    /// Reads the indexes of all snapshots.
    pub async fn record_damage(&self, snapshot: &Snapshot, damaged: &AffectedKeys) -> Result<()> {
        record_damage(&self.0, snapshot, damaged).await
    }

    /// Returns a request to delete snapshots, by rules or by their ids.
    pub fn pruning(&self) -> Prune {
        Prune::new(self.0.clone())
    }

    async fn unless_deleted<T>(&self, snapshot: &Snapshot, result: Result<T>) -> Result<T> {
        check_exists(&self.0, snapshot).await?;
        result
    }
}

/// Checks that a snapshot was not deleted while it was read.
pub(crate) async fn check_exists(repository: &Store, snapshot: &Snapshot) -> Result<()> {
    match Catalog::read(repository).await?.find(&snapshot.id) {
        Some(_) => Ok(()),
        None => Err(Error::conflict(format!("snapshot {} was deleted; use another one", snapshot.id))),
    }
}
