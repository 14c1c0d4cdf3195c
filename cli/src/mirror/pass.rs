//! The command `mirror run`: brings the replicas up to date.

use std::time::Duration;

use clap::Args;
use leasehold::{
    Stack,
    layers::{MirrorOptions, MirrorStats, MirrorStore},
};
use serde_json::json;

use super::{ChangeArgs, StackArgs, describe_kept, describe_omitted, keys, print_kept};
use crate::{
    duration,
    exit::{CliError, EXIT_FAILED},
    ids::SkipIds,
    output,
    pass_report::PassReport,
    progress::with_progress,
};

#[derive(Args, Debug)]
#[command(after_help = "\
Values that this command deletes or overwrites go to the trash of the replica. `leasehold mirror \
kept` lists them, and `leasehold mirror recover` writes them back.

The command stops if the primary is another store than before, or has gone back in time. If you \
have put an older state of the primary in place on purpose, run it once with --accept-older-home.

A replica keeps the keys that a log or a snapshot still needs. `leasehold mirror verify --heal` \
returns them to the primary. If you have deleted them on purpose, use --accept-older-home.

The exit code is 4 if a key, or a file that is not a key, is missing in a replica.")]
pub(super) struct RunArgs {
    #[command(flatten)]
    stack: StackArgs,
    #[command(flatten)]
    change: ChangeArgs,
    /// Delete the values in the trash that are older than this [default: 7d]
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_retention)]
    grace: Option<Duration>,
}

impl RunArgs {
    pub(super) async fn run(self, url: Option<String>) -> Result<u8, CliError> {
        let options = self.change.options();
        let options = self.grace.map_or(options, |grace| options.grace(grace));
        let ((stack, opened), mut code) = (self.stack.open_stack(url).await?, 0);
        if self.change.accept_older_home && self.change.dry_run && !self.stack.json {
            SkipIds { margin: self.change.skip_ids }.print_step()?;
        }
        for mirror in &opened.mirrors {
            code = code.max(run_pass(mirror, options, self.change.dry_run, self.stack.json).await?);
        }
        self.change.finish(&stack, &opened).await?;
        Ok(code)
    }
}

/// Syncs all mirrors of `stack`. Fails if a replica lacks a key afterwards.
pub(crate) async fn sync_mirrors(stack: &Stack) -> Result<(), CliError> {
    for mirror in &stack.open_existing().await?.mirrors {
        if let Some(problem) =
            copy_keys(mirror, MirrorOptions::default().keep_trash(), false).await?.problems.pop()
        {
            return Err(CliError::new(EXIT_FAILED, problem));
        }
    }
    Ok(())
}

/// Copies the keys of one mirror. Returns the exit code.
pub(crate) async fn run_pass(
    mirror: &MirrorStore,
    options: MirrorOptions,
    is_dry_run: bool,
    json: bool,
) -> Result<u8, CliError> {
    copy_keys(mirror, options, is_dry_run).await?.print(json)
}

/// Works like [`run_pass`], but returns the result instead of printing it.
pub(crate) async fn copy_keys(
    mirror: &MirrorStore,
    options: MirrorOptions,
    is_dry_run: bool,
) -> Result<PassReport, CliError> {
    let pass = Box::pin(mirror.run_with(options));
    let result = with_progress(pass, || describe(mirror.progress(), is_dry_run)).await;
    let stats = result.inspect_err(|_| print_kept(mirror.progress().kept, is_dry_run))?;
    let json = json!({
        "compared": stats.compared,
        "copied": stats.copied,
        "failed": stats.failed,
        "deleted": stats.deleted,
        "kept": stats.kept,
        "expired": stats.expired,
        "restored": stats.restored,
        "omitted": stats.omitted,
        "complete": stats.is_complete(),
        "dry_run": is_dry_run,
    });
    let mut report = PassReport::new(describe(stats, is_dry_run), json);
    // If the primary has lost files, these are their last copies.
    report.warnings.extend(describe_kept(stats.kept, is_dry_run));
    report.problems.extend(describe_omitted(stats.omitted));
    if stats.failed > 0 {
        let failed = output::count(stats.failed, "key was", "keys were");
        report.problems.push(format!("{failed} not copied; see leasehold mirror verify"));
    }
    Ok(report)
}

fn describe(stats: MirrorStats, is_dry_run: bool) -> String {
    let (copied, deleted) = if is_dry_run { ("would copy", "would delete") } else { ("copied", "deleted") };
    let mut text = format!("compared {}, {copied} {}", keys(stats.compared), stats.copied);
    if stats.deleted > 0 {
        text += &format!(", {deleted} {}", stats.deleted);
    }
    if stats.restored > 0 {
        let restored = if is_dry_run { "would restore" } else { "restored" };
        text += &format!(", {restored} {} in the primary", stats.restored);
    }
    if stats.expired > 0 {
        let expired = output::count(stats.expired, "value in the trash", "values in the trash");
        text += &format!(", {deleted} {expired} after the grace period");
    }
    text
}
