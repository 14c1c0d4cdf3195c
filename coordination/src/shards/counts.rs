//! The record of the numbers of shards that a cluster has had.

use std::collections::BTreeSet;

use leasehold_core::{Error, ErrorKind, Json, Key, Result, Store};
use serde::{Deserialize, Serialize};

use super::leader::read_map;
use crate::{
    call::retry_transient,
    cas_record::{CasRecord, State, Transition},
};

/// The key of the record. Without it, cells cannot pass to their new shards.
pub const SHARD_COUNTS: &str = "_cluster/shard-counts";

/// The number of shards with which a node joins, and the one that it may replace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Count {
    pub(super) shards: u32,
    pub(super) replaces: Option<u32>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Counts {
    /// `None` if no node has recorded its number.
    present: Option<u32>,
    former: BTreeSet<u32>,
}

impl State for Counts {
    const KIND: &'static str = "shard count";

    fn check(&self) -> Result<(), &'static str> {
        if self.present.iter().chain(&self.former).any(|count| *count == 0) {
            return Err("a number of shards is 0");
        }
        Ok(())
    }
}

impl Counts {
    /// Makes `count` the present number, and returns the former ones.
    fn change_to(&mut self, Count { shards, replaces }: Count) -> Result<Transition<Vec<u32>>> {
        match self.present {
            Some(present) if present == shards => {
                return Ok(Transition::Keep(self.former.iter().copied().collect()));
            }
            Some(present) if replaces != Some(present) => {
                return Err(Error::invalid_input(format!(
                    "the cluster has {present} shards, and this node {shards}; use {present}, or stop all nodes \
                     and join with `reshard_from({present})`, which gives most keys another shard"
                )));
            }
            _ => {}
        }
        self.former.extend(replaces);
        self.former.remove(&shards);
        self.present = Some(shards);
        Ok(Transition::Write(self.former.iter().copied().collect()))
    }
}

/// The record, after it has accepted the number of a node.
pub(super) struct CheckedCount(CasRecord<Counts>, Count);

impl Count {
    /// Refuses a number that may not replace the present one. Writes nothing.
    pub(super) async fn check(self, store: &Store) -> Result<CheckedCount> {
        let record = CasRecord::<Counts>::new(store.clone(), Key::new(SHARD_COUNTS)?);
        let mut counts = record.prefetch().await?;
        if counts.present.is_none() {
            // 0.1.4 has recorded no number, but its leader has written a map.
            let map = match retry_transient(store.environment(), || read_map(store)).await {
                // The coordinator reports that when it needs the map.
                Err(error) if error.kind() == ErrorKind::Corrupt => None,
                map => map?,
            };
            counts.present = map.map(|map| map.shards().len() as u32).filter(|count| *count > 0);
        }
        counts.change_to(self).map_err(|error| error.with_operation("join").with_store(store))?;
        Ok(CheckedCount(record, self))
    }
}

impl CheckedCount {
    /// Records the number, and returns the former ones. No node with another number may run.
    pub(super) async fn record(self) -> Result<Vec<u32>> {
        self.0.change(|counts| counts.change_to(self.1)).await
    }
}

/// Adds the numbers of the `saved` record to the one at `key`, whose present number stays.
///
/// # Errors
/// `Corrupt` if one of them is damaged, and the errors of the store.
pub async fn restore_shard_counts(store: &Store, key: Key, saved: &[u8]) -> Result<()> {
    #[derive(Deserialize)]
    struct Saved {
        state: Counts,
    }
    let Saved { state: saved } = Json::from_bytes(saved)?;
    let record = CasRecord::<Counts>::new(store.clone(), key);
    let merge = |counts: &mut Counts| {
        let before = counts.clone();
        counts.present = counts.present.or(saved.present);
        counts.former.extend(saved.former.iter().chain(&saved.present));
        counts.former.retain(|count| Some(*count) != counts.present);
        Ok(if *counts == before { Transition::Keep(()) } else { Transition::Write(()) })
    };
    record.change(merge).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cas_record::assert_stored_as;

    #[test]
    fn counts_format_matches_the_sample() {
        assert_stored_as(
            &Counts { present: Some(16), former: [4, 8].into() },
            r#"{"present":16,"former":[4,8]}"#,
        );
    }
}
