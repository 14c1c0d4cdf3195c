//! [`Job`]: a command that a worker of `log consume` runs under a supervisor.

use std::{
    convert::Infallible,
    ffi::OsString,
    future, io,
    os::{fd::OwnedFd, unix::process::ExitStatusExt},
    process,
    time::Duration,
};

use leasehold::{Clock, SystemClock};
use rustix::process::{Pid, Signal, kill_process};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::UnixStream,
    process::{Child, Command},
    sync::watch,
    time,
};

use super::{
    descendants::adopt_orphans,
    job_supervisor::{JOB_COMMAND, Order, Outcome, cannot_start},
    supervisor::Margins,
    this_program,
    watchdog::kill_descendants,
};
use crate::{exit::CliError, signals::signals_to_receive};

/// A command that must end before a partition expires.
pub(crate) struct Job<'a> {
    pub(crate) command: &'a [OsString],
    pub(crate) variables: Vec<(&'static str, OsString)>,
    pub(crate) input: &'a [u8],
    /// The name of the partition, for messages.
    pub(crate) resource: String,
    /// Returns how long the partition stays valid without a further renewal.
    pub(crate) remaining: &'a dyn Fn() -> Duration,
    pub(crate) ttl: Duration,
    pub(crate) timeout: Option<Duration>,
}

impl Job<'_> {
    /// Runs the command, and forwards each new signal in `signals` to it.
    ///
    /// If its supervisor is killed, this kills all descendants of this process, also other jobs.
    pub(crate) async fn run(self, mut signals: watch::Receiver<Option<Signal>>) -> Outcome {
        let margins = Margins::of_job(self.ttl);
        if (self.remaining)() <= margins.term {
            // The message is delivered again until a renewal succeeds or the partition expires.
            time::sleep(margins.interval).await;
            return Outcome::NotStarted;
        }
        let (mut supervisor, mut socket) = match self.start().map_err(cannot_start) {
            Ok(started) => started,
            Err(CliError { code, message, .. }) => return Outcome::Error { code, message },
        };
        let id = supervisor.id().and_then(|id| Pid::from_raw(id as i32));
        let forward = async {
            while signals.changed().await.is_ok() {
                // The id is not reused before `wait` has returned.
                let _ = id.zip(*signals.borrow()).map(|(id, signal)| kill_process(id, signal));
            }
            future::pending().await
        };
        let send = async {
            // This fails when the supervisor has ended.
            let _ = self.send(&mut socket, margins.interval).await;
            future::pending().await
        };
        let signal = tokio::select! {
            status = supervisor.wait() => status.ok().and_then(|status| status.signal()),
            never = forward => never,
            never = send => never,
        };
        // The supervisor receives these signals before it starts the command.
        if signal.is_some_and(|signal| signals_to_receive().iter().any(|(it, _)| it.as_raw() == signal)) {
            return Outcome::NotStarted;
        }
        // The read ends with an error after the response if the supervisor has left bytes unread.
        let mut response = Vec::new();
        let _ = socket.read_to_end(&mut response).await;
        serde_json::from_slice(&response).unwrap_or_else(|_| {
            kill_descendants();
            // A supervisor that gets no processor time is killed by its timer.
            if (self.remaining)() <= margins.term { Outcome::Expired } else { Outcome::Killed }
        })
    }

    fn start(&self) -> io::Result<(Child, UnixStream)> {
        adopt_orphans();
        let (own, other) = UnixStream::pair()?;
        let supervisor = Command::new(this_program()?)
            .args([JOB_COMMAND, "--parent", &process::id().to_string(), "--"])
            .args(self.command)
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .stdin(OwnedFd::from(other.into_std()?))
            .spawn()?;
        Ok((supervisor, own))
    }

    /// Sends the job to the supervisor, and then the expiry of the partition at each `interval`.
    async fn send(&self, socket: &mut UnixStream, interval: Duration) -> io::Result<Infallible> {
        let (resource, input_bytes) = (self.resource.clone(), self.input.len());
        let order =
            serde_json::to_vec(&Order { resource, ttl: self.ttl, timeout: self.timeout, input_bytes })?;
        socket.write_all(&[&order[..], b"\n", self.input].concat()).await?;
        loop {
            // The clock is read first, so that a pause between both calls cannot extend the time.
            let expires = SystemClock.boottime() + (self.remaining)();
            socket.write_u64(expires.as_millis() as u64).await?;
            time::sleep(interval).await;
        }
    }
}
