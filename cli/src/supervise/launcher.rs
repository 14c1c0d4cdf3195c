//! The launcher: a process that asks the kernel to kill it when the supervisor dies, and then
//! becomes the command.
//!
//! So the command ends even if the supervisor and the watchdog are killed at the same time.

use std::{ffi::OsString, io, os::unix::process::CommandExt, process::Command};

use clap::Args;
use rustix::process::{Pid, Signal, getppid, kill_process};

use crate::exit::{CliError, EXIT_NOT_EXECUTABLE, EXIT_PROGRAM_NOT_FOUND};

/// The hidden subcommand that runs the launcher.
pub(crate) const LAUNCHER_COMMAND: &str = "lock-launcher";

/// The signal that the supervisor receives if the command cannot be executed. The exit code does
/// not show that, because a command can exit with the same. A process ignores it by default.
pub(super) const NOT_STARTED: Signal = Signal::URG;

/// The arguments of the hidden launcher command.
#[derive(Args, Debug)]
pub(crate) struct LauncherArgs {
    /// The id of the process that started the launcher
    #[arg(long)]
    parent: i32,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// Replaces this process with the command.
///
/// # Errors
/// This function returns only if the command cannot be executed.
pub(crate) fn run_launcher(arguments: LauncherArgs) -> Result<u8, CliError> {
    let Some((program, rest)) = arguments.command.split_first() else {
        return Err(CliError::usage("no command is given; write it after --"));
    };
    // The setting survives `exec`. Only Linux has it.
    #[cfg(target_os = "linux")]
    let _ = rustix::process::set_parent_process_death_signal(Some(Signal::KILL));
    // The parent may have died before the request.
    if getppid().map(|parent| parent.as_raw_nonzero().get()) != Some(arguments.parent) {
        return Err(CliError::silent(EXIT_NOT_EXECUTABLE));
    }
    let error = Command::new(program).args(rest).exec();
    let _ = Pid::from_raw(arguments.parent).map(|parent| kill_process(parent, NOT_STARTED));
    Err(exec_error(&program.to_string_lossy(), &error))
}

fn exec_error(program: &str, error: &io::Error) -> CliError {
    match error.kind() {
        io::ErrorKind::NotFound => CliError::new(
            EXIT_PROGRAM_NOT_FOUND,
            format!("the command {program:?} was not found; check its name and the PATH"),
        ),
        _ => {
            CliError::new(EXIT_NOT_EXECUTABLE, format!("the command {program:?} cannot be executed: {error}"))
        }
    }
}
