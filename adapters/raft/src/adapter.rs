//! [`GroupStore`]: the store of a cluster as a [`StorageAdapter`].

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use futures_util::stream::{self, BoxStream, StreamExt};
use leasehold_core::{
    BatchOptions, Body, BoxFuture, Capabilities, Capability, ChangeStream, DeleteOptions, Entry, Error,
    ErrorKind, GetOptions, GetResult, Key, Limits, ListOptions, Metadata, Operation, Outcome, PutOptions,
    Result, StorageAdapter, Version, WatchScope, async_trait, batch_by_key, validate_batch,
};
use leasehold_grpc::{Answer, IncomingCall};
use leasehold_remote::protocol::{
    BatchOperation, BatchRequest, ClusterAccess, IncrementRequest, OutcomeRequest, OutcomeResponse,
    ReplicatedStore, Session, SessionEnded, WriteId, WriteResponse, fits_into_request, to_message,
    to_outcome,
};

use crate::{
    group::{Group, no_majority},
    messages::{CommandKind, OperationRequest},
};

/// The number of entries that a list copies while it holds the lock.
const PAGE_ENTRIES: usize = 1_000;
/// The size of all values in one command, in bytes, unless a single value can be larger.
const MAX_BATCH_BYTES: u64 = 16 << 20;
/// The number of keys for which a large batch runs commands at the same time.
const MAX_CONCURRENT_KEYS: usize = 16;

/// The store of a cluster, at one of its members.
#[derive(Clone, Debug)]
pub(crate) struct GroupStore {
    pub(crate) group: Arc<Group>,
    /// The id of the only write, if a client has chosen it.
    pub(crate) write_id: Option<WriteId>,
    pub(crate) consistency: ReadConsistency,
    /// The number of the last log entry that this handle has written.
    pub(crate) last_written: Arc<AtomicU64>,
}

/// Which values the reads of a [`Node`](crate::Node) return.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadConsistency {
    /// The latest value. Each read asks a majority of the members.
    #[default]
    Latest,
    /// At least the values that were written through the same store handle and its clones. Other
    /// values can be old.
    ReadYourWrites,
    /// The values that this member has, also if it was cut off from the others. They can be old.
    Local,
}

impl GroupStore {
    pub(crate) fn new(group: Arc<Group>, consistency: ReadConsistency) -> Self {
        Self { group, write_id: None, consistency, last_written: Arc::default() }
    }

    /// Waits until this member can answer a read.
    async fn prepare_read(&self, is_latest: bool) -> Result<()> {
        self.group.check_serving()?;
        match if is_latest { ReadConsistency::Latest } else { self.consistency } {
            ReadConsistency::Latest => self.group.catch_up().await,
            ReadConsistency::ReadYourWrites => {
                self.group.wait_for(self.last_written.load(Ordering::Relaxed)).await
            }
            ReadConsistency::Local => Ok(()),
        }
    }

    /// Performs a write once.
    async fn write(&self, command: impl Fn(WriteId) -> CommandKind) -> Result<WriteResponse> {
        let (outcome, index) = match self.write_id {
            Some(id) => self.perform(id, command(id)).await?,
            None => loop {
                let session = self.session().await?;
                let write = session.start_write();
                match self.perform(write.id(), command(write.id())).await {
                    // The write was not performed, because the session was unused for too long.
                    Err(error) if has_session_ended(&error) && !error.is_indeterminate() => {
                        self.group.session.lock().take_if(|current| Arc::ptr_eq(current, &session));
                    }
                    result => break result?,
                }
            },
        };
        self.last_written.fetch_max(index, Ordering::Relaxed);
        to_response(outcome)
    }

    /// Performs a command. If only a later attempt was refused, finds out whether it was applied.
    async fn perform(&self, id: WriteId, command: CommandKind) -> Result<(OutcomeResponse, u64)> {
        match self.group.perform(command).await {
            Err(error)
                if matches!(error.kind(), ErrorKind::Unsupported(_) | ErrorKind::StorageFull)
                    && error.is_indeterminate() =>
            {
                match self.group.perform(CommandKind::Outcome(OutcomeRequest { id: Some(id) })).await {
                    Ok((OutcomeResponse { applied: None, error: None }, _)) => {
                        Err(Error::new(error.kind(), error.message()))
                    }
                    result => result.map_err(Error::indeterminate),
                }
            }
            result => result,
        }
    }

