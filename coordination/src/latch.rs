//! A countdown latch: it opens permanently when its count reaches zero.

use std::{fmt, time::Duration};

use leasehold_core::{Error, Key, Result, Store};
use serde::{Deserialize, Serialize};

use crate::{
    Wait,
    cas_record::{CasRecord, ChangeOptions, State, Transition},
    node::check_name,
    preflight,
    watch::DeadlineWaiter,
};

/// A countdown latch that is shared through a store, like `CountDownLatch` in Java.
///
/// Processes wait until its count reaches zero. The latch then stays open. Use it to wait for a
/// migration on five hosts, or for a job with a hundred parts.
///
/// Each count is applied exactly once, even if replies of the store are lost. The latch is one
/// record under `_cluster/latches/`. It is never deleted, so each use needs a new name.
///
/// # Examples
///
/// ```
/// # use leasehold_coordination::{Latch, Wait};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let migrated = Latch::connect(store, "migrated", 2).await?;
/// migrated.count_down(1).await?;
/// assert!(!migrated.wait(Wait::Try).await?);
/// migrated.count_down(1).await?;
/// assert!(migrated.wait(Wait::Forever).await?);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Latch {
    store: Store,
    name: String,
    key: Key,
    record: CasRecord<LatchState>,
}

/// The interval between reads while waiting. Ten times as long if the store reports changes.
const POLL: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
struct LatchState {
    /// The initial count.
    count: u32,
    left: u32,
}

impl State for LatchState {
    const KIND: &'static str = "latch";

    fn check(&self) -> Result<(), &'static str> {
        if self.count == 0 || self.left > self.count { Err("its count is impossible") } else { Ok(()) }
    }
}

impl Latch {
    /// Connects to the latch `name` in `store`. Creates it with `count` if it does not exist.
    ///
    /// `name` is a key of up to 128 bytes. The store is checked first, as by
    /// [`Leases::connect`](crate::Leases::connect).
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is not valid,
    ///   `count` is 0, or the latch exists with another initial count.
    /// - As for [`Leases::connect`](crate::Leases::connect).
    pub async fn connect(store: Store, name: impl AsRef<str> + Send, count: u32) -> Result<Self> {
        let name = name.as_ref().to_owned();
        check_name("a latch", &name)?;
        if count == 0 {
            return Err(Error::invalid_input("the count of a latch must be at least 1"));
        }
        preflight::check_store(&store).await?;
        let key = Key::new(format!("_cluster/latches/{name}"))?;
        let record = CasRecord::new(store.clone(), key.clone());
        record
            .change(|latch: &mut LatchState| match latch.count {
                0 => {
                    *latch = LatchState { count, left: count };
                    Ok(Transition::Write(()))
                }
                existing if existing == count => Ok(Transition::Keep(())),
                existing => Err(Error::invalid_input(format!(
                    "the latch {name:?} exists with the count {existing}, not {count}; use another name"
                ))),
            })
            .await?;
        Ok(Self { store, name, key, record })
    }

    /// Subtracts `by` from the count, but not below zero. Returns the remaining count.
    ///
    /// # Errors
    /// Any error of the store. Transient errors are retried for 10 s. After an error with
    /// [`is_indeterminate`](Error::is_indeterminate), the count may have changed.
    ///
    /// # Cancel safety
    /// If the future is dropped, the count may have changed.
    ///
    /// # Cost
    /// One conditional put, and one read if another process has changed the count. Only one read if
    /// the latch is open.
    pub async fn count_down(&self, by: u32) -> Result<u32> {
        self.record
            .change_together(ChangeOptions::default(), move |latch| {
                let left = latch.left.saturating_sub(by);
                let changed = left != latch.left;
                latch.left = left;
                Ok(if changed { Transition::Write(left) } else { Transition::Keep(left) })
            })
            .await
    }

    /// Waits until the latch opens. Returns `false` if it did not open within the time limit.
    ///
    /// # Errors
    /// Any permanent error of the store. Transient errors are retried until the time limit.
    ///
    /// # Cancel safety
    /// The future can be dropped and created again at any time. Each call starts with a read, so a
    /// deadline must be longer than that.
    ///
    /// # Cost
    /// One read, and one read each second while waiting. It returns no content if nothing has
    /// changed. If the store reports changes, the interval is 10 s and a change is noticed
    /// immediately.
    pub async fn wait(&self, wait: Wait) -> Result<bool> {
        let mut waiter = DeadlineWaiter::of_key(&self.store, &self.key, wait);
        loop {
            if waiter.retry(|| self.record.read()).await?.left == 0 {
                return Ok(true);
            }
            if !waiter.pause(if waiter.is_subscribed() { POLL * 10 } else { POLL }).await {
                return Ok(false);
            }
        }
    }
}

impl fmt::Debug for Latch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Latch({:?} in {})", self.name, self.store)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latch_format_matches_the_sample() {
        crate::cas_record::assert_stored_as(&LatchState { count: 3, left: 1 }, r#"{"count":3,"left":1}"#);
    }
}
