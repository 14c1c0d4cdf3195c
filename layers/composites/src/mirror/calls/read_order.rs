//! Reads from the primary or from a replica, depending on which of them responds.

use std::{sync::Arc, time::Duration};

use futures_util::{
    FutureExt,
    future::{Either, join, select},
    stream::{self, StreamExt},
};
use leasehold_core::{
    Body, BoxFuture, BoxStream, Bytes, Entry, Environment, Error, ErrorKind, GetOptions, GetResult, Key,
    ListOptions, Object, Precondition, Result, StorageAdapter, Version, safety::InternalFolder,
};

use super::{circuit_breaker::CircuitBreaker, read_replica::ReadRequest};
use crate::mirror::{replica::Replica, replication::task::ReplicationTask};

/// The longest time for which a call of the primary waits for the version of the nearest copy.
const COPY_WAIT: Duration = Duration::from_millis(100);

/// The stores from which a mirror reads, and the order in which it asks them.
#[derive(Debug)]
pub(crate) struct ReadOrder {
    pub(crate) primary: Arc<dyn StorageAdapter>,
    pub(crate) primary_breaker: CircuitBreaker,
    /// The replicas to ask if the primary fails.
    pub(crate) replicas: Arc<[ReplicationTask]>,
    /// The index of a replica that is asked before the primary, because it is nearer.
    pub(crate) nearest: Option<usize>,
    /// The time within which a store must respond.
    pub(crate) timeout: Duration,
    pub(crate) environment: Environment,
}

impl ReadOrder {
    /// Reads a key from the first store that responds.
    ///
    /// # Errors
    /// The error of the primary if no replica has the value either.
    pub(crate) async fn read(self: &Arc<Self>, key: &Key, request: ReadRequest) -> Result<GetResult> {
        // The futures of rare cases are on the heap. Otherwise they would slow down each read.
        let result = match self.nearest.map(|index| &*self.replicas[index].replica) {
            // The caller may have written the key, and must see that.
            Some(replica) if !replica.due.contains(key) => {
                match self.read_nearest(replica, key, &request).await {
                    Some(result) => result,
                    None => Box::pin(self.fetch(key, &request)).await?,
                }
            }
            _ => self.read_primary(key, &request).await?,
        };
        Ok(match result {
            GetResult::Found(object) => GetResult::Found(self.continue_if_interrupted(key, object)),
            result => result,
        })
    }

    /// Reads from the primary, and updates the nearest copy if it is outdated.
    ///
    /// Otherwise a loop of `get` and `compare_and_swap` would fail until the next sync.
    pub(crate) async fn read_latest(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let (result, replica) = join(self.primary.get(key, options), self.nearest_replica(key)).await;
        if let (Ok(primary), Some((nearest, copied))) = (&result, replica)
            && !matches!(primary, GetResult::NotModified)
            && condition_of(primary) != copied
        {
            nearest.copy_soon(key, None);
        }
        result
    }

    /// Updates the nearest copy if it meets a condition that has failed in the primary.
    pub(crate) async fn refresh_after_conflict(&self, key: &Key, failed: &Precondition) {
        if let Some((nearest, _)) = self.nearest_replica(key).await.filter(|(_, copied)| copied == failed) {
            nearest.copy_soon(key, None);
        }
    }

    /// Returns the nearest replica, and the condition that its copy of `key` meets.
    ///
    /// Returns `None` if it has no copy or is slow, and for the records of Leasehold.
    async fn nearest_replica(&self, key: &Key) -> Option<(&ReplicationTask, Precondition)> {
        let nearest = Some(&self.replicas[self.nearest?]).filter(|_| InternalFolder::of(key).is_none())?;
        let replica = Box::pin(nearest.replica.read(key, &ReadRequest::Head));
        match select(replica, self.environment.clock.sleep(COPY_WAIT)).await {
            Either::Left((Ok(Some(replica)), _)) => Some((nearest, condition_of(&replica))),
            _ => None,
        }
    }

