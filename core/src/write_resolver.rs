//! Decides what an adapter does next about a write whose response may be lost.
//!
//! A write that is sent again without a check can conflict with itself or be applied twice. So an
//! adapter gives each write an id that can be read back, and after every uncertain response
//! [`WriteResolver`] chooses between three steps:
//!
//! - **The id is found:** the write was applied.
//! - **The precondition still holds:** the same write is sent again. If an earlier copy arrives
//!   later, the store rejects one of the two, so the write is applied once. This fails only if
//!   another writer restores the expected state in between, for example by creating and deleting
//!   the key. Values for which that matters must contain something unique, as counters and leases
//!   do.
//! - **Another value is found:** the write may have been applied and replaced since. The outcome is
//!   unknown and is reported as unknown.
//!
//! A failed precondition is also checked, even after the first attempt: a proxy may have sent the
//! request twice, and the response then belongs to the second copy.
//!
//! A write without a precondition is sent again only if the server reported that it did not apply
//! it. Otherwise a late copy could overwrite a newer value. The exception is a write that is
//! [repeatable](WriteResolver::repeatable).

use crate::{Error, ErrorKind, Precondition, Version};

/// The result of sending a write once.
#[derive(Debug)]
pub enum SendOutcome {
    /// The write was applied and has this version.
    Applied(Version),
    /// The precondition did not hold.
    PreconditionFailed,
    /// The write was not applied and will not be. Another attempt may succeed.
    NotApplied(Error),
    /// The server asked for a lower request rate. It probably did not apply the write.
    Throttled(Error),
    /// The server responded with a failure. The write may have been applied, but will not be later.
    ServerError(Error),
    /// There was no response. The write may have been applied, and may still be.
    NoResponse(Error),
    /// The server will never accept this write.
    Rejected(Error),
}

/// The state of the key when it was read back after an uncertain response.
#[derive(Debug)]
pub enum ReadBack {
    /// The write itself, with this version.
    Own(Version),
    /// The state that the precondition requires.
    Expected,
    /// Any other state.
    Other,
    /// Reading the key failed.
    Failed(Error),
}

/// The next step of an adapter.
#[derive(Debug)]
pub enum WriteStep {
    /// Send the same write, after `delay` if there is one.
    Send {
        /// How long to wait first.
        delay: Option<RetryDelay>,
    },
    /// Read the key back, after `delay` if there is one.
    ReadBack {
        /// How long to wait first.
        delay: Option<RetryDelay>,
    },
    /// Return this result.
    Done(Result<Version, WriteError>),
}

/// The kind of delay before the next step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RetryDelay {
    /// The usual back-off.
    Backoff,
    /// The longer back-off after the server asked for a lower request rate.
    Throttled,
}

/// Why a write did not succeed.
#[derive(Debug)]
pub enum WriteError {
    /// The precondition did not hold. Nothing was written.
    Conflict,
    /// The write failed for another reason. Nothing was written.
    NotApplied(Error),
    /// The outcome is unknown.
    Unknown {
        /// The last error.
        error: Error,
        /// Whether the write may still be applied later.
        may_still_apply: bool,
    },
}

impl WriteError {
    /// Returns the error for the caller of a write under `precondition`.
    ///
    /// An unknown outcome is marked as such. The error is retryable if no copy of the write can
    /// still be applied, and there is no precondition. With one, the caller must read the value
    /// first.
    pub fn into_error(self, precondition: &Precondition) -> Error {
        match self {
            Self::Conflict if *precondition == Precondition::Absent => {
                Error::conflict("the key exists already; nothing was written")
            }
            Self::Conflict => Error::conflict(
                "the value has another version now, or is gone; read it again and decide again",
            ),
            Self::NotApplied(error) => error,
            Self::Unknown { error, may_still_apply } => {
                error.indeterminate().retryable(!may_still_apply && *precondition == Precondition::None)
            }
        }
    }
}

