//! Cells: fenced values that their holder keeps in memory.
//!
//! `table` has the values and the waiting calls, `group` serves the calls that share a put, and
//! `draft` is the value that their functions change. `address` sends the requests of one cell.

mod address;
mod draft;
mod group;
mod list;
mod lossless;
mod lru;
mod review;
mod table;

use std::{fmt, marker::PhantomData, sync::Arc};

use address::Address;
use draft::Draft;
pub(super) use draft::{Parsed, parse};
use group::Work;
use leasehold_core::{Bytes, Error, ErrorKind, IntoKey, Key, Result, Store, safety::InternalFolder};
pub use list::CellList;
use serde::{Serialize, de::DeserializeOwned};
pub(super) use table::Cells;
use table::Record;
pub(crate) use table::{CellCache, DEFAULT_MAX_CELL_BYTES, OwnedCells};

use super::{alarm::Hint, header::internal_record, store::FencedStore};

/// One JSON value of the type `T`, which its owner keeps in memory.
///
/// Create one with [`LocalShard::cell`](crate::shards::LocalShard::cell) or [`FencedStore::cell`].
/// The handle is cheap, and all handles of one ownership share the value. It is loaded at its first
/// use, and a missing one is `T::default()`. It is stored as an ordinary fenced value.
///
/// # Guarantees
/// - No call returns anything that is not stored.
/// - No stored update is lost, also with wrong clocks.
/// - An update keeps the fields that `T` does not know, as [`Store::update_json`] does.
/// - Calls are linearizable if the rates of all clocks are within 1 % of real time. Otherwise a
///   former owner can return an old value from memory.
///
/// A [`read`](Self::read) does not seal the key, so it stops no late write of a former owner. That
/// write was not acknowledged. It appears at the next update, or after one time to live.
///
/// # Limits
/// - A value has at most 8 MiB of JSON, and each put writes all of it.
/// - Up to 16,384 calls can wait for one cell. Further ones fail with
///   [`Throttled`](ErrorKind::Throttled).
/// - The cell has what its JSON parses back to. So skipped fields are reset after each update.
/// - The cell notices each fenced write of its ownership. It notices a change by another program,
///   such as a restore, at its next put or within one time to live.
///
/// # Examples
/// ```
/// # use leasehold_coordination::{Leases, Node};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// # let leases = Leases::connect(store.clone(), Node::new("node-1")?).await?;
/// let lease = leases.acquire("queue").await?;
/// let jobs = lease.fenced(store).cell::<Vec<String>>("jobs")?;
/// jobs.update(|jobs| jobs.push("sweep".into())).await?;
/// assert_eq!(jobs.read(|jobs| jobs.len()).await?, 1);
/// # Ok(()) }
/// ```
pub struct Cell<T> {
    address: Arc<Address>,
    value: PhantomData<fn() -> T>,
}

impl FencedStore {
    /// Returns the [`Cell`] with this name. It sends no request.
    ///
    /// In the store of a [`LocalShard`](crate::shards::LocalShard), the name is the key by which
    /// requests are routed. [Namespaces](Self::namespace) give one name several cells.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if `name` is not a valid key, is in a folder of
    ///   Leasehold, or belongs to another shard. Also if the key is in the namespace of an
    ///   [alarm](crate::shards::StartShardRouter::alarm), and this store has another one.
    /// - [`Fenced`](ErrorKind::Fenced) if the lease has ended.
    pub fn cell<T>(&self, name: impl IntoKey) -> Result<Cell<T>> {
        let key = self.checked(name)?;
        let accepted = match &self.placement {
            _ if InternalFolder::of(&key).is_some() => Err(internal_record(ErrorKind::InvalidInput)),
            Some(placement) => placement(&key).map(drop),
            None => Ok(()),
        };
        accepted.map_err(|error| self.with_context(error, &key))?;
        let path = self.path(&key);
        let mut alarms = self.alarms.iter().filter(|alarm| path.starts_with(alarm.cells.base_and_prefix().1));
        let alarm = alarms.clone().next().cloned();
        // A sweep sees only the key, and must derive the name and the shard from it.
        if alarms.any(|alarm| alarm.cells.base_and_prefix().1 != self.store.base_and_prefix().1) {
            let message = "the key is in the namespace of an alarm; get the cell from exactly that namespace, \
                           or keep it outside";
            return Err(self.with_context(Error::invalid_input(message), &key));
        }
        let address = Address { id: self.cells.id(path), store: self.clone(), key, alarm };
        Ok(Cell { address: Arc::new(address), value: PhantomData })
    }

