//! The command `locks`.

use clap::Args;
use futures_util::TryStreamExt;

use super::manage::{LocksCommand, run_locks_command};
use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    lock_reader::{LockReader, table},
    output, store,
    unreadable::UnreadableRecords,
};

#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
#[command(after_help = "\
A holder that died is listed until another process has acquired the lock. If more than 16 processes \
wait, the others are listed only if they use --fair.

Exits with 1 if NAME is given and no such lock was ever acquired, or it is free in its table. If the record of a lock cannot be \
read, lists the others and exits with 4.")]
pub(crate) struct LocksArgs {
    #[command(subcommand)]
    command: Option<LocksCommand>,
    /// Print the details of this lock only
    name: Option<String>,
    /// The table that has the lock NAME
    #[arg(long, requires = "name")]
    table: Option<String>,
    /// Also list the plain locks that are free
    #[arg(long, conflicts_with = "name")]
    all: bool,
    /// Print one line of JSON for each lock
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run_locks(arguments: LocksArgs, url: String) -> Result<u8, CliError> {
    if let Some(command) = arguments.command {
        return run_locks_command(command, &url).await;
    }
    let reader = LockReader::connect(&store::open_to_observe(&url).await?).await?;
    if let Some(name) = &arguments.name {
        let lock = reader.read(arguments.table.as_deref(), name).await?.ok_or_else(|| {
            let message = format!("there is no lock {name:?}; list the locks with: leasehold locks --all");
            CliError::new(EXIT_NEGATIVE, message)
        })?;
        let sessions = reader.sessions(&lock).await?;
        match arguments.json {
            true => output::print_json(&lock.json_with_sessions(&sessions))?,
            false => output::print_bytes(lock.details(&sessions).as_bytes())?,
        };
        return Ok(0);
    }
    let unreadable = UnreadableRecords::default();
    let mut locks = reader.list(arguments.all, &unreadable);
    if arguments.json {
        while let Some(lock) = locks.try_next().await? {
            if !output::print_json(&lock.json())? {
                break;
            }
        }
        return Ok(unreadable.exit_code());
    }
    let mut table = table();
    while let Some(lock) = locks.try_next().await? {
        table.add_row(lock.row());
    }
    output::print_bytes(table.text(output::stdout_has_colors()).as_bytes())?;
    Ok(unreadable.exit_code())
}
