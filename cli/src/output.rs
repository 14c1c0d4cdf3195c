//! Prints results to stdout and errors to stderr.
//!
//! A pipe whose reader has exited is not an error. The functions that print to stdout return
//! `false` then, so that the caller can stop.

use std::{
    io::{self, IsTerminal, Write},
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use serde::Serialize;

use crate::exit::{CliError, EXIT_UNKNOWN};
pub(crate) use leasehold_operations::text::{count, rfc3339, values};

/// The interval at which a command that waits checks whether its output is still read.
const READER_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Set by `--quiet`.
static IS_QUIET: AtomicBool = AtomicBool::new(false);

/// Set by `--log-format json`.
static SENDS_EVENTS: AtomicBool = AtomicBool::new(false);

/// Turns errors and notes into events, so that all lines on stderr have the format of the log.
pub(crate) fn send_messages_as_events() {
    SENDS_EVENTS.store(true, Ordering::Relaxed);
}

/// Stops all messages on stderr that are not errors.
pub(crate) fn set_quiet() {
    IS_QUIET.store(true, Ordering::Relaxed);
}

pub(crate) fn is_quiet() -> bool {
    IS_QUIET.load(Ordering::Relaxed)
}

/// Prints `bytes` to stdout unchanged. Returns `false` if the reader of stdout has exited.
pub(crate) fn print_bytes(bytes: &[u8]) -> Result<bool, CliError> {
    let mut stdout = io::stdout().lock();
    match stdout.write_all(bytes).and_then(|()| stdout.flush()) {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(CliError::system("cannot write to stdout", error)),
    }
}

/// Waits until the reader of stdout has exited, as `grep -q` does after the first match.
pub(crate) async fn stdout_closed() {
    let is_closed = || {
        let stdout = io::stdout();
        let mut files = [PollFd::new(&stdout, PollFlags::OUT)];
        let is_ready = poll(&mut files, Some(&Timespec::default())).is_ok();
        is_ready && files[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
    };
    while !is_closed() {
        tokio::time::sleep(READER_CHECK_INTERVAL).await;
    }
}

/// Prints a line to stdout. Returns `false` if the reader of stdout has exited.
pub(crate) fn print_line(text: &str) -> Result<bool, CliError> {
    print_bytes(format!("{text}\n").as_bytes())
}

/// Prints a line of JSON to stdout. Returns `false` if the reader of stdout has exited.
pub(crate) fn print_json(value: &impl Serialize) -> Result<bool, CliError> {
    let text = serde_json::to_string(value)
        .map_err(|error| CliError::system("cannot convert the result to JSON", error))?;
    print_line(&text)
}

/// Checks that the result of a successful write was printed.
///
/// # Errors
/// Exit code 3 if it was not: the write is applied, so a script must read before it writes again.
pub(crate) fn require_printed(printed: Result<bool, CliError>) -> Result<(), CliError> {
    printed.map(drop).map_err(|error| {
        let message = format!("the write was applied, but its result was not printed: {}", error.message);
        CliError::new(EXIT_UNKNOWN, message)
    })
}

/// Returns whether text on stdout can have colors.
pub(crate) fn stdout_has_colors() -> bool {
    has_colors(&io::stdout())
}

fn has_colors(stream: &impl IsTerminal) -> bool {
    // https://no-color.org
    stream.is_terminal() && std::env::var_os("NO_COLOR").is_none_or(|value| value.is_empty())
}

/// Prints an error to stderr. A closed stderr is ignored.
pub(crate) fn print_error(message: &str) {
    if SENDS_EVENTS.load(Ordering::Relaxed) {
        return tracing::error!("{message}");
    }
    let (red, reset) = if has_colors(&io::stderr()) { ("\x1b[31m", "\x1b[0m") } else { ("", "") };
    let _ = writeln!(io::stderr().lock(), "{red}leasehold:{reset} {message}");
}

/// Prints a warning to stderr, also with `--quiet`.
pub(crate) fn print_warning(message: &str) {
    print_error(&format!("warning: {message}"));
}

/// Prints a message to stderr that is not an error, unless `--quiet` is given.
pub(crate) fn print_note(message: &str) {
    if SENDS_EVENTS.load(Ordering::Relaxed) {
        tracing::info!("{message}");
    } else if !is_quiet() {
        let _ = writeln!(io::stderr().lock(), "leasehold: {message}");
    }
}
