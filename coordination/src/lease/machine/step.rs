//! The input and the output of one step of a state machine.

use std::time::{Duration, SystemTime};

use leasehold_core::{Backoff, Bytes, Error, Precondition, ProcessStatus, Version};

use crate::lease::record::Record;

/// The current time on both clocks, and a random number that is new for each step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Now {
    /// Does not count the time that the machine is suspended.
    pub(crate) monotonic: Duration,
    /// Counts the time that the machine is suspended.
    pub(crate) boottime: Duration,
    /// The wall-clock time, for new fencing tokens and for the time in a record.
    pub(crate) wall: SystemTime,
    pub(crate) nonce: u128,
}

impl Now {
    /// Returns a new operation ID.
    pub(crate) fn operation(&self) -> String {
        format!("{:032x}", self.nonce)
    }

    /// Returns a random duration between half of `max` and `max`.
    pub(crate) fn jitter(&self, max: Duration) -> Duration {
        let fraction = f64::from(self.nonce as u32) / f64::from(u32::MAX);
        max.mul_f64(0.5 + fraction / 2.0)
    }

    /// Returns the wait after `failures` failures in a row: 10 ms, doubled each time up to `max`.
    pub(super) fn backoff(&self, failures: u32, max: Duration) -> Duration {
        self.jitter(Backoff::new(Duration::from_millis(10), max).delay(failures))
    }
}

/// The result of the last command.
#[derive(Debug)]
pub(crate) enum Event {
    /// The machine was started, or its sleep has ended.
    Woke,
    /// A read found no record.
    Absent,
    /// A conditional read found the version that it named.
    Unchanged,
    /// A read returned a record, and its age if the store and the record confirm it.
    Found(Box<Record>, Version, Option<Duration>),
    /// The state of the holder's process.
    Process(ProcessStatus),
    /// A write was acknowledged.
    Written(Version),
    /// A read or a write failed or timed out.
    Failed(Error),
}

/// The next action for the caller to perform.
#[derive(Debug)]
pub(crate) enum Command<T> {
    /// Read the record. Fail after `within`.
    Read { if_none_match: Option<Version>, within: Duration },
    /// Write the record. After `within`, fail with an unknown outcome.
    Write { bytes: Bytes, precondition: Precondition, within: Duration },
    /// Find out whether the process with this ID is running.
    CheckProcess(String),
    /// Sleep for this time.
    Sleep(Duration),
    /// Sleep for this time, or until the record may have changed.
    Watch(Duration),
    /// Stop. The machine has ended and must not be stepped again.
    Done(T),
}
