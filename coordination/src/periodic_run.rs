//! Runs a job once in a period, on one of several machines.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_core::{Error, ErrorKind, Json, Key, Metadata, Object, Result, Store};
use serde::{Deserialize, Serialize};

use crate::{call::within, lease::PREFIX};

/// The largest lead of a record's time that is not treated as a wrong clock.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(10 * 60);
/// The time after which every store with a clock reports an age above zero.
const AGE_RESOLUTION: Duration = Duration::from_secs(2);
/// The time after which the record of a run is sent again, because its connection may be dropped.
const FIRST_PUT_TIMEOUT: Duration = Duration::from_secs(2);
/// The format of [`LastRun`].
const FORMAT: u32 = 2;
/// The duration in the record of a job that has never succeeded. It exceeds every period, so all
/// releases run the job. It is the largest integer that every JSON parser reads exactly.
const NEVER_SUCCEEDED_MS: u64 = (1 << 53) - 1;
/// The number of reads after which a record that exists, but is not found, is an error.
const MAX_READS: usize = 3;

/// The result of [`PeriodicRun::start`].
#[derive(Debug)]
pub enum RunStart {
    /// The caller must run the job.
    Due(PeriodicRun),
    /// The job has succeeded in this period.
    NotDue {
        /// The name of the node that ran it.
        node: String,
        /// The time since that run ended.
        age: Duration,
    },
}

/// A run that is stored if its command succeeds.
#[derive(Debug)]
pub struct PeriodicRun {
    store: Store,
    key: Key,
    node: String,
    /// The boot time of the start.
    started: Duration,
}

impl PeriodicRun {
    /// Starts a run while the caller holds the lock `name`.
    ///
    /// No run is due if one that succeeded started less than 90 % of `period` ago. So a job that
    /// starts a little earlier than the day before still runs.
    ///
    /// The clock of the store and those of the machines must both show that the time has passed.
    /// Some servers keep the time of the first write of a key, and a machine's clock can be wrong.
    ///
    /// # Errors
    /// The error of the store, or `Corrupt` for a damaged record.
    pub async fn start(store: &Store, name: &str, node: &str, period: Duration) -> Result<RunStart> {
        let (key, clock) = (Key::new(format!("{PREFIX}/.runs/{name}"))?, &store.environment().clock);
        if let Some(value) = read_or_create(store, &key, node).await? {
            let metadata = value.metadata.clone();
            let last: LastRun =
                value.json().await.map_err(|error| error.with_context("get", &key).with_store(store))?;
            let by_hosts = last.age_by_hosts(clock.wall(), period);
            let age = match age_by_store(store, &key, &metadata).await? {
                Some(age) => match by_hosts {
                    // The age is a lower bound. In a Raft cluster, it restarts with each member.
                    Some(by_hosts) => {
                        let until_lock = time_until_lock(store, name, &metadata).await?.unwrap_or_default();
                        Some(age.max(until_lock).min(by_hosts))
                    }
                    None => Some(age),
                },
                None => by_hosts,
            };
            if let Some(age) = age
                && age + Duration::from_millis(last.duration_ms) < period.mul_f64(0.9)
            {
                return Ok(RunStart::NotDue { node: last.node, age });
            }
        }
        let (store, node) = (store.clone(), node.to_owned());
        Ok(RunStart::Due(Self { store, key, node, started: clock.boottime() }))
    }

    /// Stores that the run has succeeded. Call it while the lock is held.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn succeeded(&self) -> Result<()> {
        let clock = &*self.store.environment().clock;
        let duration = clock.boottime().saturating_sub(self.started);
        let ended = clock.wall().duration_since(UNIX_EPOCH).unwrap_or_default();
        let run = LastRun {
            format: FORMAT,
            node: self.node.clone(),
            duration_ms: duration.as_millis().try_into().unwrap_or(u64::MAX),
            ended: ended.as_secs(),
            ended_ms: ended.subsec_millis(),
        };
        // Only the holder of the lock writes this key, so an unknown outcome allows a second put.
        let put = || self.store.put(&self.key, Json(&run)).into_future();
        match within(clock, FIRST_PUT_TIMEOUT, put()).await {
            Some(result) if !result.as_ref().is_err_and(Error::is_transient) => result.map(drop),
            _ => put().await.map(drop),
        }
    }
}

