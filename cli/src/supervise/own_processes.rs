//! The children that the supervisor starts for itself, such as a `credential_process`.
//!
//! They are not part of the command. The supervisor needs them to renew and to release the lock.

use std::sync::{Mutex, MutexGuard, OnceLock};

use nix::unistd;
use rustix::process::{Pid, test_kill_process};

/// The own children from before the start of the command. `None` until the supervisor has a session
/// of its own. All later ones are in that session, which the command cannot enter.
static EARLIER: Mutex<Option<Vec<Pid>>> = Mutex::new(None);

/// The children that the watchdog has inherited from the program that has called `exec`.
static INHERITED: OnceLock<Vec<Pid>> = OnceLock::new();

/// Makes `children` count as own ones. They are never reaped, so their ids are not reused.
pub(super) fn inherit(children: Vec<Pid>) {
    let _ = INHERITED.set(children);
}

fn earlier() -> MutexGuard<'static, Option<Vec<Pid>>> {
    EARLIER.lock().expect("no thread panics with the lock")
}

/// Starts to recognize own children. Call it after this process has left the command's session.
pub(super) fn recognize(earlier_children: Vec<Pid>) {
    *earlier() = Some(earlier_children);
}

/// Forgets the children that have ended, because a process of the command can get the same id.
pub(super) fn forget_ended() {
    if let Some(children) = &mut *earlier() {
        children.retain(|id| test_kill_process(*id).is_ok());
    }
}

/// Returns whether this process has started `child` for itself.
pub(super) fn is_own(child: Pid) -> bool {
    if INHERITED.get().is_some_and(|children| children.contains(&child)) {
        return true;
    }
    let session = unistd::getsid(Some(unistd::Pid::from_raw(child.as_raw_nonzero().get())));
    earlier().as_ref().is_some_and(|children| children.contains(&child) || session == Ok(unistd::getpid()))
}