    async fn session(&self) -> Result<Arc<Session>> {
        if let Some(session) = &*self.group.session.lock() {
            return Ok(session.clone());
        }
        let number = self.start_session().await?;
        // If another call was faster, both sessions work.
        Ok(self.group.session.lock().insert(Session::new(number, true)).clone())
    }

    /// Reads the contents of all values, and checks that they fit into a log entry.
    async fn to_messages(&self, operations: Vec<Operation>) -> Result<Vec<BatchOperation>> {
        let max_bytes = usize::try_from(self.group.max_value_bytes).unwrap_or(usize::MAX);
        let (mut messages, mut bytes) = (Vec::with_capacity(operations.len()), 0);
        for operation in operations {
            let message = to_message(operation, max_bytes).await?;
            bytes += message.content_bytes();
            messages.push(message);
        }
        if bytes > self.group.max_value_bytes.max(MAX_BATCH_BYTES) {
            let message = "the values of the batch are too large for one log entry; use smaller batches";
            return Err(Error::invalid_input(message));
        }
        Ok(messages)
    }

    /// Performs a put or a delete.
    async fn write_value(&self, operation: Operation) -> Result<WriteResponse> {
        let operation = self.to_messages(vec![operation]).await?.pop();
        self.write(|id| CommandKind::Write(OperationRequest { id: Some(id), operation: operation.clone() }))
            .await
    }

    /// Performs operations at one moment. They need a command unless they only read.
    async fn perform_batch(&self, operations: Vec<Operation>, atomic: bool) -> Result<Vec<Result<Outcome>>> {
        let messages = self.to_messages(operations).await?;
        let has_conditions = messages.iter().any(BatchOperation::is_condition);
        let kind = if has_conditions { CommandKind::ConditionalBatch } else { CommandKind::Batch };
        let command = |id| {
            kind(BatchRequest {
                id: Some(id),
                atomic,
                operations: messages.clone(),
                ..BatchRequest::default()
            })
        };
        let has_writes = !messages.iter().all(BatchOperation::is_read);
        let response = if has_writes {
            self.write(command).await?
        } else {
            self.group.catch_up().await?;
            to_response(self.group.replica.current.write().read_batch(messages.clone()))?
        };
        let results = response.results.into_iter().zip(&messages);
        Ok(results.map(|(result, operation)| to_outcome(result, operation, has_writes)).collect())
    }

    fn annotate(&self, operation: &'static str, key: &Key) -> impl Fn(Error) -> Error {
        move |error| error.with_context(operation, key).with_store(self)
    }
}

fn to_response(outcome: OutcomeResponse) -> Result<WriteResponse> {
    match outcome {
        OutcomeResponse { applied: Some(response), .. } => Ok(response),
        OutcomeResponse { error: Some(error), .. } => Err(error.into()),
        OutcomeResponse { .. } => Err(Error::new(ErrorKind::Unexpected, "the write has no outcome")),
    }
}

fn has_session_ended(error: &Error) -> bool {
    std::error::Error::source(error).is_some_and(|source| source.is::<SessionEnded>())
}

impl fmt::Display for GroupStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}", self.group.name)
    }
}

