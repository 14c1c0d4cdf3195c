//! Decides which calls fail.

use std::time::Duration;

use leasehold_core::{BoxFuture, Environment, Key};

use super::{Fault, Gate};
use crate::OperationKind;

/// The number of faults so far, by kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct InjectedFaults {
    /// Calls that did not reach the store.
    pub lost_requests: u64,
    /// Calls that the store completed, but whose reply was lost.
    pub lost_replies: u64,
    /// Calls that timed out. Writes among them can be applied later.
    pub late_writes: u64,
    /// Truncated bodies.
    pub truncated_bodies: u64,
    /// Lists that were returned out of order.
    pub shuffled_lists: u64,
    /// Delayed calls.
    pub delayed_calls: u64,
}

pub(super) struct FaultRates {
    pub(super) lose_request: f64,
    pub(super) lose_reply: f64,
    pub(super) apply_late: f64,
    pub(super) truncate_body: f64,
    pub(super) shuffle_list: f64,
    pub(super) delay: (f64, Duration),
}

const NO_FAULTS: FaultRates = FaultRates {
    lose_request: 0.0,
    lose_reply: 0.0,
    apply_late: 0.0,
    truncate_body: 0.0,
    shuffle_list: 0.0,
    delay: (0.0, Duration::ZERO),
};

pub(super) enum PlannedStep {
    Fault(Fault),
    Hold(Gate),
    HoldReply(Gate),
}

struct PlannedCall {
    kind: OperationKind,
    key: Option<Key>,
    step: PlannedStep,
}

/// The decision for one call.
pub(super) enum FaultDecision {
    Pass,
    Fault(Fault),
    Delay(BoxFuture<'static, ()>),
    Hold(Gate),
    HoldReply(Gate),
}

pub(super) struct FaultPlan {
    random: fastrand::Rng,
    pub(super) rates: FaultRates,
    pub(super) random_kinds: Vec<OperationKind>,
    planned: Vec<PlannedCall>,
    pub(super) disconnected: bool,
    pub(super) latency: Duration,
    pub(super) has_notifications: bool,
    pub(super) injected: InjectedFaults,
    pub(super) environment: Environment,
}

impl FaultPlan {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            random: fastrand::Rng::with_seed(seed),
            rates: NO_FAULTS,
            random_kinds: OperationKind::ALL.into(),
            planned: Vec::new(),
            disconnected: false,
            latency: Duration::ZERO,
            has_notifications: true,
            injected: InjectedFaults::default(),
            environment: Environment::default(),
        }
    }

    pub(super) fn add(&mut self, kind: OperationKind, key: Option<Key>, step: PlannedStep) {
        self.planned.push(PlannedCall { kind, key, step });
    }

    pub(super) fn clear(&mut self) {
        self.rates = NO_FAULTS;
        self.planned.clear();
        self.disconnected = false;
    }

    /// Returns the wait for the latency of one call, or `None` if there is no latency.
    pub(super) fn latency(&self) -> Option<BoxFuture<'static, ()>> {
        (!self.latency.is_zero()).then(|| self.environment.clock.sleep(self.latency))
    }

    pub(super) fn decide(&mut self, kind: OperationKind, key: Option<&Key>) -> FaultDecision {
        let decision = if self.disconnected {
            FaultDecision::Fault(Fault::LoseRequest)
        } else {
            self.next_planned(kind, key).unwrap_or_else(|| self.draw_random(kind))
        };
        match &decision {
            FaultDecision::Fault(Fault::LoseRequest) => self.injected.lost_requests += 1,
            FaultDecision::Fault(Fault::LoseReply) => self.injected.lost_replies += 1,
            FaultDecision::Fault(Fault::ApplyLate) => self.injected.late_writes += 1,
            FaultDecision::Fault(Fault::TruncateBody) => self.injected.truncated_bodies += 1,
            FaultDecision::Fault(Fault::ShuffleList) => self.injected.shuffled_lists += 1,
            FaultDecision::Delay(_) => self.injected.delayed_calls += 1,
            FaultDecision::Pass | FaultDecision::Hold(_) | FaultDecision::HoldReply(_) => {}
        }
        decision
    }

    fn next_planned(&mut self, kind: OperationKind, key: Option<&Key>) -> Option<FaultDecision> {
        let matches =
            |entry: &PlannedCall| entry.kind == kind && (entry.key.is_none() || entry.key.as_ref() == key);
        let position = self.planned.iter().position(matches)?;
        Some(match self.planned.remove(position).step {
            PlannedStep::Fault(fault) => FaultDecision::Fault(fault),
            PlannedStep::Hold(gate) => FaultDecision::Hold(gate),
            PlannedStep::HoldReply(gate) => FaultDecision::HoldReply(gate),
        })
    }

    fn draw_random(&mut self, kind: OperationKind) -> FaultDecision {
        if !self.random_kinds.contains(&kind) {
            return FaultDecision::Pass;
        }
        let FaultRates {
            lose_request,
            lose_reply,
            apply_late,
            truncate_body,
            shuffle_list,
            delay: (delay, max),
        } = self.rates;
        let drawn = self.random.f64();
        let rates = [
            (lose_request, Some(Fault::LoseRequest)),
            (lose_reply, Some(Fault::LoseReply)),
            (apply_late, Some(Fault::ApplyLate)),
            (if kind == OperationKind::Get { truncate_body } else { 0.0 }, Some(Fault::TruncateBody)),
            (if kind == OperationKind::List { shuffle_list } else { 0.0 }, Some(Fault::ShuffleList)),
            (delay, None),
        ];
        let mut bound = 0.0;
        for (rate, fault) in rates {
            bound += rate;
            if drawn < bound {
                return fault.map_or_else(|| self.delay(max), FaultDecision::Fault);
            }
        }
        FaultDecision::Pass
    }

    fn delay(&mut self, max: Duration) -> FaultDecision {
        let wait = max.mul_f64(self.random.f64());
        FaultDecision::Delay(self.environment.clock.sleep(wait))
    }
}
