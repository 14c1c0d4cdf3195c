//! Alarms: the due times of the cells of one namespace, and the hints by which an owner finds them.
//!
//! `hint` has the stored format, `schedule` the hints in memory, and `sweep` finds the cells
//! without a hint. Decision 41 in `docs/internals/decisions` explains why no due cell is missed.

mod hint;
mod schedule;
mod sweep;

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use futures_util::{
    StreamExt, TryStreamExt,
    future::{BoxFuture, ready},
    stream::BoxStream,
};
pub(crate) use hint::{Hint, Millis, Target};
use leasehold_core::{Bytes, Error, Key, Result, Store};
use parking_lot::Mutex;
pub(crate) use schedule::{Job, Outcome, Schedule};
use serde::de::DeserializeOwned;
use tokio::sync::Notify;

use super::cell::{Parsed, parse};
use crate::{
    call::{CALL_WITHIN, listed, read_with_timeout, retry_transient},
    request_limit::{Access, RequestLimit},
    task::panicked,
};

/// The times of all alarms of a router. Only the simulation has shorter ones.
#[derive(Clone, Copy)]
pub(crate) struct Periods {
    /// The time ahead whose hints are in memory.
    pub(crate) horizon: Duration,
    /// The time between two lists of the hints.
    pub(crate) list: Duration,
    pub(crate) sweep: Duration,
}

impl Default for Periods {
    fn default() -> Self {
        let minute = Duration::from_secs(60);
        Self { horizon: 60 * minute, list: 10 * minute, sweep: 24 * 60 * minute }
    }
}

/// Returns the due time of a value. It receives the result of parsing the JSON, if that is known.
pub(crate) type Due = Box<dyn Fn(&Bytes, Option<&Parsed>) -> Result<Option<SystemTime>> + Send + Sync>;

/// Returns the [`Due`] of a function of the program.
pub(crate) fn due_of<T: DeserializeOwned + Default + 'static>(
    due: impl Fn(&T) -> Option<SystemTime> + Send + Sync + 'static,
) -> Due {
    Box::new(move |json, parsed| match parsed.and_then(|parsed| parsed.downcast_ref()) {
        Some(value) => Ok(due(value)),
        None => Ok(due(&parse(Some(json))?)),
    })
}

/// One alarm of a router.
pub(crate) struct Alarm {
    /// The namespace of the cells.
    pub(super) cells: Store,
    /// The store of the router, and the folder of the alarm's records in it.
    records: (Store, String),
    due: Due,
    pub(crate) periods: Periods,
    pub(crate) schedule: Mutex<Schedule>,
    /// Notified when the schedule may have a job that can start.
    pub(crate) changed: Notify,
    /// Notified when the store may have hints that the schedule lacks.
    pub(crate) outdated: Notify,
}

impl Alarm {
    /// Creates the alarm of the cells in `namespace`, which is empty for those of `store` itself.
    pub(crate) fn new(store: &Store, namespace: &str, due: Due, periods: Periods) -> Result<Self> {
        let store = store.latest();
        let cells = if namespace.is_empty() { store.clone() } else { store.namespace(namespace)? };
        let folder = format!("_cluster/alarms/@{}/", namespace.replace('%', "%25").replace('/', "%2F"));
        let (schedule, changed, outdated) = Default::default();
        Ok(Self { cells, records: (store, folder), due, periods, schedule, changed, outdated })
    }

    /// Returns the due time of a cell, rounded up.
    pub(super) fn due(&self, json: Option<&Bytes>, parsed: Option<&Parsed>) -> Result<Option<Millis>> {
        let Some(json) = json else { return Ok(None) };
        let due = catch_unwind(AssertUnwindSafe(|| (self.due)(json, parsed))).map_err(|_| panicked())??;
        let since_epoch = |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default();
        Ok(due.map(|time| hint::clamp(since_epoch(time).as_nanos().div_ceil(1_000_000))))
    }

    /// Returns the time on the wall clock.
    pub(crate) fn now(&self) -> Millis {
        hint::millis(self.cells.environment().clock.wall())
    }

    /// Returns the time of the last hint that belongs into the schedule.
    pub(crate) fn horizon(&self) -> Millis {
        self.now() + hint::clamp(self.periods.horizon.as_millis())
    }

    /// Stores a new hint of `cell`, and schedules it. No error leaves the cell in doubt.
    pub(super) async fn add_hint(
        &self,
        limit: &RequestLimit,
        cell: &Key,
        time: Millis,
        is_last: bool,
    ) -> Result<Hint> {
        let hint = Hint::new(cell, time, self.cells.environment().random.next_u64());
        let (key, target) = (self.hint_key(hint)?, Target { cell: cell.clone(), is_last });
        let json = target.encode()?;
        let put = || self.records.0.put(&key, json.clone()).into_future();
        self.send(limit, Access::Write, put).await?;
        if time <= self.horizon() {
            self.schedule.lock().add(hint, Some(target));
            self.changed.notify_one();
        }
        Ok(hint)
    }

    /// Returns the cell of a hint, or `None` if the hint was deleted.
    pub(crate) async fn read_hint(&self, limit: &RequestLimit, hint: Hint) -> Result<Option<Target>> {
        let key = self.hint_key(hint)?;
        let target = self.read(limit, &self.records.0, &key).await?.map(|json| Target::decode(&json));
        target.transpose().map_err(|error| error.with_context("get", &key).with_store(&self.records.0))
    }

    pub(super) async fn delete_hint(&self, limit: &RequestLimit, hint: Hint) -> Result<()> {
        let key = self.hint_key(hint)?;
        self.send(limit, Access::Write, || self.records.0.delete(&key).into_future()).await
    }

    /// Lists the hints up to the time `end`, the earliest first.
    pub(crate) fn hints(&self, end: Millis) -> BoxStream<'static, Result<Hint>> {
        let prefix = format!("{}hints/", self.records.1);
        let hints = listed(&self.records.0, &prefix)
            .try_filter_map(move |entry| ready(Ok(Hint::parse(&entry.key[prefix.len()..]))));
        hints.try_take_while(move |hint| ready(Ok(hint.time <= end))).boxed()
    }

    fn hint_key(&self, hint: Hint) -> Result<Key> {
        self.key(&format!("hints/{hint}"))
    }

    fn key(&self, name: &str) -> Result<Key> {
        Key::new(format!("{}{name}", self.records.1))
    }

    async fn read(&self, limit: &RequestLimit, store: &Store, key: &Key) -> Result<Option<Bytes>> {
        let read = || -> BoxFuture<'_, _> {
            Box::pin(async {
                let Some(object) = store.get(key).await? else { return Ok(None) };
                object.bytes().await.map(Some)
            })
        };
        self.send(limit, Access::Read, read).await
    }

    /// Sends a request that can be repeated, and whose outcome changes no cell.
    async fn send<'a, T>(
        &self,
        limit: &RequestLimit,
        access: Access,
        request: impl Fn() -> BoxFuture<'a, Result<T>>,
    ) -> Result<T> {
        let environment = self.cells.environment();
        let attempt = || async {
            let permit = limit.acquire(access, &self.cells).await;
            permit.send(read_with_timeout(&*environment.clock, CALL_WITHIN, request())).await
        };
        retry_transient(environment, attempt).await.map_err(|error| match error.is_indeterminate() {
            true => Error::new(error.kind(), "the hint of an alarm was not written; retry later")
                .with_source(error),
            false => error,
        })
    }
}
