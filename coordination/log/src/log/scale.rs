//! Measures the load of a log, and resizes it by its [`Scaling`].

use std::{fmt, future::ready, time::Duration};

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold_core::{Entry, Error, Result, Version};
use leasehold_formats::log::SLOTS;
use serde::{Deserialize, Serialize};

use super::{Log, PartitionStatus};
use crate::{
    body,
    damage::unless_damaged,
    partition::{MAX_CONCURRENT_REQUESTS, Partition},
    record::{Record, at_key},
    retention::list_segments,
    retry::{self, retry},
    scaling::{Load, Scaling, ScalingReason},
    settings::Settings,
};

/// The key of the [`ScalingRecord`] in the folder of a log.
const SCALING: &str = "scaling";
/// The number of generations from which a log only grows, so that it does not stay too small.
const MAX_GENERATIONS_TO_SHRINK: usize = 960;
/// The number of generations from which only an operator resizes a log.
const MAX_GENERATIONS_TO_GROW: usize = 1000;

impl Log {
    /// Replaces the rules for [`plan_scaling`](Self::plan_scaling), or removes them for `None`.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the rules are invalid or have
    /// no limit, or if the log is exclusive.
    pub async fn set_scaling(&self, scaling: Option<Scaling>) -> Result<()> {
        scaling.as_ref().map_or(Ok(()), Scaling::check)?;
        if self.is_exclusive && scaling.is_some() {
            let message = "each resize would fence the owners of an exclusive log; use a shared log";
            return Err(Error::invalid_input(message));
        }
        self.check_store().await?;
        self.settings().await?;
        self.store_scaling(scaling).await
    }

    /// Returns the rules by which the log is resized, or `None` if it has none.
    pub async fn scaling(&self) -> Result<Option<Scaling>> {
        Ok(self.read_scaling().await?.map(|(record, _)| record.scaling))
    }

    /// Decides how many partitions the log needs. This does not write.
    ///
    /// Returns `None` if the log has no [`Scaling`]. Call this from a timer, in any process, and
    /// [apply](ScalingPlan::apply) each plan. The rate is the average since the last decision.
    ///
    /// # Cost
    /// One get without rules. Otherwise two lists and five gets for each open partition. A limit of
    /// the size adds two lists for each partition of all generations.
    pub async fn plan_scaling(&self) -> Result<Option<ScalingPlan>> {
        let Some((record, version)) = self.read_scaling().await? else { return Ok(None) };
        let (scaling, settings) = (record.scaling, self.settings().await?);
        let current = settings.current();
        let open = stream::iter(self.partitions(current)).map(PartitionStatus::read);
        let ends = open.buffered(MAX_CONCURRENT_REQUESTS).map_ok(|it| it.end.offset).try_collect().await?;
        let now = Sample { generation: current.number, time: body::now(self.store.environment()), ends };
        // After a resize, or after a clock was set back, the measurement restarts.
        let start = record.sample.filter(|it| it.generation == now.generation && it.time <= now.time);
        let from = current.partitions;
        let allowed = from.clamp(scaling.min_partitions, scaling.max_partitions);
        let (mut to, mut reason) = match &start {
            _ if allowed != from => (allowed, ScalingReason::OutOfRange),
            Some(start) if now.since(start) >= scaling.min_interval => {
                self.decide(&scaling, &settings, start, &now).await?
            }
            _ => (from, ScalingReason::Measuring),
        };
        let limit = if to < from { MAX_GENERATIONS_TO_SHRINK } else { MAX_GENERATIONS_TO_GROW };
        if to != from && settings.generations.len() >= limit {
            (to, reason) = (from, ScalingReason::FewGenerations);
        }
        let next = (start.is_none() || reason != ScalingReason::Measuring).then_some(now);
        let (log, last_decision, last_resize) = (self.clone(), record.last_decision, record.last_resize);
        Ok(Some(ScalingPlan { scaling, from, to, reason, last_decision, last_resize, log, version, next }))
    }

    async fn decide(
        &self,
        scaling: &Scaling,
        settings: &Settings,
        start: &Sample,
        now: &Sample,
    ) -> Result<(u32, ScalingReason)> {
        let mut sizes = vec![0; now.ends.len()];
        if scaling.max_bytes.is_some() {
            let all = stream::iter(self.all_partitions(&settings.without_empty())).map(stored_bytes);
            sizes = all.buffered(MAX_CONCURRENT_REQUESTS).try_collect().await?;
        }
        let (closed, open) = sizes.split_at(sizes.len() - now.ends.len());
        let loads = open.iter().enumerate().map(|(index, &bytes)| {
            let messages = now.ends[index].saturating_sub(start.ends.get(index).copied().unwrap_or(0));
            Load { rate: messages as f64 / now.since(start).as_secs_f64(), bytes }
        });
        Ok(scaling.decide(&Vec::from_iter(loads), closed.iter().copied().fold(0, u64::saturating_add)))
    }

