//! [`Cleanup`]: deletes the values of a case, and knows which of them remain.

use std::{collections::BTreeSet, sync::Arc};

use futures_util::{StreamExt, stream};
use leasehold_core::{BoxFuture, Error, ErrorKind, Key, Result, Store};
use parking_lot::Mutex;

use crate::journal::Journal;

/// The number of deletes in flight.
const CONCURRENT_DELETES: usize = 16;

pub(crate) type CleanupFn = Arc<dyn Fn() -> BoxFuture<'static, Result<()>> + Send + Sync>;

/// The way to delete the values of a case.
#[derive(Clone)]
pub(crate) enum CleanupMethod {
    /// A function of the fixture.
    Function(CleanupFn),
    /// Deletes the keys of the namespace `name`. `store` is this namespace.
    Namespace { name: String, store: Store },
}

/// The cleanup of one case. It can run several times.
pub(crate) struct Cleanup {
    method: CleanupMethod,
    journal: Journal,
    remaining: Mutex<BTreeSet<Key>>,
}

impl Cleanup {
    pub(crate) fn new(method: CleanupMethod, journal: Journal) -> Self {
        Self { method, journal, remaining: Mutex::default() }
    }

    /// Deletes the values. Returns the first error after trying every value.
    ///
    /// # Cancel safety
    /// [`remaining_keys`](Self::remaining_keys) is also correct if the future is dropped.
    pub(crate) async fn run(&self) -> Result<()> {
        let store = match &self.method {
            CleanupMethod::Function(cleanup) => return cleanup().await,
            CleanupMethod::Namespace { store, .. } => store,
        };
        // The lists of the store may be broken, so the written keys come first.
        *self.remaining.lock() = self.journal.written_keys();
        if let Err(error) = self.delete_remaining(store).await {
            // The report must also name the keys that late writes have created again.
            let listed = store.list("").all().await.unwrap_or_default();
            self.remaining.lock().extend(listed.into_iter().map(|entry| entry.key));
            return Err(error);
        }
        // A layer or the server may have stored a value under another key.
        if self.list_remaining(store).await? {
            self.delete_remaining(store).await?;
            if self.list_remaining(store).await? {
                return Err(Error::new(ErrorKind::Unexpected, "the store lists keys after their delete"));
            }
        }
        Ok(())
    }

    /// Returns the namespace of the case, if it has one.
    pub(crate) fn namespace(&self) -> Option<&str> {
        let CleanupMethod::Namespace { name, .. } = &self.method else { return None };
        Some(name)
    }

    /// Returns the keys that may still exist after the last run, with their namespace.
    pub(crate) fn remaining_keys(&self) -> Vec<String> {
        let Some(name) = self.namespace() else { return Vec::new() };
        self.remaining.lock().iter().map(|key| format!("{name}/{key}")).collect()
    }

    async fn delete_remaining(&self, store: &Store) -> Result<()> {
        // A server with directories may keep `a` while `a/b` exists, so children come first.
        let keys: Vec<Key> = self.remaining.lock().iter().rev().cloned().collect();
        let deletes = stream::iter(keys).map(|key| self.delete(store, key));
        let results: Vec<_> = deletes.buffer_unordered(CONCURRENT_DELETES).collect().await;
        // A write-behind layer may not have sent the deletes yet, and the process may exit after
        // this.
        results.into_iter().collect::<Result<()>>().and(store.flush().await)
    }

    async fn delete(&self, store: &Store, key: Key) -> Result<()> {
        match store.delete(key.clone()).await {
            Ok(()) => {}
            // The store refuses this key, or reports that it does not exist.
            Err(error) if is_rejection(&error) => {}
            Err(error) => return Err(error),
        }
        self.remaining.lock().remove(&key);
        Ok(())
    }

    /// Returns `true` if the store lists any key.
    async fn list_remaining(&self, store: &Store) -> Result<bool> {
        let keys: BTreeSet<Key> = store.list("").all().await?.into_iter().map(|entry| entry.key).collect();
        let has_keys = !keys.is_empty();
        *self.remaining.lock() = keys;
        Ok(has_keys)
    }
}

fn is_rejection(error: &Error) -> bool {
    !error.is_indeterminate()
        && matches!(error.kind(), ErrorKind::Conflict | ErrorKind::InvalidInput | ErrorKind::Unsupported(_))
}
