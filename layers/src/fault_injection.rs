//! The `FaultInjection` layer: makes calls fail, for tests.

mod adapter;
mod batch;
mod gate;
mod plan;
#[cfg(test)]
mod tests;

use std::{fmt, sync::Arc, time::Duration};

use leasehold_core::{BoxFuture, Environment, IntoKey, Key, Layer, Result, StorageAdapter};
use parking_lot::Mutex;

pub use gate::Gate;
pub use plan::InjectedFaults;

use crate::OperationKind;
use plan::{FaultDecision, FaultPlan, PlannedStep};

/// A fault that affects one call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Fault {
    /// The request is lost. Nothing was changed, and the caller can retry.
    ///
    /// The error is [`Unavailable`](leasehold_core::ErrorKind::Unavailable).
    LoseRequest,
    /// The store runs the call, but the reply is lost.
    ///
    /// The error of a write is [indeterminate](leasehold_core::Error::is_indeterminate). A read can
    /// be retried.
    LoseReply,
    /// The call times out, and a write can still be applied later.
    ///
    /// The write returns an indeterminate [`Timeout`](leasehold_core::ErrorKind::Timeout). It is
    /// applied when the test calls [`FaultInjection::apply_late_writes`].
    ApplyLate,
    /// The body of a get ends after half of its bytes without an error, although its size is
    /// unchanged.
    ///
    /// Calls of other kinds are not affected.
    TruncateBody,
    /// A list returns its keys out of order: each page of ten keys is reversed.
    ///
    /// Calls of other kinds are not affected.
    ShuffleList,
}

/// Makes calls fail for tests, either in a planned order or at random.
///
/// Planned faults are used first, each of them once. Random faults are reproducible: the same seed
/// and the same calls give the same faults. Without planned faults and rates, all calls pass.
///
/// An entry of a batch that is not atomic counts as a call of its own kind, so a fault can affect a
/// single entry.
///
/// The handle is cheap to clone: keep one, and pass another to
/// [`Store::layer`](leasehold_core::Store::layer). Several stores can share a handle and its
/// faults.
///
/// # Weakened capabilities
///
/// None are removed, so that tests see the capabilities of the real store. Only
/// [`without_notifications`](FaultInjection::without_notifications) removes one.
///
/// # Cost
///
/// One mutex per call.
///
/// # Position in a stack
///
/// Directly above the store, so that all other layers see the faults.
///
/// # Examples
///
/// ```
/// # use leasehold_core::Store;
/// # use leasehold_layers::{Fault, FaultInjection, OperationKind};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let faults = FaultInjection::new();
/// let store = Store::new(leasehold_memory::Memory::new()).layer(faults.clone());
///
/// faults.next(OperationKind::Put, Fault::LoseReply);
/// assert!(store.put("k", "v").await.unwrap_err().is_indeterminate());
/// assert!(store.get("k").await?.is_some()); // it was applied; only the reply was lost
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct FaultInjection(Arc<FaultState>);

struct FaultState {
    seed: u64,
    plan: Mutex<FaultPlan>,
    late_writes: Mutex<Vec<BoxFuture<'static, Result<()>>>>,
}

impl FaultInjection {
    /// Creates a layer without random faults.
    pub fn new() -> Self {
        Self::seeded(0)
    }

    /// Creates a layer whose random faults depend on `seed`. Set at least one rate to enable them.
    pub fn seeded(seed: u64) -> Self {
        Self(Arc::new(FaultState {
            seed,
            plan: Mutex::new(FaultPlan::new(seed)),
            late_writes: Mutex::default(),
        }))
    }

    /// Sets the rate of [`Fault::LoseRequest`], from 0 to 1.
    #[must_use]
    pub fn lose_request(self, rate: f64) -> Self {
        self.0.plan.lock().rates.lose_request = rate;
        self
    }

    /// Sets the rate of [`Fault::LoseReply`], from 0 to 1.
    #[must_use]
    pub fn lose_reply(self, rate: f64) -> Self {
        self.0.plan.lock().rates.lose_reply = rate;
        self
    }

    /// Sets the rate of [`Fault::ApplyLate`], from 0 to 1.
    #[must_use]
    pub fn apply_late(self, rate: f64) -> Self {
        self.0.plan.lock().rates.apply_late = rate;
        self
    }

    /// Sets the rate of [`Fault::TruncateBody`] among gets, from 0 to 1.
    #[must_use]
    pub fn truncate_body(self, rate: f64) -> Self {
        self.0.plan.lock().rates.truncate_body = rate;
        self
    }

    /// Sets the rate of [`Fault::ShuffleList`] among lists, from 0 to 1.
    #[must_use]
    pub fn shuffle_list(self, rate: f64) -> Self {
        self.0.plan.lock().rates.shuffle_list = rate;
        self
    }

