//! Performs the calls of clients on the store.

use std::{hash::Hash, sync::Arc};

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{
    BatchOptions, Body, Bytes, Error, Key, ListOptions, OmittedNames, Operation, Prefix, Result,
    StorageAdapter, Store, WatchScope,
};
use leasehold_grpc::{Requests, Responses};
use tokio::sync::watch;
use tonic::Status;

use super::{
    batch,
    bounded::Bounded,
    caller::Caller,
    content::{receive_content, split_value},
    credentials::Policy,
    replicated::ReplicatedStore,
    report::RequestMetrics,
    sessions::{Fingerprint, Sessions},
};
use crate::{
    MAX_CONTENT_BYTES,
    batch::conditions_unsupported,
    convert::required,
    errors::to_status,
    messages::{
        BatchOperation, BatchRequest, ConnectRequest, ConnectResponse, DeleteRequest, EntryMessage,
        FlushRequest, FlushResponse, GetRequest, GetResponse, HeadRequest, HeadResponse, IncrementRequest,
        ListRequest, ListResponse, OutcomeRequest, OutcomeResponse, PutRequest, PutStart, WatchRequest,
        WatchResponse, WriteId, WriteResponse,
    },
    value::split_chunks,
};

/// The largest number of entries in one message.
const MAX_ENTRIES: usize = 1_000;

/// The state that all calls share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) store: Store,
    pub(super) policies: watch::Receiver<Arc<Policy>>,
    pub(super) zone: String,
    pub(super) sessions: Arc<Sessions>,
    /// The store, if other servers have it, too.
    pub(super) replicated: Option<Arc<dyn ReplicatedStore>>,
    /// Becomes `true` when the server stops.
    pub(super) shutdown: watch::Receiver<bool>,
    pub(super) metrics: RequestMetrics,
}

/// A call of a client that has been authenticated.
#[derive(Clone)]
pub(super) struct Call {
    pub(super) shared: Arc<Shared>,
    pub(super) caller: Arc<Caller>,
}

impl Call {
    /// Waits until the server stops, or the access of the caller changes.
    pub(super) fn stopped(&self) -> impl Future<Output = ()> + Send + use<> {
        let (mut shutdown, caller) = (self.shared.shutdown.clone(), self.caller.clone());
        async move {
            tokio::select! {
                _ = shutdown.wait_for(|is_stopping| *is_stopping) => {}
                () = caller.access_changed() => {}
            }
        }
    }

    fn adapter(&self) -> &Arc<dyn StorageAdapter> {
        self.shared.store.adapter()
    }

    /// Returns the store for a read with this field `min_index`.
    fn reader(&self, min_index: Option<u64>) -> Arc<dyn StorageAdapter> {
        match (&self.shared.replicated, min_index) {
            (Some(store), Some(index)) => store.with_local_reads(index),
            _ => self.adapter().clone(),
        }
    }

    pub(super) async fn connect(self, request: ConnectRequest) -> Result<ConnectResponse, Status> {
        // A session is a write of a Raft cluster, and can displace the session of another client.
        let can_write = self.caller.access.check_writer().is_ok();
        let session = match &self.shared.replicated {
            Some(_) if request.without_session || !can_write => {
                // A read of any key fails at a member that is cut off, so the client uses another.
                let read = async { self.reader(request.min_index).head(&Key::new("connect")?).await };
                read.await.map(|_| 0).map_err(|error| to_status(&error))?
            }
            Some(store) => store.start_session().await.map_err(|error| to_status(&error))?,
            None if can_write => self.shared.sessions.start(),
            None => 0,
        };
        let mut response = ConnectResponse::new(session, &self.adapter().capabilities(), &self.shared.zone);
        response
            .capabilities
            .extend(self.shared.store.decrypts().then(|| crate::convert::DECRYPTED.to_owned()));
        let group = self.shared.replicated.as_ref().map(|store| store.group());
        Ok(ConnectResponse {
            is_shared: group.is_some(),
            group: group.unwrap_or_default(),
            accepts_conditions: self.adapter().accepts_conditions(),
            ..response
        })
    }

    pub(super) async fn head(
        self,
        HeadRequest { key, min_index }: HeadRequest,
    ) -> Result<HeadResponse, Status> {
        let head = async {
            let key = Key::from_stored(key)?;
            self.caller.access.check_read(&key)?;
            self.reader(min_index).head(&key).await
        };
        let metadata = head.await.map_err(|error| to_status(&error))?;
        Ok(HeadResponse { metadata: metadata.map(|metadata| (&metadata).into()) })
    }

