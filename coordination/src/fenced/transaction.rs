//! Fenced transactions: those of the store, with a layer that reads and writes fenced records.

use std::collections::{HashMap, HashSet};

use futures_util::FutureExt;
use leasehold_core::{
    BatchOptions, ByteRange, Bytes, Error, GetOptions, GetResult, Key, Metadata, Middleware, Object,
    Operation, Outcome, Precondition, Result, StorageAdapter, Transaction, all_or_none, async_trait,
};
use parking_lot::Mutex;

use super::{
    header::Header,
    store::{CurrentValue, FencedStore, MAX_ATTEMPTS, RecordVersion},
};
use crate::{request_limit::Access, task::detached};

impl FencedStore {
    /// Reads and writes several fenced keys in one step, and returns the result of `body`.
    ///
    /// It works like [`Store::transaction`](leasehold_core::Store::transaction). Each read seals
    /// its key, as [`get`](FencedStore::get) does. Nothing is written if a newer holder has used
    /// one of the keys.
    ///
    /// # Errors
    /// Those of [`Store::transaction`](leasehold_core::Store::transaction), and for each key those
    /// of [`get`](FencedStore::get).
    ///
    /// # Cancel safety
    /// If the future is dropped, all writes or none are applied. Keys may have been sealed.
    ///
    /// # Cost
    /// That of a plain transaction. The first read of a key under this fencing token costs one
    /// conditional put and one read more.
    ///
    /// # Examples
    /// ```
    /// # use leasehold_coordination::{Leases, Node};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// # let leases = Leases::connect(store.clone(), Node::new("node-1")?).await?;
    /// let lease = leases.acquire("billing").await?;
    /// let billing = lease.fenced(store.namespace("billing")?);
    /// billing.transaction(async |tx| {
    ///     let number: u64 = tx.get_json("next").await?.unwrap_or(1);
    ///     tx.put(format!("invoices/{number}"), "42 EUR")?;
    ///     tx.put_json("next", &(number + 1))
    /// }).await?;
    /// assert_eq!(billing.get("invoices/1").await?.unwrap(), "42 EUR");
    /// # Ok(()) }
    /// ```
    pub async fn transaction<T, E, F>(&self, body: impl FnMut(Transaction) -> F) -> Result<T, E>
    where
        E: From<Error>,
        F: Future<Output = Result<T, E>>,
    {
        self.time_left().map_err(|error| error.with_operation("transaction").with_store(&self.store))?;
        let records = Records { fenced: self.clone(), seen: Mutex::default() };
        self.store.clone().layer(records.into_layer()).transaction(body).await
    }

    /// Reads a record that carries this fencing token. Seals it first if necessary.
    async fn read_sealed(&self, key: &Key) -> Result<CurrentValue> {
        for _ in 0..MAX_ATTEMPTS {
            let current = self.read_current(key).await?;
            if self.is_sealed(current.base.as_ref()) {
                return Ok(current);
            }
            match self.commit(key, current.base, current.value.as_ref()).await {
                Err(error) if !error.is_lost_race() => return Err(error),
                _ => {}
            }
        }
        Err(self.too_many_conflicts(key))
    }
}

/// The layer that shows one call of `transaction` the values of fenced records.
///
/// It serves only the calls of a transaction: gets, and atomic batches of keys that were read.
struct Records {
    fenced: FencedStore,
    seen: Mutex<HashMap<Key, Seen>>,
}

/// The record of a key at its last read.
#[derive(Clone)]
struct Seen {
    base: Option<RecordVersion>,
    /// `false` for a tombstone, which the transaction takes for a missing key.
    has_value: bool,
}

#[async_trait]
impl Middleware for Records {
    const ATOMIC_BATCHES: bool = true;
    const CONDITIONS: bool = true;

    async fn get(&self, _: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        let CurrentValue { base, value } = match options.range {
            ByteRange::Full => self.fenced.read_sealed(key).await?,
            // Only a commit reads a range, of a key that it then writes with this token.
            _ => self.fenced.read_current(key).await?,
        };
        self.seen.lock().insert(key.clone(), Seen { base: base.clone(), has_value: value.is_some() });
        let Some((base, value)) = base.zip(value) else { return Ok(GetResult::NotFound) };
        let metadata = Metadata::new(base.version, value.len() as u64);
        let range = options.range.resolve(metadata.size)?;
        // The offsets fit, because the value is in memory.
        let part = value.slice(range.start as usize..range.end as usize);
        Ok(GetResult::Found(Object::new(metadata, range, part.into())))
    }

