//! A state machine whose state is stored in one record and changed by compare-and-swap.
//!
//! Locks, barriers, latches, counters and ID ranges are such state machines. A state type has pure
//! transitions. This module reads the record, applies a transition, and writes the result.
//! `untyped` contains the code that does not depend on the state type, and `changes` its loop.

mod changes;
mod untyped;

use std::{
    marker::PhantomData,
    sync::{Arc, atomic::Ordering},
    time::SystemTime,
};

pub(crate) use changes::ChangeOptions;
use changes::Decide;
use leasehold_core::{Error, ErrorKind, Key, Result, Store};
use parking_lot::Mutex;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use tokio::sync::watch;
use untyped::{AnyState, CachedRecord, UntypedRecord, corrupt};

/// Notifies its owner of each read and write of a record by this process.
pub(crate) type Changes = watch::Receiver<Option<CachedRecord>>;

/// The state in a record. The default is the state of a record that does not exist.
pub(crate) trait State:
    Clone + Default + Send + Sync + Serialize + DeserializeOwned + 'static
{
    /// The kind of record, such as `lock`. It is stored in the record and used in messages.
    const KIND: &'static str;

    /// Returns an error if no sequence of transitions leads to this state.
    fn check(&self) -> Result<(), &'static str>;

    /// Sets the wall-clock time for a transition, and removes it afterwards.
    fn set_time(&mut self, _now: Option<SystemTime>) {}
}

/// The result of a transition.
pub(crate) enum Transition<R> {
    /// The state has not changed.
    Keep(R),
    /// The state has changed and must be written.
    Write(R),
}

impl<R> Transition<R> {
    /// Returns `Write` if `has_changed`, and otherwise the same.
    pub(crate) fn or_write(self, has_changed: bool) -> Self {
        match self {
            Self::Keep(output) if has_changed => Self::Write(output),
            same => same,
        }
    }
}

/// A record with a state of type `S`, and a cache of its last known content. Clones share it.
#[derive(Clone)]
pub(crate) struct CasRecord<S> {
    record: Arc<UntypedRecord>,
    state: PhantomData<fn() -> S>,
}

impl<S: State> CasRecord<S> {
    pub(crate) fn new(store: Store, key: Key) -> Self {
        let record = UntypedRecord::new(store, key, S::KIND, decode::<S>, encode::<S>);
        Self { record: Arc::new(record), state: PhantomData }
    }

    /// Returns whether the record has another handle.
    pub(crate) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.record) > 1
    }

    /// Returns the state of the last read or write.
    pub(crate) fn known(&self) -> Option<Arc<S>> {
        self.record.cache.borrow().as_ref()?.state.clone().downcast().ok()
    }

    pub(crate) fn changes(&self) -> Changes {
        self.record.cache.subscribe()
    }

    pub(crate) fn key(&self) -> &Key {
        &self.record.key
    }

    /// Reads the current state. Returns the default state if there is no record.
    ///
    /// Transient errors are retried for 10 s.
    ///
    /// # Cost
    /// One read, without content if the record has not changed.
    pub(crate) async fn read(&self) -> Result<S> {
        Ok(state_of(self.record.read().await?.as_ref().map(|record| &record.state)))
    }

    /// Reads like [`read`](Self::read), for a change that follows. That change needs no read of its
    /// own, also if there is no record.
    pub(crate) async fn prefetch(&self) -> Result<S> {
        let record = self.record.read().await?;
        self.record.was_absent.store(record.is_none(), Ordering::Relaxed);
        Ok(state_of(record.as_ref().map(|record| &record.state)))
    }

    /// Applies `transition` to the state and writes the result. Starts over if another process has
    /// changed the record.
    ///
    /// `transition` may be called many times. The first call may receive a cached, outdated state.
    /// If it then fails or keeps the state, it is called again with the current one.
    ///
    /// # Errors
    /// - The error of `transition`. Nothing is written then.
    /// - `Conflict` if other processes kept changing the record.
    /// - Any other error of the store. Transient errors are retried for 10 s. After an error with
    ///   [`is_indeterminate`](Error::is_indeterminate), the last change may have been applied.
    ///
    /// # Cost
    /// One conditional put if the cached state is current and changes, otherwise one more read.
    pub(crate) async fn change<R: Send>(
        &self,
        transition: impl FnMut(&mut S) -> Result<Transition<R>> + Send,
    ) -> Result<R> {
        let (decide, output) = self.decide(transition);
        self.record.change(decide).await.map(|()| output())
    }

    /// Works like [`change`](Self::change), but shares its requests with the concurrent calls.
    ///
    /// They run in a task, so a caller that is cancelled or not polled delays no other. The error
    /// of a put reaches only the calls that have changed the state.
    pub(crate) async fn change_together<R: Send + 'static>(
        &self,
        options: ChangeOptions,
        transition: impl FnMut(&mut S) -> Result<Transition<R>> + Send + 'static,
    ) -> Result<R> {
        let (decide, output) = self.decide(transition);
        self.record.change_together(decide, options).await.map(|()| output())
    }

    /// Returns `transition` without its types, and a function that returns its last output.
    fn decide<'a, R: Send + 'a>(
        &self,
        mut transition: impl FnMut(&mut S) -> Result<Transition<R>> + Send + 'a,
    ) -> (Decide<'a>, impl FnOnce() -> R + Send + 'a) {
        let (clock, last) = (self.record.store.environment().clock.clone(), Arc::new(Mutex::new(None)));
        let result = last.clone();
        let decide = move |state: Option<&AnyState>| {
            let mut state: S = state_of(state);
            state.set_time(Some(clock.wall()));
            let (output, writes) = match transition(&mut state)? {
                Transition::Keep(output) => (output, false),
                Transition::Write(output) => (output, true),
            };
            *last.lock() = Some(output);
            state.set_time(None);
            Ok(writes.then(|| Arc::new(state) as AnyState))
        };
        (Box::new(decide), move || {
            result.lock().take().expect("a successful change has called the transition")
        })
    }

    /// Adds the kind of record, its key and its store to an error.
    pub(crate) fn with_context(&self, error: Error) -> Error {
        self.record.with_context(error)
    }
}

/// Checks that `state` is stored as `sample`, and that `sample` is read as `state`.
///
/// Each type of state has a test with a sample. A change of the format replaces the sample, and
/// after a release it also needs a new format number.
#[cfg(test)]
#[track_caller]
pub(crate) fn assert_stored_as<S: State + PartialEq + std::fmt::Debug>(state: &S, sample: &str) {
    assert_eq!(serde_json::to_string(state).unwrap(), sample);
    let read = decode::<S>(serde_json::from_str(sample).unwrap()).unwrap();
    assert_eq!(read.downcast_ref::<S>(), Some(state));
}

fn state_of<S: State>(state: Option<&AnyState>) -> S {
    state.map_or_else(S::default, |state| downcast::<S>(state).clone())
}

fn downcast<S: State>(state: &AnyState) -> &S {
    state.downcast_ref().expect("a record only has states of its own type")
}

fn encode<S: State>(state: &AnyState) -> Result<String> {
    serde_json::to_string(downcast::<S>(state)).map_err(|source| {
        Error::new(ErrorKind::Unexpected, "the record cannot be written as JSON").with_source(source)
    })
}

fn decode<S: State>(state: Value) -> Result<AnyState> {
    let corrupt = || corrupt(S::KIND);
    let state: S = serde_json::from_value(state).map_err(|source| corrupt().with_source(source))?;
    state.check().map_err(|problem| corrupt().with_source(problem))?;
    Ok(Arc::new(state))
}
