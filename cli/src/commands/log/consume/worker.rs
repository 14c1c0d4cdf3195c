//! Starts a job for each message, and commits it or lets it be delivered again.

use std::{
    cell::Cell,
    ffi::OsStr,
    os::unix::{ffi::OsStrExt, process::ExitStatusExt},
    pin::pin,
    process::ExitStatus,
    time::Duration,
};

use futures_util::{FutureExt, StreamExt, future::Fuse, stream::FuturesUnordered};
use leasehold::{
    ErrorKind,
    log::{Batch, Consumer},
};
use rustix::process::Signal;
use tokio::{sync::watch, time};

use super::ConsumeArgs;
use crate::{
    child,
    exit::{CliError, EXIT_FAILED, EXIT_LOST},
    output,
    signals::Signals,
    supervise::{Job, Outcome},
};

/// The limit of a key in an environment variable. Above 128 KiB, Linux would not start the command.
const MAX_KEY_BYTES: usize = 64 << 10;

/// What the jobs of a worker share.
struct Worker<'a> {
    options: &'a ConsumeArgs,
    /// `true` after a signal has asked the worker to end.
    is_stopping: Cell<bool>,
    /// The last signal that the jobs must receive.
    forwarded: watch::Sender<Option<Signal>>,
}

/// Runs jobs until the worker must end. None is running when this returns.
pub(super) async fn run(
    options: &ConsumeArgs,
    consumer: &mut Consumer,
    signals: &mut Signals,
) -> Result<(), CliError> {
    let worker = Worker { options, is_stopping: Cell::new(false), forwarded: watch::Sender::new(None) };
    let (mut jobs, mut commits, mut end) = (FuturesUnordered::new(), 0, None);
    let mut grace_period = pin!(Fuse::terminated());
    loop {
        let missing = options.count.map_or(u64::MAX, |count| count - commits);
        let wants_job = end.is_none() && (jobs.len() as u64) < missing.min(options.jobs.get().into());
        if !wants_job && jobs.is_empty() {
            return end.unwrap_or(Ok(()));
        }
        tokio::select! {
            biased;
            signal = signals.terminated() => {
                end = end.filter(Result::is_err).or(Some(Err(CliError::terminated_by(signal))));
                let delay = if worker.is_stopping.replace(true) { Duration::ZERO } else { options.grace_period };
                grace_period.set(time::sleep(delay).map(move |()| signal).fuse());
            }
            signal = &mut grace_period => {
                worker.forwarded.send_replace(Some(signal));
            }
            Some(result) = jobs.next() => match result {
                Ok(is_committed) => commits += u64::from(is_committed),
                Err(error) => end = end.filter(Result::is_err).or(Some(Err(error))),
            },
            // Each command that prints would fail. With exit code 0, the group would seem finished.
            () = output::stdout_closed(), if wants_job => {
                let message = "stdout was closed, so no further job was started; start the worker again";
                end = Some(Err(CliError::new(EXIT_FAILED, message)));
            }
            batch = next_batch(consumer), if wants_job => match batch {
                Ok(Some(batch)) => jobs.push(worker.process(batch, worker.forwarded.subscribe())),
                result => end = Some(result.map(drop)),
            },
        }
    }
}

/// Waits for the next message, also during an outage. Returns `None` if the group has finished.
async fn next_batch(consumer: &mut Consumer) -> Result<Option<Batch<'static>>, CliError> {
    loop {
        match consumer.next().await.map(|batch| batch.map(Batch::into_owned)) {
            Err(error) if error.is_transient() => output::print_warning(&format!("{error}")),
            Ok(None) if !consumer.has_finished() => {
                let message = "another worker has the same name; use --node to give each its own";
                return Err(CliError::new(EXIT_LOST, message));
            }
            result => return Ok(result?),
        }
    }
}

impl Worker<'_> {
    /// Runs the job of `batch`. Returns whether its message is committed.
    async fn process(
        &self,
        batch: Batch<'static>,
        signals: watch::Receiver<Option<Signal>>,
    ) -> Result<bool, CliError> {
        let (position, program) = (batch.messages()[0].position, &self.options.command[0]);
        let outcome = self.run_job(&batch, signals).await;
        // A job can exit with 0 from its handler of the signal, without its work.
        let was_stopped =
            |is_interrupted| self.forwarded.borrow().is_some() || is_interrupted && self.is_stopping.get();
        let cause = match outcome {
            Outcome::Exited { status: 0, is_interrupted } if !was_stopped(is_interrupted) => {
                return commit(batch).await;
            }
            Outcome::Exited { status, .. } if !self.is_stopping.get() => {
                child::describe(ExitStatus::from_raw(status))
            }
            Outcome::TimedOut => "was terminated at its time limit".to_owned(),
            Outcome::Killed if !self.is_stopping.get() => {
                batch.fail("the supervisor of the command was killed");
                let message =
                    format!("the supervisor of message {position} was killed, and its command with it");
                return Err(CliError::new(EXIT_LOST, message));
            }
            Outcome::Error { code, message } => {
                batch.give_back();
                return Err(CliError::new(code, message));
            }
            Outcome::NotStarted => {
                batch.give_back();
                return Ok(false);
            }
            Outcome::Exited { .. } | Outcome::Expired | Outcome::Killed => {
                let reason =
                    if self.is_stopping.get() { "the worker stops" } else { "its partition was not renewed" };
                output::print_error(&format!(
                    "the command was ended, because {reason}; message {position} is not committed"
                ));
                batch.give_back();
                return Ok(false);
            }
        };
        output::print_error(&format!("the command {program:?} {cause}; message {position} is not committed"));
        batch.fail(format!("the command {cause}"));
        Ok(false)
    }

    async fn run_job(&self, batch: &Batch<'_>, signals: watch::Receiver<Option<Signal>>) -> Outcome {
        let (message, options) = (&batch.messages()[0], self.options);
        let key = message.key.as_deref().filter(|key| !key.contains(&0) && key.len() <= MAX_KEY_BYTES);
        let job = Job {
            command: &options.command,
            variables: vec![
                ("LEASEHOLD_POSITION", message.position.to_string().into()),
                ("LEASEHOLD_KEY", OsStr::from_bytes(key.unwrap_or_default()).into()),
                ("LEASEHOLD_ATTEMPT", batch.attempt().to_string().into()),
                ("LEASEHOLD_TOKEN", batch.token().to_string().into()),
            ],
            input: &message.value,
            resource: format!("the partition {}/{}", message.position.generation, message.position.partition),
            remaining: &|| batch.remaining(),
            ttl: options.ttl,
            timeout: options.timeout,
        };
        job.run(signals).await
    }
}

/// Returns `false` if the commit has failed, and the worker can continue.
async fn commit(batch: Batch<'_>) -> Result<bool, CliError> {
    match batch.commit().await {
        Err(error) if error.kind() == ErrorKind::Fenced || error.is_transient() => {
            output::print_warning(&format!("the message may be delivered again: {error}"));
            Ok(false)
        }
        result => Ok(result.map(|()| true)?),
    }
}
