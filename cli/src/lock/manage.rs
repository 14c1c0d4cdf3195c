//! The command `locks break`.

use clap::{Args, Subcommand};
use leasehold::coordination::{Locks, Node, Wait};

use crate::{
    exit::{CliError, EXIT_NEGATIVE},
    node_name, output, store,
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
    /// Do not wait for the holder; its command may still run when the next one starts
    #[arg(long)]
    now: bool,
}

pub(super) async fn run_locks_command(command: LocksCommand, url: &str) -> Result<u8, CliError> {
    let store = store::open_shared(url).await?;
    let locks = Locks::connect(store, Node::new(node_name::process())?).lazily().await?;
    let LocksCommand::Break(BreakArgs { name, now }) = command;
    let wait = if now { Wait::Try } else { Wait::Forever };
    let Some(before) = locks.break_lock(&name, wait).await? else {
        return Err(CliError::new(EXIT_NEGATIVE, format!("there is no lock {name:?}")));
    };
    let text = match before.holders.as_slice() {
        [] => format!("{name} was not held\n"),
        holders => {
            let nodes: Vec<&str> = holders.iter().map(|holder| holder.node.as_str()).collect();
            format!("{name} is no longer held by {}\n", nodes.join(", "))
        }
    };
    output::print_bytes(text.as_bytes())?;
    // Waits for the deletion of the old sessions.
    locks.close().await?;
    Ok(0)
}
