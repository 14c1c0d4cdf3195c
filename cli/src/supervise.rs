//! Runs a command while this process holds a lock or a leadership, and ends the command in time.
//!
//! Three processes take part. The user starts the [`watchdog`]. It starts the [`supervisor`], which
//! acquires and renews the lock or the leadership. The supervisor starts the [`launcher`], which
//! becomes the command. Each is a copy of its parent (`fork.rs`), so the program is loaded once.
//!
//! The watchdog and the supervisor adopt orphans. So if one of them dies, the other one finds and
//! ends all processes of the command (`descendants.rs`).
//!
//! A worker of `log consume` runs many commands, so it is the watchdog of a supervisor for each
//! [`job`]. The worker renews its partitions itself, and sends each supervisor their expiry.

mod command;
mod containment;
mod death_guard;
mod descendants;
mod fork;
mod held_resource;
mod holder;
mod job;
mod job_supervisor;
mod kill_timer;
mod launcher;
mod own_processes;
mod separator;
mod supervisor;
mod wait_message;
mod watchdog;

use std::{env, ffi::OsString, io, path::PathBuf, time::Duration};

use clap::Args;
use leasehold::coordination::{Node, Ttl, Wait};
use leasehold_operations::node_name;
use rustix::process::Pid;

pub(crate) use self::{
    descendants::has_children,
    held_resource::HeldResource,
    holder::run,
    job::Job,
    job_supervisor::{JOB_COMMAND, JobArgs, Outcome},
    separator::missing_separator,
    wait_message::with_wait_message,
    watchdog::run_watchdog,
};
use crate::{
    admin::AdminArgs,
    duration,
    exit::{CliError, EXIT_NOT_ACQUIRED},
    output,
    signals::Signals,
};

/// The time limit for the end of the processes after KILL. A process that is blocked in a system
/// call, for example on a broken disk, does not end.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Returns the path of this program, to start it as a supervisor.
///
/// The program may have been replaced by an upgrade since this process started. The same version is
/// then still available as `/proc/self/exe`.
fn this_program() -> io::Result<PathBuf> {
    let path = env::current_exe()?;
    Ok(if path.exists() { path } else { "/proc/self/exe".into() })
}

/// Returns the part of `--help` that `lock`, `semaphore` and `elect` share. `resource` is what the
/// command holds, such as `lock`.
pub(crate) fn help(resource: &str) -> String {
    format!(
        "\
CMD can read from the terminal, and Ctrl-C and Ctrl-Z work as usual. A stopped CMD keeps the \
{resource}. The signals TERM, HUP, USR1 and USR2 are forwarded to CMD, and INT and QUIT \
also to the processes that it started. Signals that were ignored when leasehold started stay \
ignored, as nohup does with HUP (not on macOS). With timeout, use its option --foreground, or CMD \
receives its signal twice.

When CMD ends, the processes that it started have 1 s to end. Then they receive TERM, and KILL \
after 2 s more, and the {resource} is released. This includes daemons. Start a service that has to \
continue with a service manager, such as systemctl.

If the {resource} cannot be renewed, CMD and all processes that it started receive TERM when a \
quarter of the TTL is left, and KILL before another process can acquire the {resource}. This also \
works if leasehold itself is killed or stopped. On a paused or overloaded machine, the signals can \
arrive too late.

Some processes cannot be ended: those of another user, such as a command under sudo, and on macOS \
those whose parent has ended. If all processes of leasehold are killed at once, CMD ends, but the \
processes that it started continue. With --contain, they end too.

Exit codes:
  70       the {resource} was lost while CMD ran
  75       the {resource} was not acquired in time; -E selects another code
  126,127  CMD cannot be executed, or was not found
  128+N    terminated by signal N
Otherwise the exit code is that of CMD. If CMD does not start, it is one of those in leasehold --help."
    )
}

// The options of `lock`, `semaphore` and `elect`, and the command that they run.
#[derive(Args, Debug)]
pub(crate) struct SuperviseArgs {
    /// The time that others must wait if this machine fails, from 100ms to 24h
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    ttl: Duration,
    /// The longest time to wait for the current holder, such as 500ms, 5m, or 30 for 30 seconds
    /// [default: unlimited]
    #[arg(short, long, value_name = "DURATION", value_parser = duration::parse)]
    #[arg(conflicts_with = "no_wait")]
    wait: Option<Duration>,
    /// Do not wait for the current holder; the same as --wait 0. If the store does not report the
    /// age of a lock, the holder is observed until it renews, at most for its TTL
    #[arg(short, long)]
    no_wait: bool,
    /// The exit code if the current holder does not release in time
    #[arg(short = 'E', long, value_name = "CODE", default_value_t = EXIT_NOT_ACQUIRED)]
    conflict_exit_code: u8,
    /// Run CMD in a PID namespace, so that the kernel ends all processes that CMD started (Linux,
    /// as root or with user namespaces)
    #[arg(long)]
    contain: bool,
    /// The name under which others see this process [default: host name and process id]
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    #[command(flatten)]
    pub(crate) admin: AdminArgs,
    /// The process that started this one as the supervisor
    #[arg(long, value_name = "PID", hide = true)]
    watchdog: Option<u32>,
    /// The command to run, with its arguments
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

impl SuperviseArgs {
    /// Starts to receive signals. `KILL` means that the watchdog was killed.
    pub(crate) fn receive_signals(&self) -> Result<Signals, CliError> {
        Ok(Signals::receive()?.with_parent(self.watchdog.and_then(|id| Pid::from_raw(id as i32))))
    }

    pub(crate) fn ttl(&self) -> Result<Ttl, CliError> {
        Ok(Ttl::new(self.ttl)?)
    }

    pub(crate) fn wait(&self) -> Wait {
        match self.wait {
            None if !self.no_wait => Wait::Forever,
            None | Some(Duration::ZERO) => Wait::Try,
            Some(limit) => Wait::For(limit),
        }
    }

    /// Returns the longest time to live of a holder that is observed although it is not overdue.
    pub(crate) fn max_observed_ttl(&self) -> Duration {
        // This does not depend on the time that is left, which the start can use up.
        if self.wait() == Wait::Try { Duration::from_secs(15) } else { Duration::ZERO }
    }

    pub(crate) fn node(&self) -> Result<Node, CliError> {
        // The user knows the watchdog, not this process.
        let default = || node_name::of_process(self.watchdog.unwrap_or_default());
        Ok(Node::new(self.node.clone().unwrap_or_else(default))?)
    }

    /// Returns the error for a resource that was not acquired in time.
    ///
    /// With `--quiet` it has no message, because cron would send each one as a mail.
    pub(crate) fn not_acquired(&self, reason: &str) -> CliError {
        if output::is_quiet() {
            return CliError::silent(self.conflict_exit_code);
        }
        let message = format!("{reason}; try again, or use a longer --wait");
        CliError::new(self.conflict_exit_code, message)
    }
}
