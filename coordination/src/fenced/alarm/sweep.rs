//! Writes the hints that due cells lack, as after a restore or a release without the alarm.

use std::{collections::BTreeMap, future::ready};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{Entry, ErrorKind, Json, Key, Result, versioned};
use serde::{Deserialize, Serialize};

use super::{
    Alarm,
    hint::{self, Millis},
};
use crate::{
    call::with_timeouts,
    fenced::header::Header,
    request_limit::{Access, RequestLimit},
};

const FORMAT: u32 = 1;

/// The number of cells that one list of the hints is compared with.
const MAX_CELLS: usize = 100_000;

const MAX_CONCURRENT_REQUESTS: usize = 64;

/// The record of the last sweep that has ended.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct LastSweep {
    /// Its start on the clock of its node.
    started: Millis,
    /// Its start on the clock of the store, if that has one.
    store_time: Option<Millis>,
}

impl Alarm {
    /// Sweeps the cells that have changed since the last sweep, unless that is recent.
    pub(crate) async fn sweep_if_due(&self, limit: &RequestLimit) -> Result<()> {
        let (store, key, started) = (&self.records.0, self.key("sweep")?, self.now());
        let last = self.read(limit, store, &key).await?;
        let last =
            match last.map(|json| versioned::decode::<LastSweep>("the sweep of an alarm", &json, FORMAT)) {
                Some(Err(error)) if error.kind() == ErrorKind::Corrupt => None,
                last => last.transpose()?,
            };
        let period = hint::clamp(self.periods.sweep.as_millis());
        if last.as_ref().is_some_and(|last| last.started.abs_diff(started) < period) {
            return Ok(());
        }
        let marker = self.key("sweep-start")?;
        self.send(limit, Access::Write, || store.put(&marker, Json(started)).into_future()).await?;
        let marked = self.send(limit, Access::Read, || Box::pin(store.head(&marker))).await?;
        let store_time = marked.and_then(|metadata| metadata.modified).map(hint::millis);
        // The times are useless if the clock went back, or the server keeps those of first writes.
        let since = last.and_then(|last| last.store_time).filter(|since| store_time > Some(*since));
        // A put or the delete of a hint can have been in flight during the last sweep.
        let since = since.map(|since| since.saturating_sub(hint::clamp(self.periods.list.as_millis())));
        self.sweep(limit, since.unwrap_or(0)).await?;
        let record = versioned::encode(FORMAT, &LastSweep { started, store_time })?;
        self.send(limit, Access::Write, || store.put(&key, record.clone()).into_future()).await.map(drop)
    }

    /// Sweeps the cells that have changed at the store's time `since`, or later.
    pub(crate) async fn sweep(&self, limit: &RequestLimit, since: Millis) -> Result<()> {
        let is_changed = |entry: &Entry| {
            let is_recent = entry.metadata.modified.is_none_or(|time| hint::millis(time) >= since);
            ready(is_recent && !entry.key.is_internal())
        };
        let mut last = None;
        loop {
            // A list that skips the hints by itself could time out meanwhile.
            let list = last.iter().fold(self.cells.list("").all(), |list, key: &Key| list.start_after(key));
            let names = with_timeouts(&self.cells, list.stream()).try_filter(is_changed).map_ok(|it| it.key);
            let names: Vec<Key> = names.take(MAX_CELLS).try_collect().await?;
            last = names.last().filter(|_| names.len() == MAX_CELLS).cloned();
            self.sweep_cells(limit, names).await?;
            if last.is_none() {
                return Ok(());
            }
        }
    }

    async fn sweep_cells(&self, limit: &RequestLimit, names: Vec<Key>) -> Result<()> {
        let reads = stream::iter(names).map(|name| self.read_due(limit, name));
        let due = reads.buffer_unordered(MAX_CONCURRENT_REQUESTS).try_filter_map(|due| ready(Ok(due)));
        let mut due: BTreeMap<_, _> =
            due.map_ok(|(name, time)| ((hint::hash(&name), name), time)).try_collect().await?;
        let Some(end) = due.values().max() else { return Ok(()) };
        let mut earliest = BTreeMap::from_iter(due.keys().map(|(hash, _)| (*hash, Millis::MAX)));
        let mut hints = self.hints(*end);
        while let Some(hint) = hints.try_next().await? {
            earliest.entry(hint.hash).and_modify(|time| *time = hint.time.min(*time));
        }
        due.retain(|(hash, _), time| earliest[hash] > *time);
        let add = |((_, name), time): ((u64, Key), Millis)| async move {
            self.add_hint(limit, &name, time, false).await.map(drop)
        };
        stream::iter(due).map(Ok).try_for_each_concurrent(MAX_CONCURRENT_REQUESTS, add).await
    }

    /// Returns the due time of a stored cell. A damaged one is due, so that its alarm reports it.
    async fn read_due(&self, limit: &RequestLimit, name: Key) -> Result<Option<(Key, Millis)>> {
        let due = match self.read(limit, &self.cells, &name).await {
            Ok(None) => Ok(None),
            Ok(Some(record)) => Header::decode(&record).and_then(|(_, json)| self.due(json.as_ref(), None)),
            Err(error) if error.kind() == ErrorKind::Corrupt => Err(error),
            Err(error) => return Err(error),
        };
        Ok(due.unwrap_or(Some(0)).map(|time| (name, time)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sweep_format_matches_the_sample() {
        let (sweep, sample) =
            (LastSweep { started: 7, store_time: Some(8) }, r#"{"format":1,"started":7,"store_time":8}"#);
        assert_eq!(versioned::encode(FORMAT, &sweep).unwrap(), sample);
        assert_eq!(versioned::decode::<LastSweep>("", sample.as_bytes(), FORMAT).unwrap(), sweep);
    }
}
