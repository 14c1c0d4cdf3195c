//! The command `routes`: changes which store has which keys.

use clap::{Args, Subcommand};
use indicatif::HumanBytes;
use leasehold::{
    Job, Stack, Store,
    layers::{RoutePlan, RouteStats},
    safety::{Identity, MissingKey},
};
use serde_json::json;

use crate::{
    exit::{CliError, EXIT_FAILED},
    log::adopt_all_blocks,
    mirror::sync_mirrors,
    output,
    progress::Progress,
    store::refuse_released,
};

#[derive(Args, Debug)]
#[command(after_help = "\
The stack file names the stores, and the keys of each:

  store = [{ keys = \"wal/**\", url = \"s3://fast\" }, { url = \"fs:/srv/data\" }]

To change the patterns, or to add, replace or remove a store, write a second stack file. Stop all \
processes, and run:

  leasehold routes change old.toml new.toml

If a store is lost, the others can still be read by their own URLs.")]
pub(crate) struct RoutesArgs {
    #[command(subcommand)]
    command: RoutesCommand,
}

#[derive(Subcommand, Debug)]
enum RoutesCommand {
    /// Move the keys from the stores of one route to those of another one
    Change(ChangeArgs),
}

#[derive(Args, Debug)]
#[command(after_help = "\
Stop all processes that use the stores first, and start them with NEW afterwards. One of OLD and NEW \
can be a single store.

No value is overwritten, and each is deleted only after it was read in its new store. If the command \
is interrupted, run it again. To undo it, exchange OLD and NEW.")]
struct ChangeArgs {
    /// The stack file that the processes have used
    #[arg(value_name = "OLD")]
    old: String,
    /// The stack file that they will use
    #[arg(value_name = "NEW")]
    new: String,
    /// Print the plan, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: RoutesArgs) -> Result<u8, CliError> {
    let RoutesCommand::Change(ChangeArgs { old, new, dry_run, json }) = arguments.command;
    let (old, new) = (Stack::from_url(&old)?, Stack::from_url(&new)?);
    if old.encrypts() && !new.encrypts() {
        output::print_error(
            "warning: the old stack is encrypted, and the new one stores values as plain text",
        );
    }
    Box::pin(old.check_job(Job::Move)).await?;
    let change = Box::pin(old.plan_route_change(&new, dry_run)).await?;
    let plan = change.planned();
    if plan.is_done && old.members().is_empty() {
        refuse_released(&old.open_as_member().await?.store).await?;
    }
    if !json {
        print_plan(&plan, if dry_run { "would" } else { "will" })?;
    }
    let stats = match dry_run {
        true => RouteStats::default(),
        false => {
            let done = || change.progress().copied + change.progress().deleted;
            Progress::of_keys("values copied or deleted").follow(Box::pin(change.apply()), done).await?
        }
    };
    if !dry_run && !plan.is_done {
        let store = new.open_as_member().await?.store;
        Box::pin(renew_origin(&store)).await?;
        Box::pin(adopt_all_blocks(&store)).await?;
    }
    // The replicas of the former stores have lost the moved values.
    if stats.copied > 0
        && let Err(error) = Box::pin(sync_mirrors(&new)).await
    {
        output::print_error(&format!(
            "warning: replicas can lack the moved values, so run `leasehold maintain` with the new stack file: {}",
            error.message
        ));
    }
    if json {
        output::print_json(&json!({
            "values": plan.values,
            "bytes": plan.bytes,
            "revealed": plan.revealed,
            "hidden": plan.hidden,
            "copied": stats.copied,
            "deleted": stats.deleted,
            "dry_run": dry_run,
        }))?;
    } else if !dry_run && !plan.is_done {
        let (copied, deleted) = (output::values(stats.copied), output::values(stats.deleted));
        output::print_line(&format!("copied {copied}, and deleted {deleted} from former stores"))?;
        output::print_line("the route has changed; start the processes with the new stack file")?;
    }
    Ok(0)
}

/// Adopts `store` if only the change of its route has made it look like a clone.
///
/// A route and a single store have separate records. Those that apply again have missed each move
/// to another disk, and each new key.
async fn renew_origin(store: &Store) -> Result<(), CliError> {
    if Identity::is_clone(store).await.unwrap_or_else(|error| MissingKey::of(&error).is_some()) {
        Identity::adopt(store).await?;
    }
    Ok(())
}

fn print_plan(plan: &RoutePlan, verb: &str) -> Result<(), CliError> {
    if plan.is_done {
        return output::print_line("nothing to do: the stores have the new route already").map(drop);
    }
    let (values, bytes) = (output::values(plan.values), HumanBytes(plan.bytes));
    output::print_line(&format!("{verb} copy {values} ({bytes}), and delete each from its former store"))?;
    if plan.revealed > 0 {
        output::print_line(&format!(
            "{verb} show {} that the old route does not",
            output::values(plan.revealed)
        ))?;
    }
    if plan.hidden > 0 {
        output::print_line(&format!(
            "{verb} leave {} that neither route shows",
            output::values(plan.hidden)
        ))?;
    }
    Ok(())
}

/// Fails if a route or partitions hide keys, which a copy of the store lacks. Only warns with
/// `--skip-foreign`.
pub(crate) async fn check_hidden_keys(stack: &Stack, skip_foreign: bool) -> Result<(), CliError> {
    // The route can be a replica that is down, and that the copy does not need.
    let (what, hidden) =
        match Box::pin(stack.keys_hidden_by_routes()).await.unwrap_or_default().into_iter().next() {
            None => ("table of partitions", Box::pin(stack.key_hidden_by_partitions()).await),
            hidden => ("route", hidden),
        };
    let Some((store, key)) = hidden else { return Ok(()) };
    let fact = format!("the {what} hides keys of {store}, such as {key:?}, so they are not copied");
    if skip_foreign {
        output::print_error(&format!("warning: {fact}"));
        return Ok(());
    }
    let message = format!(
        "{fact}; move them from the URL of that store into the combined store, or add --skip-foreign if they are not needed"
    );
    Err(CliError::new(EXIT_FAILED, message))
}