/// What is known about the copies of the write that were sent so far, from certain to uncertain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Uncertainty {
    /// No copy was applied.
    None,
    /// A copy was probably not applied.
    Unlikely,
    /// A copy may have been applied, but none will be applied later.
    Past,
    /// A copy may have been applied, and may still be.
    Pending,
}

/// A state machine that resolves one write to an outcome.
///
/// It performs no input or output. The adapter starts by sending the write, then passes each result
/// to [`sent`](Self::sent) or [`read_back`](Self::read_back) and performs the step they return.
#[derive(Debug)]
pub struct WriteResolver {
    conditional: bool,
    max_attempts: u32,
    attempts: u32,
    reads: u32,
    uncertainty: Uncertainty,
    is_slow: bool,
    is_repeatable: bool,
    must_not_be_late: bool,
    client_retries: bool,
    last_error: Option<Error>,
}

impl WriteResolver {
    /// Creates a resolver for a write that is sent at most `max_attempts` times.
    ///
    /// The same limit applies to the number of times that reading the key back fails.
    pub fn new(precondition: &Precondition, max_attempts: u32) -> Self {
        Self {
            conditional: *precondition != Precondition::None,
            max_attempts,
            attempts: 0,
            reads: 0,
            uncertainty: Uncertainty::None,
            is_slow: false,
            is_repeatable: false,
            must_not_be_late: false,
            client_retries: false,
            last_error: None,
        }
    }

    /// Declares that the server may work on the write for a long time.
    ///
    /// After a lost response the key is then read several times before the write is sent again.
    #[must_use]
    pub fn slow(mut self) -> Self {
        self.is_slow = true;
        self
    }

    /// Declares that a second or a late copy of the write does no harm.
    ///
    /// A write without a precondition is then also sent again if its outcome is unknown.
    #[must_use]
    pub fn repeatable(mut self, is_repeatable: bool) -> Self {
        self.is_repeatable = is_repeatable;
        self
    }

    /// Declares that a late copy of a [repeatable](Self::repeatable) write does harm.
    ///
    /// The write is then sent again only if no copy can still be applied.
    #[must_use]
    pub fn must_not_be_late(mut self, must_not_be_late: bool) -> Self {
        self.must_not_be_late = must_not_be_late;
        self
    }

    /// Declares that the client retries requests by itself.
    ///
    /// A failed precondition can then be caused by an earlier copy of the same write, so a conflict
    /// is never certain. Neither is any other error response: the adapter must pass it as
    /// [`NoResponse`](SendOutcome::NoResponse), unless the request was never sent.
    #[must_use]
    pub fn client_retries(mut self, client_retries: bool) -> Self {
        self.client_retries = client_retries;
        self
    }

    /// Returns the last error of an attempt. A failed precondition is not an error here.
    pub fn last_error(&self) -> Option<&Error> {
        self.last_error.as_ref()
    }

    /// Returns the step after the write was sent.
    pub fn sent(&mut self, outcome: SendOutcome) -> WriteStep {
        self.attempts += 1;
        match outcome {
            SendOutcome::Applied(version) => WriteStep::Done(Ok(version)),
            SendOutcome::PreconditionFailed => {
                if self.client_retries {
                    self.uncertainty = Uncertainty::Pending;
                }
                WriteStep::ReadBack { delay: None }
            }
            SendOutcome::Rejected(error) => self.fail(error),
            SendOutcome::NotApplied(error) => self.send_again_after(error, RetryDelay::Backoff),
            SendOutcome::Throttled(error) => {
                self.uncertainty = self.uncertainty.max(Uncertainty::Unlikely);
                // A precondition makes another attempt harmless. Without one, read the key first.
                if self.conditional {
                    self.send_again_after(error, RetryDelay::Throttled)
                } else {
                    self.last_error = Some(error);
                    WriteStep::ReadBack { delay: Some(RetryDelay::Throttled) }
                }
            }
            SendOutcome::ServerError(error) => {
                self.uncertainty = self.uncertainty.max(Uncertainty::Past);
                self.last_error = Some(error);
                WriteStep::ReadBack { delay: None }
            }
            SendOutcome::NoResponse(error) => {
                self.uncertainty = Uncertainty::Pending;
                self.last_error = Some(error);
                WriteStep::ReadBack { delay: None }
            }
        }
    }

