//! Keeps the data of a shard on the host that owns it, and a second copy on another one.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::stream::{self, Stream, StreamExt, TryStreamExt};
use leasehold_coordination::Token;
use leasehold_core::{Backoff, Environment, Error, ErrorKind, Key, ListOptions, Result};

use crate::{
    adapter::{Placement, ShardAdapter},
    data::{MAX_CONCURRENT_KEYS, OwnedData},
    hosts::Hosts,
    inventory::add_receiver,
    record::{CopyProgress, DataRecord},
    unused::delete_location,
};

/// The number of scans of changed keys before the last one, which stops writes.
const MAX_PASSES: u32 = 5;

/// The last scan should be shorter than this.
const MAX_PAUSE: Duration = Duration::from_millis(100);

/// The time between two updates of the published progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

/// The time between two checks whether a former location is still read.
const RELEASE_INTERVAL: Duration = Duration::from_millis(100);

/// The background work for one shard that this host owns.
pub(crate) struct Mover {
    pub(crate) adapter: Arc<ShardAdapter>,
    pub(crate) hosts: Arc<Hosts>,
    pub(crate) token: Token,
}

/// The purpose of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Home,
    SecondCopy,
}

impl Mover {
    /// Copies the data until `ended` is ready, which reports the end of the ownership. Then deletes
    /// the data at former locations.
    pub(crate) async fn run(self, ended: impl Future) {
        let mut former = Vec::new();
        tokio::select! {
            biased;
            _ = ended => {}
            () = self.copy_when_needed(&mut former) => {}
        }
        self.delete(former).await;
    }

    async fn copy_when_needed(&self, former: &mut Vec<Arc<OwnedData>>) {
        let backoff = Backoff { max_backoff: Duration::from_secs(10), ..Backoff::default() };
        let mut copy_hosts = self.hosts.copy_hosts.subscribe();
        let mut failures = 0;
        while let Ok(placement) = self.adapter.placement() {
            former.extend(self.adapter.take_lost_copies());
            let hosts = copy_hosts.borrow_and_update().clone();
            if let (Some([]), Some(copy)) = (hosts.as_deref(), &placement.copy) {
                let reason = Error::new(ErrorKind::Unexpected, "no host should have one");
                match self.adapter.remove_copy(copy, &reason).await {
                    Ok(()) => {}
                    Err(error) if error.kind() == ErrorKind::Fenced => return,
                    Err(_) => {
                        backoff.wait(failures, self.environment()).await;
                        failures += 1;
                    }
                }
                continue;
            }
            let Some((role, host)) = self.needed_copy(&placement, hosts.as_deref(), failures) else {
                drop(placement);
                self.delete(std::mem::take(former)).await;
                tokio::select! {
                    () = self.adapter.copy_lost.notified() => {}
                    _ = copy_hosts.changed() => {}
                }
                continue;
            };
            let shard = self.adapter.record.shard;
            match self.copy(&placement, role, &host).await {
                Ok(()) => {
                    failures = 0;
                    if role == Role::Home {
                        former.push(placement.home);
                    }
                }
                Err(error) if error.kind() == ErrorKind::Fenced => return,
                Err(error) if role == Role::Home && placement.home.confirm().await.is_err() => {
                    let host = &placement.home.location.host;
                    tracing::warn!(%shard, host, %error, "the host with the data of the shard has failed");
                    // The next call of `open` finds the second copy, or
                    // reports that there is none.
                    return self.adapter.close();
                }
                Err(error) => {
                    tracing::warn!(%shard, host, ?role, %error, "the data of the shard was not copied; trying again");
                    backoff.wait(failures, self.environment()).await;
                    failures += 1;
                }
            }
        }
    }

    /// Returns the copy that is missing, and the host that should have it.
    fn needed_copy(
        &self,
        placement: &Placement,
        hosts: Option<&[String]>,
        failures: u32,
    ) -> Option<(Role, String)> {
        let name = &self.hosts.name;
        if placement.home.location.host != *name {
            return Some((Role::Home, name.clone()));
        }
        let hosts = hosts?;
        // A copy on a host that should have none is kept until there is another one.
        let copy_host = placement.copy.as_ref().map(|copy| &copy.location.host);
        if copy_host.is_some_and(|host| hosts.contains(host)) {
            return None;
        }
        let others: Vec<_> = hosts.iter().filter(|host| *host != name).collect();
        // Different shards use different hosts. After a failure, the next host is tried.
        let index = (self.adapter.record.shard.get().wrapping_add(failures)) as usize;
        let host = others.get(index.checked_rem(others.len())?)?;
        Some((Role::SecondCopy, (*host).clone()))
    }

    /// Copies the data to a new location on `host`, and then uses it.
    async fn copy(&self, placement: &Placement, role: Role, host: &str) -> Result<()> {
        let _permit = self.hosts.copies.acquire().await.map_err(|error| {
            Error::new(ErrorKind::Unexpected, "the limit of copies was closed").with_source(error)
        })?;
        // Each attempt has its own location, because writes of an earlier one may be late.
        let target = Arc::new(self.hosts.create(host, self.adapter.record.shard, self.token).await?);
        let copied = self.copy_to(placement, role, &target).await;
        self.adapter.forget_changed();
        if copied.as_ref().is_err_and(|error| error.kind() != ErrorKind::Fenced) {
            self.delete(vec![target]).await;
        }
        copied
    }

