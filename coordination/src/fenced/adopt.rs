//! Takes over values that were written without fencing, or under another lease.

use leasehold_core::{Bytes, ErrorKind, IntoKey, Key, Result, Version, safety::InternalFolder};

use super::{
    header::{Header, internal_record, is_fenced},
    store::{FencedStore, MAX_ATTEMPTS},
};
use crate::{call::read_with_timeout, history::History, request_limit::Access};

impl FencedStore {
    /// Converts a value that was written to the plain store, or under another lease, into a record
    /// of this lease, and returns it. Returns `None` if the key has no value.
    ///
    /// All other methods reject such a value. A record of this lease is read as by
    /// [`get`](FencedStore::get), so an interrupted conversion can be retried. The attributes of
    /// the value are lost.
    ///
    /// First stop all programs that write the key to the plain store. If one of their writes
    /// arrives before the conversion, it is converted as well. If it arrives later, it destroys the
    /// record, because only fenced writes can be rejected. Holders of the other lease cannot change
    /// the record afterwards.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the key is in an [`InternalFolder`],
    /// such as `_locks/`. Otherwise as for [`put`](FencedStore::put). After an error with
    /// [`is_indeterminate`](leasehold_core::Error::is_indeterminate), the value may have been
    /// converted. Call the method again.
    ///
    /// # Cancel safety
    /// If the future is dropped, the value may have been converted. It is unchanged.
    ///
    /// # Cost
    /// One read and one conditional put. If the record is fenced already, one read more than
    /// [`get`](FencedStore::get).
    ///
    /// # Examples
    ///
    /// ```
    /// # use leasehold_coordination::{Leases, Node};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let leases = Leases::connect(store.clone(), Node::new("node-1")?).await?;
    /// store.put("config", "blue").await?; // written without a lease
    /// let lease = leases.acquire("config").await?;
    /// let fenced = lease.fenced(store);
    /// assert!(fenced.get("config").await.is_err());
    /// assert_eq!(fenced.adopt("config").await?.as_deref(), Some(&b"blue"[..]));
    /// fenced.put("config", "green").await?;
    /// # Ok(()) }
    /// ```
    pub async fn adopt(&self, key: impl IntoKey + Send) -> Result<Option<Bytes>> {
        let key = self.checked(key)?;
        if InternalFolder::of(&key).is_some() {
            return Err(self.with_context(internal_record(ErrorKind::InvalidInput), &key));
        }
        for _ in 0..MAX_ATTEMPTS {
            let Some((value, version)) = self.read_foreign(&key).await? else { return self.get(&key).await };
            let history = History::first(self.store.environment().random_id());
            match self.replace(&key, Some(&version), history, value.as_ref()).await {
                Ok(()) => return Ok(value),
                // The key was written meanwhile, to the plain store or by another holder. Read it
                // again.
                Err(error) if error.is_conflict() || error.kind() == ErrorKind::Corrupt => {}
                Err(error) => return Err(error),
            }
        }
        Err(self.too_many_conflicts(&key))
    }

    /// Reads a value that was not written under this lease. Returns `None` if there is none, and no
    /// value for a tombstone.
    async fn read_foreign(&self, key: &Key) -> Result<Option<(Option<Bytes>, Version)>> {
        let read = self.detached(key, |store, key| async move {
            let read = async {
                let Some(object) = store.store.get(&key).await? else { return Ok(None) };
                let version = object.version().clone();
                let bytes = object.bytes().await?;
                if !is_fenced(&bytes) {
                    return Ok(Some((Some(bytes), version)));
                }
                let (header, value) = Header::decode(&bytes)?;
                Ok((*header.lease != *store.lease).then_some((value, version)))
            };
            let permit = store.permit(Access::Read).await;
            permit.send(read_with_timeout(store.clock(), store.time_left()?, Box::pin(read))).await
        });
        read.await.map_err(|error| self.with_context(error, key))
    }
}
