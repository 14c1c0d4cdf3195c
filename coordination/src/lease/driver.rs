//! Performs the commands of the lease state machines on the store.

use std::time::Duration;

use futures_util::future::BoxFuture;
use leasehold_core::{
    Body, Bytes, Capability, Clock, Error, GetOptions, GetResult, Key, Precondition, ProcessStatus, Result,
    Store, Version, WatchScope,
};

use super::{
    machine::{Command, Event, Now},
    record::{MAX_RECORD_BYTES, Record},
};
use crate::{
    age::confirmed_age,
    call::{CALL_WITHIN, read_with_timeout, write_with_timeout},
    watch::ChangeWaiter,
};

/// The record of one lease in its store.
#[derive(Clone, Debug)]
pub(crate) struct Driver {
    store: Store,
    key: Key,
}

impl Driver {
    pub(crate) fn new(store: Store, key: Key) -> Self {
        Self { store, key }
    }

    pub(crate) fn clock(&self) -> &dyn Clock {
        &*self.store.environment().clock
    }

    /// Returns a waiter for changes of the record.
    pub(crate) fn change_waiter(&self) -> ChangeWaiter {
        ChangeWaiter::new(self.store.clone(), WatchScope::Key(self.key.clone())).eager()
    }

    /// Reads all clocks and draws a random number, for one step of a machine.
    pub(crate) fn now(&self) -> Now {
        let random = &self.store.environment().random;
        Now {
            monotonic: self.clock().monotonic(),
            boottime: self.clock().boottime(),
            wall: self.clock().wall(),
            nonce: u128::from(random.next_u64()) << 64 | u128::from(random.next_u64()),
        }
    }

    /// Performs `command` and returns the event for the next step. Returns the result of the
    /// machine as an `Err` if it has ended.
    pub(crate) async fn perform<T>(&self, command: Command<T>) -> Result<Event, T> {
        // Boxed, so that this code is compiled once for both machines.
        let call: BoxFuture<'_, Result<Event>> = match command {
            Command::Done(result) => return Err(result),
            // Callers that watch for changes do it themselves, with a `ChangeWaiter`.
            Command::Sleep(duration) | Command::Watch(duration) => {
                self.clock().sleep(duration).await;
                return Ok(Event::Woke);
            }
            Command::CheckProcess(id) => {
                let Some(registry) = self.store.adapter().process_registry() else {
                    return Ok(Event::Process(ProcessStatus::Unknown));
                };
                let status = async { Ok(Event::Process(registry.status(&id).await)) };
                let status = read_with_timeout(self.clock(), CALL_WITHIN, Box::pin(status)).await;
                return Ok(status.unwrap_or(Event::Process(ProcessStatus::Unknown)));
            }
            Command::Read { if_none_match, within } => {
                let mut options = GetOptions::default();
                options.if_none_match = if_none_match;
                let read = async move { self.read(options).await.map(|(event, _)| event) };
                Box::pin(read_with_timeout(self.clock(), within, Box::pin(read)))
            }
            Command::Write { bytes, precondition, within } => {
                Box::pin(write_with_timeout(self.clock(), within, Box::pin(self.write(bytes, precondition))))
            }
        };
        Ok(call.await.unwrap_or_else(|error| Event::Failed(self.with_context(error))))
    }

    /// Reads the record, and its age by the clock of the store. Returns `None` if there is none.
    ///
    /// The age is not confirmed, so it is only for display.
    pub(crate) async fn record(&self) -> Result<Option<(Record, Option<Duration>)>> {
        let read = read_with_timeout(self.clock(), CALL_WITHIN, Box::pin(self.read(GetOptions::default())));
        match read.await.map_err(|error| self.with_context(error))? {
            (Event::Found(record, ..), age) => Ok(Some((*record, age))),
            _ => Ok(None),
        }
    }

    /// Deletes the record if it has `version`, or in any case if the store cannot check this. The
    /// name must never be used again.
    pub(crate) async fn delete(&self, version: Version, within: Duration) -> Result<()> {
        let mut delete = self.store.delete(&self.key);
        if self.store.capabilities().supports(Capability::ConditionalDelete) {
            delete = delete.if_match(version);
        }
        write_with_timeout(self.clock(), within, delete.into_future()).await
    }

    /// Adds the key and the store to an error.
    pub(crate) fn with_context(&self, error: Error) -> Error {
        error.with_context("lease", &self.key).with_store(&self.store)
    }

    /// Reads the record. Also returns the age that the store reports, even if it is not confirmed.
    async fn read(&self, options: GetOptions) -> Result<(Event, Option<Duration>)> {
        // A pause of this process after the response must not add to the age.
        let now = self.clock().wall();
        match self.store.adapter().get(&self.key, options).await? {
            GetResult::NotFound => Ok((Event::Absent, None)),
            GetResult::NotModified => Ok((Event::Unchanged, None)),
            GetResult::Found(object) => {
                let stored = object.metadata;
                // A larger value is not a lease record. Empty bytes fail to decode with that error.
                let bytes = if stored.size > MAX_RECORD_BYTES {
                    Bytes::new()
                } else {
                    object.body.collect(MAX_RECORD_BYTES).await?
                };
                let record = Record::decode(&bytes)?;
                let age = record.written_ms.and_then(|written| confirmed_age(&stored, written, now));
                Ok((Event::Found(Box::new(record), stored.version, age), stored.age))
            }
        }
    }

    async fn write(&self, bytes: Bytes, precondition: Precondition) -> Result<Event> {
        let body = Body::from_bytes(bytes);
        self.store.adapter().put(&self.key, body, precondition.into()).await.map(Event::Written)
    }
}