    async fn atomic_batch(&self, _: &dyn StorageAdapter, operations: Vec<Operation>) -> Vec<Result<Outcome>> {
        let count = operations.len();
        let is_read = |operation: &Operation| matches!(operation, Operation::Get(_, options) if options.condition().is_none());
        let only_reads = operations.iter().all(is_read);
        let results = match only_reads {
            true => self.validate(operations).await,
            false => self.commit(operations).await,
        };
        results.unwrap_or_else(|error| (0..count).map(|_| Err(error.clone())).collect())
    }
}

impl Records {
    /// Performs the gets with which a transaction without writes checks that nothing has changed.
    async fn validate(&self, gets: Vec<Operation>) -> Result<Vec<Result<Outcome>>> {
        let (mut stored, mut unchanged) = (Vec::new(), Vec::new());
        for get in gets {
            let Operation::Get(key, options) = get else { continue };
            let seen = self.seen(&key).await?;
            stored.push(Operation::Get(key, seen.compare(options)?));
            unchanged.push(if seen.has_value { GetResult::NotModified } else { GetResult::NotFound });
        }
        let results = self.send(Access::Read, stored).await?;
        let checked = results.into_iter().zip(unchanged).map(|(result, unchanged)| match result? {
            Outcome::Got(GetResult::NotModified) => Ok(Outcome::Got(unchanged)),
            _ => Err(Error::conflict("the record has changed since it was read")),
        });
        Ok(all_or_none(checked.collect()))
    }

    /// Performs the writes and conditions of a commit on the records of their keys.
    async fn commit(&self, operations: Vec<Operation>) -> Result<Vec<Result<Outcome>>> {
        let (mut stored, mut written, mut writes) = (Vec::new(), HashSet::new(), Vec::new());
        for operation in operations {
            let key = operation.key().clone();
            let seen = self.seen(&key).await?;
            let (value, expected) = match operation {
                Operation::Get(_, options) if self.fenced.is_sealed(seen.base.as_ref()) => {
                    stored.push(Operation::Get(key, seen.compare(options)?));
                    continue;
                }
                // Reads have sealed their keys, so this is the delete of a missing value.
                Operation::Get(..) => (None, Precondition::Absent),
                Operation::Put(_, body, options) => (Some(body.bytes().await?), options.precondition),
                Operation::Delete(_, options) => (None, options.precondition()),
                _ => return Err(Error::invalid_input("a fenced transaction cannot perform this operation")),
            };
            seen.check(&expected)?;
            let precondition = match (written.insert(key.clone()), &seen.base) {
                // An earlier write of the batch has the precondition, and changes the version.
                (false, _) => Precondition::None,
                (true, Some(base)) => Precondition::Matches(base.version.clone()),
                (true, None) => Precondition::Absent,
            };
            let record = self.encode(&key, &seen, value.as_ref())?;
            self.fenced.uncache(&key);
            writes.push(self.fenced.cells.other_write(self.fenced.path(&key)));
            stored.push(Operation::Put(key, record.into(), precondition.into()));
        }
        self.send(Access::Write, stored).await
    }

    async fn send(&self, access: Access, operations: Vec<Operation>) -> Result<Vec<Result<Outcome>>> {
        let fenced = self.fenced.clone();
        let batch = async move {
            let permit = fenced.permit(access).await;
            fenced.time_left()?;
            permit.send(fenced.store.adapter().batch(operations, BatchOptions::atomic()).map(Ok)).await
        };
        detached(Box::pin(batch)).await
    }

    async fn seen(&self, key: &Key) -> Result<Seen> {
        if let Some(seen) = self.seen.lock().get(key) {
            return Ok(seen.clone());
        }
        // A commit continues after reading a corrupt value, but a plain one must not be replaced.
        let CurrentValue { base, value } = self.fenced.read_current(key).await?;
        Ok(Seen { base, has_value: value.is_some() })
    }

    /// Returns the record that replaces `seen`, or a tombstone for `None`.
    fn encode(&self, key: &Key, seen: &Seen, value: Option<&Bytes>) -> Result<Bytes> {
        let fenced = &self.fenced;
        fenced.check_size(key, value)?;
        let history = fenced.history_after(seen.base.as_ref());
        Ok(Header { lease: (*fenced.lease).into(), token: fenced.token, history }.encode(value))
    }
}

impl Seen {
    /// Checks that this is the record whose value the transaction has used.
    fn check(&self, expected: &Precondition) -> Result<()> {
        expected.check(self.base.as_ref().filter(|_| self.has_value).map(|base| &base.version))
    }

    /// Converts the comparison of a value into that of its record.
    fn compare(&self, mut options: GetOptions) -> Result<GetOptions> {
        self.check(&options.if_none_match.take().map_or(Precondition::Absent, Precondition::Matches))?;
        options.if_none_match = self.base.as_ref().map(|base| base.version.clone());
        Ok(options)
    }
}
