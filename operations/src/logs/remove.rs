//! Removes the oldest messages of a log, or the whole log.

use std::fmt;

use leasehold_core::{Error, Result, Store, async_trait};
use leasehold_log::{Log, LogStatus, Position};
use serde_json::json;

use super::addresses::opener;
use crate::{
    Context, Emit, Mode, Operation, Plan, Report, Summary, stores::open::open_existing, text::messages,
};

/// The operation of `leasehold log trim`.
pub struct Trim {
    /// The log, opened with all its stores.
    pub log: Log,
    /// The first message that remains, in each partition that is trimmed.
    pub positions: Vec<Position>,
    /// The name of these positions in messages, such as a time.
    pub before: String,
    /// Whether to remove messages that are not known to be processed.
    pub force: bool,
}

/// The plan of [`Trim`].
pub struct TrimPlan(Trim, Trimmed);

/// The result of [`Trim`].
#[derive(Debug)]
pub struct Trimmed {
    /// The number of removed messages.
    pub removed: u64,
    before: String,
    /// The reason why they may still be needed.
    doubt: Option<String>,
}

#[async_trait(?Send)]
impl Operation for Trim {
    type Plan = TrimPlan;

    async fn plan(self, cx: &Context) -> Result<TrimPlan> {
        let (status, mut removed, mut doubt) = (self.log.status().await?, 0, None);
        for position in &self.positions {
            let (messages, reason) = inspect(&status, *position)?;
            (removed, doubt) = (removed + messages, doubt.or(reason));
        }
        let before = self.before.clone();
        if let Some(doubt) = doubt.as_ref().filter(|_| !self.force && !cx.is_dry_run()) {
            return Err(Error::invalid_input(format!(
                "this would remove {} before {before}, but {doubt}; if they may be lost, add --force",
                messages(removed)
            )));
        }
        Ok(TrimPlan(self, Trimmed { removed, before, doubt }))
    }
}

#[async_trait(?Send)]
impl Plan for TrimPlan {
    type Report = Trimmed;

    async fn execute(self, cx: &Context, emit: Emit<'_, Trimmed>) -> Result<()> {
        let Self(Trim { log, positions, .. }, report) = self;
        if cx.is_dry_run() {
            log.check_removal().await?;
        } else {
            for position in positions {
                log.trim(position).await?;
            }
        }
        emit(report);
        Ok(())
    }
}

impl Report for Trimmed {
    fn summary(&self, mode: Mode) -> Summary {
        let what = format!("{} before {}", messages(self.removed), self.before);
        let doubt = self.doubt.as_ref().map(|doubt| format!("; {doubt}")).unwrap_or_default();
        let json =
            json!({"removed": self.removed, "processed": self.doubt.is_none(), "dry_run": mode.is_dry_run()});
        Summary::new(json).line(mode.pick(format!("removed {what}"), format!("would remove {what}{doubt}")))
    }
}

/// Returns the number of messages in a partition before `before`, and why they may still be needed.
fn inspect(status: &LogStatus, before: Position) -> Result<(u64, Option<String>)> {
    // The status lacks the first generations if they are empty.
    if status.partitions.first().is_some_and(|first| before.generation < first.end.generation) {
        return Ok((0, None));
    }
    let index = status.partitions.iter().position(|partition| {
        (partition.end.generation, partition.end.partition) == (before.generation, before.partition)
            && before <= partition.end
    });
    let index = index.ok_or_else(|| {
        Error::invalid_input(format!(
            "the log has no position {before}; see its ends with leasehold log show"
        ))
    })?;
    let count = before.offset.saturating_sub(status.partitions[index].first.offset);
    let doubt = match status.groups.iter().find(|group| group.positions[index] < before) {
        _ if count == 0 => None,
        Some(group) => {
            Some(format!("group {:?} has committed only those before {}", group.name, group.positions[index]))
        }
        None => status.groups.is_empty().then(|| "no group has processed them".to_owned()),
    };
    Ok((count, doubt))
}

/// The operation of `leasehold log delete`.
#[derive(Debug, Default)]
#[expect(missing_docs, reason = "the fields are flags of the command")]
pub struct DeleteLog {
    pub url: String,
    pub name: String,
    pub force: bool,
}

/// The plan of [`DeleteLog`].
pub struct LogDeletionPlan(Store, DeletedLog);

/// The result of [`DeleteLog`].
#[derive(Debug)]
pub struct DeletedLog {
    name: String,
    /// The number of its messages, if the log could be read.
    pub messages: Option<u64>,
}

#[async_trait(?Send)]
impl Operation for DeleteLog {
    type Plan = LogDeletionPlan;

    async fn plan(self, cx: &Context) -> Result<LogDeletionPlan> {
        let store = open_existing(cx, &self.url).await?;
        let messages = match async { Log::open(&store, &self.name).await?.status().await }.await {
            Ok(status) => Some(status.messages()),
            // The deletion or the restore of the log may be unfinished.
            Err(_) if self.force && !cx.is_dry_run() => None,
            Err(error) => return Err(error),
        };
        let log = DeletedLog { name: self.name, messages };
        if messages != Some(0) && !self.force && !cx.is_dry_run() {
            return Err(Error::invalid_input(format!(
                "this would delete {log}; if they may be lost, add --force"
            )));
        }
        Ok(LogDeletionPlan(store, log))
    }
}

#[async_trait(?Send)]
impl Plan for LogDeletionPlan {
    type Report = DeletedLog;

    async fn execute(self, cx: &Context, emit: Emit<'_, DeletedLog>) -> Result<()> {
        let Self(store, log) = self;
        match cx.mode() {
            Mode::Write => Log::delete_with(&store, &log.name, &opener()).await?,
            Mode::DryRun => {
                Log::open(&store, &log.name).await?.with_opener(&opener()).check_removal().await?
            }
        }
        emit(log);
        Ok(())
    }
}

impl Report for DeletedLog {
    fn summary(&self, mode: Mode) -> Summary {
        Summary::new(json!({"log": self.name, "messages": self.messages, "dry_run": mode.is_dry_run()}))
            .line(format!("{} {self}", mode.pick("deleted", "would delete")))
    }
}

impl fmt::Display for DeletedLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "log {:?}", self.name)?;
        self.messages.map_or(Ok(()), |count| write!(f, " with {}", messages(count)))
    }
}
