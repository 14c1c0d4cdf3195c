//! The command `log consume`: its options, and the start and the end of a worker.

mod worker;

use std::{ffi::OsString, num::NonZeroU16, time::Duration};

use clap::Args;
use leasehold::{
    coordination::{Node, Ttl},
    log::{Consumer, Log},
};
use leasehold_operations::node_name;

use super::{
    opener,
    place::{self, Place},
    wait_for_log,
};
use crate::{
    child, duration,
    exit::{CliError, shutdown_with_timeout},
    output,
    signals::Signals,
    store,
};

const HELP: &str = "\
CMD runs once for each message, with the value on stdin. The message is committed after exit code \
0. Otherwise it is delivered again, and the later messages of its partition wait. After a crash, a \
message can be delivered twice. If the log does not exist yet, the worker waits for it.

Each partition has one job at a time. CMD and all processes that it started end before another \
worker receives the partition, as under leasehold lock. This also works if the worker is killed or \
stopped, or cannot reach the store. On a paused or overloaded machine, they can end too late.

CMD receives these environment variables:
  LEASEHOLD_POSITION  GENERATION/PARTITION/OFFSET
  LEASEHOLD_KEY       the key; empty if there is none, or it has a NUL byte or exceeds 64 KiB
  LEASEHOLD_ATTEMPT   the number of the attempt, from 1
  LEASEHOLD_TOKEN     a fencing token, which grows with each new worker of the partition

After TERM, INT, HUP or QUIT, the worker leaves the group when its jobs have ended. A job that \
outlasts --grace-period receives the signal, and its message is delivered again, also after exit \
code 0. Such a stop uses no attempt.";

const EXAMPLES: &str = "\
Examples:
  leasehold log consume jobs --group mailer --timeout 5m --grace-period 1m -- ./send
  leasehold log consume jobs --group mailer --max-attempts 5 --dead-letters failed -- ./send
  leasehold log consume jobs --group nightly --until-empty --jobs 4 -- ./report";

#[derive(Args, Debug)]
#[command(
    override_usage = "leasehold log consume [OPTIONS] --group <NAME> <LOG> -- <CMD>...",
    after_help = format!("{HELP}\n\n{}\n\n{EXAMPLES}", place::HELP)
)]
pub(super) struct ConsumeArgs {
    /// The name of the log
    #[arg(value_name = "LOG")]
    name: String,
    /// The group. Its workers share the messages, and each group receives all of them
    #[arg(long, value_name = "NAME")]
    group: String,
    /// Where the group starts if it is new
    #[arg(long, value_name = "PLACE", default_value = "start")]
    from: Place,
    /// The name of this worker [default: host name and process id]
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// The time after which others receive the partitions of a dead worker, from 100ms to 24h
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration::parse)]
    ttl: Duration,
    /// The limit of the jobs that run at the same time, each for another partition
    #[arg(short, long, value_name = "N", default_value = "1")]
    jobs: NonZeroU16,
    /// End a job after this time with TERM, and KILL after 2s more. The attempt has failed then
    #[arg(long, value_name = "DURATION", value_parser = parse_timeout)]
    timeout: Option<Duration>,
    /// After a signal, let running jobs finish for this time before they receive it. A second
    /// signal is forwarded at once
    #[arg(long, value_name = "DURATION", default_value = "20s", value_parser = duration::parse)]
    grace_period: Duration,
    /// The time before a message that has failed is delivered again
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    retry_delay: Duration,
    /// Double the retry delay after each attempt, up to this time
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_retry_delay: Option<Duration>,
    /// Store the offset of a partition at most once in this time; a crash repeats later messages
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = duration::parse)]
    commit_interval: Duration,
    /// The longest time between two polls of an idle partition [default: 5s]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse)]
    max_poll_interval: Option<Duration>,
    /// Move a message to the log of --dead-letters after this number of attempts
    #[arg(long, value_name = "N", requires = "dead_letters")]
    max_attempts: Option<u32>,
    /// The log for messages that have used all attempts; it is created if it is missing
    #[arg(long, value_name = "LOG", requires = "max_attempts")]
    dead_letters: Option<String>,
    /// Skip removed messages that the group has not committed, instead of exiting with 2
    #[arg(long)]
    skip_removed: bool,
    /// End after this number of commits
    #[arg(long, value_name = "N")]
    count: Option<u64>,
    /// End when the group has committed all messages. The log must exist
    #[arg(long)]
    until_empty: bool,
    /// The command to run, with its arguments
    #[arg(last = true, required = true, value_name = "CMD")]
    command: Vec<OsString>,
}

/// Rejects 0. Some programs mean "no limit" by it, but each message would use all its attempts.
fn parse_timeout(text: &str) -> Result<Duration, String> {
    match duration::parse(text)? {
        Duration::ZERO => Err("each job would fail; omit the option for no limit".to_owned()),
        timeout => Ok(timeout),
    }
}

impl ConsumeArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        // A mistyped command must not create a group, or wait for the first message to fail.
        child::check_executable(&self.command[0])?;
        let mut signals = Signals::receive()?;
        let mut consumer = signals.run_until_terminated(self.join(url)).await?;
        let mut result = worker::run(&self, &mut consumer, &mut signals).await;
        if result.is_ok() {
            // Exit code 0 means that the commits are stored.
            result = signals.run_until_terminated(async { Ok(consumer.flush().await?) }).await;
        }
        if let Err(problem) = shutdown_with_timeout(consumer.leave()).await {
            output::print_note(&format!(
                "other workers may repeat the last messages after the TTL: {problem}"
            ));
        }
        result
    }

    async fn join(&self, url: &str) -> Result<Consumer, CliError> {
        let (node, ttl) =
            (Node::new(self.node.clone().unwrap_or_else(node_name::process))?, Ttl::new(self.ttl)?);
        let store = store::open_shared(url).await?;
        let (log, from) = match self.until_empty {
            true => (Log::open(&store, &self.name).await?.with_opener(&opener()), self.from),
            false => wait_for_log(&store, &self.name, self.from).await?,
        };
        let mut join = log
            .join(&self.group, node)
            .start(from.to_start(&log).await?)
            .ttl(ttl)
            .max_batch(1)
            .retry_delay(self.retry_delay)
            .commit_interval(self.commit_interval);
        if let Some(delay) = self.max_retry_delay {
            join = join.max_retry_delay(delay);
        }
        if let Some(interval) = self.max_poll_interval {
            join = join.max_poll_interval(interval);
        }
        if let Some((name, max_attempts)) = self.dead_letters.as_ref().zip(self.max_attempts) {
            join = join.dead_letters(&Log::create(&store, name).opener(&opener()).await?, max_attempts);
        }
        if self.until_empty {
            join = join.until_empty();
        }
        Ok(if self.skip_removed { join.skip_removed() } else { join }.await?)
    }
}
