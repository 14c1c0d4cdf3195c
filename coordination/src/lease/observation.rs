//! Observes leases until each one is renewed or has expired.
//!
//! One read shows a dead holder only if the store knows its process, or confirms the age of its
//! record. Elsewhere, a process that ends before one time to live would never replace it.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, future::ready, stream};
use leasehold_core::{ProcessStatus, Result, Version};

use super::{Leases, machine::ObservedRecord, record::Record};
use crate::{
    Ttl, Wait,
    age::unix_millis,
    call::{MAX_CONCURRENT_READS, retry_transient},
};

/// The longest time for which a cleanup observes the records of dead processes.
pub(crate) const MAX_CLEANUP_WAIT: Duration = Duration::from_secs(5 * 60);

/// The maximum number of leases in one observation. The cache of records must have capacity for it.
const MAX_LEASES: usize = 2048;

/// The number of reads of a single lease in its time to live.
const READS: u32 = 30;

/// The time after the expiry of a record by which a request has used its age, if that is right.
const AGE_MARGIN: Duration = Duration::from_secs(5);

/// The leases that are observed if the store reports no ages.
///
/// These are always those whose renewal is overdue by the clocks of the machines. A live holder
/// then causes no delay, and a wrong clock causes no takeover.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Suspects {
    /// The longest time to live of the leases that are observed although they are not overdue.
    max_ttl: Duration,
}

impl Suspects {
    pub(crate) const OVERDUE: Self = Self { max_ttl: Duration::ZERO };

    /// Returns the suspects of a request that has reached its time limit.
    pub(crate) fn after(wait: Wait, max_ttl: Duration) -> Self {
        if wait == Wait::Try { Self { max_ttl } } else { Self::OVERDUE }
    }
}

/// Leases whose holders may be dead.
///
/// An observation writes nothing. A later request of the same [`Leases`] continues from its reads.
pub(crate) struct Observation {
    leases: Leases,
    unchanged: Vec<Suspect>,
    /// Leases that expire after this monotonic time are not observed.
    deadline: Option<Duration>,
}

#[derive(Clone)]
struct Suspect {
    name: String,
    ttl: Ttl,
    version: Version,
    /// The monotonic time of the expiry, or `None` if it has passed.
    expires_at: Option<Duration>,
}

impl Observation {
    /// Reads the leases `names`, and keeps those that a single read cannot judge.
    pub(crate) async fn start(
        leases: &Leases,
        names: Vec<String>,
        suspects: Suspects,
        deadline: Option<Duration>,
    ) -> Result<Self> {
        let reads = stream::iter(names).map(|name| Box::pin(Suspect::find(leases, name, suspects)));
        let found = reads.buffered(MAX_CONCURRENT_READS).try_filter_map(|suspect| ready(Ok(suspect)));
        Ok(Self { leases: leases.clone(), unchanged: found.take(MAX_LEASES).try_collect().await?, deadline })
    }

    /// Waits until leases expire, and returns their names. Returns none when all have changed.
    pub(crate) async fn next_expired(&mut self) -> Result<Vec<String>> {
        let (leases, deadline) = (&self.leases, self.deadline.unwrap_or(Duration::MAX));
        let clock = &leases.store().environment().clock;
        self.unchanged.retain(|lease| lease.expires_at.is_none_or(|expiry| expiry <= deadline));
        while let Some(Some(expiry)) = self.unchanged.iter().map(|lease| lease.expires_at).min() {
            let ttl = self.unchanged.iter().map(|lease| lease.ttl).min().unwrap_or_default();
            let interval = ttl.get() / READS * self.unchanged.len().min(10) as u32;
            clock.sleep(interval.min(expiry.saturating_sub(clock.monotonic()))).await;
            let reads = stream::iter(self.unchanged.clone()).map(|lease| Box::pin(lease.read_again(leases)));
            let unchanged: Vec<_> = reads.buffered(MAX_CONCURRENT_READS).try_collect().await?;
            self.unchanged = unchanged.into_iter().flatten().collect();
        }
        let expired = self.unchanged.extract_if(.., |lease| lease.expires_at.is_none());
        Ok(expired.map(|lease| lease.name).collect())
    }
}

impl Suspect {
    /// Returns `None` if the lease needs no observation.
    async fn find(leases: &Leases, name: String, suspects: Suspects) -> Result<Option<Self>> {
        let environment = leases.store().environment();
        let now_ms = || unix_millis(environment.clock.wall());
        // The request has just read most holders. One that has written recently is alive.
        let is_recent = |last: ObservedRecord| !is_suspect(&last.record, None, suspects, now_ms());
        if leases.last_observed(&name).is_some_and(is_recent) {
            return Ok(None);
        }
        let Some((record, age)) = retry_transient(environment, || leases.record_internal(&name)).await?
        else {
            return Ok(None);
        };
        if !is_suspect(&record, age, suspects, now_ms())
            || leases.process_status(record.process.as_deref()).await == ProcessStatus::Running
        {
            return Ok(None);
        }
        let lease = retry_transient(environment, || leases.monitor_internal(&name)).await?;
        let (ttl, expires_at) = (record.ttl, lease.expires_at);
        Ok(lease.version.map(|version| Self { name, ttl, version, expires_at }))
    }

    /// Returns `None` if the record has changed.
    async fn read_again(self, leases: &Leases) -> Result<Option<Self>> {
        let environment = leases.store().environment();
        let lease = retry_transient(environment, || leases.monitor_internal(&self.name)).await?;
        let is_unchanged = lease.version.as_ref() == Some(&self.version);
        Ok(is_unchanged.then_some(Self { expires_at: lease.expires_at, ..self }))
    }
}

/// Returns whether the holder may be dead, although a request has not replaced it.
fn is_suspect(record: &Record, by_store: Option<Duration>, suspects: Suspects, now_ms: u64) -> bool {
    let by_machines = record.written_ms.map(|time| Duration::from_millis(now_ms.saturating_sub(time)));
    match by_store {
        // A time in the future would otherwise protect a dead holder whose clock was fast.
        None => {
            let is_overdue = |time: u64| Duration::from_millis(now_ms.abs_diff(time)) > record.ttl.get();
            record.ttl.get() <= suspects.max_ttl || record.written_ms.is_none_or(is_overdue)
        }
        // The two ages disagree, or a request would have used them.
        Some(age) => age.max(by_machines.unwrap_or_default()) > record.ttl.takeover_delay() + AGE_MARGIN,
    }
}
