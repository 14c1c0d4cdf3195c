//! Orders the writes of each key, and records when the last one was applied.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, OwnedMutexGuard};
use tokio::time::Instant;

/// The time of the last applied write of each path.
#[derive(Debug, Default)]
pub(super) struct Writes(parking_lot::Mutex<HashMap<String, Arc<Mutex<Option<Instant>>>>>);

impl Writes {
    /// Waits until earlier writes of `path` have ended.
    pub(super) async fn enter(&self, path: &str) -> KeyWrites {
        let arrived = Instant::now();
        let key = Arc::clone(self.0.lock().entry(path.to_owned()).or_default());
        KeyWrites { arrived, last_applied: key.lock_owned().await }
    }
}

/// The exclusive right of one request to write a key.
pub(super) struct KeyWrites {
    arrived: Instant,
    last_applied: OwnedMutexGuard<Option<Instant>>,
}

impl KeyWrites {
    /// Returns whether another write was applied less than `interval` before this one arrived, or
    /// later.
    pub(super) fn has_other_within(&self, interval: Duration) -> bool {
        self.last_applied.is_some_and(|applied| applied + interval > self.arrived)
    }

    pub(super) fn record_applied(mut self) {
        *self.last_applied = Some(Instant::now());
    }
}
