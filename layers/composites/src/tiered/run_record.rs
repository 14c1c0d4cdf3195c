//! The result of a run, and the record that keeps it in the hot store.

use std::time::{Duration, SystemTime};

use leasehold_core::{Json, Key, Result, versioned};
use leasehold_formats::jobs::LAST_TIER_RUN;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::tiers::Tiers;

const FORMAT: u32 = 1;
/// The number of problems that a record describes. The others are only counted.
const MAX_PROBLEMS: usize = 10;

/// The progress or the result of a call of [`TieredStore::run`](super::TieredStore::run).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct TieringStats {
    /// The number of values that were moved to the cold store.
    pub moved: u64,
    /// The size of these values in bytes.
    pub moved_bytes: u64,
    /// The number of values that were deleted from the cold store after their grace period.
    pub swept: u64,
    /// The number of cold values whose keys were written or deleted, and whose grace period runs.
    pub kept: u64,
    /// The number of unused cold values that stay because their names show no owner.
    pub unowned: u64,
    /// The number of values that could not be moved, checked or deleted. It includes
    /// [`damaged`](Self::damaged) and [`missing`](Self::missing) ones.
    pub failed: u64,
    /// The number of stubs that have lost their attributes or content. The run deletes nothing
    /// then.
    pub damaged: u64,
    /// The number of stubs whose value is not in the cold store.
    pub missing: u64,
}

/// A run that has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TierPass {
    /// The time of its end.
    pub ended: SystemTime,
    /// Its counters.
    pub stats: TieringStats,
    /// The messages of its first ten problems. If an error has ended it, that is the last message.
    pub problems: Vec<String>,
}

impl TierPass {
    /// Returns `true` if the run has missed nothing.
    pub fn is_complete(&self) -> bool {
        self.problems.is_empty()
    }
}

/// The record `_leasehold/last-pass`.
#[derive(Serialize, Deserialize)]
struct Record {
    format: u32,
    /// In seconds since 1970.
    #[serde(default)]
    ended: u32,
    #[serde(default)]
    stats: TieringStats,
    #[serde(default)]
    problems: Vec<String>,
}

/// The counters and the problems of a run, which can be read while it runs.
#[derive(Debug, Default)]
pub(super) struct RunLog {
    pub(super) stats: Mutex<TieringStats>,
    pub(super) problems: Mutex<Vec<String>>,
    /// The size of the unused cold values, if they stay because the cold store is contested.
    pub(super) contested_bytes: Mutex<Option<u64>>,
}

impl RunLog {
    /// Counts the error of one value and returns `Ok`, so that the run continues.
    pub(super) fn count_failure(&self, result: Result<()>) -> Result<()> {
        let Err(error) = result else { return Ok(()) };
        self.stats.lock().failed += 1;
        let mut problems = self.problems.lock();
        if problems.len() < MAX_PROBLEMS {
            problems.push(error.to_string());
        }
        Ok(())
    }
}

impl Tiers {
    /// Stores the result of a run that has just ended.
    pub(super) async fn store_run(&self, log: &RunLog) -> Result<()> {
        let now = self.environment.clock.wall().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let ended = u32::try_from(now.as_secs()).unwrap_or(u32::MAX);
        let (stats, problems) = (*log.stats.lock(), log.problems.lock().clone());
        self.hot_store.put(self.run_key()?, Json(Record { format: FORMAT, ended, stats, problems })).await?;
        self.hot.flush().await
    }

    pub(super) async fn last_pass(&self) -> Result<Option<TierPass>> {
        let key = self.run_key()?;
        let Some(object) = self.hot_store.get(&key).await? else { return Ok(None) };
        let record = versioned::decode("the record", &object.bytes().await?, FORMAT);
        let Record { ended, stats, problems, .. } =
            record.map_err(|error| error.with_context("get", &key))?;
        Ok(Some(TierPass {
            ended: SystemTime::UNIX_EPOCH + Duration::from_secs(ended.into()),
            stats,
            problems,
        }))
    }

    fn run_key(&self) -> Result<Key> {
        Key::new(format!("{}{LAST_TIER_RUN}", self.reserved.folder()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_matches_the_sample() {
        let stats = TieringStats { failed: 1, ..TieringStats::default() };
        let record = Record { format: FORMAT, ended: 7, stats, problems: vec!["x".to_owned()] };
        let sample = r#"{"format":1,"ended":7,"stats":{"moved":0,"moved_bytes":0,"swept":0,"kept":0,"unowned":0,"failed":1,"damaged":0,"missing":0},"problems":["x"]}"#;
        assert_eq!(Json(record).to_bytes().unwrap(), sample);
    }
}
