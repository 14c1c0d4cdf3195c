//! Sends measurements to the recorder of the `metrics` crate.

use std::{
    fmt,
    sync::{Arc, OnceLock},
    time::Duration,
};

use leasehold_core::{
    Clock, Environment, Error, metric,
    metrics::{Counter, Gauge, Histogram},
};

use super::{ERROR_KINDS, error_index};
use crate::OperationKind;

/// The possible outcomes: each kind of error, success, an unknown outcome, and cancellation.
const OUTCOMES: usize = ERROR_KINDS + 3;
const OK: usize = ERROR_KINDS;
const UNKNOWN: usize = ERROR_KINDS + 1;
const CANCELLED: usize = ERROR_KINDS + 2;

/// The metrics of one store.
pub(super) struct RecorderInstruments {
    store: Arc<str>,
    clock: Arc<dyn Clock>,
    kinds: [CallInstruments; OperationKind::ALL.len()],
    pub(super) bytes_in: Counter,
    pub(super) bytes_out: Counter,
    pub(super) batch_entries: Counter,
}

struct CallInstruments {
    duration: Histogram,
    in_flight: Gauge,
    /// Registered on first use, because most outcomes never occur.
    outcomes: [OnceLock<Counter>; OUTCOMES],
}

impl RecorderInstruments {
    pub(super) fn new(store: &str, environment: &Environment) -> Self {
        let store = Arc::<str>::from(store);
        let bytes = |direction: &'static str| metric!(Counter, "leasehold_bytes_total", "store" => store.clone(), "direction" => direction);
        let instruments = |kind: OperationKind| CallInstruments {
            duration: metric!(Histogram,
                "leasehold_call_duration_seconds", "store" => store.clone(), "operation" => kind.name()
            ),
            in_flight: metric!(Gauge,
                "leasehold_calls_in_flight", "store" => store.clone(), "operation" => kind.name()
            ),
            outcomes: [const { OnceLock::new() }; OUTCOMES],
        };
        Self {
            clock: environment.clock.clone(),
            kinds: OperationKind::ALL.map(instruments),
            bytes_in: bytes("in"),
            bytes_out: bytes("out"),
            batch_entries: metric!(Counter, "leasehold_batch_entries_total", "store" => store.clone()),
            store,
        }
    }

    /// Records the start of a call.
    pub(super) fn start_call(self: &Arc<Self>, kind: OperationKind) -> RunningCall {
        self.kinds[kind as usize].in_flight.add(1);
        RunningCall {
            recorder: self.clone(),
            kind,
            started: self.clock.monotonic(),
            outcome: CANCELLED,
            name: "cancelled",
        }
    }
}

/// A call in flight. Dropping it records its end.
pub(super) struct RunningCall {
    recorder: Arc<RecorderInstruments>,
    kind: OperationKind,
    started: Duration,
    outcome: usize,
    name: &'static str,
}

impl RunningCall {
    pub(super) fn finish(mut self, error: Option<&Error>) {
        (self.outcome, self.name) = match error {
            None => (OK, "ok"),
            Some(error) if error.is_indeterminate() => (UNKNOWN, "unknown"),
            Some(error) => (error_index(error.kind()), error.kind().name()),
        };
    }
}

impl Drop for RunningCall {
    fn drop(&mut self) {
        let Self { recorder, kind, started, outcome, name } = self;
        let CallInstruments { duration, in_flight, outcomes } = &recorder.kinds[*kind as usize];
        in_flight.add(-1);
        duration.record(recorder.clock.monotonic().saturating_sub(*started));
        let register = || {
            metric!(Counter,
                "leasehold_calls_total",
                "store" => recorder.store.clone(), "operation" => kind.name(), "outcome" => *name
            )
        };
        outcomes[*outcome].get_or_init(register).increment(1);
    }
}

impl fmt::Debug for RecorderInstruments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecorderInstruments({})", self.store)
    }
}