    async fn copy_to(&self, placement: &Placement, role: Role, target: &Arc<OwnedData>) -> Result<()> {
        let source = &*placement.home;
        // Keys that are written from now on are copied again.
        self.adapter.take_changed();
        let copied_bytes = AtomicU64::new(0);
        let copy = Copy { source, target, copied_bytes: &copied_bytes };
        let sizes = source.values.list(ListOptions::default());
        let total_bytes = sizes.try_fold(0, async |sum, entry| Ok(sum + entry.metadata.size)).await?;
        tokio::select! {
            copied = self.copy_until_pause_is_short(copy) => copied?,
            never = self.publish_progress(&target.location.host, &copied_bytes, total_bytes) => match never {},
        }
        let number = self.adapter.record.read().await?.map_or(0, |record| record.last_number) + 1;
        target.set_number(number).await?;
        add_receiver(&source.host, self.adapter.record.shard, &target.location.host, number).await?;
        let clock = &self.environment().clock;
        let stopped = clock.monotonic();
        let mut writes = self.adapter.stop_writes().await;
        copy.keys(self.adapter.take_changed()).await?;
        target.values.flush().await?;
        // If the host has lost its disk, the lists were empty, and the copy lacks values.
        source.confirm_exists().await?;
        writes.start_change();
        if let Err(error) = self.write_location(role, target, number).await {
            if error.kind() != ErrorKind::Fenced {
                writes.cancel_change();
            }
            return Err(error);
        }
        // The record names the location, so it must not be deleted. `open` retries this write.
        if role == Role::Home
            && let Err(error) = target.mark_as_home(number).await
        {
            return Err(Error::new(ErrorKind::Fenced, "the shard must be opened again").with_source(error));
        }
        writes.finish(|placement| match role {
            Role::Home => placement.home = target.clone(),
            Role::SecondCopy => self.adapter.add_lost_copy(placement.copy.replace(target.clone())),
        });
        let (shard, host) = (self.adapter.record.shard, &target.location.host);
        let pause = clock.monotonic().saturating_sub(stopped);
        tracing::info!(%shard, host, ?role, ?pause, "the data of the shard was copied");
        Ok(())
    }

    /// Copies all values, and then the changed ones, until few are left.
    async fn copy_until_pause_is_short(&self, copy: Copy<'_>) -> Result<()> {
        let entries = copy.source.values.list(ListOptions::default());
        copy.all(entries.map_ok(|entry| entry.key)).await?;
        let clock = &self.environment().clock;
        for _ in 0..MAX_PASSES {
            let start = clock.monotonic();
            copy.keys(self.adapter.take_changed()).await?;
            if clock.monotonic().saturating_sub(start) < MAX_PAUSE {
                break;
            }
        }
        Ok(())
    }

    /// Names the new location in the record of the shard.
    ///
    /// # Errors
    /// - `Fenced` if this node lost the shard. The record may have changed.
    /// - Any other error if the record has not changed.
    async fn write_location(&self, role: Role, target: &OwnedData, number: u64) -> Result<()> {
        let change = |record: &mut DataRecord| {
            match role {
                Role::Home => record.location = target.location.clone(),
                Role::SecondCopy => record.copy = Some(target.location.clone()),
            }
            record.last_number = number;
            record.copying = None;
        };
        let mut unknown_attempts = 0;
        loop {
            match self.adapter.record.update(change).await {
                Err(error) if error.kind() == ErrorKind::Fenced => return Err(error),
                // If it was written already, writing it again changes nothing.
                Err(error) if unknown_attempts > 0 || error.is_indeterminate() => unknown_attempts += 1,
                result => return result,
            }
            Backoff::default().wait(unknown_attempts, self.environment()).await;
        }
    }

    async fn publish_progress(&self, to: &str, copied_bytes: &AtomicU64, total_bytes: u64) -> Infallible {
        loop {
            let copied_bytes = copied_bytes.load(Ordering::Relaxed);
            let progress = CopyProgress { to: to.to_owned(), copied_bytes, total_bytes };
            // It is only displayed, so an error can be ignored.
            let _ = self.adapter.record.update(|record| record.copying = Some(progress.clone())).await;
            self.environment().clock.sleep(PROGRESS_INTERVAL).await;
        }
    }

    /// Deletes the data at locations that the shard does not use any more.
    async fn delete(&self, former: Vec<Arc<OwnedData>>) {
        let shard = self.adapter.record.shard;
        for data in former {
            // Reads and lists that started earlier may still use it.
            while Arc::strong_count(&data) > 1 {
                self.environment().clock.sleep(RELEASE_INTERVAL).await;
            }
            if let Err(error) = delete_location(&self.hosts.cluster, &data.host, shard, &data.location).await
            {
                let host = &data.location.host;
                tracing::warn!(host, %error, "unused data was not deleted; its host deletes it at its next start");
            }
        }
    }

    fn environment(&self) -> &Environment {
        self.hosts.local.environment()
    }
}

/// Copies values from one location to another.
#[derive(Clone, Copy)]
struct Copy<'a> {
    source: &'a OwnedData,
    target: &'a OwnedData,
    copied_bytes: &'a AtomicU64,
}

impl Copy<'_> {
    async fn keys(self, keys: impl IntoIterator<Item = Key>) -> Result<()> {
        self.all(stream::iter(keys).map(Ok)).await
    }

    async fn all(self, keys: impl Stream<Item = Result<Key>>) -> Result<()> {
        keys.try_for_each_concurrent(MAX_CONCURRENT_KEYS, async |key| {
            let bytes = self.source.copy_key(&key, self.target).await?;
            self.copied_bytes.fetch_add(bytes, Ordering::Relaxed);
            Ok(())
        })
        .await
    }
}
