//! The command `locks break`.

use clap::{Args, Subcommand};
use leasehold::coordination::{Locks, Node, Wait};
use leasehold_operations::{Summary, node_name};
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    lock_reader::in_table,
    operation::print_result,
    store,
};

#[derive(Debug, Subcommand)]
pub(crate) enum LocksCommand {
    /// Take a lock away from a holder that does not release it
    Break(BreakArgs),
}

#[derive(Args, Debug)]
#[command(after_help = "\
The holder is notified and ends its command. Then the lock is free, and the next holder gets a greater \
fencing token. This takes up to the TTL of the holder. A holder that died is replaced without this \
command.")]
pub(crate) struct BreakArgs {
    /// The name of the lock or semaphore
    name: String,
    /// The table that has the lock
    #[arg(long)]
    table: Option<String>,
    /// Do not wait for the holder; its command may still run when the next one starts
    #[arg(long)]
    now: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(super) async fn run_locks_command(command: LocksCommand, url: &str) -> Result<u8, CliError> {
    let store = store::open_shared(url).await?;
    let locks = Locks::connect(store, Node::new(node_name::process())?).lazily().await?;
    let LocksCommand::Break(BreakArgs { name, table, now, json }) = command;
    let wait = if now { Wait::Try } else { Wait::Forever };
    let Some(before) = in_table(&locks, table.as_deref()).break_lock(&name, wait).await? else {
        let message = format!("there is no lock {name:?}; for a lock in a table, add --table");
        let message =
            if table.is_some() { format!("there is no lock {name:?} in this table") } else { message };
        return Err(CliError::new(EXIT_NEGATIVE, message));
    };
    let holders = Vec::from_iter(before.holders.iter().map(|holder| holder.node.as_str()));
    let line = match holders[..] {
        [] => format!("{name} was not held"),
        _ => format!("{name} is no longer held by {}", holders.join(", ")),
    };
    print_result(&Summary::new(json!({"lock": name, "former_holders": holders})).line(line), json)?;
    // Waits for the deletion of the old sessions.
    locks.close().await?;
    Ok(0)
}
