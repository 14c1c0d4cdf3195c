//! The launcher: a copy of the supervisor that asks the kernel to kill it when the supervisor dies,
//! and then becomes the command.
//!
//! So the command ends even if the supervisor and the watchdog are killed at the same time.

use std::{
    ffi::OsString,
    io::{self, Read, Write},
    net::Shutdown,
    os::unix::{net::UnixStream, process::CommandExt},
    process::Command,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use rustix::{
    io::Errno,
    process::{Pid, getpid, getppid},
};
use signal_hook::{flag, low_level};

use super::fork::BlockedSignals;
use crate::{
    child::not_started,
    exit::{CliError, EXIT_NOT_EXECUTABLE},
    signals::signals_to_receive,
};

/// A launcher that was started.
#[derive(Debug)]
pub(super) struct Launcher {
    pub(super) id: Pid,
    program: OsString,
    /// Receives the error number if the command cannot be executed. The exit code does not show
    /// that, because a command can exit with the same.
    errors: UnixStream,
}

impl Launcher {
    /// Starts a process that becomes `command` after [`release`](Self::release).
    ///
    /// This does not wait until the program is loaded. A slow disk must not delay the renewals.
    pub(super) fn start(mut command: Command) -> io::Result<Self> {
        let (errors, mut report) = UnixStream::pair()?;
        errors.set_nonblocking(true)?;
        // The launcher inherits the handlers of this process, which would discard these signals.
        let is_launcher = Arc::new(AtomicBool::new(false));
        for (signal, _) in signals_to_receive() {
            flag::register_conditional_default(signal.as_raw(), is_launcher.clone())?;
        }
        let supervisor = getpid();
        let mut blocked = BlockedSignals::new()?;
        if let Some(id) = blocked.fork()? {
            return Ok(Self { id, program: command.get_program().to_owned(), errors });
        }

        // Other threads may have held locks during the fork, so the launcher must not print, log or
        // return. `exec` needs only the allocator, which the C library prepares for a fork, and a
        // read lock of the environment, which this program never changes.
        is_launcher.store(true, Ordering::SeqCst);
        drop(blocked);
        // The setting survives `exec`. Only Linux has it.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_parent_process_death_signal(Some(rustix::process::Signal::KILL));
        // The stream ends when the supervisor releases the launcher, or dies.
        drop(errors);
        let _ = report.read_exact(&mut [0]);
        // The supervisor may have died before the request.
        if getppid() == Some(supervisor) {
            let number = command.exec().raw_os_error().unwrap_or(Errno::INVAL.raw_os_error());
            let _ = report.write_all(&number.to_ne_bytes());
        }
        low_level::exit(EXIT_NOT_EXECUTABLE.into())
    }

    /// Lets the launcher become the command.
    pub(super) fn release(&self) {
        // This fails only if the launcher has ended, which its status shows.
        let _ = self.errors.shutdown(Shutdown::Write);
    }

    /// Returns an error if the launcher has reported that the command cannot be executed.
    pub(super) fn check(&mut self) -> Result<(), CliError> {
        let mut number = [0; size_of::<i32>()];
        if self.errors.read_exact(&mut number).is_err() {
            return Ok(());
        }
        Err(not_started(&self.program, &io::Error::from_raw_os_error(i32::from_ne_bytes(number))))
    }
}
