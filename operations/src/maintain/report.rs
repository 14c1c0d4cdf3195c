//! [`MaintainedPart`]: the result of one part of the maintenance.

use leasehold_composites::{MirrorStats, MoveStats, TierPass};
use leasehold_core::Result;
use leasehold_log::{BlockStatus, Retention, ScalingPlan};
use serde_json::json;

use crate::{
    Mode, Report, Severity, Summary, explain,
    logs::blocks::block_problems,
    text::{count, describe_retention, escape_control, messages, values},
};

/// The result of one task for one store, log or group.
#[derive(Debug)]
#[non_exhaustive]
pub struct MaintainedPart {
    /// The kind of work.
    pub task: Task,
    /// The name of the log or the group, or that of the store if the stack has several of its kind.
    pub name: Option<String>,
    /// The work that was done. Work that has ended can still have [problems](Self::problems).
    pub result: Result<Work>,
}

/// A kind of maintenance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Task {
    /// Acquires the lease that lets one process do the work. Only a failure is reported.
    Lease,
    /// Opens an underlying store. Only a failure is reported.
    Store,
    /// Searches all keys for logs and locks. Only a failure is reported.
    List,
    /// Removes the sessions of processes that have ended.
    Locks,
    /// Compacts a log, and applies its retention.
    Log,
    /// Changes the number of partitions of a log with its load.
    Scaling,
    /// Writes the missing copies in the block stores of a log.
    Blocks,
    /// Removes the records of long dead workers of a log.
    Workers,
    /// Finishes the moves of a partitioned store.
    Partitions,
    /// Moves unused values to a cold store.
    Tier,
    /// Brings replicas or regions up to date.
    Mirror,
}

/// The work that a [`Task`] has done, or would do in a dry run.
#[derive(Debug)]
#[non_exhaustive]
pub enum Work {
    /// The number of sessions that were removed.
    RemovedSessions(u64),
    /// The number of messages that the retention has removed.
    Compacted(u64),
    /// The retention that a compaction would apply.
    WouldCompact(Retention),
    /// The decision about the number of partitions, which can be to keep it.
    Scaled(Box<ScalingPlan>),
    /// The state of the blocks after their repair.
    RestoredBlocks(BlockStatus),
    /// The number of copies of blocks that a repair would write.
    WouldRestoreBlocks(u64),
    /// The number of workers that were removed.
    RemovedWorkers(u64),
    /// The result of the moves of partitions.
    Moved(MoveStats),
    /// The result of a tier run.
    Tiered(TierPass),
    /// The result of a sync.
    Synced(MirrorStats),
}

impl MaintainedPart {
    /// Returns the messages about work that has failed. A part without any is complete.
    pub fn problems(&self) -> Vec<String> {
        self.result
            .as_ref()
            .map_or_else(|error| vec![explain(error)], |work| work.summary(Mode::Write).problems)
    }
}

impl Task {
    /// Returns the name that `leasehold maintain` prints, such as `mirror`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Lease => "lease",
            Self::Store => "store",
            Self::List => "list",
            Self::Locks => "locks",
            Self::Log => "log",
            Self::Scaling => "scaling",
            Self::Blocks => "blocks",
            Self::Workers => "workers",
            Self::Partitions => "partitions",
            Self::Tier => "tier",
            Self::Mirror => "mirror",
        }
    }

    pub(super) fn ended(self, name: Option<String>, result: Result<Work>) -> MaintainedPart {
        MaintainedPart { task: self, name, result }
    }
}

impl Report for MaintainedPart {
    fn summary(&self, mode: Mode) -> Summary {
        let work = self.result.as_ref().map(|work| work.summary(mode)).unwrap_or_default();
        let (task, problems) = (self.task.name(), self.problems());
        let name = self.name.as_ref().map(|name| format!(" {}", escape_control(name))).unwrap_or_default();
        let titled = |text: String| format!("{task}{name}: {text}");
        let mut summary = Summary::new(json!({
            "part": task,
            "name": self.name,
            "complete": problems.is_empty(),
            "dry_run": mode.is_dry_run(),
            "result": work.json,
            "problems": problems,
        }));
        for (severity, text) in work.messages {
            // The log of a timer has the notes of all parts, also beside JSON.
            summary.messages.push((severity.max(Severity::Note), titled(text)));
        }
        summary
            .line_if(!work.lines.is_empty(), titled(work.lines.join(", ")))
            .problems(problems.into_iter().map(titled))
    }
}

impl Report for Work {
    fn summary(&self, mode: Mode) -> Summary {
        let removed = |number: u64, singular, plural| {
            let line =
                format!("{} {}", mode.pick("removed", "would remove"), count(number, singular, plural));
            Summary::new(json!({"removed": number})).line(line)
        };
        let restored = |verb, copies: u64| {
            Summary::new(json!({"restored": copies}))
                .line(format!("{verb} {}", count(copies, "copy", "copies")))
        };
        match self {
            Self::RemovedSessions(number) => {
                removed(*number, "session of ended processes", "sessions of ended processes")
            }
            Self::Compacted(number) => Summary::new(json!({"removed": number}))
                .line(format!("compacted; the retention removed {}", messages(*number))),
            Self::WouldCompact(retention) => {
                let rest = if *retention == Retention::default() { "" } else { "; would remove all others" };
                Summary::new(json!({}))
                    .line(format!("would compact, and keep {}{rest}", describe_retention(*retention)))
            }
            Self::Scaled(plan) => {
                Summary::new(json!({"from": plan.from, "to": plan.to, "reason": plan.reason.to_string()}))
                    .line(format!("{} {plan}", mode.pick("decided to", "would")))
            }
            Self::RestoredBlocks(status) => {
                restored("restored", status.restored).problems(block_problems(status))
            }
            Self::WouldRestoreBlocks(copies) => restored("would restore", *copies),
            Self::RemovedWorkers(number) => removed(*number, "dead worker", "dead workers"),
            Self::Moved(stats) => stats.summary(mode),
            Self::Tiered(run) => run.summary(mode),
            Self::Synced(stats) => stats.summary(mode).line_if(
                stats.kept > 0 && !mode.is_dry_run(),
                format!("moved {} to the trash", values(stats.kept)),
            ),
        }
    }
}