    /// Limits the memory of all cells of this lease. The default is 256 MiB.
    ///
    /// Beyond it, the cells that were used least recently are evicted. The shards of a router share
    /// [one limit](crate::shards::StartShardRouter::max_cell_bytes).
    pub fn set_max_cell_bytes(&self, max_bytes: usize) {
        self.cells.cache().set_max_bytes(max_bytes);
    }
}

impl<T> Cell<T> {
    /// Returns the name of the cell in its namespace.
    pub fn name(&self) -> &Key {
        &self.address.key
    }

    /// Returns the value if the cell is due. Otherwise deletes `hint`.
    pub(crate) async fn review(&self, hint: Hint, is_last: bool) -> Result<Option<Bytes>> {
        self.address.call(Work::Review { hint, is_last }).await
    }

    async fn remove(&self, is_erased: bool) -> Result<()> {
        let remove = move |draft: &mut Draft| {
            draft.clear(is_erased);
            Ok(())
        };
        self.change(remove).await
    }

    /// Runs `function` on the draft of the next put.
    async fn change<R: Send + 'static>(
        &self,
        mut function: impl FnMut(&mut Draft) -> Result<R> + Send + 'static,
    ) -> Result<R> {
        self.address.call(Work::Update(Box::new(move |draft| Ok(Box::new(function(draft)?))))).await
    }
}

