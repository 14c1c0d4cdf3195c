//! The child side of the pipes.

use std::{
    env,
    io::{self, BufRead, Write},
    path::PathBuf,
};

pub(super) const ROLE: &str = "LEASEHOLD_TEST_ROLE";
pub(super) const DIRECTORY: &str = "LEASEHOLD_TEST_DIRECTORY";
/// The prefix of lines for the parent. The test harness writes other lines to the same pipe.
pub(super) const LINE_PREFIX: &str = "@ ";

/// Returns the role of this process and the directory of the store.
pub fn role() -> (String, PathBuf) {
    let variable = |name| env::var(name).expect("another test has started this process");
    (variable(ROLE), variable(DIRECTORY).into())
}

/// Sends a line to the parent in a single write.
pub fn send_line(text: &str) {
    let mut out = io::stdout().lock();
    let written = out.write_all(format!("\n{LINE_PREFIX}{text}\n").as_bytes()).and_then(|()| out.flush());
    written.expect("the parent reads");
}

/// Waits for a line from the parent. Returns `None` if the parent has closed the pipe.
pub(super) fn receive_line() -> Option<String> {
    let mut line = String::new();
    match io::stdin().lock().read_line(&mut line) {
        Ok(0) | Err(_) => None,
        Ok(_) => Some(line.trim_end().to_owned()),
    }
}
