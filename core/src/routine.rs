//! [`Routine`]: marks the calls that an idle process repeats.

use std::{cell::Cell, future::poll_fn, time::Duration};

thread_local! {
    static CURRENT: Cell<Option<Routine>> = const { Cell::new(None) };
}

/// Work that Leasehold repeats by itself, and for which no call of the program waits.
///
/// An adapter can let such calls share a few connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Routine {
    /// Reads that find out whether something has changed.
    Poll,
    /// Renewals of leases, and heartbeats, with their time to live.
    Renewal(Duration),
}

impl Routine {
    /// Returns the mark of the future that is being polled, if it has one.
    pub fn current() -> Option<Self> {
        CURRENT.get()
    }

    /// Runs `work`, and marks its calls with `routine`. A task that it spawns has no mark.
    pub fn mark<F: Future>(routine: Option<Self>, work: F) -> impl Future<Output = F::Output> {
        let mut work = Box::pin(work);
        poll_fn(move |context| {
            let _outer = Restore(CURRENT.replace(routine));
            work.as_mut().poll(context)
        })
    }
}

/// Restores the previous mark, also after a panic.
struct Restore(Option<Routine>);

impl Drop for Restore {
    fn drop(&mut self) {
        CURRENT.set(self.0);
    }
}