    /// Stores or removes the rules. Equal ones keep their measurement.
    pub(crate) async fn store_scaling(&self, scaling: Option<Scaling>) -> Result<()> {
        let (store, key) = (&self.store, self.key(SCALING));
        if unless_damaged(self.scaling().await)? == Some(scaling) {
            return Ok(());
        }
        let Some(scaling) = scaling else { return retry(store, || store.delete(&key)).await };
        let log = self.id.to_string();
        let record = ScalingRecord { log, scaling, sample: None, last_decision: None, last_resize: None };
        retry(store, || store.put(&key, record.encode())).await.map(drop)
    }

    async fn read_scaling(&self) -> Result<Option<(ScalingRecord, Version)>> {
        let key = self.key(SCALING);
        let Some((bytes, version)) = retry::read(&self.store, &key).await? else { return Ok(None) };
        let record = ScalingRecord::decode(&bytes).map_err(|error| at_key(error, &key))?;
        Ok((*record.log == *self.id).then_some((record, version)))
    }
}

/// A decision of [`Log::plan_scaling`] that has written nothing yet. Its text has the reason.
#[derive(Clone, Debug)]
#[must_use = "the log is resized by `apply`"]
pub struct ScalingPlan {
    /// The rules of the log.
    pub scaling: Scaling,
    /// The number of open partitions.
    pub from: u32,
    /// The number of partitions that the log needs. It can be the same.
    pub to: u32,
    /// The reason for that number.
    pub reason: ScalingReason,
    /// The text of the last applied plan that was not still measuring.
    pub last_decision: Option<String>,
    /// The text of the last plan that has resized the log.
    pub last_resize: Option<String>,
    log: Log,
    version: Version,
    /// The start of the next measurement, unless the current one continues.
    next: Option<Sample>,
}

impl ScalingPlan {
    /// Resizes the log if the plan says so, and starts the next measurement if one is due.
    ///
    /// Returns `false` if the plan is outdated, because another process has applied a plan, changed
    /// the rules or resized the log.
    ///
    /// # Cancel safety
    /// The next writer finishes an interrupted resize, and the next plan restarts the measurement.
    pub async fn apply(&self) -> Result<bool> {
        let Some(mut sample) = self.next.clone() else { return Ok(true) };
        let (log, store) = (&self.log, &self.log.store);
        let unchanged = log.read_scaling().await?.filter(|(_, version)| *version == self.version);
        let Some((mut record, _)) = unchanged else { return Ok(false) };
        if self.to != self.from {
            if !log.resize_generation(sample.generation, self.to).await? {
                return Ok(false);
            }
            let time = body::now(store.environment());
            sample = Sample { generation: sample.generation + 1, time, ends: Vec::new() };
            record.last_resize = Some(self.to_string());
        }
        if self.reason != ScalingReason::Measuring {
            record.last_decision = Some(self.to_string());
        }
        record.sample = Some(sample);
        let put = || async {
            match store.put(log.key(SCALING), record.encode()).if_match(self.version.clone()).await {
                Err(error) if !error.is_conflict() => Err(error),
                // After a conflict, the record has newer rules or a measurement that is as good.
                _ => Ok(true),
            }
        };
        retry(store, put).await
    }
}

impl fmt::Display for ScalingPlan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { from, to, reason, .. } = self;
        let unit = if *to == 1 { "partition" } else { "partitions" };
        match from == to {
            true => write!(f, "keep {to} {unit}: {reason}"),
            false => write!(f, "resize from {from} to {to} {unit}: {reason}"),
        }
    }
}

/// The rules and the measurement of a log.
///
/// They are not in the settings, because a writer of an earlier release would drop them there when
/// it finishes a resize.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct ScalingRecord {
    /// The id of the log. A later log with the same name ignores the record.
    log: String,
    scaling: Scaling,
    sample: Option<Sample>,
    last_decision: Option<String>,
    last_resize: Option<String>,
}

impl Record for ScalingRecord {
    fn is_valid(&self) -> bool {
        self.scaling.check().is_ok()
    }
}

/// The ends of the open partitions at one time. They also count messages that are removed.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Sample {
    generation: u32,
    /// The time in milliseconds since 1970.
    time: u64,
    /// The end offset of each partition. A missing one is 0.
    ends: Vec<u64>,
}

impl Sample {
    fn since(&self, start: &Self) -> Duration {
        Duration::from_millis(self.time - start.time)
    }
}

/// Returns the size of the segments of a partition, and of its slots.
pub(super) async fn stored_bytes(partition: Partition) -> Result<u64> {
    let (store, mut start, mut bytes) = (&partition.store, u64::MAX, 0);
    for (id, entry) in list_segments(&partition, u64::MAX).await?.iter().rev() {
        // Overlapping segments have the same messages, which count once.
        if id.offsets.end <= start {
            let size = id.block.map_or(entry.metadata.size, |block| block.size);
            (start, bytes) = (id.offsets.start, size.saturating_add(bytes));
        }
    }
    let add = |sum: u64, entry: Entry| ready(Ok(sum.saturating_add(entry.metadata.size)));
    retry(store, || store.list(partition.key(SLOTS)).stream().try_fold(bytes, add)).await
}
