//! The supervisor of one job of `log consume`.
//!
//! Its stdin is a socket to the worker. The worker sends a line with the [`Order`], the input of
//! the command, and then the expiry of the partition again and again. The supervisor responds with
//! the [`Outcome`].

use std::{
    cell::Cell,
    ffi::OsString,
    fs::File,
    io::{self, Seek, Write},
    os::{fd::AsFd, unix::process::ExitStatusExt},
    time::Duration,
};

use clap::Args;
use futures_util::FutureExt;
use leasehold::{Clock, SystemClock};
use rustix::process::Pid;
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::UnixStream,
};

use super::{
    command::RunningCommand,
    supervisor::{Ended, Margins, Reason, Resource, interrupts, supervise},
};
use crate::{
    exit::{CliError, EXIT_LOST},
    signals::Signals,
};

/// The hidden subcommand that runs the supervisor of a job.
pub(crate) const JOB_COMMAND: &str = "log-job";

// The arguments of the hidden command that supervises a job.
#[derive(Args, Debug)]
pub(crate) struct JobArgs {
    /// The id of the worker
    #[arg(long)]
    parent: i32,
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

/// The description of a job.
#[derive(Serialize, Deserialize)]
pub(super) struct Order {
    /// The name of the partition, for messages.
    pub(super) resource: String,
    pub(super) ttl: Duration,
    pub(super) timeout: Option<Duration>,
    pub(super) input_bytes: usize,
}

/// The end of a job. None of its processes is left, unless it is an error.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Outcome {
    /// The command has ended with this wait status. `is_interrupted` says whether the supervisor
    /// has received a signal that asks it to end.
    Exited { status: i32, is_interrupted: bool },
    /// The command was ended at its time limit.
    TimedOut,
    /// The command was ended, because the partition was about to expire.
    Expired,
    /// The command was not started, because a signal has arrived or the partition expires.
    NotStarted,
    /// The supervisor was killed, and the command with it.
    Killed,
    /// The worker must end with this exit code.
    Error { code: u8, message: String },
}

/// The partition of the job, as the worker has last reported it.
struct Partition {
    name: String,
    /// The time since boot in milliseconds at which it expires.
    expires: Cell<u64>,
}

impl Resource for Partition {
    fn name(&self) -> String {
        self.name.clone()
    }

    fn remaining(&self) -> Duration {
        Duration::from_millis(self.expires.get()).saturating_sub(SystemClock.boottime())
    }
}

impl JobArgs {
    pub(crate) async fn run(self) -> Result<u8, CliError> {
        let mut worker = BufReader::new(connect().map_err(cannot_start)?);
        let outcome = self.supervise(&mut worker).await;
        let outcome =
            outcome.unwrap_or_else(|CliError { code, message, .. }| Outcome::Error { code, message });
        // The worker may have died.
        let _ = worker
            .write_all(&serde_json::to_vec(&outcome).expect("an outcome has only numbers and texts"))
            .await;
        Ok(0)
    }

    async fn supervise(&self, worker: &mut BufReader<UnixStream>) -> Result<Outcome, CliError> {
        let mut signals = Signals::receive()?.with_parent(Pid::from_raw(self.parent));
        let (Order { resource, ttl, timeout, .. }, input) = receive(worker).await.map_err(cannot_start)?;
        let expires = Cell::new(worker.read_u64().await.map_err(cannot_start)?);
        let partition = Partition { name: resource, expires };
        let follow = async {
            while let Ok(expires) = worker.read_u64().await {
                partition.expires.set(expires);
            }
            // The supervisor notices the death of the worker by itself.
            std::future::pending().await
        };
        let start = || RunningCommand::start(&self.command, Vec::new(), false, Some(input));
        let Ended { status, reason, has_ended, is_interrupted } = tokio::select! {
            biased;
            never = follow => never,
            ended = supervise(&partition, Margins::of_job(ttl), timeout, start, &mut signals) => ended?,
        };
        // A service manager can signal all processes at once, and the command can be the fastest.
        let is_interrupted = is_interrupted || signals.next().now_or_never().is_some_and(interrupts);
        match (reason, status.filter(|_| has_ended)) {
            (_, None) => Err(CliError::new(
                EXIT_LOST,
                "some processes of the command cannot be ended; end them before you start the worker again",
            )),
            (Reason::CommandEnded, Some(status)) => {
                Ok(Outcome::Exited { status: status.into_raw(), is_interrupted })
            }
            (Reason::TimedOut, _) => Ok(Outcome::TimedOut),
            (Reason::ResourceExpires | Reason::WatchdogDied, _) => Ok(Outcome::Expired),
        }
    }
}

fn connect() -> io::Result<UnixStream> {
    let socket = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    UnixStream::from_std(socket)
}

/// Returns the order, and a file with the whole input.
///
/// A pipe would end early if its writer died, and the command would process a part of the message.
async fn receive(worker: &mut BufReader<UnixStream>) -> io::Result<(Order, File)> {
    let mut line = String::new();
    worker.read_line(&mut line).await?;
    let order: Order = serde_json::from_str(&line)?;
    let (mut input, mut file) = (vec![0; order.input_bytes], anonymous_file()?);
    worker.read_exact(&mut input).await?;
    file.write_all(&input)?;
    file.rewind()?;
    Ok((order, file))
}

/// Creates a file without a name. On Linux it is in memory, so a container needs no `/tmp`.
fn anonymous_file() -> io::Result<File> {
    #[cfg(target_os = "linux")]
    if let Ok(file) = rustix::fs::memfd_create("message", rustix::fs::MemfdFlags::CLOEXEC) {
        return Ok(file.into());
    }
    tempfile::tempfile()
}

pub(super) fn cannot_start(error: io::Error) -> CliError {
    CliError::system("the command cannot be started", error)
}
