//! The command `log`: ordered lists of messages, for pipes and work queues.

mod append;
mod blocks;
mod consume;
mod encoding;
mod groups;
mod manage;
mod place;
mod read;
mod remove;
mod repair;
mod show;

use std::time::Duration;

use clap::{Args, Subcommand};
use leasehold::{Store, log::Log};
use leasehold_operations::{
    logs::addresses::{open_log_to_change, opener},
    text::messages,
};
use tokio::time;

use self::place::Place;
use crate::{exit::CliError, operation::context, output};

/// The time between two reads of a log that does not exist yet.
const CREATION_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  leasehold log append jobs
  leasehold log read jobs --follow
  leasehold log consume jobs --group mailer -- ./send
  leasehold log show jobs")]
pub(crate) struct LogArgs {
    #[command(subcommand)]
    command: LogCommand,
}

#[derive(Subcommand, Debug)]
enum LogCommand {
    /// Append a message for each line of stdin; creates a missing log
    Append(append::AppendArgs),
    /// Print the messages, and follow new ones
    Read(read::ReadArgs),
    /// Run a command for each message, as a member of a group of workers
    Consume(consume::ConsumeArgs),
    /// Create a log with partitions, a retention or block stores
    Create(manage::CreateArgs),
    /// Print the offsets of a log and the lag of its groups, or list the logs
    Show(show::ShowArgs),
    /// Change the number of partitions
    Resize(manage::ResizeArgs),
    /// Let `maintain` change the number of partitions with the load
    Scaling(manage::ScalingArgs),
    /// Change when old messages are removed
    Retention(manage::RetentionArgs),
    /// Move all messages into segments, and apply the retention
    Compact(manage::CompactArgs),
    /// Remove the oldest messages
    Trim(remove::TrimArgs),
    /// Finish interrupted work, restore copies, or make a damaged log usable
    Repair(repair::RepairArgs),
    /// Delete a log with all its messages
    Delete(remove::DeleteArgs),
    /// Reset the offsets of a consumer group to the start, the end, a position or a time
    MoveGroup(groups::MoveGroupArgs),
    /// Delete the offsets of a group of workers
    DeleteGroup(groups::DeleteGroupArgs),
}

pub(crate) async fn run(arguments: LogArgs, url: &str) -> Result<u8, CliError> {
    let result = match arguments.command {
        LogCommand::Append(arguments) => arguments.run(url).await,
        LogCommand::Read(arguments) => arguments.run(url).await,
        LogCommand::Consume(arguments) => Box::pin(arguments.run(url)).await,
        LogCommand::Create(arguments) => arguments.run(url).await,
        LogCommand::Show(arguments) => arguments.run(url).await,
        LogCommand::Resize(arguments) => arguments.run(url).await,
        LogCommand::Scaling(arguments) => arguments.run(url).await,
        LogCommand::Retention(arguments) => arguments.run(url).await,
        LogCommand::Compact(arguments) => arguments.run(url).await,
        LogCommand::Trim(arguments) => arguments.run(url).await,
        LogCommand::Repair(arguments) => return arguments.run(url).await,
        LogCommand::Delete(arguments) => return arguments.run(url).await,
        LogCommand::MoveGroup(arguments) => Box::pin(arguments.run(url)).await,
        LogCommand::DeleteGroup(arguments) => arguments.run(url).await,
    };
    result.map(|()| 0)
}

/// Opens a log for a command that writes its records or segments. It needs the whole store.
async fn open_existing(url: &str, name: &str) -> Result<Log, CliError> {
    Ok(open_log_to_change(context(), url, name).await?)
}

/// Opens a log, and waits until it exists. Returns it with the place at which a caller starts.
///
/// If the log did not exist, its end at the time of the call is its start.
async fn wait_for_log(store: &Store, name: &str, from: Place) -> Result<(Log, Place), CliError> {
    let mut has_waited = false;
    loop {
        if let Some(log) = Log::try_open(store, name).await? {
            let from = if has_waited && from == Place::End { Place::Start } else { from };
            return Ok((log.with_opener(&opener()), from));
        }
        if !std::mem::replace(&mut has_waited, true) {
            output::print_note(&format!("log {name:?} does not exist; waiting until it is created"));
        }
        time::sleep(CREATION_INTERVAL).await;
    }
}
