//! The layer that writes the calls of a handle into the journal.

use std::{fmt, future::ready, sync::Arc};

use futures_util::{Stream, StreamExt, stream};
use leasehold_core::{
    BatchOptions, Body, BoxStream, ByteRange, Bytes, Capabilities, ChangeStream, DeleteOptions, Entry, Error,
    GetOptions, GetResult, Key, ListOptions, Metadata, Operation, Outcome, Precondition, ProcessRegistry,
    PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait, check_received,
};

use super::Journal;
use crate::Call;

pub(super) struct Recording {
    pub(super) inner: Arc<dyn StorageAdapter>,
    pub(super) journal: Journal,
    pub(super) client: u64,
}

impl Recording {
    /// Records a call that has returned `result`.
    fn end<T>(&self, start: u64, key: &Key, request: String, result: &Result<T>, show: fn(&T) -> String) {
        let response = result.as_ref().map_or_else(|error| self.journal.error_response(error), show);
        self.journal.end(Some(key), Call { client: self.client, request, response, start, end: None });
    }

    /// Lets the journal see the errors that occur while the caller reads the value.
    fn record_body(&self, result: GetResult) -> GetResult {
        let GetResult::Found(mut object) = result else { return result };
        if object.body.as_bytes().is_none() {
            let (journal, size, mut received) = (self.journal.clone(), object.body.size(), 0);
            let note = move |chunk: Option<Result<Bytes>>| {
                match &chunk {
                    Some(Ok(bytes)) => received += bytes.len() as u64,
                    Some(Err(error)) => drop(journal.note(error.clone())),
                    None => drop(check_received(size, received).map_err(|error| journal.note(error))),
                }
                ready(chunk)
            };
            let chunks = with_end(object.body.into_stream()).filter_map(note);
            object.body = Body::from_stream(chunks.boxed(), size);
        }
        GetResult::Found(object)
    }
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
    fn capabilities(&self) -> Capabilities {
        self.inner.capabilities()
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let start = self.journal.begin(None)?;
        let result = self.inner.head(key).await;
        let show = |head: &Option<Metadata>| head.as_ref().map_or("not found".to_owned(), found);
        self.end(start, key, format!("head {:?}", key.as_str()), &result, show);
        result
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let (start, request) = (self.journal.begin(None)?, get_request(key, &options));
        let result = self.inner.get(key, options).await;
        self.end(start, key, request, &result, get_response);
        result.map(|result| self.record_body(result))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let (start, request) = (self.journal.begin([key])?, write_request("put", key, &options.precondition));
        let result = self.inner.put(key, body, options).await;
        self.end(start, key, request, &result, written);
        result
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let (start, request) =
            (self.journal.begin(None)?, write_request("delete", key, &options.precondition()));
        let result = self.inner.delete(key, options).await;
        self.end(start, key, request, &result, |()| "deleted".to_owned());
        result
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let start = match self.journal.begin(None) {
            Ok(start) => start,
            Err(error) => return stream::iter([Err(error)]).boxed(),
        };
        let after = options.start_after.as_ref().map(|key| format!(" after {:?}", key.as_str()));
        let request = format!("list {:?}{}", options.prefix.as_str(), after.unwrap_or_default());
        let (journal, client, mut keys) = (self.journal.clone(), self.client, 0);
        let entries = with_end(self.inner.list(options));
        let record = move |entry: Option<Result<Entry>>| {
            let response = match &entry {
                Some(Ok(_)) => None,
                Some(Err(error)) => Some(journal.list_error_response(error)),
                None => Some(format!("{keys} keys")),
            };
            match response {
                None => keys += 1,
                Some(response) => {
                    journal.end(None, Call { client, request: request.clone(), response, start, end: None })
                }
            }
            ready(entry)
        };
        entries.filter_map(record).boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let start = self.journal.begin([key])?;
        let result = self.inner.increment(key, delta).await;
        // An increment has no precondition. It conflicts if it has lost too many races.
        if result.as_ref().is_err_and(Error::is_conflict) {
            self.journal.doubt("contention".to_owned());
        }
        self.end(start, key, format!("increment {:?} by {delta}", key.as_str()), &result, i64::to_string);
        result
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let puts = operations.iter().filter(|operation| matches!(operation, Operation::Put(..)));
        let start = match self.journal.begin(puts.map(Operation::key)) {
            Ok(start) => start,
            Err(error) => return operations.iter().map(|_| Err(error.clone())).collect(),
        };
        let requests: Vec<_> =
            operations.iter().map(|each| (each.key().clone(), batch_request(each))).collect();
        let results = self.inner.batch(operations, options).await;
        for ((key, request), result) in requests.into_iter().zip(&results) {
            self.end(start, &key, request, result, batch_response);
        }
        let record_body = |outcome| match outcome {
            Outcome::Got(result) => Outcome::Got(self.record_body(result)),
            outcome => outcome,
        };
        results.into_iter().map(|result| result.map(record_body)).collect()
    }

    fn accepts_conditions(&self) -> bool {
        self.inner.accepts_conditions()
    }

    async fn flush(&self) -> Result<()> {
        self.inner.flush().await.map_err(|error| self.journal.note(error))
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        self.inner.watch(scope).await.map_err(|error| self.journal.note(error))
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        self.inner.process_registry()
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

fn batch_request(operation: &Operation) -> String {
    let request = match operation {
        Operation::Get(key, options) => get_request(key, options),
        Operation::Put(key, _, options) => write_request("put", key, &options.precondition),
        Operation::Delete(key, options) => write_request("delete", key, &options.precondition()),
        other => format!("{other:?}"),
    };
    request + " in a batch"
}

fn found(metadata: &Metadata) -> String {
    format!("{} bytes, version {}", metadata.size, metadata.version)
}

fn written(version: &Version) -> String {
    format!("written, version {version}")
}

fn get_response(result: &GetResult) -> String {
    match result {
        GetResult::NotFound => "not found".to_owned(),
        GetResult::NotModified => "not modified".to_owned(),
        GetResult::Found(object) => found(&object.metadata),
    }
}

fn batch_response(outcome: &Outcome) -> String {
    match outcome {
        Outcome::Got(result) => get_response(result),
        Outcome::Put(version) => written(version),
        Outcome::Deleted => "deleted".to_owned(),
        other => format!("{other:?}"),
    }
}