impl<T: Serialize + DeserializeOwned + Default + Send + Sync + 'static> Cell<T> {
    /// Lists the cells in `store` whose names start with `prefix`, with their values.
    ///
    /// Any process can call it, because it needs no ownership and writes nothing. The names are in
    /// ascending byte order, and deleted cells are skipped. Each value was stored at some moment
    /// during the list.
    ///
    /// # Errors
    /// Those of [`FencedStore::read_unfenced`], and [`Corrupt`](ErrorKind::Corrupt) if a value
    /// cannot be parsed as `T`.
    ///
    /// # Cost
    /// One list, and one read for each key, including the tombstones of deleted cells.
    ///
    /// # Examples
    /// ```
    /// # use leasehold_coordination::{Cell, Leases, Node};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let lease = Leases::connect(store.clone(), Node::new("node-1")?).await?.acquire("l").await?;
    /// let orders = store.namespace("orders")?;
    /// lease.fenced(orders.clone()).cell::<u64>("acme/1")?.update(|cents| *cents = 990).await?;
    /// let page = Cell::<u64>::list(&orders, "acme/").limit(50).await?;
    /// assert_eq!((page[0].0.as_str(), page[0].1), ("acme/1", 990));
    /// # Ok(()) }
    /// ```
    pub fn list(store: &Store, prefix: impl AsRef<str>) -> CellList<T> {
        CellList::new(store.latest(), prefix.as_ref().to_owned())
    }

    /// Passes the stored value to `read`, and returns its result.
    ///
    /// If the value is in memory, the call does not wait for a put that is in flight.
    ///
    /// # Errors
    /// - [`Corrupt`](ErrorKind::Corrupt) if the value cannot be parsed as `T`. The next call reads
    ///   the store again.
    /// - Otherwise as for [`FencedStore::get`].
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    ///
    /// # Cost
    /// One read at the first use, and one in each time to live in which the cell is used without a
    /// put. No put, except [without the local check of
    /// expiry](FencedStore::without_local_expiry_check).
    pub async fn read<R>(&self, read: impl FnOnce(&T) -> R) -> Result<R> {
        let address = &self.address;
        let (record, parsed) = match address.cached() {
            Some(cached) if address.is_fresh(&cached.0) => cached,
            _ => (address.call::<Arc<Record>>(Work::Read).await?, None),
        };
        let value = match parsed.and_then(|parsed| parsed.downcast::<T>().ok()) {
            Some(value) => value,
            None => address.parse(&record)?,
        };
        let result = read(&value);
        address.check_ownership()?;
        Ok(result)
    }

    /// Lets `change` modify the value, and returns its result when the new value is stored.
    ///
    /// Updates that arrive during a put share the next one, and run in the order of their arrival.
    /// `change` runs again after a conflict, so it should have no side effects. If it can fail, use
    /// [`try_update`](Self::try_update), because this method stores the value after any result.
    ///
    /// A missing cell that is still `T::default()` gets a tombstone, which stops late writes. For
    /// names that clients choose, use [`update_existing`](Self::update_existing).
    ///
    /// # Errors
    /// These errors change nothing, and spare the other updates of the put:
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the new value is too large, would not
    ///   parse back, or has no certain place for an unknown field.
    /// - [`Unexpected`](ErrorKind::Unexpected) if `change` panics.
    ///
    /// Otherwise as for [`read`](Self::read). An error with
    /// [`is_indeterminate`](Error::is_indeterminate) reaches each caller of its put. That includes
    /// an ownership that has ended before the put was acknowledged.
    ///
    /// # Cancel safety
    /// If the future is dropped, the update may be applied. It delays no other caller, and neither
    /// does a future that is not polled.
    ///
    /// # Cost
    /// One conditional put for the whole group, after a read if the value is not in memory. Each
    /// update serializes and parses the value once. A group that changes nothing needs no put if
    /// the value in memory comes from an earlier put.
    pub async fn update<R: Send + 'static>(
        &self,
        mut change: impl FnMut(&mut T) -> R + Send + 'static,
    ) -> Result<R> {
        self.try_update(move |value| Ok(change(value))).await
    }

    /// Works like [`update`](Self::update), but `change` can fail.
    ///
    /// # Errors
    /// The error of `change`, whose modifications are then discarded. Otherwise as for `update`.
    ///
    /// # Cancel safety
    /// As for `update`.
    ///
    /// # Cost
    /// As for `update`.
    pub async fn try_update<R: Send + 'static, E: From<Error> + Send + 'static>(
        &self,
        mut change: impl FnMut(&mut T) -> Result<R, E> + Send + 'static,
    ) -> Result<R, E> {
        self.change(move |draft| draft.update(&mut change)).await?
    }

    /// Works like [`update`](Self::update) if the cell has a value. Returns `None` otherwise.
    ///
    /// For a missing or deleted cell it writes nothing, like a [`read`](Self::read). So unknown
    /// names leave no keys.
    ///
    /// # Errors
    /// As for `update`.
    pub async fn update_existing<R: Send + 'static>(
        &self,
        mut change: impl FnMut(&mut T) -> R + Send + 'static,
    ) -> Result<Option<R>> {
        self.try_update_existing(move |value| Ok(change(value))).await
    }

    /// Works like [`update_existing`](Self::update_existing), but `change` can fail.
    ///
    /// # Errors
    /// As for [`try_update`](Self::try_update).
    pub async fn try_update_existing<R: Send + 'static, E: From<Error> + Send + 'static>(
        &self,
        mut change: impl FnMut(&mut T) -> Result<R, E> + Send + 'static,
    ) -> Result<Option<R>, E> {
        let update =
            move |draft: &mut Draft| draft.json.is_some().then(|| draft.update(&mut change)).transpose();
        self.change(update).await?.transpose()
    }

    /// Deletes the value by writing a tombstone, so that the cell has `T::default()` again.
    ///
    /// This also removes a value that cannot be parsed as `T`.
    ///
    /// # Errors
    /// As for [`update`](Self::update).
    ///
    /// # Cancel safety
    /// As for `update`.
    ///
    /// # Cost
    /// As for `update`.
    pub async fn delete(&self) -> Result<()> {
        self.remove(false).await
    }

    /// Removes the key of a cell whose name is never used again.
    ///
    /// **Unlike [`delete`](Self::delete), this leaves nothing that stops late writes.** A late copy
    /// of the request can remove a new cell of the same name, and a late copy of the cell's first
    /// put can bring it back.
    ///
    /// # Errors
    /// As for [`update`](Self::update).
    ///
    /// # Cost
    /// One delete, after a read if the value is not in memory. A store without conditional deletes
    /// first gets a tombstone.
    pub async fn erase(&self) -> Result<()> {
        self.remove(true).await
    }

    /// Works like [`erase`](Self::erase) if the cell has a value that meets `condition`.
    ///
    /// Returns whether it has erased the cell. No update runs between the check and the removal.
    ///
    /// # Errors
    /// As for [`update`](Self::update).
    pub async fn erase_if(&self, mut condition: impl FnMut(&T) -> bool + Send + 'static) -> Result<bool> {
        let erase = move |draft: &mut Draft| {
            let erases = draft.json.is_some() && condition(&draft.take()?);
            if erases {
                draft.clear(true);
            }
            Ok(erases)
        };
        self.change(erase).await
    }
}

impl<T> Clone for Cell<T> {
    fn clone(&self) -> Self {
        Self { address: self.address.clone(), value: PhantomData }
    }
}

impl<T> fmt::Debug for Cell<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Cell({:?} in {:?})", self.address.key.as_str(), self.address.store)
    }
}
