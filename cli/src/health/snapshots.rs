//! The section with the newest snapshot of each store in a repository.

use std::{collections::BTreeMap, time::Duration};

use indicatif::HumanBytes;
use leasehold::{
    Clock, SystemClock,
    snapshots::{Snapshot, UnfinishedSnapshot},
};

use super::{Health, Section, ago, since};

const NEXT_STEP: &str = "run leasehold snapshot create";
/// The largest expected difference between the clocks of hosts and stores.
pub(crate) const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(10 * 60);

pub(crate) fn section(
    finished: &[Snapshot],
    unfinished: &[UnfinishedSnapshot],
    max_age: Duration,
) -> Section {
    let mut section = Section::new("Snapshots", &["Store", "State", "Started", "Values", "Size", "Snapshot"]);
    if finished.is_empty() {
        section.warning("The repository lists no snapshot".to_owned(), "see leasehold snapshot list");
    }
    // The list starts with the oldest snapshot, and a later entry replaces an earlier one.
    let newest: BTreeMap<_, _> =
        finished.iter().map(|snapshot| ((&snapshot.source, snapshot.source_id()), snapshot)).collect();
    for snapshot in newest.into_values() {
        let (source, age) = (snapshot.source.as_str(), since(snapshot.started));
        let (health, state) = if !snapshot.is_complete() {
            let fact = format!("The newest snapshot of {source} is incomplete");
            (section.problem(fact, format!("it lacks {}", snapshot.missing)), "incomplete")
        } else if snapshot.started > SystemClock.wall() + MAX_CLOCK_DIFFERENCE {
            let fact =
                format!("The newest snapshot of {source} has a time in the future, so its age is unknown");
            (section.warning(fact, "check the clocks, and run leasehold snapshot create"), "complete")
        } else if age > max_age {
            (
                section.warning(format!("The newest snapshot of {source} is from {}", ago(age)), NEXT_STEP),
                "overdue",
            )
        } else {
            (Health::Good, "complete")
        };
        let (values, size) = (snapshot.values.to_string(), HumanBytes(snapshot.bytes).to_string());
        section.row(health, [source, state, &ago(age), &values, &size, &snapshot.id]);
    }
    for snapshot in unfinished {
        let (source, age) = (snapshot.source.as_str(), since(snapshot.started));
        let health = match age > max_age {
            true => section
                .warning(format!("Snapshot {} has not ended", snapshot.id), "see leasehold snapshot list"),
            false => Health::Good,
        };
        section.row(health, [source, "unfinished", &ago(age), "", "", &snapshot.id]);
    }
    section
}
