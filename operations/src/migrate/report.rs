//! [`MigrationReport`]: the plan and the result of a migration.

use leasehold_composites::{CopyStats, MigrationPlan, Verification};
use serde_json::json;

use crate::{
    Mode, Report, Severity, Summary,
    text::{count, size, values},
};

/// The work that a migration has done until it ended or failed.
#[derive(Debug)]
pub struct MigrationReport {
    /// The state before this run.
    pub planned: MigrationPlan,
    /// The values that this run has copied.
    pub stats: CopyStats,
    /// The comparison of both stores, if it was requested.
    pub verified: Option<Verification>,
    /// Whether the migration has ended.
    pub has_ended: bool,
    /// Whether this run has done all that was requested.
    pub is_complete: bool,
    /// Whether the migration is an underlying store of another combined store.
    pub(super) is_nested: bool,
    should_end: bool,
}

impl MigrationReport {
    pub(super) fn new(planned: MigrationPlan, should_end: bool) -> Self {
        let (stats, has_ended) = (CopyStats::default(), planned.has_ended);
        Self { planned, stats, verified: None, has_ended, is_complete: false, is_nested: false, should_end }
    }

    fn of_plan(&self) -> Summary {
        let MigrationPlan { remaining, has_started, has_ended, marks, .. } = self.planned;
        let json = json!({
            "dry_run": true,
            "copied": remaining.values,
            "copied_bytes": remaining.bytes,
            "foreign": remaining.omitted,
            "deleted_marks": if self.should_end { marks } else { 0 },
            "started": has_started,
            "ended": has_ended,
        });
        let end = format!("would end the migration, and delete {} from the new store", tombstones(marks));
        Summary::new(json)
            .line_if(
                !has_started,
                "would start the migration; the old store then refuses writes by its own URL",
            )
            .line(format!("would copy {} ({})", values(remaining.values), size(remaining.bytes)))
            .line_if(self.should_end, end)
    }

    fn of_run(&self) -> Summary {
        let Self { planned, stats, verified, has_ended, .. } = self;
        let summary = Summary::new(json!({
            "copied": stats.copied,
            "copied_bytes": stats.copied_bytes,
            "failed": stats.failed,
            "foreign": planned.remaining.omitted,
            "verified": verified.as_ref().map(|result| result.equal),
            "different": verified.as_ref().map(|result| result.different),
            "changed_in_old": verified.as_ref().map(|result| result.changed_in_old),
            "deleted_marks": stats.deleted_marks,
            "ended": has_ended,
            "complete": self.is_complete,
        }));
        if !self.is_complete {
            return summary;
        }
        let summary = summary.line(format!("copied {} ({})", values(stats.copied), size(stats.copied_bytes)));
        let summary = match verified {
            Some(_) if planned.has_ended => summary.line("no other program has changed the old store"),
            Some(Verification { equal, copied_late, .. }) => {
                let warning = format!(
                    "another program wrote {} to the old store, and the new one has them; give that program the \
                     stack file",
                    values(*copied_late)
                );
                let summary = summary.line(format!("compared {}: all are equal", values(*equal)));
                summary.message_if(*copied_late > 0, Severity::Warning, warning)
            }
            None => summary,
        };
        let next_step = match self.is_nested {
            true => "it is part of a combined store, so keep all stack files",
            false => "use the new store from now on",
        };
        summary
            .line_if(
                stats.deleted_marks > 0,
                format!("deleted {} from the new store", tombstones(stats.deleted_marks)),
            )
            .line_if(*has_ended, format!("the migration has ended; {next_step}"))
            .message_if(
                !has_ended,
                Severity::Hint,
                "to end the migration in 24 hours, run the command again with --finish",
            )
    }
}

impl Report for MigrationReport {
    fn summary(&self, mode: Mode) -> Summary {
        if mode.is_dry_run() { self.of_plan() } else { self.of_run() }
    }
}

fn tombstones(number: u64) -> String {
    count(number, "tombstone of a deleted key", "tombstones of deleted keys")
}
