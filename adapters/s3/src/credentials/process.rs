//! Runs the `credential_process` of a profile.
//!
//! It does not use Tokio's feature `process`. That gives all runtimes of a program one global
//! socket, which a forked child shares with its parent, and which a daemon closes.

#[cfg(windows)]
use std::os::windows::process::CommandExt;
use std::{
    io::{self, Read},
    process::{Child, Command, ExitStatus, Stdio},
    thread,
    time::Duration,
};

use serde::Deserialize;
use tokio::sync::oneshot;

use super::{
    credential::Credential,
    failure::{Cause, Failure},
    service::{self, IssuedKey},
};

/// The time between two checks for the end of a process that has closed its output.
const EXIT_POLL: Duration = Duration::from_millis(2);

#[derive(Deserialize)]
struct Output {
    #[serde(rename = "Version")]
    version: Option<u32>,
    #[serde(flatten)]
    key: IssuedKey,
}

/// Runs a command line that prints credentials. A shell runs it exactly as the profile has it.
pub(super) async fn load(line: &str) -> Result<Credential, Failure> {
    let (status, stdout, stderr) =
        run(line).await.map_err(|error| Failure::new(Cause::Unclear, format!("it cannot start: {error}")))?;
    if let Some(status) = status.filter(|status| !status.success()) {
        let status = status.code().map_or_else(|| status.to_string(), |code| format!("status {code}"));
        let stderr = String::from_utf8_lossy(stderr.trim_ascii());
        return Err(Failure::new(
            Cause::Unclear,
            format!("it ended with {status} and printed {stderr:?}; check it"),
        ));
    }
    match service::parse_json(&stdout)? {
        Output { version: Some(1), key } => Ok(key.into()),
        Output { .. } => Err(Failure::new(Cause::Unclear, "its output lacks \"Version\": 1; check it")),
    }
}

/// Returns the status, the output and the error output. A program that ignores SIGCHLD receives no
/// status.
async fn run(line: &str) -> io::Result<(Option<ExitStatus>, Vec<u8>, Vec<u8>)> {
    let ((stdout, stdout_writer), (stderr, stderr_writer)) = (io::pipe()?, io::pipe()?);
    let child = shell(line).stdin(Stdio::null()).stdout(stdout_writer).stderr(stderr_writer).spawn()?;
    let mut child = KillOnDrop(child);
    let (stdout, stderr) = futures_util::future::try_join(read(stdout), read(stderr)).await?;
    loop {
        match child.0.try_wait() {
            Ok(None) => tokio::time::sleep(EXIT_POLL).await,
            status => return Ok((status.ok().flatten(), stdout, stderr)),
        }
    }
}

/// Reads on a thread of its own. A runtime that shuts down would wait for one of its pool.
async fn read(mut pipe: io::PipeReader) -> io::Result<Vec<u8>> {
    let (sender, receiver) = oneshot::channel();
    thread::Builder::new().spawn(move || {
        let mut bytes = Vec::new();
        _ = sender.send(pipe.read_to_end(&mut bytes).map(|_| bytes));
    })?;
    receiver.await.map_err(io::Error::other)?
}

struct KillOnDrop(Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) && self.0.kill().is_ok() {
            _ = self.0.wait();
        }
    }
}

#[cfg(not(windows))]
fn shell(line: &str) -> Command {
    let mut command = Command::new("sh");
    command.args(["-c", line]);
    command
}

#[cfg(windows)]
fn shell(line: &str) -> Command {
    let mut command = Command::new("cmd");
    // `arg` would escape the quotes of the line. With `/S`, cmd removes only the outer ones.
    command.raw_arg(format!("/S /C \"{line}\""));
    command
}
