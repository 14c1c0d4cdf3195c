//! The command `migrate`: replaces a store with another one.

mod former_role;
mod release;
mod report;

use clap::Args;
use futures_util::StreamExt;
use leasehold::{
    ErrorKind, Job, Stack, Store,
    layers::{MigratingStore, Migration, MigrationPlan, is_member},
};

use crate::{
    exit::{CliError, EXIT_FAILED, EXIT_NEGATIVE},
    ids::SkipIds,
    opened_stores, output,
    progress::Progress,
    routes,
    store::{check_new_paths, is_used, open_existing, open_or_create, refuse_released},
};
use former_role::FormerRole;
use report::Report;

#[derive(Args, Debug)]
#[command(after_help = "\
If no process uses the stores:

  leasehold migrate fs:/srv/data s3://bucket --offline

While processes use them:

  1. Give all processes the stack file: store = { old = \"fs:/srv/data\", new = \"s3://bucket\" }
  2. leasehold migrate fs:/srv/data s3://bucket
  3. A day later: leasehold migrate fs:/srv/data s3://bucket --finish
  4. Give all processes the new store, at any time.

The values in the old store are not changed. You can interrupt the command and run it again.

To keep values encrypted, give the URLs of both stores, or two stack files with the layer encrypt:

  leasehold migrate old.toml new.toml --offline

From the start of the migration, the old store refuses writes and locks by its own URL. To use it \
again after the end:

  leasehold migrate fs:/srv/data --release

Before the end, stop all processes and give both stores. This cancels the migration, unless keys \
were written or deleted through it:

  leasehold migrate fs:/srv/data s3://bucket --release

If the old store is lost before the end, see \"The old store of a migration is lost\" in the runbook.")]
pub(crate) struct MigrateArgs {
    /// The URL or the stack file of the old store
    #[arg(value_name = "OLD")]
    old: String,
    /// The URL or the stack file of the new store
    #[arg(value_name = "NEW", required_unless_present = "release")]
    new: Option<String>,
    /// Also end the migration, so that all processes only use the new store
    #[arg(long)]
    finish: bool,
    /// Also end the migration at once. No other process may use the stores
    #[arg(long, conflicts_with = "finish")]
    offline: bool,
    /// Also compare all copied values, and report what other programs wrote to the old store
    #[arg(long)]
    verify: bool,
    /// Continue although the old store has files or objects without a valid key, or keys that a
    /// route hides
    #[arg(long)]
    skip_foreign: bool,
    /// Continue although other programs have changed keys in the old store
    #[arg(long)]
    ignore_old_writes: bool,
    /// Copy nothing, and let programs write to the old store again
    #[arg(long, conflicts_with_all = ["finish", "offline", "verify", "skip_foreign", "ignore_old_writes"])]
    release: bool,
    /// Release the old store although the migration has not ended, because the new store is lost
    #[arg(long, requires = "release", conflicts_with = "new")]
    new_store_lost: bool,
    #[command(flatten)]
    skip_ids: SkipIds,
    /// Print what would be copied and deleted, and change nothing
    #[arg(short = 'n', long)]
    dry_run: bool,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

pub(crate) async fn run(arguments: MigrateArgs) -> Result<u8, CliError> {
    let Some(new) = arguments.new.as_ref().filter(|_| !arguments.release) else {
        return Box::pin(release::run(&arguments)).await;
    };
    let (old_stack, new_stack) = (Stack::from_url(&arguments.old)?, Stack::from_url(new)?);
    let old = Box::pin(open_old(&arguments, &old_stack, &new_stack)).await?;
    if new_stack.has_atomic() {
        let message = "the new store cannot have the layer atomic; name both stores by their URLs, and keep the \
                       layers in the stack file of the programs";
        return Err(CliError::new(EXIT_FAILED, message));
    }
    // A refused command must not leave an empty store behind.
    let (target, is_missing) = match new_stack.open_existing().await {
        Err(error) if error.kind() == ErrorKind::StoreNotFound => {
            check_new_paths(&new_stack)?;
            (new_stack.open_stand_in().await?, true)
        }
        opened => (opened_stores::add(opened?).store, false),
    };
    let former_role = Box::pin(FormerRole::find(&old_stack, &old)).await?;
    let planned = former_role.as_ref().map_or(&old, |role| &role.store_without);
    let plan = describe(&arguments, planned, target.clone()).plan().await?;
    if plan.has_ended && !arguments.verify && !arguments.offline {
        refuse_released(&old).await?;
    }
    check_foreign(&arguments, &plan)?;
    if !plan.has_started && plan.remaining.omitted == 0 && !is_used(&old).await? {
        return Err(CliError::usage(
            "the old store has no keys, so there is nothing to migrate; check its URL, and that its file system \
             is mounted",
        ));
    }
    if arguments.dry_run {
        return report::print_plan(&arguments, &plan).map(|()| 0);
    }
    if plan.has_ended && arguments.offline && plan.marks == 0 {
        let message = "the migration has ended before, so nothing was copied or compared; --verify without \
                       --offline reports later changes of the old store";
        return Err(CliError::new(EXIT_NEGATIVE, message));
    }
    let migration = describe(&arguments, &old, if is_missing { open_or_create(new).await? } else { target });
    if let Some(role) = former_role {
        role.delete().await?;
    }
    let opened = Box::pin(migration.clone().open()).await?;
    let is_nested = is_member(opened.store()).await.unwrap_or(false);
    let mut report = Report { has_ended: plan.has_ended, is_nested, ..Report::default() };
    let result = Box::pin(migrate(&arguments, &opened, &plan, &mut report)).await;
    report.stats = opened.progress();
    if result.is_err() && arguments.offline && !plan.has_started && report.stats.copied == 0 {
        Box::pin(cancel(&migration)).await;
    }
    report.print(arguments.json, &plan, result.is_ok())?;
    result?;
    if let Some(skip_ids) =
        arguments.skip_ids.if_needed(false).filter(|_| report.has_ended && !plan.has_ended)
    {
        Box::pin(skip_ids.raise_in(&new_stack)).await?;
    }
    if report.has_ended && opened.store().list("_cluster/blocks/").stream().next().await.is_some() {
        output::print_note(
            "the store has blocks, or logs with block stores; if it replaces the old one, see --replace and --adopt \
             in `leasehold log repair --help`",
        );
    }
    Ok(0)
}

/// Checks that the two stacks fit together, and opens the old one.
async fn open_old(arguments: &MigrateArgs, old_stack: &Stack, new_stack: &Stack) -> Result<Store, CliError> {
    if old_stack.stores() == new_stack.stores() {
        return Err(CliError::usage("the old and the new store are the same; give two different ones"));
    }
    if old_stack.encrypts() && !new_stack.encrypts() {
        output::print_error(
            "warning: the old store is encrypted, and the new one receives the values as plain text; to keep \
             them encrypted, give the new store a stack file with the layer encrypt",
        );
    }
    let old = open_existing(&arguments.old).await?;
    Box::pin(old_stack.check_job(Job::Copy)).await?;
    routes::check_hidden_keys(old_stack, arguments.skip_foreign).await.map(|()| old)
}

fn describe(arguments: &MigrateArgs, old: &Store, new: Store) -> Migration {
    let mut migration = Migration::new(old.clone(), new);
    if arguments.offline {
        migration = migration.offline();
    }
    if arguments.skip_foreign {
        migration = migration.skip_foreign();
    }
    if arguments.ignore_old_writes {
        migration = migration.ignore_old_writes();
    }
    migration
}

fn check_foreign(arguments: &MigrateArgs, plan: &MigrationPlan) -> Result<(), CliError> {
    if plan.remaining.omitted == 0 {
        return Ok(());
    }
    let names =
        output::count(plan.remaining.omitted, "file, directory or object", "files, directories or objects");
    if arguments.skip_foreign {
        output::print_note(&format!(
            "skipping {names} without a valid key; keep the old store if you need that data"
        ));
        return Ok(());
    }
    let message = format!(
        "the old store has {names} without a valid key, which cannot be copied; keep the old store, and add \
         --skip-foreign"
    );
    Err(CliError::new(EXIT_FAILED, message))
}

/// Copies, compares and ends, as far as the arguments ask for it.
async fn migrate(
    arguments: &MigrateArgs,
    migration: &MigratingStore,
    plan: &MigrationPlan,
    report: &mut Report,
) -> Result<(), CliError> {
    let progress = Progress::new(Some(plan.remaining.bytes));
    let copied = progress.follow(migration.copy(), || migration.progress().copied_bytes).await?;
    if copied.failed > 0 {
        let message = format!(
            "{} not copied; run the command again, with --verbose for the reasons",
            output::count(copied.failed, "value was", "values were")
        );
        return Err(CliError::new(EXIT_FAILED, message));
    }
    if arguments.verify {
        report::check(report.verified.insert(migration.verify().await?), arguments.ignore_old_writes)?;
    }
    if arguments.finish || arguments.offline {
        let progress = Progress::of_keys("tombstones deleted");
        progress.follow(Box::pin(migration.finish()), || migration.progress().deleted_marks).await?;
        report.has_ended = true;
        if arguments.ignore_old_writes && !arguments.verify {
            output::print_error(
                "warning: only the old store has the changes that other programs made there; keep it, and \
                 list them with --verify",
            );
        }
    }
    Ok(())
}

/// Removes the records of a migration that has copied nothing, so that they block no other command.
async fn cancel(migration: &Migration) {
    let cancel = async {
        match migration.plan_release().await? {
            Some(release) if release.cancels() => release.apply().await,
            _ => Ok(()),
        }
    };
    if let Err(error) = cancel.await {
        output::print_note(&format!(
            "the old store refuses writes until you run migrate OLD --release: {error}"
        ));
    }
}
