//! Runs the command of `update` and `watch`, which reads a value from its stdin.

use std::{
    env,
    ffi::{OsStr, OsString},
    io::{self, ErrorKind},
    os::unix::process::ExitStatusExt,
    path::PathBuf,
    process::{ExitStatus, Stdio},
};

use leasehold::{Bytes, Key, Version};
use rustix::fs::{Access, access};
use tokio::{
    io::AsyncWriteExt,
    process::{Child, ChildStdin, Command},
};

use crate::exit::{CliError, EXIT_NOT_EXECUTABLE, EXIT_PROGRAM_NOT_FOUND};

/// The variables of the command, as the help texts describe them.
pub(crate) const VARIABLES_HELP: &str = "\
CMD receives these environment variables:
  LEASEHOLD_KEY      the key
  LEASEHOLD_VERSION  the version of the value on stdin; empty if the key does not exist";

/// Starts `command` with a pipe as its stdin.
pub(crate) fn start(
    command: &[OsString],
    key: &Key,
    version: Option<&Version>,
    stdout: Stdio,
) -> Result<Child, CliError> {
    let program = command.first().expect("clap requires a command");
    Command::new(program)
        .args(&command[1..])
        .env("LEASEHOLD_KEY", key.as_str())
        .env("LEASEHOLD_VERSION", version.map_or("", Version::as_str))
        .stdin(Stdio::piped())
        .stdout(stdout)
        .spawn()
        .map_err(|error| not_started(program, &error))
}

/// Returns the error for a program that cannot be started.
pub(crate) fn not_started(program: &OsStr, error: &io::Error) -> CliError {
    let (code, reason) = match error.kind() {
        ErrorKind::NotFound if candidates(program).iter().flatten().any(|path| path.is_file()) => (
            EXIT_PROGRAM_NOT_FOUND,
            "has no interpreter; check its first line, which must not end with CRLF".to_owned(),
        ),
        ErrorKind::NotFound => {
            (EXIT_PROGRAM_NOT_FOUND, "was not found; check its name and the PATH".to_owned())
        }
        _ => (EXIT_NOT_EXECUTABLE, format!("cannot be executed: {error}")),
    };
    CliError::new(code, format!("the command {program:?} {reason}"))
}

/// Returns the paths at which `program` is searched, or `None` if the C library chooses them.
fn candidates(program: &OsStr) -> Option<Vec<PathBuf>> {
    if program.as_encoded_bytes().contains(&b'/') {
        return Some(vec![program.into()]);
    }
    Some(env::split_paths(&env::var_os("PATH")?).map(|folder| folder.join(program)).collect())
}

/// Checks that `program` exists and can be executed, without starting it.
pub(crate) fn check_executable(program: &OsStr) -> Result<(), CliError> {
    let Some(paths) = candidates(program) else { return Ok(()) };
    if paths.iter().any(|path| path.is_file() && access(path, Access::EXEC_OK).is_ok()) {
        return Ok(());
    }
    let exists = paths.iter().any(|path| path.exists());
    Err(not_started(program, &if exists { ErrorKind::PermissionDenied } else { ErrorKind::NotFound }.into()))
}

/// Writes `value` to the stdin of a command and closes it. A command that does not read all of it
/// is no error.
pub(crate) async fn write_stdin(stdin: Option<ChildStdin>, value: Bytes) {
    if let Some(mut stdin) = stdin {
        let _ = stdin.write_all(&value).await;
    }
}

/// Returns an error with the exit code of the command if it failed. `consequence` ends the message.
pub(crate) fn check(command: &[OsString], status: ExitStatus, consequence: &str) -> Result<(), CliError> {
    if status.success() {
        return Ok(());
    }
    let code = status.code().unwrap_or(128 + status.signal().unwrap_or_default()) as u8;
    Err(CliError::new(code, format!("the command {:?} {}; {consequence}", command[0], describe(status))))
}

/// Returns how a command has ended, such as "exited with 1".
pub(crate) fn describe(status: ExitStatus) -> String {
    match status.code() {
        Some(code) => format!("exited with {code}"),
        None => format!("was terminated by signal {}", status.signal().unwrap_or_default()),
    }
}
