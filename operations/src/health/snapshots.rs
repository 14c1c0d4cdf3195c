//! The section with the newest snapshot of each series in a repository.

use std::{collections::BTreeMap, time::Duration};

use leasehold_snapshots::{Snapshot, UnfinishedSnapshot};

use super::{
    section::{Health, Section},
    times::{ago, is_in_future, since},
};
use crate::text::size;

const NEXT_STEP: &str = "run leasehold snapshot create";

/// Returns the section. A snapshot that is older than `max_age` gives a warning.
pub fn section(finished: &[Snapshot], unfinished: &[UnfinishedSnapshot], max_age: Duration) -> Section {
    let mut section = Section::new("Snapshots", &["Store", "State", "Started", "Values", "Size", "Snapshot"]);
    if finished.is_empty() {
        section.warning("The repository lists no snapshot".to_owned(), "see leasehold snapshot list");
    }
    // The list starts with the oldest snapshot, and a later entry replaces an earlier one.
    let newest: BTreeMap<_, _> = finished.iter().map(|snapshot| (snapshot.series(), snapshot)).collect();
    let mut newest = Vec::from_iter(newest.into_values());
    newest.sort_by_key(|snapshot| &snapshot.source);
    for snapshot in newest {
        let (source, age) = (snapshot.source.as_str(), since(snapshot.started));
        let (health, state) = if !snapshot.is_complete() {
            let fact = format!("The newest snapshot of {source} is incomplete");
            (section.problem(fact, format!("it lacks {}", snapshot.missing)), "incomplete")
        } else if is_in_future(snapshot.started) {
            (section.unknown_age(&format!("The newest snapshot of {source}"), NEXT_STEP), "complete")
        } else if age > max_age {
            (
                section.warning(format!("The newest snapshot of {source} is from {}", ago(age)), NEXT_STEP),
                "overdue",
            )
        } else {
            (Health::Good, "complete")
        };
        let (values, size) = (snapshot.values.to_string(), size(snapshot.bytes));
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
