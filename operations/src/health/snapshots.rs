//! The section with the newest snapshot of a store.

use std::time::Duration;

use leasehold_core::{Result, Store};
use leasehold_snapshots::{Snapshot, SnapshotRepository};

use super::{
    section::{Health, Section},
    times::{ago, is_in_future, since},
};
use crate::text::{count, size};

const NEXT_STEP: &str = "run leasehold snapshot create";

/// Reads the section for the series of `store`. With a `name`, its newest snapshot must have that.
pub async fn read(
    repository: &SnapshotRepository,
    store: &Store,
    name: Option<&str>,
    max_age: Duration,
) -> Result<Section> {
    let all = repository.series().await?;
    let own = all.of_store(store, name).await?.named(name);
    let others = (all.snapshots().len() - own.snapshots().len()) as u64;
    let mut section = section(own.snapshots().last(), others, max_age);
    if let Some(newest) = own.snapshots().last().filter(|newest| newest.is_complete())
        && !repository.has_index(newest).await?
    {
        let fact = format!("Snapshot {} lacks its index, and cannot be restored", newest.id);
        section.rows[0].health = section.problem(fact, format!("{NEXT_STEP} --full"));
        section.rows[0].cells[1] = "damaged".into();
    }
    for snapshot in repository.unfinished().await? {
        let (source, age) = (snapshot.source.as_str(), since(snapshot.started));
        let health = match age > max_age {
            true => section
                .warning(format!("Snapshot {} has not ended", snapshot.id), "see leasehold snapshot list"),
            false => Health::Good,
        };
        section.row(health, [source, "unfinished", &ago(age), "", "", &snapshot.id]);
    }
    Ok(section)
}

/// Judges the `newest` snapshot of a store, in a repository with `others` of other series.
pub(crate) fn section(newest: Option<&Snapshot>, others: u64, max_age: Duration) -> Section {
    let mut section = Section::new("Snapshots", &["Store", "State", "Started", "Values", "Size", "Snapshot"]);
    let Some(snapshot) = newest else {
        let detail = match others {
            0 => "it is empty; check its URL, and run leasehold snapshot create".to_owned(),
            others => format!(
                "it has {} of other stores or names, or created with other layers or keys; see leasehold \
                 snapshot list (after a move or a recovery, run leasehold snapshot create; for a read-only \
                 job, add its --name)",
                count(others, "snapshot", "snapshots")
            ),
        };
        section.problem("The repository has no snapshot of this store".to_owned(), detail);
        return section;
    };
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
    section
}
