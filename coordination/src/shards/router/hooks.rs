//! The functions of the program that a router calls for each shard, and their limits.

use std::{panic::AssertUnwindSafe, time::Duration};

use futures_util::{FutureExt, future::BoxFuture};
use leasehold_core::{Error, ErrorKind, Result};

use super::local::LocalShard;
use crate::{
    fenced::{DEFAULT_MAX_CELL_BYTES, alarm::Periods},
    request_limit::MIN_REQUESTS,
};

/// A function that receives a shard with the state `S` and an argument `A`, and returns a `T`.
pub(super) struct Hook<S, T, A = ()>(Box<Function<S, T, A>>);

type Function<S, T, A> = dyn Fn(LocalShard<S>, A) -> BoxFuture<'static, Result<T>> + Send + Sync;

impl<S, T, A> Hook<S, T, A> {
    pub(super) fn new<F>(hook: impl Fn(LocalShard<S>, A) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<T>> + Send + 'static,
    {
        Self(Box::new(move |shard, argument| Box::pin(hook(shard, argument))))
    }

    /// Calls the function. Returns an error if it panics.
    pub(super) async fn call(&self, shard: LocalShard<S>, argument: A) -> Result<T> {
        let id = shard.id();
        AssertUnwindSafe(async { self.0(shard, argument).await }).catch_unwind().await.unwrap_or_else(|_| {
            let message = format!("a function of the program panicked for shard {id}; see its output");
            Err(Error::new(ErrorKind::Unexpected, message))
        })
    }
}

impl<T: 'static, A: 'static> Hook<(), T, A> {
    /// Returns the same function for shards with a state, which it does not receive.
    pub(super) fn ignoring_state<S: 'static>(self) -> Hook<S, T, A> {
        Hook::new(move |shard: LocalShard<S>, argument| self.0(shard.without_state(), argument))
    }
}

pub(super) struct Hooks<S> {
    pub(super) load: Hook<(), S>,
    pub(super) save: Option<Hook<S, ()>>,
}

/// The settings of a router.
#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub(super) max_cell_bytes: usize,
    pub(super) max_loads: usize,
    pub(super) slow_load: Duration,
    pub(super) max_backoff: Duration,
    pub(super) drain_timeout: Duration,
    pub(super) save_timeout: Duration,
    pub(super) max_alarms: usize,
    pub(super) alarm_timeout: Duration,
    pub(super) periods: Periods,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_cell_bytes: DEFAULT_MAX_CELL_BYTES,
            max_loads: MIN_REQUESTS,
            slow_load: Duration::from_secs(30),
            max_backoff: Duration::from_secs(30),
            drain_timeout: Duration::from_secs(20),
            save_timeout: Duration::from_secs(10),
            max_alarms: 64,
            alarm_timeout: Duration::from_secs(60),
            periods: Periods::default(),
        }
    }
}
