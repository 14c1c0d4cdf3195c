//! The exit codes, the error that carries one, and the time limit for a release on exit.

use std::{
    error::Error as _,
    fmt::{self, Display},
    time::Duration,
};

use leasehold::{Error, ErrorKind};
use rustix::process::Signal;
use tokio::time;

/// A precondition failed, something was not found, or a test failed.
pub(crate) const EXIT_NEGATIVE: u8 = 1;
/// The arguments are invalid.
pub(crate) const EXIT_USAGE: u8 = 2;
/// A write may or may not have been applied.
pub(crate) const EXIT_UNKNOWN: u8 = 3;
/// The store or this machine failed.
pub(crate) const EXIT_FAILED: u8 = 4;
/// A lock, a leadership or the membership of a node was lost (`EX_SOFTWARE` in `sysexits.h`).
pub(crate) const EXIT_LOST: u8 = 70;
/// A lock or a leadership was not acquired in time (`EX_TEMPFAIL` in `sysexits.h`).
pub(crate) const EXIT_NOT_ACQUIRED: u8 = 75;
/// The program to run exists but cannot be executed, as in a shell.
pub(crate) const EXIT_NOT_EXECUTABLE: u8 = 126;
/// The program to run does not exist, as in a shell.
pub(crate) const EXIT_PROGRAM_NOT_FOUND: u8 = 127;

/// The exit codes, as `leasehold --help` prints them.
pub(crate) const HELP: &str = "\
Exit codes:
  0        success
  1        negative result: a lost race, a deadlock, no such key, lock, leader or
           node, a Raft cluster without a leader, a failed conformance test or demo,
           a warning of check
  2        invalid arguments, key or value; there is no such store
  3        outcome unknown: the write may have been applied; read the value before
           writing again
  4        the store or this machine failed: permission denied, storage full,
           store unreachable, corrupt data
  70       lock, semaphore, elect: the lock or leadership was lost while CMD ran
           cluster join, log consume: the node was removed or replaced
           maintain: its lease has ended
  75       lock, semaphore, elect: not acquired in time
           maintain: another process does the work
  126,127  CMD cannot be executed, or was not found
  128+N    terminated by signal N

Otherwise lock, semaphore, elect and update exit with the exit code of CMD.";

const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// An error that ends the command: an exit code and a message for stderr.
#[derive(Debug)]
pub(crate) struct CliError {
    pub(crate) code: u8,
    /// Empty if there is nothing to print.
    pub(crate) message: String,
    /// The signal that ends the process, if one does.
    pub(crate) signal: Option<Signal>,
    /// `true` if the store is unavailable, so that a later attempt may succeed.
    pub(crate) is_outage: bool,
}

impl CliError {
    pub(crate) fn new(code: u8, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), signal: None, is_outage: false }
    }

    /// Exits with `code` and prints nothing.
    pub(crate) fn silent(code: u8) -> Self {
        Self::new(code, "")
    }

    /// Ends the process by `signal`, and prints nothing.
    pub(crate) fn terminated_by(signal: Signal) -> Self {
        Self { signal: Some(signal), ..Self::silent(128 + signal.as_raw() as u8) }
    }

    pub(crate) fn usage(message: impl Into<String>) -> Self {
        Self::new(EXIT_USAGE, message)
    }

    /// Reports an error of this machine, and not of the store.
    pub(crate) fn system(what: impl Display, error: impl Display) -> Self {
        Self::new(EXIT_FAILED, format!("{what}: {error}"))
    }
}

impl From<Error> for CliError {
    fn from(error: Error) -> Self {
        if let Some(Terminated(signal)) = error.source().and_then(|source| source.downcast_ref()) {
            return Self::terminated_by(*signal);
        }
        let code = match error.kind() {
            _ if error.is_indeterminate() => EXIT_UNKNOWN,
            ErrorKind::Conflict => EXIT_NEGATIVE,
            ErrorKind::InvalidInput | ErrorKind::StoreNotFound => EXIT_USAGE,
            ErrorKind::Fenced => EXIT_LOST,
            _ => EXIT_FAILED,
        };
        Self { is_outage: error.is_outage(), ..Self::new(code, leasehold_operations::explain(&error)) }
    }
}

/// The cause of the error with which a signal ends an operation.
#[derive(Debug)]
pub(crate) struct Terminated(pub(crate) Signal);

impl std::error::Error for Terminated {}

impl Display for Terminated {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "signal {}", self.0.as_raw())
    }
}

impl From<Terminated> for Error {
    fn from(cause: Terminated) -> Self {
        Self::new(ErrorKind::Fenced, "the operation was interrupted").with_source(cause)
    }
}

/// Runs a release for at most 5 seconds, and returns why it failed.
///
/// A release that fails does no harm: what was held expires after its TTL.
pub(crate) async fn shutdown_with_timeout(
    release: impl Future<Output = leasehold::Result<()>>,
) -> Result<(), String> {
    match time::timeout(SHUTDOWN_TIMEOUT, release).await {
        Ok(result) => result.map_err(|error| error.to_string()),
        Err(_) => Err("the store does not respond".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn error_kind_selects_exit_code() {
        let code = |error: Error| CliError::from(error).code;
        assert_eq!(code(Error::conflict("x")), EXIT_NEGATIVE);
        assert_eq!(code(Error::conflict("x").indeterminate()), EXIT_UNKNOWN);
        assert_eq!(code(Error::invalid_input("x")), EXIT_USAGE);
        assert_eq!(code(Error::new(ErrorKind::PermissionDenied, "x")), EXIT_FAILED);
    }

    #[test]
    fn source_error_is_printed_once() {
        let error = Error::new(ErrorKind::StorageFull, "no space").with_source("disk full");
        assert_eq!(CliError::from(error).message, "no space (disk full)");
        let error = Error::new(ErrorKind::StorageFull, "no space: disk full").with_source("disk full");
        assert_eq!(CliError::from(error).message, "no space: disk full");
    }
}
