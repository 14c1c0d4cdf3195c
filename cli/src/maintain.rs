//! The command `maintain`: all work that a store needs from a timer.

mod lease;
mod logs;
mod printer;
mod sessions;

use std::time::Duration;

use clap::Args;
use leasehold::{
    OpenStack, Stack, Store,
    layers::{MirrorOptions, MoveOptions},
    safety::Identity,
};

pub(crate) use self::lease::is_own_record;
use self::{lease::Turn, printer::Printer};
use crate::{
    contested::Contested,
    data::destination,
    duration,
    exit::{CliError, EXIT_LOST, EXIT_NOT_ACQUIRED, shutdown_with_timeout},
    mirror, opened_stores, output, partitions,
    signals::Signals,
    store::{self, StackArg},
    tier,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Run it once an hour, on one host or on all. It does what the store needs:

  locks       removes the sessions of processes that have ended
  log         compacts each log, and applies its retention
  blocks      writes the missing copies in the block stores of a log
  workers     removes the records of long dead workers of a log
  partitions  finishes moves, and deletes what they have left; starts none
  tier        moves unused values to the cold store, and deletes old ones there
  mirror      brings the replicas and the regions up to date

A part that fails does not stop the others. Exits with 4 if one has failed, with 75 if another \
process maintains the store, and with 70 if one has taken over. It creates no snapshot.

Examples:
  leasehold maintain stack.toml
  leasehold --store ./data maintain --dry-run")]
pub(crate) struct MaintainArgs {
    #[command(flatten)]
    file: StackArg,
    /// Print what would change, and write nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Delete the values in the trash of a mirror when they are this old [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_retention)]
    grace: Option<Duration>,
    /// Print one line of JSON for each part
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: MaintainArgs, url: Option<String>) -> Result<u8, CliError> {
    let stack = store::shared(&arguments.file.or(url)?)?;
    // The parts work below that layer.
    if stack.is_read_only() && !stack.members().is_empty() && !arguments.dry_run {
        return Err(CliError::usage(
            "the stack file has the layer read-only, so nothing was changed; use that of the writers, or --dry-run",
        ));
    }
    // The timer may be a leftover of a cancelled migration, or of a detached store.
    Box::pin(destination::refuse_uncombined(&stack)).await?;
    let stack = if arguments.dry_run { stack.without_writes() } else { stack.without_caches() };
    let opened = opened_stores::add(stack.open_existing().await?);
    store::refuse_member(&stack).await?;
    if stack.divides_keys() && stack.has_peers() && !arguments.dry_run {
        // The underlying stores of an earlier release have no origin yet. The parts report a failed
        // underlying store.
        for (_, member) in stack.members() {
            let Ok(member) = member.open_as_member().await else { continue };
            _ = Identity::record(&member.store).await;
        }
    }
    if stack.members().is_empty() {
        // A backup job that only reads cannot make later clones recognisable. The parts report a
        // store that fails, and a dry run refuses the write.
        _ = Identity::record(&opened.store).await;
    }
    let mut printer = Printer::new(arguments.json, arguments.dry_run);
    match arguments.dry_run {
        true => Box::pin(arguments.run_parts(&stack, &opened, &mut printer)).await?,
        false => Box::pin(arguments.run_alone(&stack, &opened, &mut printer)).await?,
    }
    if store::has_server(&stack) {
        output::print_note(&format!("not maintained: {}", store::BEHIND_SERVER));
    }
    printer.finish()
}

impl MaintainArgs {
    /// Runs all parts, unless another process does.
    async fn run_alone(
        &self,
        stack: &Stack,
        opened: &OpenStack,
        printer: &mut Printer,
    ) -> Result<(), CliError> {
        // The parts are safe without the lease, which only avoids repeated work. And a full hot
        // store accepts no lease until a tier run has freed space.
        let lease = match Box::pin(lease::acquire(stack, &opened.store)).await {
            Ok(Turn::Own(lease)) => lease,
            Ok(Turn::Taken(_)) if output::is_quiet() => return Err(CliError::silent(EXIT_NOT_ACQUIRED)),
            Ok(Turn::Taken(holder)) => {
                let message = format!("{holder} maintains the store already; nothing was done");
                return Err(CliError::new(EXIT_NOT_ACQUIRED, message));
            }
            Ok(Turn::Unsupported) => {
                output::print_note("the store has no leases, so other hosts may repeat this work");
                return Box::pin(self.run_parts(stack, opened, printer)).await;
            }
            Err(error) => {
                printer.part("lease", None, Err(error.into()))?;
                return Box::pin(self.run_parts(stack, opened, printer)).await;
            }
        };
        let work = async {
            tokio::select! {
                result = Box::pin(self.run_parts(stack, opened, printer)) => result,
                _ = lease.ended() => Err(CliError::new(EXIT_LOST, "the lease has ended; the next run continues")),
            }
        };
        let result = Signals::receive()?.run_until_terminated(work).await;
        // The lease also ends by itself.
        let _ = shutdown_with_timeout(lease.release()).await;
        result
    }

    /// Runs all parts. Fails only if their results cannot be printed.
    async fn run_parts(
        &self,
        stack: &Stack,
        opened: &OpenStack,
        printer: &mut Printer,
    ) -> Result<(), CliError> {
        for error in &opened.failed_members {
            printer.part("store", None, Err(error.clone().into()))?;
        }
        if let Err(error) = Box::pin(stack.check_has_all_replicas()).await {
            printer.part("mirror", None, Err(error.into()))?;
        }
        // New segments would conflict with those of a recovery. Later parts report such a store.
        let mut contested = Contested::default();
        if Box::pin(stack.check_age()).await.is_ok() {
            Box::pin(logs::run(opened, self.dry_run, printer, &mut contested)).await?;
        }
        for partitioned in &opened.partitioned {
            let result = partitions::run_moves(partitioned, MoveOptions::default(), self.dry_run).await;
            printer.part("partitions", name(partitioned.store(), &opened.partitioned).as_deref(), result)?;
        }
        let mut has_cold_values = true;
        for tiered in &opened.tiered {
            let result = Box::pin(tier::run_pass(tiered, self.dry_run, false)).await;
            has_cold_values &= result.as_ref().is_ok_and(|report| report.problems.is_empty());
            printer.part("tier", name(tiered.store(), &opened.tiered).as_deref(), result)?;
        }
        // The mirrors come last, so that the replicas receive the changes of the other parts.
        let options = self.grace.map_or_else(MirrorOptions::default, |it| MirrorOptions::default().grace(it));
        let options = if self.dry_run { options.dry_run() } else { options };
        // If the cold store is a mirror, its trash can have the last copy of a missing value.
        let options = if has_cold_values { options } else { options.keep_trash() };
        for mirror in &opened.mirrors {
            let mut result = mirror::copy_keys(mirror, options, self.dry_run).await;
            // --quiet hides the note about the trash.
            if let (Ok(report), kept @ 1..) = (&mut result, mirror.progress().kept)
                && !self.dry_run
            {
                report.lines.push(format!("moved {} to the trash", output::values(kept)));
            }
            printer.part("mirror", name(mirror.store(), &opened.mirrors).as_deref(), result)?;
        }
        Box::pin(contested.add_stack(opened)).await;
        if let Some((fact, advice)) = contested.note() {
            output::print_note(&format!("{fact}; {advice}"));
        }
        Ok(())
    }
}

/// Returns the name of `store` if there are several of its kind. Such names are long.
fn name<T>(store: &Store, all: &[T]) -> Option<String> {
    (all.len() > 1).then(|| store.to_string())
}
