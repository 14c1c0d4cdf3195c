//! Cells: fenced values that their holder keeps in memory.
//!
//! `table` has the values and the waiting calls, `group` serves the calls that share a put, and
//! `draft` is the value that their functions change.

mod draft;
mod finite;
mod group;
mod lru;
mod table;

use std::{fmt, marker::PhantomData, sync::Arc};

use group::{Address, Function};
use leasehold_core::{Error, ErrorKind, IntoKey, Result, safety::InternalFolder};
use serde::{Serialize, de::DeserializeOwned};
pub(super) use table::Cells;
use table::Record;
pub(crate) use table::{CellCache, DEFAULT_MAX_CELL_BYTES, OwnedCells};

use super::{header::internal_record, store::FencedStore};

/// One JSON value of the type `T`, which its owner keeps in memory.
///
/// Create one with [`LocalShard::cell`](crate::shards::LocalShard::cell) or [`FencedStore::cell`].
/// The handle is cheap, and all handles of one ownership share the value. It is loaded at its first
/// use, and a missing one is `T::default()`. It is stored as an ordinary fenced value.
///
/// # Guarantees
/// - No call returns anything that is not stored.
/// - No stored update is lost, also with wrong clocks.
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
///   such as a restore, only when it writes or loads the value.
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
    ///   Leasehold, or belongs to another shard.
    /// - [`Fenced`](ErrorKind::Fenced) if the lease has ended.
    pub fn cell<T>(&self, name: impl IntoKey) -> Result<Cell<T>> {
        let key = self.checked(name)?;
        let accepted = match &self.placement {
            _ if InternalFolder::of(&key).is_some() => Err(internal_record(ErrorKind::InvalidInput)),
            Some(placement) => placement(&key).map(drop),
            None => Ok(()),
        };
        accepted.map_err(|error| self.with_context(error, &key))?;
        let address = Address { id: self.cells.id(self.path(&key)), store: self.clone(), key };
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

impl<T: Serialize + DeserializeOwned + Default + Send + Sync + 'static> Cell<T> {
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
    /// One read at the first use. Until the cell has been updated, one more in each time to live in
    /// which it is used. No put, except [without the local check of
    /// expiry](FencedStore::without_local_expiry_check).
    pub async fn read<R>(&self, read: impl FnOnce(&T) -> R) -> Result<R> {
        let address = &self.address;
        let (record, parsed) = match address.cached() {
            Some(cached) => cached,
            None => (address.call::<Arc<Record>>(None).await?, None),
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
    /// # Errors
    /// These errors change nothing, and spare the other updates of the put:
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the new value is too large, or would not
    ///   parse back.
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
        let function: Function = Box::new(move |draft| {
            let mut value = draft.take::<T>()?;
            let result = change(&mut value);
            if result.is_ok() {
                draft.set(&value)?;
            }
            Ok(Box::new(result))
        });
        self.address.call(Some(function)).await?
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
        let function: Function = Box::new(|draft| {
            draft.clear();
            Ok(Box::new(()))
        });
        self.address.call(Some(function)).await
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
