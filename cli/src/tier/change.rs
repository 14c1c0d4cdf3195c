//! The commands `tier repair`, `tier recover` and `tier move`.

use clap::Args;
use indicatif::HumanBytes;
use leasehold::{
    Stack,
    layers::{TierChange, TierChangeReport, Tiered, is_member},
};
use serde_json::json;

use super::{
    TierOptions,
    pair::{Pair, open},
};
use crate::{
    adopt::{adopt_recovered, check_is_lost, note_outer_store},
    check::require_readable,
    contested::warn_of_writes_of_clone,
    data::destination::{refuse_repeated_layer, warn_of_plain_text},
    exit::{CliError, EXIT_FAILED},
    ids::SkipIds,
    log::{FoundLogs, adopt_all_blocks, check_recovered_logs},
    output,
    progress::with_progress,
};

/// The options of a recovery that have no meaning if it only reads.
const TAKEOVER_OPTIONS: [&str; 3] = ["force", "prefer_cold", "cold_is_lost"];

#[derive(Args, Debug)]
pub(super) struct ChangeOptions {
    #[command(flatten)]
    options: TierOptions,
    /// Only print the plan
    #[arg(short = 'n', long)]
    dry_run: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
If the hot store is only not mounted, mount it instead: this command cannot restore values that were \
never moved to the cold store.

Stop all processes that use the stores. If the hot store is lost, write the URL of an empty store, or \
of a restored backup, into the stack file as `hot`. Each key then receives its last cold value, \
unless the hot store has a later one. Keys return that were deleted within the grace period.

With a stack file, the command takes the cold store over, and the previous hot store is refused \
afterwards. It deletes nothing. If it is interrupted, run it again.

With two URLs or with --read-only, it only reads the cold store, and copies its values into an empty \
store. Use that for a trial. After an interruption, it needs another empty store.

Examples:
  leasehold tier recover stack.toml --dry-run
  leasehold tier recover fs:/srv/trial s3://archive")]
pub(super) struct RecoverArgs {
    #[command(flatten)]
    change: ChangeOptions,
    /// The URL of the cold store, if STACK is the URL of an empty store; implies --read-only
    #[arg(value_name = "COLD", conflicts_with_all = TAKEOVER_OPTIONS)]
    cold: Option<String>,
    /// Only read the cold store, and copy its values into the empty hot store
    #[arg(long, conflicts_with_all = TAKEOVER_OPTIONS)]
    read_only: bool,
    /// Take the cold store over although its hot store still exists
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    skip_ids: SkipIds,
    /// Use the last cold value also if the hot store has one with a later time
    ///
    /// Use it for an old clone whose files have the time at which they were copied.
    #[arg(long)]
    prefer_cold: bool,
    /// Accept an empty store in place of the cold store, whose values are lost
    #[arg(long)]
    cold_is_lost: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
Stop all processes that use the stores, and write the URL of an empty store into the stack file as \
`hot`. The old hot store keeps its values, but no stack opens it afterwards. If the command is \
interrupted, run it again.

Example:
  leasehold tier move stack.toml --from fs:/srv/old-disk")]
pub(super) struct MoveArgs {
    #[command(flatten)]
    change: ChangeOptions,
    /// The hot store that the stack file had before
    #[arg(long, value_name = "URL")]
    from: String,
}

pub(super) async fn repair(options: ChangeOptions, url: Option<String>) -> Result<u8, CliError> {
    let stack = options.stack(url)?;
    let report =
        apply(Pair::open(members(&stack)?, [false, false]).await?, &options, Vec::new(), TierChange::repair)
            .await?;
    print_result(&report, &options)
}

pub(super) async fn recover(arguments: RecoverArgs, url: Option<String>) -> Result<u8, CliError> {
    let RecoverArgs { change: options, cold, read_only, force, skip_ids, prefer_cold, cold_is_lost } =
        arguments;
    let (stack, cold) = (options.stack(url)?, cold.as_deref().map(Stack::from_url).transpose()?);
    let members = cold.as_ref().map_or_else(|| members(&stack), |cold| Ok([&stack, cold]))?;
    let read_only = read_only || cold.is_some();
    let recover = |tiered| {
        TierChange::recover(tiered)
            .prefer_cold(prefer_cold)
            .accept_empty_cold(cold_is_lost)
            .read_only(read_only)
    };
    let pair = Pair::open(members, [true, cold_is_lost]).await?;
    if !read_only
        && !force
        && let Some(name) = recover(pair.tiered()).previous_hot().await?
    {
        check_is_lost(&name, pair.hot.1.as_ref().map(|hot| hot.store.clone()).as_slice()).await?;
    }
    if let Some(cold) = &pair.cold.1 {
        Box::pin(warn_of_writes_of_clone(&cold.store)).await;
    }
    if let Some(opened) = pair.cold.1.as_ref().filter(|_| cold.is_some()) {
        Box::pin(refuse_repeated_layer(&opened.store, &stack)).await?;
    }
    if cold.as_ref().is_some_and(Stack::encrypts) && !stack.encrypts() {
        warn_of_plain_text("the new store");
    }
    let cold_urls = members[1].stores().join(", ");
    let first_step = match read_only {
        true => format!("only read {cold_urls}"),
        false => format!("take over {cold_urls}, which refuses all other hot stores afterwards"),
    };
    let report =
        apply(pair, &options, [first_step].into_iter().chain(skip_ids.step()).collect(), recover).await?;
    let mut code = print_result(&report, &options);
    if report.unchanged > 0 {
        output::print_error(
            "warning: some hot values have later times than their cold ones, which a tier run deletes; if the hot \
             store was copied without its file times, as by `cp -r`, or old values were imported into it, run this \
             command with --prefer-cold",
        );
    }
    if !options.dry_run {
        let alone = (read_only && cold.is_none()).then(|| stack.with_member_alone(members[0]));
        if alone.is_some() {
            output::print_note("to use the new store, name it alone in a stack file, with the same layers");
        }
        let recovered = alone.as_ref().unwrap_or(&stack);
        skip_ids.raise_in(recovered).await?;
        output::print_note(
            "ids in a further namespace may repeat; to raise them, run leasehold adopt --accept-older with that layer",
        );
        if let Ok(opened) = recovered.open_as_member().await {
            if !read_only {
                note_outer_store(&opened.store).await;
                adopt_recovered(&opened.store).await?;
            }
            if alone.is_some() {
                code = Box::pin(require_readable(&opened.store)).await.and(code);
            }
            if code.is_ok() && !is_member(&opened.store).await.unwrap_or(true) {
                let logs = FoundLogs::list(&opened.store, "").await?;
                code = Box::pin(check_recovered_logs(&opened.store, &logs)).await.and(code);
            }
        }
        output::print_note(
            "values that were only in a lost hot store, such as locks, are not restored; if you have a backup, \
             see --replace-older and --replace-damaged in leasehold snapshot restore --help",
        );
    }
    code
}

pub(super) async fn move_hot(arguments: MoveArgs, url: Option<String>) -> Result<u8, CliError> {
    let old =
        open(&Stack::from_url(&arguments.from)?, false).await?.expect("a missing store is an error").store;
    let stack = arguments.change.stack(url)?;
    let pair = Pair::open(members(&stack)?, [true, false]).await?;
    let report =
        apply(pair, &arguments.change, Vec::new(), |tiered| TierChange::move_hot(tiered, old.clone()))
            .await?;
    if !arguments.change.dry_run {
        Box::pin(adopt_all_blocks(&stack.open_as_member().await?.store)).await?;
    }
    print_result(&report, &arguments.change)
}

impl ChangeOptions {
    fn stack(&self, url: Option<String>) -> Result<Stack, CliError> {
        Ok(Stack::from_url(&self.options.file.or(url)?)?)
    }
}

/// Returns the hot and the cold store of `stack`.
fn members(stack: &Stack) -> Result<[&Stack; 2], CliError> {
    match &*stack.members() {
        [(first, hot), (second, cold)] if first == "hot" && second == "cold" => Ok([*hot, *cold]),
        _ => Err(CliError::usage(format!(
            "{} has no hot and cold store; name the stack file that has both, also if another one contains it",
            stack.stores().join(", ")
        ))),
    }
}

/// Prints the plan of a change, and applies it.
async fn apply(
    mut pair: Pair<'_>,
    options: &ChangeOptions,
    first_steps: Vec<String>,
    change: impl Fn(Tiered) -> TierChange,
) -> Result<TierChangeReport, CliError> {
    let planned = change(pair.tiered());
    let progress = || format!("planning: {}", steps(&planned.progress()).join(", "));
    let plan = with_progress(Box::pin(planned.plan()), progress).await?;
    if !options.options.json {
        for (stack, _) in [&pair.hot, &pair.cold].into_iter().filter(|(_, opened)| opened.is_none()) {
            output::print_line(&format!("plan: create a new store in {}", stack.stores().join(", ")))?;
        }
        for step in first_steps.into_iter().chain(steps(&plan)) {
            output::print_line(&format!("plan: {step}"))?;
        }
    }
    if options.dry_run {
        return Ok(plan);
    }
    // A missing store is created only after the plan has shown that the change is possible.
    for (stack, opened) in [&mut pair.hot, &mut pair.cold] {
        if opened.is_none() {
            *opened = Some(stack.create_as_member().await?);
        }
    }
    let applied = change(pair.tiered());
    Ok(with_progress(Box::pin(applied.apply()), || steps(&applied.progress()).join(", ")).await?)
}

fn steps(report: &TierChangeReport) -> Vec<String> {
    let keys = |count| output::count(count, "key", "keys");
    let steps = [
        (report.copied, format!("copy {} ({})", keys(report.copied), HumanBytes(report.copied_bytes))),
        (report.repaired, format!("repair {}", output::count(report.repaired, "stub", "stubs"))),
        (report.restored, format!("restore {} from the cold store", keys(report.restored))),
        (report.replaced, format!("replace {} with the last cold one", output::values(report.replaced))),
        (report.unchanged, format!("keep {} instead of the last cold one", output::values(report.unchanged))),
    ];
    steps.into_iter().filter(|(count, _)| *count > 0).map(|(_, step)| step).collect()
}

/// Prints the result of a plan or a change. Returns the exit code.
fn print_result(report: &TierChangeReport, options: &ChangeOptions) -> Result<u8, CliError> {
    let missing_keys: Vec<_> = report.missing_keys.iter().map(|key| key.as_str()).collect();
    if options.options.json {
        output::print_json(&json!({
            "copied": report.copied,
            "copied_bytes": report.copied_bytes,
            "repaired": report.repaired,
            "restored": report.restored,
            "replaced": report.replaced,
            "unchanged": report.unchanged,
            "missing": report.missing,
            "missing_keys": missing_keys,
            "dry_run": options.dry_run,
        }))?;
    } else if options.dry_run {
        output::print_line("nothing was changed")?;
    } else {
        let changed = report.copied + report.repaired + report.restored + report.replaced;
        output::print_line(&format!(
            "done: wrote {} to the hot store",
            output::count(changed, "key", "keys")
        ))?;
    }
    if report.missing == 0 {
        return Ok(0);
    }
    let message = format!(
        "the cold store lacks {}, such as {missing_keys:?}; check that it is not an old clone, or restore the keys from \
         a backup",
        output::values(report.missing)
    );
    Err(CliError::new(EXIT_FAILED, message))
}
