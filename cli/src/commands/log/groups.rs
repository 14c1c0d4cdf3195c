//! The commands `log move-group` and `log delete-group`.

use std::time::SystemTime;

use clap::Args;
use leasehold::{
    Clock, SystemClock,
    log::{GroupStatus, LogStatus},
};
use leasehold_operations::Summary;
use serde_json::json;

use super::{
    messages, open_existing,
    place::{self, Place},
};
use crate::{exit::CliError, operation::print_result, output};

#[derive(Args, Debug)]
#[command(after_help = format!("\
The group skips the messages before the place, and receives those from there on, also for a second \
time. A missing group is created. Exits with 1 if the group has a worker.

{}

Examples:
  leasehold log move-group jobs mailer --to end
  leasehold log move-group jobs mailer --to 2h", place::HELP))]
pub(super) struct MoveGroupArgs {
    /// The name of the log
    #[arg(value_name = "LOG")]
    name: String,
    /// The name of the group
    group: String,
    /// The next message of the group
    #[arg(long, value_name = "PLACE")]
    to: Place,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl MoveGroupArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        let Self { name, group, to, json } = self;
        let log = open_existing(url, &name).await?;
        let old = log.status().await?.groups.into_iter().find(|it| it.name == group);
        log.move_group(&group, to.to_start(&log).await?).await?;
        let status = log.status().await?;
        let new = status.groups.iter().find(|it| it.name == group);
        if let (Place::Time(time), Some(new)) = (to, new)
            && let Some(note) = describe_outside(time, &status, new)
        {
            output::print_note(&format!("{to} {note}"));
        }
        let positions = |group: &GroupStatus| Vec::from_iter(group.positions.iter().map(ToString::to_string));
        let (from, lag) = (old.as_ref().map(positions), new.map_or(0, |new| new.lag));
        let report = match &from {
            // With these positions, a mistake can be undone.
            Some(from) => format!("moved group {group:?} from {} to {to}", from.join(" ")),
            None => format!("created group {group:?} at {to}"),
        };
        let summary =
            Summary::new(json!({"group": group, "from": from, "to": new.map(positions), "lag": lag}));
        print_result(&summary.line(format!("{report}; its lag is {}", messages(lag))), json).map(drop)
    }
}

/// Returns a note if `time`, to which `group` has moved, is outside of the messages of the log.
fn describe_outside(time: SystemTime, status: &LogStatus, group: &GroupStatus) -> Option<String> {
    if time > SystemClock.wall() {
        return Some("is in the future; the group receives all new messages, also before then".to_owned());
    }
    let mut firsts = status.partitions.iter().map(|partition| partition.first);
    if let Some(first) = firsts.find(|first| first.offset > 0 && group.positions.contains(first)) {
        return Some(format!(
            "is before all that remains of a partition; messages before {first} were removed"
        ));
    }
    (group.lag > 0 && group.lag == status.messages())
        .then(|| "is before the oldest message of the log; the group starts there".to_owned())
}

#[derive(Args, Debug)]
#[command(after_help = "\
No message is removed. If a worker joins later, the group starts again at the first message that \
remains. Exits with 1 if the group has a worker.")]
pub(super) struct DeleteGroupArgs {
    /// The name of the log
    #[arg(value_name = "LOG")]
    name: String,
    /// The name of the group
    group: String,
    /// Print one line of JSON
    #[arg(long)]
    json: bool,
}

impl DeleteGroupArgs {
    pub(super) async fn run(self, url: &str) -> Result<(), CliError> {
        open_existing(url, &self.name).await?.delete_group(&self.group).await?;
        let summary = Summary::new(json!({"log": self.name, "group": self.group}));
        print_result(&summary.line(format!("deleted group {:?}", self.group)), self.json).map(drop)
    }
}
