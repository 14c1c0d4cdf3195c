//! [`PatternGuard`]: stops a process whose multi-primary patterns are not the stored ones.
//!
//! Such a process would return records as values, and its deletes would be undone.

use std::{
    collections::BTreeSet,
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::{
    future::{FutureExt, WeakShared},
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_core::{
    BatchOptions, BoxFuture, BoxStream, Entry, Error, ListOptions, Operation, Outcome, Result,
    StorageAdapter, Store, async_trait, forward_calls,
};
use parking_lot::Mutex;

use super::stored_patterns::{COMMAND, split_settings};
use crate::agreement::find;

/// The time for which a process uses the store of a region after it has read the patterns there.
pub(super) const PATTERNS_TTL: Duration = Duration::from_secs(2);

/// The store of a region. A call first reads the patterns again if they are too old.
#[derive(Clone)]
pub(super) struct PatternGuard(Arc<State>);

struct State {
    store: Store,
    patterns: BTreeSet<String>,
    /// The start of the last read that found the same patterns, in milliseconds of boot time.
    confirmed: AtomicU64,
    /// Calls at the same time wait for the same read.
    check: Mutex<Option<WeakShared<BoxFuture<'static, Result<()>>>>>,
}

impl PatternGuard {
    /// Guards a store that had `patterns` at the boot time `confirmed`.
    pub(super) fn wrap(store: Store, patterns: BTreeSet<String>, confirmed: Duration) -> Store {
        let environment = store.environment().clone();
        let confirmed = AtomicU64::new(confirmed.as_millis() as u64);
        let state = State { store, patterns, confirmed, check: Mutex::new(None) };
        Store::new(Self(Arc::new(state))).with_environment(environment)
    }

    async fn adapter(&self) -> Result<&dyn StorageAdapter> {
        let State { store, confirmed, check, .. } = &*self.0;
        let expiry = Duration::from_millis(confirmed.load(Ordering::Relaxed)) + PATTERNS_TTL;
        if store.environment().clock.boottime() >= expiry {
            let check = {
                let mut last = check.lock();
                let running =
                    last.as_ref().and_then(WeakShared::upgrade).filter(|last| last.peek().is_none());
                let check = running.unwrap_or_else(|| self.0.clone().confirm().boxed().shared());
                *last = check.downgrade();
                check
            };
            check.await?;
        }
        Ok(&**store.adapter())
    }
}

impl State {
    async fn confirm(self: Arc<Self>) -> Result<()> {
        let started = self.store.environment().clock.boottime();
        // Without a record, the patterns are unknown. The deletion guards refuse a store that was
        // replaced.
        if let Some(record) = find(&self.store).await?.1 {
            if record.changing.as_deref() == Some(COMMAND) {
                return Err(self.refusal(&format!(
                    "`{COMMAND}` still runs or was interrupted; wait for it or run it again, and then restart \
                     this process"
                )));
            }
            if split_settings(record.settings()).1 != self.patterns {
                return Err(self.refusal(
                    "the write-anywhere patterns have changed; restart this process with the current ones",
                ));
            }
        }
        self.confirmed.store(started.as_millis() as u64, Ordering::Relaxed);
        Ok(())
    }

    fn refusal(&self, message: &str) -> Error {
        Error::invalid_input(message.to_owned()).with_store(&self.store)
    }
}

impl fmt::Debug for PatternGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.0.store.adapter(), f)
    }
}

impl fmt::Display for PatternGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0.store, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for PatternGuard {
    forward_calls!([list_level] to None);
    forward_calls!([capabilities, accepts_conditions, flush, process_registry, backend_of] to self.0.store.adapter());
    forward_calls!(async [head, get, put, delete, increment, watch] to self.adapter().await?);

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let guard = self.clone();
        let entries = async move { guard.adapter().await.map(|adapter| adapter.list(options)) };
        stream::once(entries).try_flatten().boxed()
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        match self.adapter().await {
            Ok(adapter) => adapter.batch(operations, options).await,
            Err(error) => operations.iter().map(|_| Err(error.clone())).collect(),
        }
    }
}
