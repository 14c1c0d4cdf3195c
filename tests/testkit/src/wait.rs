//! Waits for a condition, and fails the test if it does not become true.

use std::{thread, time::Duration};

use leasehold_core::{Clock, SystemClock};

/// Much longer than any step takes, so a test that reaches it has found a fault.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Calls `poll` until it returns a value.
#[track_caller]
pub fn wait_for<T>(condition: &str, poll: impl FnMut() -> Option<T>) -> T {
    wait_for_at_most(TIMEOUT, condition, poll)
}

/// Calls `poll` until it returns a value, and panics after `timeout`.
#[track_caller]
pub fn wait_for_at_most<T>(timeout: Duration, condition: &str, mut poll: impl FnMut() -> Option<T>) -> T {
    let started = SystemClock.monotonic();
    loop {
        if let Some(value) = poll() {
            return value;
        }
        let waited = SystemClock.monotonic().saturating_sub(started);
        assert!(waited < timeout, "not true after {timeout:?}: {condition}");
        // Many polls start a process. At a constant rate, a long wait would occupy a core.
        thread::park_timeout((waited / 10).clamp(Duration::from_millis(5), Duration::from_millis(200)));
    }
}

/// Calls `is_true` until it returns `true`. Other tasks run meanwhile.
pub async fn wait_until(condition: &str, is_true: impl Fn() -> bool) {
    let wait = async {
        while !is_true() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    assert!(tokio::time::timeout(TIMEOUT, wait).await.is_ok(), "not true after {TIMEOUT:?}: {condition}");
}
