//! Read-write locks that are identified by a name.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tokio::sync::{OwnedRwLockReadGuard, OwnedRwLockWriteGuard, RwLock};

/// The number of locks at which unused ones are removed.
const MAX_UNUSED: usize = 1_024;

/// A read-write lock for each name. Unused locks are removed from time to time.
#[derive(Default)]
pub(crate) struct KeyedLocks(Mutex<HashMap<String, Arc<RwLock<()>>>>);

impl KeyedLocks {
    /// Waits for shared access to `name`.
    pub(crate) async fn read(&self, name: &str) -> OwnedRwLockReadGuard<()> {
        self.lock(name).read_owned().await
    }

    /// Waits for exclusive access to `name`.
    pub(crate) async fn write(&self, name: &str) -> OwnedRwLockWriteGuard<()> {
        self.lock(name).write_owned().await
    }

    /// Returns a guard for exclusive access to `name`, or `None` if it is locked.
    pub(crate) fn try_write(&self, name: &str) -> Option<OwnedRwLockWriteGuard<()>> {
        self.lock(name).try_write_owned().ok()
    }

    fn lock(&self, name: &str) -> Arc<RwLock<()>> {
        let mut locks = self.0.lock();
        if let Some(lock) = locks.get(name) {
            return Arc::clone(lock);
        }
        if locks.len() >= MAX_UNUSED {
            // Only this function clones the locks, under the mutex. A lock with one reference is
            // unused.
            locks.retain(|_, lock| Arc::strong_count(lock) > 1);
        }
        Arc::clone(locks.entry(name.to_owned()).or_default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn keyed_locks_unused_ones_are_removed() {
        let locks = KeyedLocks::default();
        let guard = locks.read("held").await;
        for name in 0..10 * MAX_UNUSED {
            drop(locks.write(&name.to_string()).await);
        }
        assert!(locks.0.lock().len() <= MAX_UNUSED);
        assert!(locks.try_write("held").is_none(), "the lock in use was kept");
        drop(guard);
        assert!(locks.try_write("held").is_some());
    }
}
