//! Starts a child process as a copy of this one, which is much faster than loading the program again.

use std::{io, os::unix::process::ExitStatusExt, process::ExitStatus};

use fork::Fork;
use nix::sys::signal::{SigSet, SigmaskHow, Signal};
use rustix::process::{Pid, WaitOptions, waitpid};

/// Delays all signals of this thread until it is dropped.
///
/// A child inherits the handlers of its parent. After a fork, each process must change them before
/// it receives a signal.
pub(super) struct BlockedSignals(SigSet);

impl BlockedSignals {
    pub(super) fn new() -> io::Result<Self> {
        Ok(Self(SigSet::all().thread_swap_mask(SigmaskHow::SIG_BLOCK)?))
    }

    /// Copies this process. Returns the id of the child in the parent, and `None` in the child.
    ///
    /// The child has only the calling thread. It must not use a lock that another one may hold.
    pub(super) fn fork(&mut self) -> io::Result<Option<Pid>> {
        match fork::fork()? {
            Fork::Parent(id) => {
                // Only this signal reports the end of the child.
                self.0.remove(Signal::SIGCHLD);
                Ok(Some(Pid::from_raw(id).expect("the id of a child is positive")))
            }
            Fork::Child => Ok(None),
        }
    }
}

impl Drop for BlockedSignals {
    fn drop(&mut self) {
        // This fails only for an invalid argument.
        let _ = self.0.thread_set_mask();
    }
}

/// Collects the exit status of `child`. Returns `None` if it has not ended.
pub(super) fn try_wait(child: Pid) -> io::Result<Option<ExitStatus>> {
    let ended = waitpid(Some(child), WaitOptions::NOHANG)?;
    Ok(ended.map(|(_, status)| ExitStatus::from_raw(status.as_raw())))
}