/// The last run that succeeded. It is stored when the run ends.
#[derive(Debug, Serialize, Deserialize)]
struct LastRun {
    format: u32,
    node: String,
    duration_ms: u64,
    /// The end on the clock of the node, in seconds since 1970.
    ended: u64,
    /// The milliseconds after that second. Format 1 lacks them.
    #[serde(default)]
    ended_ms: u32,
}

impl LastRun {
    /// Returns the time since the end by the clocks of the two machines. Returns `None` if the end
    /// is too far in the future for a run of this `period`.
    fn age_by_hosts(&self, now: SystemTime, period: Duration) -> Option<Duration> {
        let now = now.duration_since(UNIX_EPOCH).unwrap_or_default();
        let ended =
            Duration::from_secs(self.ended).saturating_add(Duration::from_millis(self.ended_ms.into()));
        (ended.saturating_sub(now) <= period.max(MAX_CLOCK_DIFFERENCE)).then(|| now.saturating_sub(ended))
    }
}

/// Reads the record `key`. Returns `None` only if a conditional create shows that it was missing.
///
/// A server that wrongly reports a missing key would otherwise cause a second run.
async fn read_or_create(store: &Store, key: &Key, node: &str) -> Result<Option<Object>> {
    let never = LastRun {
        format: FORMAT,
        node: node.to_owned(),
        duration_ms: NEVER_SUCCEEDED_MS,
        ended: 0,
        ended_ms: 0,
    };
    for _ in 0..MAX_READS {
        if let Some(record) = store.get(key).await? {
            return Ok(Some(record));
        }
        match store.put(key, Json(&never)).if_absent().await {
            Ok(_) => return Ok(None),
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error),
        }
    }
    let message = format!(
        "the job was not run, because {key} exists, but reads do not find it; test the store with: \
         leasehold conformance"
    );
    Err(Error::new(ErrorKind::Unexpected, message))
}

/// Returns the age of a record by the clock of the store, or `None` if that is not known.
///
/// If the clock of a directory was ahead once, the times of later records are ahead as well: they
/// never go back. Their age then stays zero, unlike that of a record that was just written.
async fn age_by_store(store: &Store, key: &Key, record: &Metadata) -> Result<Option<Duration>> {
    let clock = &store.environment().clock;
    let is_ahead = record.modified.is_some_and(|modified| modified > clock.wall() + MAX_CLOCK_DIFFERENCE);
    if !is_ahead || record.age != Some(Duration::ZERO) {
        return Ok(record.age);
    }
    clock.sleep(AGE_RESOLUTION).await;
    Ok(store.head(key).await?.and_then(|record| record.age).filter(|age| !age.is_zero()))
}

/// Returns the time from the write of `record` to that of the held lock `name`, by the store's time
/// of day. Returns `None` if the store has none, or if it went back.
async fn time_until_lock(store: &Store, name: &str, record: &Metadata) -> Result<Option<Duration>> {
    let locked = store.head(format!("{PREFIX}/{name}")).await?.and_then(|lock| lock.modified);
    Ok(locked.zip(record.modified).and_then(|(locked, written)| locked.duration_since(written).ok()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn age_by_hosts_tolerates_a_clock_that_is_behind() {
        let run = LastRun { format: FORMAT, node: "a".into(), duration_ms: 0, ended: 10_000, ended_ms: 250 };
        let age = |now| run.age_by_hosts(UNIX_EPOCH + Duration::from_secs(now), Duration::from_secs(3_600));
        assert_eq!(age(10_005), Some(Duration::from_millis(4_750)));
        assert_eq!(age(9_000), Some(Duration::ZERO));
        assert_eq!(age(1_000), None);
    }

    #[test]
    fn last_run_format_matches_the_sample() {
        let run = LastRun { format: FORMAT, node: "a".into(), duration_ms: 5, ended: 7, ended_ms: 9 };
        let sample = r#"{"format":2,"node":"a","duration_ms":5,"ended":7,"ended_ms":9}"#;
        assert_eq!(serde_json::to_string(&run).unwrap(), sample);
        let old: LastRun =
            serde_json::from_str(r#"{"format":1,"node":"a","duration_ms":5,"ended":7}"#).unwrap();
        assert_eq!((old.ended, old.ended_ms), (7, 0));
    }
}