    /// Returns the step after the key was read back.
    pub fn read_back(&mut self, found: ReadBack) -> WriteStep {
        match found {
            ReadBack::Own(version) => WriteStep::Done(Ok(version)),
            ReadBack::Expected | ReadBack::Other
                if self.is_slow
                    && self.uncertainty == Uncertainty::Pending
                    && self.reads + 1 < self.max_attempts =>
            {
                self.reads += 1;
                WriteStep::ReadBack { delay: Some(RetryDelay::Backoff) }
            }
            // No copy was applied, and none is in flight.
            ReadBack::Expected
                if self.attempts >= self.max_attempts && self.uncertainty != Uncertainty::Pending =>
            {
                let rejects_base =
                    || Error::new(ErrorKind::Unexpected, "the server rejects a precondition that holds");
                let error = self.last_error.take().unwrap_or_else(rejects_base);
                WriteStep::Done(Err(WriteError::NotApplied(error)))
            }
            ReadBack::Expected => self.send_again(),
            // Without a precondition there is no expected state. The write was probably not applied
            // and is not there, so it can be sent again.
            ReadBack::Other if !self.conditional && self.uncertainty == Uncertainty::Unlikely => {
                self.send_again()
            }
            ReadBack::Other
                if !self.conditional && self.must_not_be_late && self.uncertainty == Uncertainty::Pending =>
            {
                self.unknown(None)
            }
            ReadBack::Other if !self.conditional && self.is_repeatable => self.send_again(),
            ReadBack::Other if self.conditional && self.uncertainty == Uncertainty::None => {
                WriteStep::Done(Err(WriteError::Conflict))
            }
            ReadBack::Other if self.conditional => {
                self.unknown(Some(Error::conflict("the key has another value now")))
            }
            ReadBack::Other => self.unknown(None),
            ReadBack::Failed(error) => {
                self.reads += 1;
                if self.reads < self.max_attempts {
                    let is_throttled = error.kind() == ErrorKind::Throttled;
                    let delay = if is_throttled { RetryDelay::Throttled } else { RetryDelay::Backoff };
                    WriteStep::ReadBack { delay: Some(delay) }
                } else {
                    self.unknown(Some(error))
                }
            }
        }
    }

    fn send_again(&mut self) -> WriteStep {
        if self.attempts < self.max_attempts {
            WriteStep::Send { delay: Some(RetryDelay::Backoff) }
        } else {
            self.unknown(None)
        }
    }

    fn send_again_after(&mut self, error: Error, delay: RetryDelay) -> WriteStep {
        if self.attempts < self.max_attempts {
            self.last_error = Some(error);
            WriteStep::Send { delay: Some(delay) }
        } else if self.uncertainty == Uncertainty::None {
            self.fail(error)
        } else {
            self.last_error = Some(error);
            WriteStep::ReadBack { delay: None }
        }
    }

    fn fail(&mut self, error: Error) -> WriteStep {
        match self.uncertainty {
            Uncertainty::None => WriteStep::Done(Err(WriteError::NotApplied(error))),
            _ => self.unknown(Some(error)),
        }
    }

    fn unknown(&mut self, error: Option<Error>) -> WriteStep {
        let error = error
            .or(self.last_error.take())
            .unwrap_or_else(|| Error::conflict("the outcome of the write cannot be determined"));
        let may_still_apply = self.uncertainty == Uncertainty::Pending;
        WriteStep::Done(Err(WriteError::Unknown { error, may_still_apply }))
    }
}

#[cfg(test)]
mod exhaustive_tests;

#[cfg(test)]
mod tests;
