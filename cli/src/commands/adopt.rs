//! The commands `adopt` and `detach`: make a clone of a store the original, or independent.

use clap::Args;
use leasehold_operations::{adopt::Adopt, detach::Detach};

use crate::{exit::CliError, operation, skip_ids::SkipIdsArg, store::require_url};

#[derive(Args, Debug)]
struct CloneArgs {
    /// The store or its stack file, instead of --store
    #[arg(value_name = "STORE")]
    url: Option<String>,
    /// Print the plan, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
After a store was copied, either of the two can be the one that programs use. So no job removes \
anything from the stores that they share, such as a cold store. Run this command in the one that \
stays, and stop all processes of the other one first. To use both, see `leasehold detach`.

The original may have allocated ids after the clone was made, so all sequences of a \
clone skip some. After a move, --skip-ids 0 prevents that.

Example:
  leasehold adopt stack.toml --skip-ids 0")]
pub(crate) struct AdoptArgs {
    #[command(flatten)]
    target: CloneArgs,
    /// Adopt a store that was set back, such as a backup or a disk image, and raise its ids
    ///
    /// The values of later syncs or tier runs are deleted after the grace period. To receive them
    /// instead, run `leasehold tier recover` or `leasehold mirror restore`.
    ///
    /// Check all URLs first, because the jobs of any other clone are refused afterwards.
    #[arg(long)]
    accept_older: bool,
    /// Accept a stack file that lacks a replica, or that names stores of different clones
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    skip_ids: SkipIdsArg,
}

#[derive(Args, Debug)]
#[command(after_help = "\
The store is a clone, the primary of a mirror, or a hot store. It keeps its values, and the stores \
that it has shared are only read. With the stack file of a tiered store, the hot store receives \
all cold values. Routes and partitions are detached if all their underlying stores are clones. The \
command refuses a store that needs values of other stores. To keep a clone tiered or mirrored, \
clone all its stores, and run `leasehold adopt`.

Stop the processes that use the store first. Afterwards, name it alone as `store` in the stack file, \
and keep the layers. The sequences of a clone skip some ids, as after `leasehold adopt`.

Example:
  leasehold detach staging.toml")]
pub(crate) struct DetachArgs {
    #[command(flatten)]
    target: CloneArgs,
    /// Detach a store that is not known to be a clone; the other stores never accept it again
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    skip_ids: SkipIdsArg,
}

pub(crate) async fn run_adopt(arguments: AdoptArgs, url: Option<String>) -> Result<u8, CliError> {
    let AdoptArgs { target, accept_older, force, skip_ids, .. } = arguments;
    let url = require_url(target.url.or(url))?;
    operation::run(Adopt { url, accept_older, force, skip_ids: skip_ids.into() }, target.json).await
}

pub(crate) async fn run_detach(arguments: DetachArgs, url: Option<String>) -> Result<u8, CliError> {
    let DetachArgs { target, force, skip_ids } = arguments;
    let url = require_url(target.url.or(url))?;
    operation::run(Detach { url, force, skip_ids: skip_ids.into() }, target.json).await
}