#[async_trait]
impl StorageAdapter for GroupStore {
    fn capabilities(&self) -> Capabilities {
        let limits = Limits { max_value_bytes: self.group.max_value_bytes, ..Limits::default() };
        let all = Capability::ALL.into_iter().fold(Capabilities::none(limits), Capabilities::with);
        match self.consistency {
            ReadConsistency::Latest => all,
            _ => all.relaxed("reading from one member", [Capability::Linearizable]),
        }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.prepare_read(false).await.map_err(self.annotate("head", key))?;
        let metadata = self.group.replica.current.read().values.head(key);
        Ok(metadata.map(|mut metadata| {
            metadata.age = self.group.age(&metadata);
            metadata
        }))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let get = async {
            self.prepare_read(options.is_latest).await?;
            let mut result = self.group.replica.current.read().values.get(key, &options);
            if let Ok(GetResult::Found(object)) = &mut result {
                object.metadata.age = self.group.age(&object.metadata);
            }
            result
        };
        get.await.map_err(self.annotate("get", key))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let response = self.write_value(Operation::Put(key.clone(), body, options)).await;
        response.map(|response| Version::new(response.version)).map_err(self.annotate("put", key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let response = self.write_value(Operation::Delete(key.clone(), options)).await;
        response.map(drop).map_err(self.annotate("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let store = self.clone();
        let pages = stream::unfold(Some((options, true)), move |next_page| {
            let store = store.clone();
            async move {
                let (mut options, is_first) = next_page?;
                if is_first && let Err(error) = store.prepare_read(options.is_latest).await {
                    return Some((stream::iter(vec![Err(error.with_operation("list"))]), None));
                }
                let page = store.group.replica.current.read().values.page(&options, PAGE_ENTRIES);
                options.start_after = Some(page.last()?.key.clone());
                let entries: Vec<_> = page.into_iter().map(Ok).collect();
                Some((stream::iter(entries), Some((options, false))))
            }
        });
        pages.flatten().boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        let request = |id| IncrementRequest { id: Some(id), key: key.as_str().to_owned(), delta };
        let response = self.write(|id| CommandKind::Increment(request(id))).await;
        response.map(|response| response.sum).map_err(self.annotate("increment", key))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        if let Some(rejected) = validate_batch(&self.capabilities(), &operations, options) {
            return rejected;
        }
        // Reads need no command.
        let has_reads = operations.iter().any(|operation| matches!(operation, Operation::Get(..)));
        let has_writes = operations.iter().any(|operation| !matches!(operation, Operation::Get(..)));
        // Further commands with the id of a client would count as retries of the first.
        let has_one_id = has_writes && self.write_id.is_some();
        let needs_one_command = options.atomic || has_one_id || !has_reads && fits_into_request(&operations);
        if !needs_one_command {
            return batch_by_key(self, operations, options, MAX_CONCURRENT_KEYS).await;
        }
        let keys: Vec<_> = operations.iter().map(|operation| operation.key().clone()).collect();
        let annotate = |index: usize, error: Error| self.annotate("batch", &keys[index])(error);
        match self.perform_batch(operations, options.atomic).await {
            Ok(results) => {
                let results = results.into_iter().enumerate();
                results.map(|(index, result)| result.map_err(|error| annotate(index, error))).collect()
            }
            Err(error) => (0..keys.len()).map(|index| Err(annotate(index, error.clone()))).collect(),
        }
    }

    fn accepts_conditions(&self) -> bool {
        true
    }

    async fn flush(&self) -> Result<()> {
        Ok(())
    }

    async fn watch(&self, scope: &WatchScope) -> Result<Option<ChangeStream>> {
        Ok(Some(self.group.replica.watches.watch(scope)))
    }
}

impl GroupStore {
    /// Starts a session, and returns its number.
    pub(crate) async fn start_session(&self) -> Result<u64> {
        self.group.check_serving()?;
        // Sending it again is harmless, because the number is already chosen.
        let number = self.group.environment.random.next_u64();
        // It does not matter to callers whether the session exists.
        self.group.perform(CommandKind::StartSession(number)).await.map_err(|_| no_majority())?;
        Ok(number)
    }
}

/// What the server of a member needs for its clients.
#[async_trait]
impl ReplicatedStore for GroupStore {
    fn group(&self) -> u64 {
        self.group.id
    }

    fn access(&self) -> tokio::sync::watch::Receiver<ClusterAccess> {
        self.group.access.subscribe()
    }

    async fn start_session(&self) -> Result<u64> {
        self.start_session().await
    }

    fn with_write_id(&self, id: WriteId) -> Arc<dyn StorageAdapter> {
        Arc::new(Self { write_id: Some(id), ..self.clone() })
    }

    fn with_local_reads(&self, min_index: u64) -> Arc<dyn StorageAdapter> {
        let store = Self::new(self.group.clone(), ReadConsistency::ReadYourWrites);
        store.last_written.store(min_index, Ordering::Relaxed);
        Arc::new(store)
    }

    fn last_written(&self) -> u64 {
        self.last_written.load(Ordering::Relaxed)
    }

    async fn outcome(&self, id: WriteId) -> Result<OutcomeResponse> {
        let (outcome, index) =
            self.group.perform(CommandKind::Outcome(OutcomeRequest { id: Some(id) })).await?;
        let applied = outcome.applied.map(|response| WriteResponse { index: Some(index), ..response });
        Ok(OutcomeResponse { applied, ..outcome })
    }

    fn is_leader(&self) -> bool {
        self.group.is_leader()
    }

    fn answer(&self, call: IncomingCall) -> BoxFuture<'static, Answer> {
        self.group.clone().answer(call)
    }

    fn answer_administrator(
        &self,
        call: IncomingCall,
    ) -> Result<BoxFuture<'static, Answer>, Box<IncomingCall>> {
        self.group.clone().answer_administrator(call)
    }
}
