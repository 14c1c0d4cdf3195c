//! Sends the writes of this process to the other regions in the background.

use std::{sync::Arc, time::Duration};

use futures_util::{
    future::{FutureExt, join, join_all},
    stream::{self, StreamExt},
};
use leasehold_core::{Key, Result};
use parking_lot::Mutex;
use tokio::{runtime::Handle, task::JoinSet};

use super::{record::Record, region::Region, regions::Regions, replicas::Replicas};
use crate::{mirror::MirrorStats, scan::MAX_CONCURRENT_KEYS};

/// The time between two attempts of a sync that finds forgotten keys.
const SYNC_PAUSE: Duration = Duration::from_secs(60);

/// The writes of one process, and the tasks that replicate them. The tasks end when it is dropped.
#[derive(Debug)]
pub(crate) struct Replication {
    pub(super) regions: Arc<Regions>,
    tasks: Mutex<JoinSet<()>>,
}

/// A key that is replicated soon when this is dropped, also if the caller drops its write.
struct Written<'a>(&'a Replication, &'a Key);

impl Drop for Written<'_> {
    fn drop(&mut self) {
        self.0.replicate_soon(self.1);
    }
}

impl Replication {
    pub(crate) fn new(regions: Arc<Regions>) -> Arc<Self> {
        Arc::new(Self { regions, tasks: Mutex::default() })
    }

    pub(crate) fn regions(&self) -> &Regions {
        &self.regions
    }

    /// Changes the record in the region of this process, and returns the new one.
    pub(super) async fn write(
        &self,
        key: &Key,
        change: impl Fn(&Record) -> Result<Record>,
    ) -> Result<Record> {
        let local = &self.regions.local;
        let stored = local.read(key).await?;
        let _written = Written(self, key);
        Ok(local.update(key, stored, change).await?.record)
    }

    /// Tries once to replicate the keys that are due. They are stored, so a failure is no error.
    pub(super) async fn flush(&self) {
        let local = &self.regions.local;
        let mut sends = Vec::new();
        for region in self.regions.others() {
            sends.push(
                region
                    .due
                    .activity
                    .flush(&*local.environment.clock, send_untried_keys(local, region).boxed()),
            );
        }
        join_all(sends).await;
    }

    /// Returns `true` if the replication to a region has made progress lately.
    pub(crate) fn is_copying(&self, now: Duration) -> bool {
        self.regions.others().any(|region| region.due.activity.is_recent(now))
    }

    /// Without a runtime, the next sync replicates the key.
    fn replicate_soon(&self, key: &Key) {
        let now = self.regions.local.environment.clock.monotonic();
        self.regions.others().for_each(|region| region.due.insert(key, None, now));
        let mut tasks = self.tasks.lock();
        // The tasks also end with their runtime.
        while tasks.try_join_next().is_some() {}
        if tasks.is_empty()
            && let Ok(runtime) = Handle::try_current()
        {
            for region in self.regions.others() {
                let (regions, region) = (self.regions.clone(), region.clone());
                let task = async move {
                    join(send_due_keys(&regions.local, &region), send_forgotten_keys(&regions, &region))
                        .await;
                };
                tasks.spawn_on(task, &runtime);
            }
        }
    }
}

/// Merges the records of a key in two regions. Returns `false` if that has failed.
async fn exchange(key: Key, local: &Arc<Region>, other: &Arc<Region>) -> bool {
    let mut replicas = Replicas::read(key, vec![local.clone(), other.clone()]).await;
    replicas.merge().await;
    let merged = replicas.check().inspect_err(|error| tracing::debug!(%error, "a key was not merged"));
    merged.inspect(|_| other.due.activity.advance(local.environment.clock.monotonic())).is_ok()
}

async fn send_untried_keys(local: &Arc<Region>, region: &Arc<Region>) {
    let send = |(key, _): (Key, _)| exchange(key, local, region).map(drop);
    stream::iter(region.due.untried()).for_each_concurrent(MAX_CONCURRENT_KEYS, send).await;
}

async fn send_due_keys(local: &Arc<Region>, region: &Arc<Region>) {
    let clock = &*local.environment.clock;
    let claims = stream::repeat(()).then(|()| region.due.next(clock));
    let sends = claims.for_each_concurrent(MAX_CONCURRENT_KEYS, |claim| async move {
        let is_sent = exchange(claim.key.clone(), local, region).await;
        region.due.finish(claim, is_sent, clock.monotonic());
    });
    sends.await;
}

/// Runs a sync after more keys were due than are remembered.
async fn send_forgotten_keys(regions: &Regions, region: &Region) {
    loop {
        region.due.wait_until_sync_is_needed().await;
        let mut last_failed = 0;
        while region.due.has_overflowed() {
            let (overflows, stats) = (region.due.overflows(), Mutex::<MirrorStats>::default());
            match Box::pin(regions.run_sync(false, &stats)).await {
                // Keys that fail in each sync must not start another one.
                Ok(()) if [0, last_failed].contains(&stats.lock().failed) => region.due.cover(overflows),
                Ok(()) => last_failed = stats.lock().failed,
                Err(error) => tracing::warn!(%error, "a sync of the regions has failed"),
            }
            if region.due.has_overflowed() {
                regions.local.environment.clock.sleep(SYNC_PAUSE).await;
            }
        }
    }
}
