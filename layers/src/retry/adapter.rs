//! The adapter that retries calls.

use std::{collections::HashMap, fmt, future::Future, sync::Arc};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{
    BatchOptions, Body, BoxStream, Bytes, ChangeStream, DeleteOptions, Entry, Error, GetOptions, GetResult,
    Key, ListItem, ListOptions, Metadata, Operation, Outcome, Precondition, PutOptions, Result,
    StorageAdapter, Version, WatchScope, async_trait, forward_calls,
};

use super::{Resend, Retry};

#[derive(Clone, Debug)]
pub(super) struct RetryAdapter {
    pub(super) retry: Retry,
    pub(super) inner: Arc<dyn StorageAdapter>,
}

impl fmt::Display for RetryAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

/// Returns when a write with this condition can be sent again.
fn resend_policy(precondition: &Precondition) -> Resend {
    if *precondition == Precondition::None { Resend::Always } else { Resend::IfNotApplied }
}

/// Marks an error as indeterminate if the outcome of an earlier attempt was unknown.
fn indeterminate_if(was_indeterminate: bool, error: Error) -> Error {
    if was_indeterminate { error.indeterminate() } else { error }
}

impl RetryAdapter {
    pub(super) async fn call<T, F: Future<Output = Result<T>>>(
        &self,
        resend: Resend,
        call: impl Fn() -> F,
    ) -> Result<T> {
        let (mut attempt, mut indeterminate) = (1, false);
        loop {
            match call().await {
                Ok(done) => {
                    self.retry.budget.deposit();
                    return Ok(done);
                }
                Err(error) => {
                    indeterminate |= error.is_indeterminate();
                    if !self.retry.wait_for_retry(attempt, &error, resend).await {
                        return Err(indeterminate_if(indeterminate, error));
                    }
                }
            }
            attempt += 1;
        }
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for RetryAdapter {
    forward_calls!([capabilities, accepts_conditions, process_registry, backend_of] to self.inner);

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.call(Resend::Always, || self.inner.head(key)).await
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.call(Resend::Always, || self.inner.get(key, options.clone())).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        match body.try_into_bytes() {
            Ok(bytes) => {
                let put = || self.inner.put(key, Body::from_bytes(bytes.clone()), options.clone());
                self.call(resend_policy(&options.precondition), put).await
            }
            Err(stream) => self.inner.put(key, stream, options).await,
        }
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let resend = resend_policy(&options.precondition());
        self.call(resend, || self.inner.delete(key, options.clone())).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let entries = self.inner.list(options.clone());
        let open: OpenList<Entry> = |inner, options| Some(inner.list(options));
        RetryingList::stream(self, entries, options, open, |entry| Ok(entry.key.clone()))
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        let items = self.inner.list_level(options.clone())?;
        let open: OpenList<ListItem> = |inner, options| inner.list_level(options);
        Some(RetryingList::stream(self, items, options, open, |item| Key::from_stored(item.name())))
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.call(Resend::IfNotApplied, || self.inner.increment(key, delta)).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let (mut retries, operations) = prepare_retries(operations, options);
        let mut results = self.inner.batch(operations, options).await;
        let mut attempt = 1;
        loop {
            let mut failed = Vec::new();
            for (index, retry) in retries.iter_mut().enumerate() {
                match &results[index] {
                    Ok(_) => self.retry.budget.deposit(),
                    Err(error) => {
                        retry.indeterminate |= error.is_indeterminate();
                        if retry.resend.allows(error) {
                            failed.push(index);
                        }
                    }
                }
                if results[index].is_ok() {
                    retry.resend = Resend::Never;
                }
            }
            let first = failed.first().and_then(|index| results[*index].as_ref().err());
            // All entries are retried together, so they share one wait and one token.
            let should_retry = match first {
                Some(error) => self.retry.wait_for_retry(attempt, error, Resend::Always).await,
                None => false,
            };
            if !should_retry {
                break;
            }
            let operations = failed.iter().filter_map(|index| retries[*index].to_operation()).collect();
            let repeated = self.inner.batch(operations, BatchOptions::default()).await;
            for (index, result) in failed.into_iter().zip(repeated) {
                results[index] = result;
            }
            attempt += 1;
        }
        let finish = |(result, retry): (Result<Outcome>, EntryRetry)| {
            result.map_err(|error| indeterminate_if(retry.indeterminate, error))
        };
        results.into_iter().zip(retries).map(finish).collect()
    }

    async fn flush(&self) -> Result<()> {
        self.call(Resend::Always, || self.inner.flush()).await
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        self.call(Resend::Always, || self.inner.watch(scope)).await
    }
}

/// The state needed to retry a batch entry.
struct EntryRetry {
    resend: Resend,
    entry: Option<ResendableOperation>,
    indeterminate: bool,
}

/// A batch entry that can be sent again.
enum ResendableOperation {
    Get(Key, GetOptions),
    Put(Key, Bytes, PutOptions),
    Delete(Key, DeleteOptions),
}

impl EntryRetry {
    fn to_operation(&self) -> Option<Operation> {
        self.entry.as_ref().map(|entry| match entry {
            ResendableOperation::Get(key, options) => Operation::Get(key.clone(), options.clone()),
            ResendableOperation::Put(key, bytes, options) => {
                Operation::Put(key.clone(), Body::from_bytes(bytes.clone()), options.clone())
            }
            ResendableOperation::Delete(key, options) => Operation::Delete(key.clone(), options.clone()),
        })
    }
}

fn prepare_retries(operations: Vec<Operation>, options: BatchOptions) -> (Vec<EntryRetry>, Vec<Operation>) {
    let mut operations_per_key: HashMap<Key, usize> = HashMap::new();
    for operation in &operations {
        *operations_per_key.entry(operation.key().clone()).or_default() += 1;
    }
    let prepared = operations.into_iter().map(|operation| {
        let is_only_one = !options.atomic && operations_per_key[operation.key()] == 1;
        let (resend, entry, operation) = match operation {
            Operation::Get(key, options) => (
                Resend::Always,
                Some(ResendableOperation::Get(key.clone(), options.clone())),
                Operation::Get(key, options),
            ),
            Operation::Put(key, body, options) => match body.try_into_bytes() {
                Ok(bytes) => (
                    resend_policy(&options.precondition),
                    Some(ResendableOperation::Put(key.clone(), bytes.clone(), options.clone())),
                    Operation::Put(key, Body::from_bytes(bytes), options),
                ),
                Err(stream) => (Resend::Never, None, Operation::Put(key, stream, options)),
            },
            Operation::Delete(key, options) => (
                resend_policy(&options.precondition()),
                Some(ResendableOperation::Delete(key.clone(), options.clone())),
                Operation::Delete(key, options),
            ),
            other => (Resend::Never, None, other),
        };
        (
            EntryRetry {
                resend: if is_only_one { resend } else { Resend::Never },
                entry,
                indeterminate: false,
            },
            operation,
        )
    });
    prepared.unzip()
}

type OpenList<T> = fn(&dyn StorageAdapter, ListOptions) -> Option<BoxStream<'static, Result<T>>>;

/// A list that continues after an error.
struct RetryingList<T> {
    entries: BoxStream<'static, Result<T>>,
    open: OpenList<T>,
    name_of: fn(&T) -> Result<Key>,
    /// The options to continue after the last returned entry.
    options: ListOptions,
    adapter: RetryAdapter,
    /// The number of errors since the last entry.
    failures: u32,
}

impl<T: Send + 'static> RetryingList<T> {
    fn stream(
        adapter: &RetryAdapter,
        entries: BoxStream<'static, Result<T>>,
        options: ListOptions,
        open: OpenList<T>,
        name_of: fn(&T) -> Result<Key>,
    ) -> BoxStream<'static, Result<T>> {
        let list = Self { entries, open, name_of, options, adapter: adapter.clone(), failures: 0 };
        stream::try_unfold(list, async |mut list| Ok(list.next().await?.map(|entry| (entry, list)))).boxed()
    }

    async fn next(&mut self) -> Result<Option<T>> {
        loop {
            match self.entries.next().await {
                None => return Ok(None),
                Some(Ok(entry)) => {
                    self.failures = 0;
                    self.options.start_after = Some((self.name_of)(&entry)?);
                    return Ok(Some(entry));
                }
                Some(Err(error)) => {
                    self.failures += 1;
                    if !self.adapter.retry.wait_for_retry(self.failures, &error, Resend::Always).await {
                        return Err(error);
                    }
                    self.entries = (self.open)(&*self.adapter.inner, self.options.clone()).ok_or(error)?;
                }
            }
        }
    }
}
