//! The command: started, signalled and awaited, together with everything that it starts.

use std::{
    ffi::OsString,
    fs::File,
    os::unix::process::{CommandExt, ExitStatusExt},
    process::{Command, ExitStatus},
};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, setsid, waitid};
use tokio::signal::unix::{self, SignalKind};

use super::{
    containment,
    death_guard::DeathGuard,
    descendants::{children, reap_children, signal_descendants},
    fork::try_wait,
    launcher::Launcher,
    own_processes,
};
use crate::exit::CliError;

/// A command that was started. Dropping it kills the command.
#[derive(Debug)]
pub(super) struct RunningCommand {
    launcher: Launcher,
    child_signals: unix::Signal,
    is_contained: bool,
    status: Option<ExitStatus>,
    _guard: Option<DeathGuard>,
}

impl RunningCommand {
    /// Starts a command.
    ///
    /// It stays in the process group and session of the watchdog, as with `flock`. So it can read
    /// from the terminal, and receives Ctrl-C and Ctrl-Z directly. This process leaves the session,
    /// and continues to renew the lock while the others are stopped.
    ///
    /// A job has an `input`, and a process group of its own. Otherwise its `kill 0` would stop the
    /// worker, which uses no attempt, and the message would never become a dead letter.
    pub(super) fn start(
        command: &[OsString],
        variables: Vec<(&'static str, String)>,
        is_contained: bool,
        input: Option<File>,
    ) -> Result<Self, CliError> {
        let cannot_start = |error| CliError::system("the command cannot be started", error);
        let wrapper = if is_contained { containment::wrapper() } else { Vec::new() };
        let mut words = wrapper.iter().chain(command);
        let program =
            words.next().ok_or_else(|| CliError::usage("no command is given; write it after --"))?;
        let mut command = Command::new(program);
        command.args(words).envs(variables);
        if let Some(input) = input {
            command.stdin(input).process_group(0);
        }
        let own_children = children();
        let child_signals = unix::signal(SignalKind::child()).map_err(cannot_start)?;
        let launcher = Launcher::start(command).map_err(cannot_start)?;
        // This fails only if this process leads a process group already.
        let mut guard = None;
        if setsid().is_ok() {
            own_processes::recognize(own_children);
            if cfg!(not(target_os = "linux")) {
                guard = Some(DeathGuard::start(launcher.id).map_err(cannot_start)?);
            }
        }
        // If the command ran earlier, a Ctrl-Z for it could stop the renewals, too.
        launcher.release();
        Ok(Self { launcher, child_signals, is_contained, status: None, _guard: guard })
    }

    pub(super) fn id(&self) -> Pid {
        self.launcher.id
    }

    /// Returns an error if the command has ended because it cannot be executed.
    pub(super) fn check_executed(&mut self) -> Result<(), CliError> {
        self.launcher.check()
    }

    /// Waits until the command itself has ended. Processes that it started may still run.
    ///
    /// # Cancel safety
    /// The future can be dropped and called again.
    pub(super) async fn wait(&mut self) {
        while let Ok(status) = try_wait(self.id()) {
            self.status = status;
            if status.is_some() {
                return;
            }
            self.child_signals.recv().await;
        }
    }

    /// Returns the exit status of the command, or `None` if it has not been observed yet.
    pub(super) fn status(&self) -> Option<ExitStatus> {
        self.status
    }

    /// Returns whether the command is stopped, for example by Ctrl-Z.
    pub(super) fn is_stopped(&self) -> bool {
        let options = WaitIdOptions::STOPPED | WaitIdOptions::NOHANG | WaitIdOptions::NOWAIT;
        matches!(waitid(WaitId::Pid(self.id()), options), Ok(Some(_)))
    }

    /// Sends a signal to the command, and resumes it if it is stopped.
    ///
    /// # Errors
    /// `PERM` if the command belongs to another user.
    pub(super) fn forward(&self, signal: Signal) -> rustix::io::Result<()> {
        // A terminal sends INT and QUIT to all processes. A shell that waits for its child relies
        // on that. Any other signal is meant for one process, which may have to end its children in
        // a certain order. In a namespace, the command is not the child of this process.
        let sent = if self.is_contained || [Signal::INT, Signal::QUIT].contains(&signal) {
            signal_descendants(signal);
            Ok(())
        } else {
            kill_process(self.id(), signal)
        };
        // A stopped process receives the signal only after it is resumed.
        signal_descendants(Signal::CONT);
        sent
    }

    /// Returns whether the command and all processes that it started have ended.
    pub(super) fn has_ended(&mut self) -> bool {
        if self.status.is_none() {
            match try_wait(self.id()) {
                Ok(Some(status)) => self.status = Some(status),
                // `reap_children` would discard the exit code of the command.
                Ok(None) | Err(_) => return false,
            }
        }
        !reap_children()
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        // After its status was collected, the id can belong to another process.
        if self.status.is_none() && matches!(try_wait(self.id()), Ok(None)) {
            let _ = kill_process(self.id(), Signal::KILL);
        }
    }
}

/// Returns the exit code that a shell reports for `status`: 128 + N after signal N.
pub(super) fn exit_code(status: ExitStatus) -> u8 {
    match (status.code(), status.signal()) {
        (Some(code), _) => code as u8,
        (None, signal) => 128 + signal.unwrap_or(0) as u8,
    }
}
