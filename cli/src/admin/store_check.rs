//! [`StoreCheck`]: finds out whether the store of a server can be read.

use std::time::Duration;

use leasehold::{Clock, ErrorKind, Store, SystemClock};
use tokio::{runtime::Handle, sync::Mutex, task::JoinSet, time};

/// The key that is read. It need not exist.
const KEY: &str = "leasehold-readyz";
/// The time limit for the read.
const TIMEOUT: Duration = Duration::from_secs(2);
/// The time for which a result is used. Callers without credentials must not load the store.
const MAX_AGE: Duration = Duration::from_secs(1);

pub(super) struct StoreCheck {
    store: Store,
    /// The runtime that serves the clients. If it is blocked, the server is not ready.
    runtime: Handle,
    /// Callers wait for this lock during a read, so that all of them share it.
    last: Mutex<CheckResult>,
}

struct CheckResult {
    is_readable: bool,
    /// The monotonic time until which the result is used.
    expires: Duration,
}

impl StoreCheck {
    pub(super) fn new(store: Store) -> Self {
        Self {
            store,
            runtime: Handle::current(),
            last: Mutex::new(CheckResult { is_readable: true, expires: Duration::ZERO }),
        }
    }

    /// Returns whether the store responds to a read. Logs each change of the result.
    pub(super) async fn is_readable(&self) -> bool {
        let mut last = self.last.lock().await;
        if SystemClock.monotonic() >= last.expires {
            let result = self.read().await;
            match (&result, last.is_readable) {
                (Ok(()), false) => tracing::info!("the server is ready again"),
                (Err(error), true) => tracing::warn!(error, "the server is not ready"),
                _ => {}
            }
            *last = CheckResult { is_readable: result.is_ok(), expires: SystemClock.monotonic() + MAX_AGE };
        }
        last.is_readable
    }

    async fn read(&self) -> Result<(), String> {
        let (store, mut task) = (self.store.clone(), JoinSet::new());
        task.spawn_on(async move { store.head(KEY).await }, &self.runtime);
        match time::timeout(TIMEOUT, task.join_next()).await.ok().flatten().and_then(Result::ok) {
            None => Err(format!("the store has not responded within {TIMEOUT:?}")),
            // Routes need not have a store for this key.
            Some(Err(error)) if error.kind() != ErrorKind::InvalidInput => Err(error.to_string()),
            Some(_) => Ok(()),
        }
    }
}