    /// Reads from the primary, or from a replica if the primary fails.
    async fn read_primary(&self, key: &Key, request: &ReadRequest) -> Result<GetResult> {
        let result = match self.attempt(&self.primary_breaker, request.send(&*self.primary, key)).await {
            Err(error) if fails_over(&error) => Box::pin(self.read_replicas(key, request)).await.ok_or(error),
            result => result,
        };
        result.map_err(|error| error.with_context(request.operation(), key).with_store(&self.primary))
    }

    /// Reads from the replica that is nearer than the primary. Returns `None` if the primary must
    /// be asked.
    async fn read_nearest(&self, replica: &Replica, key: &Key, request: &ReadRequest) -> Option<GetResult> {
        if !request.has_condition() {
            match self.attempt(&replica.breaker, request.send(&*replica.store, key)).await {
                Ok(GetResult::Found(object)) => return replica.copied_object(object).ok()?,
                Err(error) if error.kind() == ErrorKind::InvalidInput => {}
                _ => return None,
            }
        }
        self.attempt(&replica.breaker, Box::pin(replica.read(key, request))).await.ok()?
    }

    /// Reads a key that the nearest replica lacks. The next read can use the replica.
    async fn fetch(&self, key: &Key, request: &ReadRequest) -> Result<GetResult> {
        let result = self.read_primary(key, request).await?;
        if let (GetResult::Found(_), Some(nearest)) = (&result, self.nearest) {
            self.replicas[nearest].copy_soon(key, None);
        }
        Ok(result)
    }

    /// Reads from the first replica that has the key, or that certainly had all keys of the
    /// primary.
    async fn read_replicas(&self, key: &Key, request: &ReadRequest) -> Option<GetResult> {
        for ReplicationTask { replica, .. } in self.replicas.iter() {
            let read = async {
                match replica.read(key, request).await? {
                    None if replica.is_complete().await? => Ok(Some(GetResult::NotFound)),
                    result => Ok(result),
                }
            };
            if let Ok(Some(result)) = self.attempt(&replica.breaker, Box::pin(read)).await {
                return Some(result);
            }
        }
        None
    }

    /// Runs a read of one store, unless the store has failed repeatedly.
    async fn attempt<T>(&self, breaker: &CircuitBreaker, mut read: BoxFuture<'_, Result<T>>) -> Result<T> {
        let clock = &self.environment.clock;
        if !breaker.allows_call(|| clock.monotonic()) {
            let message = "the store has failed repeatedly and is tried again within a minute; retry later";
            return Err(Error::new(ErrorKind::Unavailable, message));
        }
        // Reads from a local store often complete immediately and need no timer.
        let result = match (&mut read).now_or_never() {
            Some(result) => result,
            None => Box::pin(self.limit(read)).await,
        };
        match &result {
            Err(error) if matches!(error.kind(), ErrorKind::Unavailable | ErrorKind::Timeout) => {
                breaker.failed(clock.monotonic());
            }
            // The store works, but receives too many requests.
            Err(error) if error.kind() == ErrorKind::Throttled => {}
            _ => breaker.succeeded(),
        }
        result
    }

    async fn limit<T>(&self, read: BoxFuture<'_, Result<T>>) -> Result<T> {
        match select(read, self.environment.clock.sleep(self.timeout)).await {
            Either::Left((result, _)) => result,
            Either::Right(_) => {
                let message = format!("no response within {:?}; retry later", self.timeout);
                Err(Error::new(ErrorKind::Timeout, message))
            }
        }
    }

    /// Lists the keys of the primary. If the primary fails, a complete replica continues the list.
    pub(crate) fn list(self: &Arc<Self>, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let entries = self.primary.list(options.clone());
        let list = RestOfList { order: self.clone(), options, entries, replica: None };
        stream::try_unfold(list, RestOfList::next).boxed()
    }

    async fn next_complete_replica(&self, start: usize) -> Option<usize> {
        for (index, ReplicationTask { replica, .. }) in self.replicas.iter().enumerate().skip(start) {
            if let Ok(true) = self.attempt(&replica.breaker, Box::pin(replica.is_complete())).await {
                return Some(index);
            }
        }
        None
    }

