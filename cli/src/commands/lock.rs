//! The commands `lock`, `semaphore` and `locks`.

mod acquire;
mod list;
mod manage;

use std::time::Duration;

use clap::Args;

use self::acquire::{LockMode, LockRequest};
pub(crate) use self::list::{LocksArgs, run_locks};
use crate::{
    duration,
    exit::CliError,
    supervise::{self, SuperviseArgs},
};

const LOCK_HELP: &str = "\
Examples:
  leasehold lock nightly -- ./backup.sh
  leasehold lock -n nightly -- ./backup.sh
  leasehold lock -w 30 nightly -- ./backup.sh
  leasehold lock --once-per 1d nightly -- ./backup.sh
  leasehold lock --shared index -- ./search.sh
  leasehold lock --table orders 4711 -- ./ship.sh

CMD receives these environment variables:
  LEASEHOLD_LOCK   the name of the lock; of the first one, if there are several
  LEASEHOLD_TOKEN  its fencing token, a number that grows with every holder
  LEASEHOLD_LOCKS  the names and fencing tokens of all locks, as a JSON object
  LEASEHOLD_OWNER  identifies this holder to `leasehold lock` inside CMD

Pass the fencing token to the systems that CMD writes to, and let them reject writes with a \
smaller token.

If holders wait for each other's locks in a cycle, one of them exits with 1 after a second or two \
and prints the cycle. This needs LEASEHOLD_OWNER. Unset the variable for background processes \
that CMD does not wait for.";

const SEMAPHORE_HELP: &str = "\
All users of a semaphore must give the same number of permits.

Example:
  leasehold semaphore --permits 3 downloads -- ./download.sh

CMD receives these environment variables:
  LEASEHOLD_LOCK   the name of the semaphore
  LEASEHOLD_TOKEN  the fencing token of the permit, a number that grows with every
                   holder
  LEASEHOLD_OWNER  identifies this holder to `leasehold lock` inside CMD";

#[derive(Args, Debug)]
#[command(
    override_usage = "leasehold lock [OPTIONS] <NAME>... -- <CMD>...",
    after_help = format!("{LOCK_HELP}\n\n{}", supervise::help("lock"))
)]
pub(crate) struct LockArgs {
    /// The name of the lock, such as jobs/nightly; several locks are acquired together, without a
    /// deadlock
    #[arg(value_name = "NAME", required = true)]
    names: Vec<String>,
    /// Lock NAME in this table, which keeps no record of a free name; use it for orders or files
    #[arg(long, conflicts_with = "once_per")]
    table: Option<String>,
    /// Share the lock with others that use --shared (a read lock)
    #[arg(short, long)]
    shared: bool,
    /// Acquire the lock in the order of arrival
    #[arg(long)]
    fair: bool,
    /// Run CMD at most once in this time on all machines, such as 1d or 12h; a run that failed or
    /// was terminated does not count, and one can start up to 10 % early
    #[arg(long, value_name = "DURATION", value_parser = duration::parse, conflicts_with = "shared")]
    once_per: Option<Duration>,
    #[command(flatten)]
    pub(crate) options: SuperviseArgs,
}

#[derive(Args, Debug)]
#[command(
    override_usage = "leasehold semaphore [OPTIONS] --permits <N> <NAME> -- <CMD>...",
    after_help = format!("{SEMAPHORE_HELP}\n\n{}", supervise::help("permit"))
)]
pub(crate) struct SemaphoreArgs {
    /// The name of the semaphore, such as jobs/downloads
    name: String,
    /// The number of processes that can hold the semaphore at the same time, from 1 to 1000
    #[arg(short, long, value_name = "N")]
    permits: u32,
    /// Use NAME in this table of locks, which keeps no record of a free name
    #[arg(long)]
    table: Option<String>,
    /// Acquire a permit in the order of arrival
    #[arg(long)]
    fair: bool,
    #[command(flatten)]
    pub(crate) options: SuperviseArgs,
}

pub(crate) async fn run_lock(arguments: LockArgs, url: String) -> Result<u8, CliError> {
    let LockArgs { names, table, shared, fair, once_per, options } = arguments;
    if shared && names.len() > 1 {
        return Err(CliError::usage("--shared works with one lock; give one name"));
    }
    if once_per.is_some() && names.len() > 1 {
        return Err(CliError::usage("--once-per works with one lock; give one name"));
    }
    let mode = if shared { LockMode::Shared } else { LockMode::Exclusive };
    acquire::run(LockRequest { names, table, mode, fair, once_per }, options, &url).await
}

pub(crate) async fn run_semaphore(arguments: SemaphoreArgs, url: String) -> Result<u8, CliError> {
    let SemaphoreArgs { name, table, permits, fair, options } = arguments;
    let mode = LockMode::Semaphore { permits };
    acquire::run(LockRequest { names: vec![name], table, mode, fair, once_per: None }, options, &url).await
}
