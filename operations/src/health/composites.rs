//! The sections about stores that consist of several: mirrors, tiers and partitions.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_composites::{CopyStatus, MirrorStore, PartitionedStore, TieredStore};
use leasehold_core::Result;

use super::{
    section::{Health, Section},
    times::{ago, is_in_future, since},
};
use crate::text::{size, values};

/// Reads the last sync of each replica.
pub async fn mirrors(mirrors: &[MirrorStore], max_age: Duration) -> Result<Section> {
    const NEXT_STEP: &str = "run leasehold maintain";
    let mut section = Section::new("Mirrors", &["Replica", "State", "Primary", "Last sync"]);
    for status in join_all(mirrors.iter().map(MirrorStore::status)).await.into_iter().flatten() {
        let CopyStatus { home: primary, copy: replica, last_pass, error, missed, .. } = status;
        let age = last_pass.map(since);
        let (health, state) = match (error, missed, age) {
            (Some(error), ..) => (
                section.problem(format!("Replica {replica} does not follow the primary"), error.to_string()),
                "failed",
            ),
            (_, Some(missed), _) => {
                (section.problem(format!("Replica {replica} is incomplete"), missed), "incomplete")
            }
            (.., None) => (
                section.warning(format!("Replica {replica} was never complete"), NEXT_STEP),
                "never complete",
            ),
            _ if last_pass.is_some_and(is_in_future) => {
                (section.unknown_age(&format!("The last sync of replica {replica}"), NEXT_STEP), "complete")
            }
            (.., Some(age)) if age > max_age => (
                section.warning(format!("Replica {replica} was last compared {}", ago(age)), NEXT_STEP),
                "overdue",
            ),
            _ => (Health::Good, "complete"),
        };
        // Only a sync shows whether later writes have arrived.
        let as_of = age.filter(|_| state == "complete").map(|age| format!(" as of {}", ago(age)));
        section.row(
            health,
            [
                replica,
                state.to_owned() + &as_of.unwrap_or_default(),
                primary,
                age.map(ago).unwrap_or_default(),
            ],
        );
    }
    Ok(section)
}

/// Reads the last run of each tiered store. Its usage would need a list of all values.
pub async fn tiers(tiers: &[TieredStore], max_age: Duration) -> Result<Section> {
    const NEXT_STEP: &str = "run leasehold maintain";
    let mut section = Section::new("Tiers", &["Store", "State", "Last run", "Moved"]);
    for tiered in tiers {
        let name = tiered.store().to_string();
        let Some(run) = tiered.last_pass().await? else {
            let health = section.warning("No run has moved values to the cold store".to_owned(), NEXT_STEP);
            section.row(health, [name.as_str(), "never run"]);
            continue;
        };
        let age = since(run.ended);
        let (health, state) = if !run.is_complete() {
            let fact = match run.stats.damaged + run.stats.missing {
                0 => "The last run of the tiers was not complete".to_owned(),
                unreadable => format!("{} of the tiers cannot be read", values(unreadable)),
            };
            (section.problem(fact, "see leasehold tier status"), "incomplete")
        } else if is_in_future(run.ended) {
            (section.unknown_age("The last run of the tiers", NEXT_STEP), "complete")
        } else if age > max_age {
            (section.warning(format!("The last run of the tiers was {}", ago(age)), NEXT_STEP), "overdue")
        } else {
            (Health::Good, "complete")
        };
        let moved = format!("{}, {}", values(run.stats.moved), size(run.stats.moved_bytes));
        section.row(health, [name, state.to_owned(), ago(age), moved]);
    }
    Ok(section)
}

/// Reads the table of each partitioned store.
pub async fn partitions(all: &[PartitionedStore]) -> Result<Section> {
    const NEXT_STEP: &str = "leasehold partitions move continues it";
    let mut section = Section::new("Partitions", &["Partitions", "State", "Store", "Moving from"]);
    for partitioned in all {
        let name =
            |index: usize| partitioned.stores().get(index).map(ToString::to_string).unwrap_or_default();
        for range in partitioned.partitions().await? {
            let bounds = format!("{}-{}", range.partitions.start, range.partitions.end - 1);
            let fact = format!("The move of partitions {bounds} is not finished");
            let (health, state) = match range.source {
                Some(_) => (section.warning(fact, NEXT_STEP), "moving"),
                None if range.leaves_marks => {
                    (section.warning(fact, format!("{NEXT_STEP} 24 hours after the copy")), "copied")
                }
                None => (Health::Good, "in place"),
            };
            let source = range.source.map(name).unwrap_or_default();
            section.row(health, [bounds, state.to_owned(), name(range.store), source]);
        }
    }
    Ok(section)
}