    /// Makes another store continue the body if its store fails before the end.
    fn continue_if_interrupted(self: &Arc<Self>, key: &Key, mut object: Object) -> Object {
        let size = object.body.size();
        object.body = match object.body.try_into_bytes() {
            Ok(bytes) => Body::from_bytes(bytes),
            Err(stream) => {
                let rest = RestOfBody {
                    order: self.clone(),
                    key: key.clone(),
                    version: object.metadata.version.clone(),
                    position: object.range.start,
                    end: object.range.end,
                    chunks: stream.into_stream(),
                    next_store: 0,
                };
                Body::from_stream(stream::try_unfold(rest, RestOfBody::next).boxed(), size)
            }
        };
        object
    }
}

/// The part of a list that was not received yet.
struct RestOfList {
    order: Arc<ReadOrder>,
    /// The options for a list of all keys after the last one.
    options: ListOptions,
    entries: BoxStream<'static, Result<Entry>>,
    /// The index of the replica that returns the entries. `None` for the primary.
    replica: Option<usize>,
}

impl RestOfList {
    async fn next(mut self) -> Result<Option<(Entry, Self)>> {
        loop {
            let breaker = match self.replica {
                None => &self.order.primary_breaker,
                Some(index) => &self.order.replicas[index].replica.breaker,
            };
            let next = async { self.entries.next().await.transpose() };
            let error = match self.order.attempt(breaker, Box::pin(next)).await {
                Ok(None) => return Ok(None),
                Ok(Some(entry)) => {
                    self.options.start_after = Some(entry.key.clone());
                    return Ok(Some((entry, self)));
                }
                Err(error) if fails_over(&error) => error,
                Err(error) => return Err(error),
            };
            // A list from an incomplete replica would be shorter.
            let next = self.order.next_complete_replica(self.replica.map_or(0, |index| index + 1)).await;
            let Some(index) = next else { return Err(error) };
            self.entries = self.order.replicas[index].replica.list_copied(self.options.clone());
            self.replica = Some(index);
        }
    }
}

/// The part of a body that was not received yet.
struct RestOfBody {
    order: Arc<ReadOrder>,
    key: Key,
    version: Version,
    position: u64,
    end: u64,
    chunks: BoxStream<'static, Result<Bytes>>,
    /// The store that continues after the next failure: a replica, or the primary after the last
    /// replica.
    next_store: usize,
}

impl RestOfBody {
    async fn next(mut self) -> Result<Option<(Bytes, Self)>> {
        loop {
            let error = match self.chunks.next().await {
                Some(Ok(chunk)) => {
                    self.position += chunk.len() as u64;
                    return Ok(Some((chunk, self)));
                }
                None if self.position >= self.end => return Ok(None),
                None => Error::new(ErrorKind::Unavailable, "the value was interrupted; read it again")
                    .with_context("get", &self.key),
                Some(Err(error)) if fails_over(&error) => error,
                Some(Err(error)) => return Err(error),
            };
            self.chunks = self.continue_from_next_store().await.ok_or(error)?;
        }
    }

    /// Returns the rest of the body from another store that has the same version.
    async fn continue_from_next_store(&mut self) -> Option<BoxStream<'static, Result<Bytes>>> {
        let request = ReadRequest::Get(GetOptions::default().range(self.position..self.end));
        while self.next_store <= self.order.replicas.len() {
            let index = self.next_store;
            self.next_store += 1;
            let result = match self.order.replicas.get(index) {
                Some(ReplicationTask { replica, .. }) => {
                    self.order.attempt(&replica.breaker, Box::pin(replica.read(&self.key, &request))).await
                }
                None => {
                    let read = request.send(&*self.order.primary, &self.key);
                    self.order.attempt(&self.order.primary_breaker, read).await.map(Some)
                }
            };
            if let Ok(Some(GetResult::Found(object))) = result
                && *object.version() == self.version
            {
                return Some(object.body.into_stream());
            }
        }
        None
    }
}

/// Returns `true` if another store can have a value that this one did not return.
fn fails_over(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Unavailable | ErrorKind::Timeout | ErrorKind::Throttled | ErrorKind::Corrupt
    )
}

/// Returns the condition that a caller would use after this read.
fn condition_of(read: &GetResult) -> Precondition {
    match read {
        GetResult::Found(object) => Precondition::Matches(object.metadata.version.clone()),
        _ => Precondition::Absent,
    }
}
