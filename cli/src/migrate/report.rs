//! Prints the plan and the result of a migration.

use indicatif::HumanBytes;
use leasehold::{
    Key,
    layers::{CopyStats, MigrationPlan, Verification},
};
use serde_json::json;

use super::MigrateArgs;
use crate::{
    exit::{CliError, EXIT_FAILED},
    output,
};

/// What a run has done until it ended or failed.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) stats: CopyStats,
    pub(super) verified: Option<Verification>,
    pub(super) has_ended: bool,
    /// The migration is an underlying store of another combined store.
    pub(super) is_nested: bool,
}

impl Report {
    /// Prints the result. `is_complete` is `false` if an error follows.
    pub(super) fn print(&self, json: bool, plan: &MigrationPlan, is_complete: bool) -> Result<(), CliError> {
        let Self { stats, verified, has_ended, is_nested } = self;
        if json {
            output::print_json(&json!({
                "copied": stats.copied,
                "copied_bytes": stats.copied_bytes,
                "failed": stats.failed,
                "foreign": plan.remaining.omitted,
                "verified": verified.as_ref().map(|result| result.equal),
                "different": verified.as_ref().map(|result| result.different),
                "changed_in_old": verified.as_ref().map(|result| result.changed_in_old),
                "deleted_marks": stats.deleted_marks,
                "ended": has_ended,
                "complete": is_complete,
            }))?;
            return Ok(());
        }
        if !is_complete {
            return Ok(());
        }
        let bytes = HumanBytes(stats.copied_bytes);
        output::print_line(&format!("copied {} ({bytes})", output::values(stats.copied)))?;
        match verified {
            Some(_) if plan.has_ended => {
                _ = output::print_line("no other program has changed the old store")?
            }
            Some(result) => {
                output::print_line(&format!("compared {}: all are equal", output::values(result.equal)))?;
                if result.copied_late > 0 {
                    let values = output::values(result.copied_late);
                    output::print_error(&format!(
                        "warning: another program wrote {values} to the old store, and the new one has them; \
                         give that program the stack file"
                    ));
                }
            }
            None => {}
        }
        if stats.deleted_marks > 0 {
            output::print_line(&format!("deleted {} from the new store", marks(stats.deleted_marks)))?;
        }
        match has_ended {
            true if *is_nested => {
                output::print_line(
                    "the migration has ended; it is part of a combined store, so keep all stack files",
                )?;
            }
            true => _ = output::print_line("the migration has ended; use the new store from now on")?,
            false => {
                output::print_note("to end the migration in 24 hours, run the command again with --finish")
            }
        }
        Ok(())
    }
}

pub(super) fn print_plan(arguments: &MigrateArgs, plan: &MigrationPlan) -> Result<(), CliError> {
    let (remaining, ends) = (plan.remaining, arguments.finish || arguments.offline);
    let deleted_marks = if ends { plan.marks } else { 0 };
    if arguments.json {
        output::print_json(&json!({
            "dry_run": true,
            "copied": remaining.values,
            "copied_bytes": remaining.bytes,
            "foreign": remaining.omitted,
            "deleted_marks": deleted_marks,
            "started": plan.has_started,
            "ended": plan.has_ended,
        }))?;
        return Ok(());
    }
    if !plan.has_started {
        output::print_line("would start the migration; the old store then refuses writes by its own URL")?;
    }
    let values = output::values(remaining.values);
    output::print_line(&format!("would copy {values} ({})", HumanBytes(remaining.bytes)))?;
    if ends {
        let marks = marks(deleted_marks);
        output::print_line(&format!("would end the migration, and delete {marks} from the new store"))?;
    }
    Ok(())
}

/// Fails if the new store lacks something that the old one has.
pub(super) fn check(result: &Verification, ignores_old_writes: bool) -> Result<(), CliError> {
    let (problem, keys) = if result.different > 0 {
        (output::count(result.different, "value differs", "values differ"), &result.different_keys)
    } else if result.changed_in_old > 0 {
        let keys = output::count(result.changed_in_old, "key", "keys");
        (format!("another program has changed {keys} in the old store"), &result.changed_in_old_keys)
    } else {
        return Ok(());
    };
    let keys: Vec<_> = keys.iter().take(10).map(|key: &Key| format!("{key:?}")).collect();
    let found = format!("{problem}, such as {}", keys.join(", "));
    let advice = "read each key in both stores, and put the right value into the new one";
    let message = match (result.different > 0, ignores_old_writes) {
        (true, _) => format!("{found}; {advice}"),
        (false, false) => format!("{found}; stop it, {advice} (--ignore-old-writes accepts the others)"),
        (false, true) => {
            output::print_error(&format!("warning: {found}; only the old store has these changes"));
            return Ok(());
        }
    };
    Err(CliError::new(EXIT_FAILED, message))
}

fn marks(number: u64) -> String {
    output::count(number, "tombstone of a deleted key", "tombstones of deleted keys")
}
