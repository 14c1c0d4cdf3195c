//! The task of a cell: loads the value, and stores each group of updates with one put.

use std::{
    any::Any,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::FutureExt;
use leasehold_core::{Bytes, Error, ErrorKind, Key, Result, StorageAdapter};
use serde::de::DeserializeOwned;
use tokio::{sync::oneshot, task::yield_now};

use super::{
    draft::{Draft, Parsed, parse},
    lru::Id,
    table::{CellCache, MAX_WAITING_CALLS, Record},
};
use crate::{
    fenced::store::{CurrentValue, FencedStore, MAX_ATTEMPTS, RecordVersion},
    task::{Task, panicked},
};

/// The bytes of JSON after which a group lets other tasks run.
const YIELD_AFTER_BYTES: usize = 256 << 10;

/// The number of times that a group lets other tasks run before it starts, while calls arrive.
const MAX_YIELDS: usize = 16;

/// The result of a call, of the type that its caller expects.
type Output = Box<dyn Any + Send>;

/// An update or a delete. It returns `Corrupt` only if the draft cannot be parsed.
pub(super) type Function = Box<dyn FnMut(&mut Draft<'_>) -> Result<Output> + Send>;

/// A call that waits for the task of its cell.
pub(super) struct Call {
    address: Arc<Address>,
    /// `None` for a read, whose output is the record.
    function: Option<Function>,
    reply: oneshot::Sender<Result<Output>>,
}

impl Call {
    pub(super) fn is_cancelled(&self) -> bool {
        self.reply.is_closed()
    }

    pub(super) fn can_share_put_with(&self, other: &Self) -> bool {
        let (own, other) = (&self.address, &other.address);
        own.adapter().ptr_eq(&other.adapter()) && own.checks_expiry() == other.checks_expiry()
    }
}

/// A cell without its type.
pub(super) struct Address {
    pub(super) store: FencedStore,
    pub(super) key: Key,
    pub(super) id: Id,
}

impl Address {
    /// Returns the entry of the cell, if it may be used.
    pub(super) fn cached(&self) -> Option<(Arc<Record>, Option<Parsed>)> {
        let is_fresh = |read_at| self.now().saturating_sub(read_at) < self.store.cells.ttl.get();
        self.cache().get(&self.id).filter(|(record, _)| {
            self.checks_expiry()
                && record.adapter.ptr_eq(&self.adapter())
                && record.read_at.is_none_or(is_fresh)
        })
    }

    /// Parses the value of `record` for a read, and keeps the result for the next one.
    pub(super) fn parse<T>(&self, record: &Arc<Record>) -> Result<Arc<T>>
    where
        T: DeserializeOwned + Default + Send + Sync + 'static,
    {
        let value = parse(record.json.as_ref()).map(Arc::<T>::new).map_err(|error| {
            self.cache().remove(&self.id);
            self.store.with_context(error, &self.key)
        })?;
        self.cache().set_parsed(&self.id, record, value.clone());
        Ok(value)
    }

    pub(super) fn check_ownership(&self) -> Result<()> {
        self.store.time_left().map(drop).map_err(|error| self.store.with_context(error, &self.key))
    }

    /// Passes a call to the task of the cell, and waits for its output.
    pub(super) async fn call<R: 'static>(self: &Arc<Self>, function: Option<Function>) -> Result<R> {
        let (reply, output) = oneshot::channel();
        let call = Call { address: self.clone(), function, reply };
        let output = match self.cache().push(&self.id, call, || Task::new(self.clone().run().boxed())) {
            Some(task) => task.wait_for(output).await,
            None => Err(Error::new(
                ErrorKind::Throttled,
                format!("{MAX_WAITING_CALLS} calls wait for the cell, and this one did nothing; retry later"),
            )),
        };
        let output = output.map_err(|error| self.store.with_context(error, &self.key))?;
        Ok(*output.downcast().expect("a call receives its own output"))
    }

    /// Serves the queue until it is empty.
    async fn run(self: Arc<Self>) {
        // Without a runtime, no caller polls this task after the last reply. So it ends with that.
        while self.cache().continues(&self.id) {
            self.let_callers_arrive().await;
            let mut calls = self.cache().next_group(&self.id);
            let address = calls[0].address.clone();
            let group = address.store.in_turn(&address.key, Box::pin(address.serve(&mut calls)));
            let served = AssertUnwindSafe(group).catch_unwind().await;
            let outputs =
                served.unwrap_or_else(|_| Err(panicked().indeterminate())).unwrap_or_else(|error| {
                    self.cache().remove(&self.id);
                    calls.iter().map(|_| Err(error.clone())).collect()
                });
            for (call, output) in calls.into_iter().zip(outputs) {
                drop(call.reply.send(output));
            }
        }
    }

    /// Lets the tasks that are ready run, so that the callers of the last put can join the next
    /// one.
    async fn let_callers_arrive(&self) {
        let mut waiting = self.cache().waiting(&self.id);
        for _ in 0..MAX_YIELDS {
            yield_now().await;
            if std::mem::replace(&mut waiting, self.cache().waiting(&self.id)) == waiting {
                return;
            }
        }
    }

    /// Performs the calls, and returns the outputs of those that remain in `calls`.
    async fn serve(&self, calls: &mut Vec<Call>) -> Result<Vec<Result<Output>>> {
        for _ in 0..MAX_ATTEMPTS {
            let record = match self.cached() {
                Some((record, _)) => record,
                None => self.load().await?,
            };
            for read in calls.extract_if(.., |call| call.function.is_none() && self.checks_expiry()) {
                drop(read.reply.send(Ok(Box::new(record.clone()))));
            }
            calls.retain(|call| !call.is_cancelled());
            let mut draft =
                Draft { store: &self.store, key: &self.key, json: record.json.clone(), parsed: None };
            let (outputs, is_damaged) = apply(calls, &record, &mut draft).await;
            let has_updates = calls.iter().any(|call| call.function.is_some());
            // A result that depends on the value holds only if no earlier write can still arrive.
            let must_seal = match has_updates {
                true => record.read_at.is_some() && !is_damaged,
                false => !calls.is_empty() && !self.store.is_sealed(record.base.as_ref()),
            };
            if must_seal || draft.json != record.json {
                match self.put(&record, draft).await {
                    Err(error) if error.is_lost_race() => continue,
                    result => result?,
                }
            } else {
                self.check_ownership()?;
                if is_damaged {
                    self.cache().remove(&self.id);
                }
            }
            return Ok(outputs);
        }
        Err(self.store.too_many_conflicts(&self.key))
    }

    async fn load(&self) -> Result<Arc<Record>> {
        self.cache().start_request(&self.id);
        let read_at = Some(self.now());
        let CurrentValue { base, value } = self.store.read_uncached(&self.key).await?;
        self.check_ownership()?;
        Ok(self.keep(base, value, read_at))
    }

    async fn put(&self, record: &Record, draft: Draft<'_>) -> Result<()> {
        let (store, base) = (&self.store, record.base.as_ref());
        store.uncache(&self.key);
        self.cache().start_request(&self.id);
        let version = base.map(|base| &base.version);
        let written = store.send(&self.key, version, store.history_after(base), draft.json.as_ref()).await;
        if !matches!(written, Ok(Some(_))) {
            self.cache().remove(&self.id);
        }
        let written = written?;
        // The next owner may have read the former value, and would return it after our success.
        self.check_ownership().map_err(Error::indeterminate)?;
        if written.is_some() {
            let record = self.keep(written, draft.json, None);
            draft.parsed.into_iter().for_each(|parsed| self.cache().set_parsed(&self.id, &record, parsed));
        }
        Ok(())
    }

    /// Makes a record the entry of the cell.
    fn keep(
        &self,
        base: Option<RecordVersion>,
        json: Option<Bytes>,
        read_at: Option<Duration>,
    ) -> Arc<Record> {
        // The original can be a part of a much larger buffer.
        let json = json.map(|json| Bytes::copy_from_slice(&json));
        let record = Arc::new(Record { adapter: self.adapter(), base, json, read_at });
        self.cache().insert(&self.id, record.clone());
        record
    }

    /// Returns `false` if only the store can reject a call. Each call then reads and seals the key.
    fn checks_expiry(&self) -> bool {
        self.store.validity.is_some()
    }

    fn adapter(&self) -> Weak<dyn StorageAdapter> {
        Arc::downgrade(self.store.store.base_and_prefix().0)
    }

    fn cache(&self) -> &CellCache {
        self.store.cells.cache()
    }

    fn now(&self) -> Duration {
        self.store.store.environment().clock.boottime()
    }
}

/// Runs the functions of the calls. Returns the outputs, and whether none could parse the value.
async fn apply(
    calls: &mut [Call],
    record: &Arc<Record>,
    draft: &mut Draft<'_>,
) -> (Vec<Result<Output>>, bool) {
    let (mut outputs, mut bytes) = (Vec::<Result<Output>>::new(), 0);
    for call in calls {
        if bytes > YIELD_AFTER_BYTES {
            bytes = 0;
            yield_now().await;
        }
        outputs.push(match &mut call.function {
            Some(function) => {
                catch_unwind(AssertUnwindSafe(|| function(draft))).unwrap_or_else(|_| Err(panicked()))
            }
            None => Ok(Box::new(record.clone())),
        });
        bytes += draft.json.as_ref().map_or(0, Bytes::len);
    }
    let is_corrupt =
        |output: &Result<_>| output.as_ref().is_err_and(|error| error.kind() == ErrorKind::Corrupt);
    let is_damaged = !outputs.is_empty() && outputs.iter().all(is_corrupt);
    (outputs, is_damaged)
}