    pub(super) async fn get(self, request: GetRequest) -> Result<Responses<GetResponse>, Status> {
        let get = async {
            let reader = self.reader(request.min_index);
            let (key, options) = request.into_parts()?;
            self.caller.access.check_read(&key)?;
            reader.get(&key, options).await
        };
        let result = get.await.map_err(|error| to_status(&error))?;
        let (start, body) = split_value(result);
        let first = |content| stream::iter([Ok(GetResponse { content, ..start })]);
        Ok(match body.try_into_bytes() {
            Ok(content) if content.len() <= MAX_CONTENT_BYTES => first(content).boxed(),
            body => {
                let body = body.map_or_else(|stream| stream, Body::from_bytes);
                let parts = split_chunks(body.into_stream()).map_err(|error| to_status(&error));
                let rest = parts.map_ok(|content| GetResponse { content, ..GetResponse::default() });
                first(Bytes::new()).chain(rest).boxed()
            }
        })
    }

    pub(super) async fn put(
        self,
        mut requests: Requests<Bounded<PutRequest>>,
    ) -> Result<WriteResponse, Status> {
        let Some(Bounded(first)) = requests.message().await? else {
            return Err(Status::invalid_argument("the request is empty"));
        };
        let PutRequest { start, content, is_last } = first.map_err(|error| to_status(&error))?;
        let PutStart { id, target, size, latest } = start.unwrap_or_default();
        let fingerprint =
            Fingerprint { is_partial: !is_last, ..self.fingerprint(("put", &target, &content)) };
        let call = self.clone();
        self.write(id, fingerprint, async move |adapter| {
            let (key, mut options) = required(target)?.into_parts()?;
            options.is_latest = latest;
            call.caller.access.check_write(&key)?;
            let body = if is_last {
                Body::from_bytes(content)
            } else {
                Body::from_stream(receive_content(content, requests), size)
            };
            let version = adapter.put(&key, body, options).await?;
            Ok(WriteResponse { version: version.as_str().to_owned(), ..WriteResponse::default() })
        })
        .await
    }

    pub(super) async fn delete(
        self,
        DeleteRequest { id, target, latest }: DeleteRequest,
    ) -> Result<WriteResponse, Status> {
        let call = self.clone();
        self.write(id, self.fingerprint(("delete", &target)), async move |adapter| {
            let (key, mut options) = required(target)?.into_parts()?;
            options.is_latest = latest;
            call.caller.access.check_write(&key)?;
            adapter.delete(&key, options).await.map(|()| WriteResponse::default())
        })
        .await
    }

    pub(super) async fn increment(self, request: IncrementRequest) -> Result<WriteResponse, Status> {
        let IncrementRequest { id, key, delta } = request;
        let call = self.clone();
        self.write(id, self.fingerprint(("increment", &key, delta)), async move |adapter| {
            let key = Key::from_stored(key)?;
            call.caller.access.check_write(&key)?;
            let sum = adapter.increment(&key, delta).await?;
            Ok(WriteResponse { sum, ..WriteResponse::default() })
        })
        .await
    }

    pub(super) async fn batch(
        self,
        Bounded(request): Bounded<BatchRequest>,
    ) -> Result<WriteResponse, Status> {
        let BatchRequest { id, atomic, operations, min_index, latest } =
            request.map_err(|error| to_status(&error))?;
        // The store would refuse it too, but with an error for each operation.
        let limit = self.adapter().capabilities().limits().max_batch_operations;
        if operations.len() > limit {
            let message = format!("a batch has at most {limit} operations; split it");
            return Err(to_status(&Error::invalid_input(message)));
        }
        if operations.iter().all(BatchOperation::is_read) {
            let results = self.perform_batch(&*self.reader(min_index), atomic, latest, operations).await;
            return results.map_err(|error| to_status(&error));
        }
        let call = self.clone();
        let fingerprint = self.fingerprint(("batch", atomic, &operations));
        self.write(id, fingerprint, async move |adapter| {
            call.perform_batch(&*adapter, atomic, latest, operations).await
        })
        .await
    }

    async fn perform_batch(
        &self,
        adapter: &dyn StorageAdapter,
        atomic: bool,
        latest: bool,
        operations: Vec<BatchOperation>,
    ) -> Result<WriteResponse> {
        // Such a store would take a condition for a get, and write although it does not hold.
        if operations.iter().any(BatchOperation::is_condition) && !(atomic && adapter.accepts_conditions()) {
            return Err(conditions_unsupported());
        }
        let mut options = BatchOptions::default();
        options.atomic = atomic;
        let operations = operations.into_iter().map(|operation| self.to_operation(operation));
        let (mut operations, is_replicated) =
            (operations.collect::<Result<Vec<_>>>()?, self.shared.replicated.is_some());
        operations.iter_mut().filter(|_| latest).for_each(Operation::set_latest);
        let results = batch::perform(adapter, operations, options, is_replicated).await?;
        Ok(WriteResponse { results, ..WriteResponse::default() })
    }

