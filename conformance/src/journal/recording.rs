//! The layer that writes the calls of a handle into the journal.

use std::{fmt, future::ready, sync::Arc};

use futures_util::{Stream, StreamExt, stream};
use leasehold_core::{
    BatchOptions, Body, BoxStream, ByteRange, Bytes, ChangeStream, DeleteOptions, Entry, Error, ErrorKind,
    GetOptions, GetResult, Key, ListOptions, Metadata, Operation, Outcome, Precondition, PutOptions, Result,
    StorageAdapter, Version, WatchScope, async_trait, check_received, forward_calls,
};

use super::{
    Journal,
    log::{Effect, Request},
};
use crate::{Call, Measure};

/// The number of request IDs that each operation of a batch keeps. They belong to the whole batch.
const MAX_BATCH_IDS: usize = 8;

pub(super) struct Recording {
    pub(super) inner: Arc<dyn StorageAdapter>,
    pub(super) journal: Journal,
    pub(super) client: u64,
}

/// The effect of a call that succeeded, and its response as text.
type Response = (Effect, String);

impl Recording {
    fn begin(&self, key: &Key, request: Request, text: String) -> Result<u64> {
        self.journal.begin(key.as_str(), Some(key), request, Call::new(self.client, text))
    }

    /// Records a call that has returned `result`.
    fn end<T>(&self, id: u64, result: &Result<T>, ids: Vec<String>, show: impl FnOnce(&T) -> Response) {
        let (effect, response) = match result {
            Ok(value) => show(value),
            Err(error) if error.is_indeterminate() => (Effect::Unknown, self.journal.error_response(error)),
            Err(error) if error.kind() == ErrorKind::Corrupt => {
                (Effect::Damaged(None), self.journal.error_response(error))
            }
            Err(error) => (Effect::Nothing, self.journal.error_response(error)),
        };
        self.journal.end(id, effect, response, ids);
    }

    /// Lets the journal see wrong bytes, and the errors that occur while the caller reads the
    /// value.
    fn record_body(&self, id: u64, key: &Key, result: GetResult) -> GetResult {
        let GetResult::Found(mut object) = result else { return result };
        let journal = self.journal.clone();
        let is_whole = object.range == (0..object.metadata.size);
        let written = journal.0.lock().log.written(key, object.version()).filter(|_| is_whole);
        if let Some(bytes) = object.body.as_bytes() {
            if let Some((put, _)) = written.filter(|(_, value)| value != bytes) {
                journal.0.lock().log.set_damaged(id, Some(put));
            }
            return GetResult::Found(object);
        }
        let (size, mut received) = (object.body.size(), 0);
        let note = move |chunk: Option<Result<Bytes>>| {
            match &chunk {
                Some(Ok(bytes)) => {
                    if let Some((put, value)) = &written
                        && value.get(received..received + bytes.len()) != Some(&bytes[..])
                    {
                        journal.0.lock().log.set_damaged(id, Some(*put));
                    }
                    received += bytes.len();
                }
                Some(Err(error)) if error.kind() == ErrorKind::Corrupt => {
                    journal.0.lock().log.set_damaged(id, None)
                }
                Some(Err(error)) => drop(journal.note(error.clone())),
                None => drop(check_received(size, received as u64).map_err(|error| journal.note(error))),
            }
            ready(chunk)
        };
        let chunks = with_end(object.body.into_stream()).filter_map(note);
        object.body = Body::from_stream(chunks.boxed(), size);
        GetResult::Found(object)
    }
}

/// Awaits `call`, and also returns the IDs that the server gave to its requests.
async fn with_ids<T: Send>(journal: &Journal, call: impl Future<Output = T> + Send) -> (T, Vec<String>) {
    let source = journal.0.lock().request_ids;
    let Some(source) = source else { return (call.await, Vec::new()) };
    let mut result = None;
    let ids = source(Box::pin(async { result = Some(call.await) })).await;
    (result.expect("the source of request IDs runs the call"), ids)
}

impl fmt::Debug for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.inner, f)
    }
}

impl fmt::Display for Recording {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for Recording {
    forward_calls!([capabilities, accepts_conditions, process_registry, backend_of] to self.inner);

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let id = self.begin(key, Request::Read, format!("head {:?}", key.as_str()))?;
        let (result, ids) = with_ids(&self.journal, self.inner.head(key)).await;
        self.end(id, &result, ids, |head| found(head.as_ref()));
        result
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let id = self.begin(key, Request::Read, get_request(key, &options))?;
        let known = options.if_none_match.clone();
        let (result, ids) = with_ids(&self.journal, self.inner.get(key, options)).await;
        self.end(id, &result, ids, |result| match (result, get_response(result)) {
            // The store claims that the key still has this version.
            (GetResult::NotModified, (_, text)) if known.is_some() => (Effect::Found(known), text),
            (_, response) => response,
        });
        result.map(|result| self.record_body(id, key, result))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let request = Request::Put(options.precondition.clone(), body.as_bytes().cloned());
        let id = self.begin(key, request, write_request("put", key, &options.precondition))?;
        let (result, ids) = with_ids(&self.journal, self.inner.put(key, body, options)).await;
        self.end(id, &result, ids, written);
        result
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let id = self.begin(key, Request::Delete, write_request("delete", key, &options.precondition()))?;
        let (result, ids) = with_ids(&self.journal, self.inner.delete(key, options)).await;
        self.end(id, &result, ids, |()| deleted());
        result
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let after = options.start_after.as_ref().map(|key| format!(" after {:?}", key.as_str()));
        let prefix = options.prefix.as_str();
        let call = Call::new(self.client, format!("list {prefix:?}{}", after.unwrap_or_default()));
        let id = match self.journal.begin(prefix, None, Request::List, call) {
            Ok(id) => id,
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        let entries = self.inner.list(options);
        let list = RecordedList { journal: self.journal.clone(), id, entries, keys: 0, ids: Vec::new() };
        stream::unfold(list, RecordedList::next).fuse().boxed()
    }