    /// Delays some calls by a random time of up to `max` before they reach the store.
    ///
    /// `rate` is the share of calls that are delayed, from 0 to 1.
    #[must_use]
    pub fn delay(self, rate: f64, max: Duration) -> Self {
        self.0.plan.lock().rates.delay = (rate, max);
        self
    }

    /// Delays each call by `latency` before it reaches the store, in addition to any fault.
    ///
    /// A batch or a list counts as one call.
    #[must_use]
    pub fn latency(self, latency: Duration) -> Self {
        self.0.plan.lock().latency = latency;
        self
    }

    /// Removes the capability [`Watch`](leasehold_core::Capability::Watch), so that waiters poll as
    /// on a bucket.
    #[must_use]
    pub fn without_notifications(self) -> Self {
        self.0.plan.lock().has_notifications = false;
        self
    }

    /// Sets the clock that measures [delays](FaultInjection::delay) and the
    /// [latency](FaultInjection::latency), for simulations.
    #[must_use]
    pub fn with_environment(self, environment: Environment) -> Self {
        self.0.plan.lock().environment = environment;
        self
    }

    /// Limits random faults to calls of these kinds.
    #[must_use]
    pub fn only(self, kinds: impl Into<Vec<OperationKind>>) -> Self {
        self.0.plan.lock().random_kinds = kinds.into();
        self
    }

    /// Plans a fault for the next call of this kind.
    pub fn next(&self, kind: OperationKind, fault: Fault) {
        self.times(1, kind, fault);
    }

    /// Plans a fault for each of the next `count` calls of this kind.
    pub fn times(&self, count: usize, kind: OperationKind, fault: Fault) {
        let mut plan = self.0.plan.lock();
        (0..count).for_each(|_| plan.add(kind, None, PlannedStep::Fault(fault)));
    }

    /// Plans a fault for the next call of this kind with this key, as the layer receives it.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `key` is not valid.
    pub fn next_on(&self, key: impl IntoKey, kind: OperationKind, fault: Fault) -> Result<()> {
        self.0.plan.lock().add(kind, Some(key.into_key()?), PlannedStep::Fault(fault));
        Ok(())
    }

    /// Holds the next call of this kind at the returned gate before it reaches the store.
    #[must_use = "the call waits until the gate is released"]
    pub fn hold(&self, kind: OperationKind) -> Gate {
        let gate = Gate::default();
        self.0.plan.lock().add(kind, None, PlannedStep::Hold(gate.clone()));
        gate
    }

    /// Lets the store run the next call of this kind, and holds its reply at the returned gate.
    #[must_use = "the reply waits until the gate is released"]
    pub fn hold_reply(&self, kind: OperationKind) -> Gate {
        let gate = Gate::default();
        self.0.plan.lock().add(kind, None, PlannedStep::HoldReply(gate.clone()));
        gate
    }

    /// Disconnects the store or connects it again. While disconnected, all calls lose their
    /// request.
    pub fn set_disconnected(&self, disconnected: bool) {
        self.0.plan.lock().disconnected = disconnected;
    }

    /// Removes all planned faults and rates, and connects the store again.
    ///
    /// Calls at a gate and late writes are not affected.
    pub fn clear(&self) {
        self.0.plan.lock().clear();
    }

    /// Applies the writes that [timed out](Fault::ApplyLate), oldest first, and returns their
    /// results.
    pub async fn apply_late_writes(&self) -> Vec<Result<()>> {
        let late_writes = std::mem::take(&mut *self.0.late_writes.lock());
        let mut results = Vec::with_capacity(late_writes.len());
        for write in late_writes {
            results.push(write.await);
        }
        results
    }

    /// Returns the number of late writes that have not been applied.
    pub fn late_writes(&self) -> usize {
        self.0.late_writes.lock().len()
    }

    /// Returns the number of faults so far.
    pub fn injected(&self) -> InjectedFaults {
        self.0.plan.lock().injected
    }

    /// Returns the seed of the random faults.
    pub fn seed(&self) -> u64 {
        self.0.seed
    }

    /// Waits for the latency of one call.
    async fn travel(&self) {
        let wait = self.0.plan.lock().latency();
        if let Some(wait) = wait {
            wait.await;
        }
    }

    fn has_notifications(&self) -> bool {
        self.0.plan.lock().has_notifications
    }

    fn decide(&self, kind: OperationKind, key: Option<&Key>) -> FaultDecision {
        self.0.plan.lock().decide(kind, key)
    }

    fn defer_write(&self, write: BoxFuture<'static, Result<()>>) {
        self.0.late_writes.lock().push(write);
    }
}

impl Default for FaultInjection {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for FaultInjection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FaultInjection(seed {})", self.0.seed)
    }
}

impl Layer for FaultInjection {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        Arc::new(adapter::FaultInjectionAdapter { faults: self, inner })
    }

    fn describe(&self) -> &'static str {
        "fault-injection"
    }
}
