//! The deletion guard through which a process copies its own writes.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::{BoxFuture, FutureExt, Shared};
use leasehold_core::{Error, ErrorKind, Result, safety::Gate};
use parking_lot::Mutex;

use super::link::Link;
use crate::mirror::sync::options::MirrorOptions;

/// The time after which the deletion guard is opened again, to notice a takeover.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The time after which it also makes a checkpoint.
const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(3600);

/// A deletion guard that is opened at its first use. All callers wait for the same requests.
#[derive(Default)]
pub(crate) struct SharedGate(Mutex<Option<Opening>>);

struct Opening {
    gate: Shared<BoxFuture<'static, Result<Arc<Gate>>>>,
    /// The time on the monotonic clock.
    started: Duration,
    /// The time of the last checkpoint, or of the first opening.
    checkpoint: Duration,
}

impl SharedGate {
    /// Returns the deletion guard of `link`. After an error, the next call tries again.
    pub(crate) async fn get(&self, link: &Link) -> Result<Arc<Gate>> {
        let now = link.primary.environment().clock.monotonic();
        let gate = {
            let mut opening = self.0.lock();
            let failure = opening.as_ref().and_then(|opening| opening.gate.peek()?.as_ref().err());
            let was_refused = failure.is_some_and(is_refusal);
            // Many processes are short, so the first opening makes no checkpoint.
            let checkpoint = opening.as_ref().map_or(now, |opening| opening.checkpoint);
            let needs_checkpoint = now.saturating_sub(checkpoint) > CHECKPOINT_INTERVAL;
            let is_due = opening.as_ref().is_none_or(|it| now.saturating_sub(it.started) > CHECK_INTERVAL);
            if is_due || failure.is_some() {
                let gate = open(link.clone(), needs_checkpoint, was_refused).boxed().shared();
                let checkpoint = if needs_checkpoint { now } else { checkpoint };
                *opening = Some(Opening { gate, started: now, checkpoint });
            }
            opening.as_ref().expect("the opening has started").gate.clone()
        };
        gate.await
    }

    /// Returns `true` if this process may have written to the replica.
    pub(crate) fn is_open(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|opening| matches!(opening.gate.peek(), Some(Ok(_))))
    }

    /// Repeats the refusal of the last opening, if it still holds. Sends no request otherwise.
    pub(crate) async fn check_is_not_refused(&self, link: &Link) -> Result<()> {
        let is_refused =
            |opening: &Opening| opening.gate.peek().is_some_and(|it| it.as_ref().is_err_and(is_refusal));
        if !self.0.lock().as_ref().is_some_and(is_refused) {
            return Ok(());
        }
        self.get(link).await.err().filter(is_refusal).map_or(Ok(()), Err)
    }

    /// Makes the next call check the primary again.
    pub(crate) fn close(&self) {
        *self.0.lock() = None;
    }
}

async fn open(link: Link, needs_checkpoint: bool, was_refused: bool) -> Result<Arc<Gate>> {
    let gate = match needs_checkpoint {
        true => link.open_gate(MirrorOptions::default()).await,
        false => link.open_gate_without_checkpoint().await,
    };
    if let Err(error) = &gate
        && is_refusal(error)
        && !was_refused
    {
        tracing::warn!(%error, "writes are not copied");
    }
    gate.map(Arc::new)
}

/// Returns `true` if the error needs an operator. An outage ends by itself.
fn is_refusal(error: &Error) -> bool {
    error.kind() == ErrorKind::InvalidInput
}

impl fmt::Debug for SharedGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedGate")
    }
}