    /// Returns an operation of a batch if the client may perform it.
    fn to_operation(&self, message: BatchOperation) -> Result<Operation> {
        let operation = message.into_operation()?;
        match &operation {
            Operation::Get(key, _) => self.caller.access.check_read(key)?,
            operation => self.caller.access.check_write(operation.key())?,
        }
        Ok(operation)
    }

    /// Returns the fingerprint of a request. A Raft cluster compares requests itself.
    fn fingerprint(&self, request: impl Hash) -> Fingerprint {
        if self.shared.replicated.is_some() { Fingerprint::default() } else { Fingerprint::of(request) }
    }

    /// Performs a write once, also if the client disconnects in the meantime.
    async fn write<F>(
        &self,
        id: Option<WriteId>,
        fingerprint: Fingerprint,
        write: impl FnOnce(Arc<dyn StorageAdapter>) -> F,
    ) -> Result<WriteResponse, Status>
    where
        F: Future<Output = Result<WriteResponse>> + Send + 'static,
    {
        let id = self.check_write_id(id)?;
        match &self.shared.replicated {
            // If this call ends early, the client asks for the outcome.
            Some(store) => match write(store.with_write_id(id)).await {
                Ok(response) => Ok(WriteResponse {
                    is_leader: store.is_leader(),
                    index: Some(store.last_written()),
                    ..response
                }),
                Err(error) => Err(to_status(&error)),
            },
            None => self.shared.sessions.write(id, fingerprint, write(self.adapter().clone())).await,
        }
    }

    /// Returns the id of a write if the client may use sessions.
    fn check_write_id(&self, id: Option<WriteId>) -> Result<WriteId, Status> {
        self.caller.access.check_writer().and_then(|()| required(id)).map_err(|error| to_status(&error))
    }

    pub(super) async fn outcome(
        self,
        OutcomeRequest { id }: OutcomeRequest,
    ) -> Result<OutcomeResponse, Status> {
        let id = self.check_write_id(id)?;
        match &self.shared.replicated {
            // Otherwise the error would say that the write was not applied.
            Some(store) => store.outcome(id).await.map_err(|error| to_status(&error.indeterminate())),
            None => self.shared.sessions.outcome(id).await,
        }
    }

    pub(super) async fn list(
        self,
        ListRequest { prefix, start_after, min_index, latest }: ListRequest,
    ) -> Result<Responses<ListResponse>, Status> {
        let options = || {
            self.caller.access.check_read(&prefix)?;
            let mut options = ListOptions::prefix(Prefix::new(prefix)?);
            options.is_latest = latest;
            options.start_after = match start_after.as_str() {
                "" => None,
                key => Some(Key::from_stored(key)?),
            };
            Ok(options)
        };
        let mut options = options().map_err(|error| to_status(&error))?;
        let omitted = OmittedNames::default();
        options.omitted = Some(omitted.clone());
        let mut reported = 0;
        let groups = self.reader(min_index).list(options).ready_chunks(MAX_ENTRIES);
        let responses = groups.flat_map(move |group| {
            let mut response = ListResponse { entries: Vec::with_capacity(group.len()), omitted: 0 };
            let mut error = None;
            for entry in group {
                match entry {
                    Ok(entry) => response.entries.push(EntryMessage::from(&entry)),
                    Err(failed) => error = Some(Err(to_status(&failed))),
                }
            }
            response.omitted = omitted.count() - reported;
            reported = omitted.count();
            stream::iter([Ok(response)].into_iter().chain(error))
        });
        Ok(responses.boxed())
    }

    pub(super) async fn watch(
        self,
        WatchRequest { key, prefix }: WatchRequest,
    ) -> Result<Responses<WatchResponse>, Status> {
        let watch = async {
            let scope = match key {
                Some(key) => WatchScope::Key(Key::from_stored(key)?),
                None => WatchScope::Prefix(Prefix::new(prefix)?),
            };
            self.caller.access.check_read(match &scope {
                WatchScope::Key(key) => key,
                WatchScope::Prefix(prefix) => prefix.as_str(),
            })?;
            self.adapter().watch(&scope).await
        };
        let changes = watch.await.map_err(|error| to_status(&error))?;
        let is_watching = changes.is_some();
        let first = stream::iter([WatchResponse { is_watching }]);
        let rest = stream::iter(changes).flatten().map(|()| WatchResponse { is_watching: true });
        Ok(first.chain(rest).take_until(Box::pin(self.stopped())).map(Ok).boxed())
    }

    pub(super) async fn flush(self, _: FlushRequest) -> Result<FlushResponse, Status> {
        self.adapter().flush().await.map(|()| FlushResponse {}).map_err(|error| to_status(&error))
    }
}
