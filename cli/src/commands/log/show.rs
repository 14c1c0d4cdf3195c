//! The command `log show`.

use std::time::{Duration, SystemTime};

use clap::Args;
use leasehold::{
    Clock, SystemClock,
    log::{BlockStatus, GroupStatus, Log, LogStatus, Position, ScalingPlan},
};
use leasehold_operations::{logs::scaling::describe_scaling_plan, text::describe_retention};
use serde_json::{Value, json};

use super::{blocks, messages, opener};
use crate::{
    exit::{CliError, EXIT_FAILED},
    output, store,
    table::Table,
};

#[derive(Args, Debug)]
#[command(after_help = "\
A position is GENERATION/PARTITION/OFFSET. LAG is the number of messages that a group has not \
committed. MISSED is the number of those that were removed. OLDEST is the age of the oldest one \
that waits, and OWNER the worker that has the partition. MISSING is the number of copies that a \
block store lacks.

Exits with 4 if copies are missing, or if a group is ahead of the end of the log.")]
pub(super) struct ShowArgs {
    /// The name of the log [default: print the names of all logs]
    name: Option<String>,
    /// Print a line of JSON for each log
    #[arg(long)]
    json: bool,
}

impl ShowArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let store = store::open_existing(url).await?;
        let names = match &self.name {
            Some(name) => vec![name.clone()],
            None => Log::list(&store).await?,
        };
        let mut has_problems = false;
        for name in names {
            if self.name.is_none() && !self.json {
                output::print_line(&name)?;
                continue;
            }
            let log = Log::open(&store, &name).await?.with_opener(&opener());
            let (status, blocks) = (log.status().await?, log.block_status().await?);
            let plan = log.plan_scaling().await?;
            match self.json {
                true => output::print_json(&to_json(&log, &status, blocks.as_ref(), plan.as_ref()))?,
                false => output::print_line(&to_text(&log, &status, blocks.as_ref(), plan.as_ref()))?,
            };
            has_problems |= blocks.is_some_and(|blocks| blocks::report_problems(&name, &blocks));
            for group in status.groups.iter().filter(|group| group.ahead > 0) {
                has_problems = true;
                output::print_error(&format!(
                    "log {name:?} has lost {} that group {:?} has committed; see \"Damage\" in docs/log.md",
                    messages(group.ahead),
                    group.name
                ));
            }
        }
        if has_problems { Err(CliError::silent(EXIT_FAILED)) } else { Ok(()) }
    }
}

/// Returns the time since `time` in whole seconds.
fn age(time: SystemTime) -> Duration {
    Duration::from_secs(SystemClock.wall().duration_since(time).unwrap_or_default().as_secs())
}

fn age_cell(time: Option<SystemTime>) -> String {
    time.map_or("-".to_owned(), |time| humantime::format_duration(age(time)).to_string())
}

/// Returns the progress of each group in the partitions that are open or have work for it.
fn progress_table(status: &LogStatus) -> Table {
    let mut table = Table::new(["GROUP", "NEXT", "LAG", "OLDEST", "OWNER"]);
    for group in &status.groups {
        for (index, partition) in status.partitions.iter().enumerate() {
            let next = group.positions[index];
            if !partition.is_closed || next < partition.end {
                table.add_row([
                    group.name.clone(),
                    next.to_string(),
                    partition.end.offset.saturating_sub(next.max(partition.first).offset).to_string(),
                    age_cell(group.waiting_since[index]),
                    group.owners[index].clone().unwrap_or_else(|| "-".to_owned()),
                ]);
            }
        }
    }
    table
}

fn to_text(
    log: &Log,
    status: &LogStatus,
    blocks: Option<&BlockStatus>,
    plan: Option<&ScalingPlan>,
) -> String {
    let mut partitions = Table::new(["FIRST", "END", "MESSAGES", "STATE"]);
    for partition in &status.partitions {
        let state = match partition.token.get() {
            _ if partition.is_closed => "closed".to_owned(),
            0 => "open".to_owned(),
            token => format!("open, token {token}"),
        };
        partitions.add_row([
            partition.first.to_string(),
            partition.end.to_string(),
            partition.messages().to_string(),
            state,
        ]);
    }
    let mut groups = Table::new(["GROUP", "LAG", "MISSED", "OLDEST"]);
    for group in &status.groups {
        groups.add_row([
            group.name.clone(),
            group.lag.to_string(),
            group.missed.to_string(),
            age_cell(group.oldest_waiting()),
        ]);
    }
    let (mode, colors) =
        (if log.is_exclusive() { "exclusive" } else { "shared" }, output::stdout_has_colors());
    let (count, retention) = (messages(status.messages()), describe_retention(status.retention));
    let [partitions, groups, progress] =
        [partitions, groups, progress_table(status)].map(|table| table.text(colors).trim_end().to_owned());
    let title = format!("{}: {mode}, {count}, keeps {retention}", log.name());
    let scaling = plan.map(|plan| describe_scaling_plan(plan).lines.join("\n")).unwrap_or_default();
    let parts =
        [title, scaling, partitions, groups, progress, blocks.map(blocks::to_text).unwrap_or_default()];
    Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join("\n\n")
}

fn to_json(log: &Log, status: &LogStatus, blocks: Option<&BlockStatus>, plan: Option<&ScalingPlan>) -> Value {
    let partitions = status.partitions.iter().map(|partition| {
        json!({
            "first": partition.first.to_string(),
            "end": partition.end.to_string(),
            "messages": partition.messages(),
            "closed": partition.is_closed,
            "token": partition.token.get(),
        })
    });
    let groups = status.groups.iter().map(|group| {
        let positions: Vec<_> = group.positions.iter().map(Position::to_string).collect();
        let GroupStatus { name, lag, missed, ahead, owners, .. } = group;
        json!({
            "name": name,
            "lag": lag,
            "missed": missed,
            "ahead": ahead,
            "positions": positions,
            "owners": owners,
            "oldest_age_seconds": group.oldest_waiting().map(|time| age(time).as_secs()),
        })
    });
    json!({
        "name": log.name(),
        "exclusive": log.is_exclusive(),
        "messages": status.messages(),
        "max_age_seconds": status.retention.max_age().map(|age| age.as_secs()),
        "max_bytes": status.retention.max_bytes(),
        "remove_consumed": status.retention.removes_consumed(),
        "partitions": partitions.collect::<Value>(),
        "groups": groups.collect::<Value>(),
        "blocks": blocks.map(blocks::to_json),
        "scaling": plan.map(|plan| describe_scaling_plan(plan).json),
    })
}
