//! The watchdog: the process that the user started.
//!
//! It starts the supervisor, forwards signals to it, and exits with its exit code. If the
//! supervisor dies, the watchdog adopts the command's processes and kills them. If the watchdog
//! dies, the supervisor ends them and releases the lock.
//!
//! The shell sees only the watchdog. So Ctrl-Z stops it together with the command, while the
//! supervisor continues to renew the lock.

use std::{
    env,
    ffi::{OsStr, OsString},
    fs::File,
    io,
    os::unix::process::ExitStatusExt,
    process::{self, Command, ExitStatus},
    sync::Arc,
    thread,
};

use leasehold::{Clock, SystemClock};
use nix::unistd::{getpgrp, getpid, getsid, tcgetpgrp};
use rustix::process::{Pid, Signal, kill_process};
use signal_hook::{
    consts::SIGCHLD,
    flag,
    iterator::{SignalsInfo, exfiltrator::WithOrigin},
};

use super::{
    KILL_TIMEOUT, POLL_INTERVAL, SuperviseArgs, containment,
    descendants::{adopt_orphans, children, reap_children, reap_children_except, signal_descendants},
    fork::{BlockedSignals, try_wait},
    own_processes, this_program,
};
use crate::{
    exit::{CliError, EXIT_LOST},
    signals::{end_by, process_status, signals_to_receive},
};

/// The exit code of a Rust program after a panic.
const PANIC_CODE: i32 = 101;

/// Starts the supervisor, and waits for its end. Returns the exit code of the watchdog.
///
/// Returns `None` in the supervisor, which continues with the command line. Call this function
/// before any thread is started.
///
/// # Errors
/// [`EXIT_LOST`] if the supervisor was killed.
pub(crate) fn run_watchdog(options: &mut SuperviseArgs) -> Result<Option<u8>, CliError> {
    if options.watchdog.is_some() {
        return Ok(None);
    }
    if options.contain {
        containment::check()?;
    }
    let inherited = children();
    adopt_orphans();
    options.watchdog = Some(process::id());
    let cannot_supervise = |error| CliError::system("cannot supervise the command", error);
    let Some((supervisor, signals)) = start_supervisor().map_err(cannot_supervise)? else { return Ok(None) };
    own_processes::inherit(inherited);
    let (status, received) = watch(supervisor, signals).map_err(cannot_supervise)?;
    // Otherwise the supervisor has ended the job, and orphans come from the inherited children.
    if status.code().is_none_or(|code| code == PANIC_CODE) {
        kill_descendants();
    }
    let code = match (status.code(), status.signal()) {
        (Some(code), _) => code as u8,
        (None, Some(signal)) if signal != Signal::KILL.as_raw() => 128 + signal as u8,
        (None, _) => {
            let message = "the lock or leadership was lost, because the process that renewed it was killed \
                           or stopped; the command was terminated";
            return Err(CliError::new(EXIT_LOST, message));
        }
    };
    if let Some(signal) = received.into_iter().find(|signal| 128 + signal.as_raw() as u8 == code) {
        end_by(signal);
    }
    Ok(Some(code))
}

/// Returns the id of the supervisor, and the signals for it. Returns `None` in the supervisor.
fn start_supervisor() -> io::Result<Option<(Pid, SignalsInfo<WithOrigin>)>> {
    let received = signals_to_receive().into_iter().map(|(signal, _)| signal.as_raw());
    let receive = || SignalsInfo::new(received.chain([SIGCHLD]));
    // A copy cannot continue without the threads of a preloaded library. On macOS, which has no
    // such status, it could not use the system's libraries for certificates and host names.
    if process_status("Threads").as_deref() != Some("1") {
        let signals = receive()?;
        let supervisor = Command::new(this_program()?).args(supervisor_arguments()).spawn()?;
        return Ok(Some((Pid::from_child(&supervisor), signals)));
    }
    // If the caller has ignored this signal, the kernel would discard the status of the supervisor.
    flag::register(SIGCHLD, Arc::default())?;
    let mut blocked = BlockedSignals::new()?;
    blocked.fork()?.map(|supervisor| Ok((supervisor, receive()?))).transpose()
}

/// Returns the exit status of the supervisor `id`, and the signals that this process has received.
fn watch(id: Pid, mut signals: SignalsInfo<WithOrigin>) -> io::Result<(ExitStatus, Vec<Signal>)> {
    let mut received = Vec::new();
    loop {
        for origin in signals.wait() {
            let signal = Signal::from_named_raw(origin.signal).filter(|signal| *signal != Signal::CHILD);
            received.extend(signal);
            // The kernel sends the signals of a terminal to every process of the group. Only the
            // loss of the terminal is reported to the leader of its session alone. In a container,
            // the ID of the session can be 0.
            let is_forwarded = |signal: &Signal| {
                let leads_session = getsid(None).is_ok_and(|session| session == getpid());
                let has_sender =
                    origin.process.is_some() && (cfg!(target_os = "linux") || !can_be_from_terminal(*signal));
                has_sender || (*signal == Signal::HUP && leads_session)
            };
            if let Some(signal) = signal.filter(is_forwarded) {
                let _ = kill_process(id, signal);
            }
        }
        // The first process of a container adopts all orphans.
        reap_children_except(id);
        if let Some(status) = try_wait(id)? {
            return Ok((status, received));
        }
    }
}

/// Returns `true` if a key sends `signal`, and this process is in the foreground of its terminal.
///
/// On macOS, such a signal names the terminal program as its sender.
fn can_be_from_terminal(signal: Signal) -> bool {
    [Signal::INT, Signal::QUIT].contains(&signal)
        && File::open("/dev/tty").is_ok_and(|terminal| tcgetpgrp(terminal) == Ok(getpgrp()))
}

/// Returns the arguments of this process with the option that names it as the watchdog.
fn supervisor_arguments() -> Vec<OsString> {
    let mut arguments: Vec<OsString> = env::args_os().skip(1).collect();
    let end_of_options = arguments.iter().position(|argument| argument == OsStr::new("--"));
    let option = format!("--watchdog={}", process::id());
    arguments.insert(end_of_options.unwrap_or(arguments.len()), option.into());
    arguments
}

/// Kills the processes that the supervisor left because it died.
pub(super) fn kill_descendants() {
    let started = SystemClock.monotonic();
    while reap_children() && SystemClock.monotonic().saturating_sub(started) < KILL_TIMEOUT {
        // It is sent again each time, because a process may have started another one.
        let (received, denied) = signal_descendants(Signal::KILL);
        if received.is_empty() && !denied.is_empty() {
            return;
        }
        thread::park_timeout(POLL_INTERVAL);
    }
}