    leasehold_core::forward_calls!([list_level] to self.inner);

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let id = self.begin(key, Request::Increment, format!("increment {:?} by {delta}", key.as_str()))?;
        let (result, ids) = with_ids(&self.journal, self.inner.increment(key, delta)).await;
        // An increment has no precondition. It conflicts if it has lost too many races.
        if result.as_ref().is_err_and(Error::is_conflict) {
            self.journal.doubt("contention".to_owned());
        }
        self.end(id, &result, ids, |sum| (Effect::Applied(None), sum.to_string()));
        result
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let begin = |operation: &Operation| {
            let (request, text) = batch_request(operation);
            Ok((self.begin(operation.key(), request, text + " in a batch")?, operation.key().clone()))
        };
        let calls = match operations.iter().map(begin).collect::<Result<Vec<_>>>() {
            Ok(calls) => calls,
            Err(error) => return operations.iter().map(|_| Err(error.clone())).collect(),
        };
        let (results, mut ids) = with_ids(&self.journal, self.inner.batch(operations, options)).await;
        ids.truncate(MAX_BATCH_IDS);
        let mut calls = calls.into_iter();
        let record = |result: Result<Outcome>| {
            let Some((id, key)) = calls.next() else { return result };
            self.end(id, &result, ids.clone(), batch_response);
            result.map(|outcome| match outcome {
                Outcome::Got(result) => Outcome::Got(self.record_body(id, &key, result)),
                outcome => outcome,
            })
        };
        results.into_iter().map(record).collect()
    }

    async fn flush(&self) -> Result<()> {
        self.inner.flush().await.map_err(|error| self.journal.note(error))
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        self.inner.watch(scope).await.map_err(|error| self.journal.note(error))
    }
}

/// A list in progress.
struct RecordedList {
    journal: Journal,
    id: u64,
    entries: BoxStream<'static, Result<Entry>>,
    keys: usize,
    ids: Vec<String>,
}

impl RecordedList {
    async fn next(mut self) -> Option<(Result<Entry>, Self)> {
        let (entry, ids) = with_ids(&self.journal, self.entries.next()).await;
        self.ids.extend(ids);
        let response = match &entry {
            Some(Ok(_)) => {
                self.keys += 1;
                return entry.map(|entry| (entry, self));
            }
            Some(Err(error)) => self.journal.list_error_response(error),
            None => {
                self.journal.count(Measure::Lists, 1);
                format!("{} keys", self.keys)
            }
        };
        self.journal.end(self.id, Effect::Nothing, response, self.ids.clone());
        entry.map(|entry| (entry, self))
    }
}

/// Returns the items of a stream, and then `None` for its end.
fn with_end<T>(items: impl Stream<Item = T>) -> impl Stream<Item = Option<T>> {
    items.map(Some).chain(stream::iter([None]))
}

fn get_request(key: &Key, options: &GetOptions) -> String {
    let range = match options.range {
        ByteRange::Full => String::new(),
        range => format!(" range {range:?}"),
    };
    let unless = options.if_none_match.as_ref().map(|version| format!(" unless version {version}"));
    format!("get {:?}{range}{}", key.as_str(), unless.unwrap_or_default())
}

fn write_request(operation: &str, key: &Key, precondition: &Precondition) -> String {
    let key = key.as_str();
    match precondition {
        Precondition::None => format!("{operation} {key:?}"),
        Precondition::Absent => format!("{operation} {key:?} if absent"),
        Precondition::Matches(version) => format!("{operation} {key:?} if version {version}"),
    }
}

fn batch_request(operation: &Operation) -> (Request, String) {
    match operation {
        Operation::Get(key, options) => (Request::Read, get_request(key, options)),
        Operation::Put(key, body, options) => (
            Request::Put(options.precondition.clone(), body.as_bytes().cloned()),
            write_request("put", key, &options.precondition),
        ),
        Operation::Delete(key, options) => {
            (Request::Delete, write_request("delete", key, &options.precondition()))
        }
        other => (Request::Read, format!("{other:?}")),
    }
}

fn found(metadata: Option<&Metadata>) -> Response {
    let text = metadata.map(|metadata| format!("{} bytes, version {}", metadata.size, metadata.version));
    let version = metadata.map(|metadata| metadata.version.clone());
    (Effect::Found(version), text.unwrap_or_else(|| "not found".to_owned()))
}

fn written(version: &Version) -> Response {
    (Effect::Applied(Some(version.clone())), format!("written, version {version}"))
}

fn deleted() -> Response {
    (Effect::Applied(None), "deleted".to_owned())
}

fn get_response(result: &GetResult) -> Response {
    match result {
        GetResult::NotFound => found(None),
        GetResult::NotModified => (Effect::Nothing, "not modified".to_owned()),
        GetResult::Found(object) => found(Some(&object.metadata)),
    }
}

fn batch_response(outcome: &Outcome) -> Response {
    match outcome {
        Outcome::Got(result) => get_response(result),
        Outcome::Put(version) => written(version),
        Outcome::Deleted => deleted(),
        other => (Effect::Unknown, format!("{other:?}")),
    }
}
