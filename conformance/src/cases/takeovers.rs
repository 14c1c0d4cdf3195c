//! C15: nothing suggests that a lease holder has ended while it is running.

use std::{sync::OnceLock, time::Duration};

use leasehold_core::{Capability, Clock, Metadata, Precondition, ProcessStatus, Result, Store, SystemClock};

use crate::{Case, CaseContext, CaseError, CaseResult, Measure, case::case, context::ensure};

pub(super) const CASES: &[Case] = &[
    case!(C15, age_is_at_most_the_time_since_the_write),
    case!(C15, registered_process_is_running_until_dropped),
];

/// The renewed key, which is named like the record of a session.
const KEY: &str = ".sessions/k";

/// The assumed maximum error of an age, as for a store with a resolution of one second.
const MAX_AGE_ERROR: Duration = Duration::from_secs(3);

/// The pauses before further overwrites, for as long as the time of the value has not changed.
///
/// The first exceeds a resolution of one second. After the others, a time that stays is too old.
const PAUSES: [Duration; 3] = [Duration::from_millis(1100), Duration::from_secs(4), Duration::from_secs(10)];

/// The reads after each write on a store with ages.
const READS: usize = 20;

/// The pause between two writes, and the reads after each, while other cases run.
const WATCH_PAUSE: Duration = Duration::from_millis(250);
const WATCH_READS: usize = 8;

async fn age_is_at_most_the_time_since_the_write(context: CaseContext) -> CaseResult {
    let key = RenewedKey { handles: context.handles(2).await?, start: SystemClock.monotonic(), context };
    if let Some(end) = &key.context.options().age_watch_end {
        return key.watch(end).await;
    }
    let first = key.renew(None, 4).await??;
    let (mut last, reads) = (first.clone(), if first.age.is_some() { READS } else { 4 });
    for _ in key.context.repeat(50) {
        last = key.renew(Some(&last), reads).await??;
    }
    // Some servers keep the time of the first write, so that a renewed lease looks abandoned.
    for pause in PAUSES {
        if last.age.is_none() || last.modified != first.modified {
            break;
        }
        SystemClock.sleep(pause).await;
        last = key.renew(Some(&last), reads).await??;
        if last.modified.is_none() && last.age.is_some_and(|age| age + PAUSES[0] < pause) {
            break;
        }
    }
    Ok(())
}

/// A key that is overwritten as the record of a lease is.
struct RenewedKey {
    context: CaseContext,
    handles: Vec<Store>,
    /// The monotonic time before the first write.
    start: Duration,
}

impl RenewedKey {
    /// Renews the key until the monotonic time `end`. Errors of the store only skip a renewal.
    async fn watch(&self, end: &OnceLock<Duration>) -> CaseResult {
        let (mut last, mut has_ages) = (None, false);
        while !self.context.journal().is_closed()
            && end.get().is_none_or(|end| SystemClock.monotonic() < *end)
        {
            last = self.renew(last.as_ref(), WATCH_READS).await.ok().transpose()?;
            has_ages |= last.as_ref().is_some_and(|last| last.age.is_some());
            if last.is_some() && !has_ages {
                break;
            }
            SystemClock.sleep(WATCH_PAUSE).await;
        }
        Ok(())
    }

    /// Writes a new value over `previous`, and checks its age in `reads` reads through all handles.
    ///
    /// Returns the last metadata or the finding, unless the store has returned an error.
    async fn renew(&self, previous: Option<&Metadata>, reads: usize) -> Result<CaseResult<Metadata>> {
        let (context, journal) = (&self.context, self.context.journal());
        let precondition = match previous.filter(|_| context.claims(Capability::ConditionalPut)) {
            Some(previous) => Precondition::Matches(previous.version.clone()),
            None => Precondition::None,
        };
        let before = SystemClock.monotonic();
        let put = self.handles[0].put(KEY, context.random().u64(..).to_string());
        let version = put.precondition(precondition).await?;
        let mut last = None;
        // The last read is a head through the handle that has written.
        for read in (0..reads).rev() {
            let reader = &self.handles[read / 2 % self.handles.len()];
            last = match (read % 4, previous.filter(|_| context.claims(Capability::Linearizable))) {
                (0 | 2, _) => reader.head(KEY).await?,
                // A process that waits for a lease reads it like this.
                (1, Some(previous)) => {
                    let changed = reader.get(KEY).if_none_match(previous.version.clone()).await?.found();
                    changed.map(|object| object.metadata)
                }
                _ => reader.get(KEY).await?.map(|object| object.metadata),
            };
            if last.is_none() && context.claims(Capability::Linearizable) {
                break;
            }
            let is_current =
                |read: &&Metadata| read.version == version || context.claims(Capability::Linearizable);
            let Some(age) = last.as_ref().filter(is_current).and_then(|read| read.age) else { continue };
            let elapsed = SystemClock.monotonic().saturating_sub(before);
            if age > elapsed + MAX_AGE_ERROR {
                let finding = format!("a value was written {elapsed:.1?} ago, but its age is {age:?}");
                return Ok(Err(journal.prove(finding, None, Vec::new())));
            }
            journal.count(Measure::CheckedAges, 1);
            journal.count(Measure::RenewalSeconds, before.saturating_sub(self.start).as_secs() as usize);
        }
        Ok(last.ok_or_else(|| CaseError::failed("a read after a put does not find the new value")))
    }
}

async fn registered_process_is_running_until_dropped(context: CaseContext) -> CaseResult {
    let other = context.open_handle().await?;
    let (Some(registry), Some(reader)) =
        (context.store().adapter().process_registry(), other.adapter().process_registry())
    else {
        return Err(CaseError::Skipped("the store has no registry of processes".into()));
    };
    let noted = |error| context.journal().note(error);
    let (first, second) =
        (registry.register().await.map_err(noted)?, registry.register().await.map_err(noted)?);
    let status = reader.status(first.id()).await;
    ensure!(status == ProcessStatus::Running, "the state of a running process is {status:?}");

    let id = first.id().to_owned();
    drop(first);
    let status = reader.status(&id).await;
    ensure!(status == ProcessStatus::Ended, "the state of an ended registration is {status:?}");
    let status = reader.status(second.id()).await;
    ensure!(status == ProcessStatus::Running, "the end of one registration changed another to {status:?}");

    let id = second.id().to_owned();
    second.remove();
    for id in [id.as_str(), "", "..", "unknown"] {
        let status = reader.status(id).await;
        ensure!(status == ProcessStatus::Unknown, "the state of the unknown process {id:?} is {status:?}");
    }
    Ok(())
}
