//! An open mirror: its store, and the work that keeps the replicas complete.

use std::{sync::Arc, time::Duration};

use futures_util::{
    future::join_all,
    stream::{self, StreamExt},
};
use leasehold_core::{
    BoxFuture, BoxStream, Error, Key, Prefix, Result, Store, Version,
    safety::{Gate, Refusal},
};
use parking_lot::Mutex;

use super::{
    replica::Replica,
    sync::{
        MirrorStats,
        options::MirrorOptions,
        status::CopyStatus,
        verify::{CheckMode, MirrorCheck},
    },
    trash::KeptCopy,
};
use crate::{
    anywhere::{GeoConflict, Replication},
    scan::Progress,
};

/// An open [`Mirror`](super::Mirror) or [`Geo`](crate::Geo) store. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct MirrorStore {
    store: Store,
    pub(crate) replicas: Arc<[Arc<Replica>]>,
    /// The keys that every region writes, if there is a pattern for them.
    anywhere: Option<Arc<Replication>>,
    /// The counters of the last sync that was started.
    counters: Progress<Mutex<MirrorStats>>,
    /// The result so far of the last comparison that was started.
    check: Progress<Mutex<MirrorCheck>>,
}

impl MirrorStore {
    pub(crate) fn new(store: Store, replicas: Vec<Arc<Replica>>, anywhere: Option<Arc<Replication>>) -> Self {
        Self {
            store,
            replicas: replicas.into(),
            anywhere,
            counters: Progress::default(),
            check: Progress::default(),
        }
    }

    /// Returns the store with which applications read and write.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Compares all keys of the primary with all replicas, and copies those that differ.
    ///
    /// This finds the keys that were written by processes that ended before they copied them. Any
    /// number of processes can do this at the same time.
    ///
    /// The values that a sync deletes or overwrites stay in the [trash](MirrorStore::kept) for 7
    /// days. The records of [multi-primary](crate::Geo::write_anywhere) keys are read in all
    /// regions, and merged. If the mirror is a cold store or a block store, a value that the
    /// primary lacks returns to it.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a replica belongs to another
    ///   primary, or if the primary has gone back in time.
    /// - The error of a store whose keys cannot be listed.
    ///
    /// The syncs over the other replicas continue. Keys that cannot be copied are counted in the
    /// result, and [`status`](MirrorStore::status) reports them.
    ///
    /// # Cancel safety
    /// If the future is dropped, the next sync copies the remaining keys.
    ///
    /// # Cost
    /// A list of both stores, and one read and one write of an index for each 4,096 keys. Keys that
    /// have changed since the last sync, or were written shortly before it, cost up to three
    /// requests each if they need no copying. Memory does not grow with the number of keys.
    #[doc(alias("sync", "anti-entropy"))]
    pub async fn run(&self) -> Result<MirrorStats> {
        self.run_with(MirrorOptions::default()).await
    }

    /// Works like [`run`](MirrorStore::run) with other settings.
    ///
    /// # Errors
    /// Those of [`run`](MirrorStore::run).
    pub fn run_with(&self, options: MirrorOptions) -> BoxFuture<'_, Result<MirrorStats>> {
        Box::pin(async move {
            let counters = self.counters.start();
            if options.accepts_older_primary {
                // Concurrent syncs would undo each other's adoption. They report its errors.
                for replica in self.replicas.iter() {
                    _ = Box::pin(replica.link.adopt_backup(options.gate.dry_run)).await;
                }
            }
            let merged = match &self.anywhere {
                Some(anywhere) => {
                    Box::pin(anywhere.regions().run_sync(options.gate.dry_run, &counters)).await
                }
                None => Ok(()),
            };
            let unmerged = counters.lock().failed + u64::from(merged.is_err());
            let syncs = self
                .replicas
                .iter()
                .map(|replica| replica.clone().run_sync(options, unmerged, self.replicas.len(), &counters));
            join_all(syncs).await.into_iter().chain([merged]).collect::<Result<()>>()?;
            Ok(*counters.lock())
        })
    }

    /// Works like [`run`](MirrorStore::run), but only merges the multi-primary keys.
    ///
    /// # Errors
    /// The error of a region whose keys cannot be listed.
    pub async fn merge_regions(&self) -> Result<MirrorStats> {
        let counters = Mutex::default();
        if let Some(anywhere) = &self.anywhere {
            Box::pin(anywhere.regions().run_sync(false, &counters)).await?;
        }
        Ok(counters.into_inner())
    }

    /// Returns the progress of the last sync that was started, or its result.
    pub fn progress(&self) -> MirrorStats {
        *self.counters.last().lock()
    }

    /// Calls [`run`](MirrorStore::run) again and again, with a pause of `interval`. Never returns.
    ///
    /// Spawn it as a task, and abort the task to stop. After an error, the next sync tries again.
    pub async fn run_every(&self, interval: Duration) {
        loop {
            if let Err(error) = self.run().await {
                tracing::warn!(%error, "a sync of a mirror has failed");
            }
            self.store.environment().clock.sleep(interval).await;
        }
    }

    /// Returns how far each replica is behind the primary.
    ///
    /// # Cost
    /// About ten reads for each replica. The call waits at most 2 s for the primary.
    pub async fn status(&self) -> Vec<CopyStatus> {
        join_all(self.replicas.iter().map(|replica| replica.status())).await
    }

    /// Returns `true` if this process has copied to a replica in the last 5 s, or can still be
    /// sending.
    ///
    /// A [flush](Store::flush) continues to wait for the replicas then.
    pub fn is_copying(&self) -> bool {
        let now = self.store.environment().clock.monotonic();
        self.replicas.iter().any(|replica| replica.due.activity.is_recent(now))
            || self.anywhere.as_ref().is_some_and(|anywhere| anywhere.is_copying(now))
    }

    /// Returns versions that change with each write of `key`. A store that fails has none.
    ///
    /// This is the version in the primary. A missing key can be written and deleted without a trace
    /// there, so it has those of its values or tombstones in the replicas.
    pub async fn versions(&self, key: &Key) -> Vec<Version> {
        if let Ok(Some(stored)) = self.store.head(key).await {
            return vec![stored.version];
        }
        let heads = join_all(self.replicas.iter().map(|replica| replica.store.head(key))).await;
        heads.into_iter().flatten().flatten().map(|stored| stored.version).collect()
    }

    /// Checks that the primary has not gone back in time. Writes nothing.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a replica has seen a
    /// later sync than the primary, or another primary, or if a sync has found an older value.
    pub async fn check_age(&self) -> Result<()> {
        let checks = self.replicas.iter().map(|replica| async {
            replica.link.check_age().await?;
            replica.link.check_was_not_older().await
        });
        // A replica that fails must not hide the evidence in another one.
        let errors = join_all(checks).await.into_iter().filter_map(Result::err);
        errors
            .min_by_key(|error| (Refusal::of(error) != Some(Refusal::OldCopy), Refusal::of(error).is_none()))
            .map_or(Ok(()), Err)
    }

    /// Makes a clone of the primary the original, as after a move to another disk.
    ///
    /// The replicas refuse the previous primary afterwards. With `accepts_older`, the primary can
    /// be old.
    ///
    /// # Errors
    /// The errors of [`check_age`](Self::check_age), and those of all stores.
    pub async fn adopt(&self, accepts_older: bool) -> Result<()> {
        for Replica { link, .. } in self.replicas.iter().map(|replica| &**replica) {
            match link.check_age().await {
                Err(error) if accepts_older && Refusal::of(&error) == Some(Refusal::OldCopy) => {}
                checked => checked?,
            }
            link.adopt_clones(false).await?;
            link.replace_primary().await?;
        }
        Ok(())
    }

    /// Returns the name of each contested replica, and the size of its trash in bytes.
    ///
    /// Skips a replica that fails. A sync and [`status`](Self::status) report it.
    #[doc(hidden)]
    pub async fn contested_replicas(&self) -> Vec<(String, u64)> {
        let mut contested = Vec::new();
        for replica in self.replicas.iter() {
            if let Some(gate) = replica.link.check_gate().await.ok().filter(Gate::is_contested) {
                contested.push((replica.to_string(), gate.trash().bytes().await.unwrap_or_default()));
            }
        }
        contested
    }

    /// Lists the values that are in the trash, replica by replica and the oldest first.
    ///
    /// The trash of a replica keeps each value that is deleted or overwritten without proof that a
    /// caller has replaced it. An old clone of the primary cannot always be recognised, so the
    /// value may be the newest one. The first sync after the grace period deletes it.
    ///
    /// # Cost
    /// A list of the trash, and two reads for each value.
    #[doc(alias = "trash")]
    pub fn kept(&self) -> BoxStream<'static, Result<KeptCopy>> {
        stream::iter(self.replicas.to_vec()).flat_map(Replica::trash).boxed()
    }

    /// Makes a value from the trash the current one. The value that it replaces goes to the trash
    /// in turn, as a [conflict](MirrorStore::conflicts) if every region writes the key by now.
    ///
    /// Returns `false` and writes nothing if the key has the record of a lock or of a cluster. An
    /// older state of it would issue the same fencing tokens or ids again.
    ///
    /// # Errors
    /// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if the key is written during the call.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the value is not in the trash
    ///   any more, or if the replica does not follow this primary.
    pub async fn recover(&self, value: &KeptCopy) -> Result<bool> {
        if let Some(anywhere) = self.replication_of(&value.key) {
            let (body, attributes) = value.read().await?;
            return Box::pin(anywhere.recover(&value.key, body, &attributes)).await.map(|()| true);
        }
        if !value.source.recover(value).await? {
            return Ok(false);
        }
        for replica in self.replicas.iter().filter(|replica| replica.scope.contains(&value.key)) {
            // The value is in the primary and in one replica. The next sync brings it to a replica
            // that is away.
            if let Err(error) = replica.copy_key(&value.key, None).await {
                tracing::warn!(%error, "a key was not copied");
            }
        }
        Ok(true)
    }

    /// Returns `true` if the store has [multi-primary](crate::Geo::write_anywhere) patterns.
    pub fn writes_anywhere(&self) -> bool {
        self.anywhere.is_some()
    }

    /// Lists the [multi-primary](crate::Geo::write_anywhere) keys with `prefix` that have different
    /// concurrent values.
    ///
    /// It uses only the region of this process, which knows all conflicts after a
    /// [sync](MirrorStore::run). A record that cannot be read is an error, and the list continues.
    ///
    /// # Cost
    /// A list of the region, and one read for each multi-primary key.
    #[doc(alias = "siblings")]
    pub fn conflicts(&self, prefix: &str) -> BoxStream<'static, Result<GeoConflict>> {
        match (&self.anywhere, Prefix::new(prefix)) {
            (_, Err(error)) => stream::iter([Err(error)]).boxed(),
            (Some(anywhere), Ok(prefix)) => anywhere.conflicts(prefix),
            (None, Ok(_)) => stream::empty().boxed(),
        }
    }

    /// Ends the [conflict](MirrorStore::conflicts) of `key`: keeps the value with this
    /// [`id`](crate::GeoValue::id), and removes the others.
    ///
    /// Writes that the region of this process has not received yet are not affected.
    ///
    /// # Errors
    /// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if the key has changed since it was
    ///   listed. Nothing is removed then.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the key has a primary.
    pub async fn resolve(&self, key: &Key, id: &str) -> Result<()> {
        match self.replication_of(key) {
            Some(anywhere) => anywhere.resolve(key, id).await,
            None => {
                let message = "the key has a single primary, so it has no conflicts; check the key";
                Err(Error::invalid_input(message).with_context("resolve", key))
            }
        }
    }

    /// Compares the versions of all keys in the primary and in the replicas. Changes nothing.
    ///
    /// # Errors
    /// The error of the first store that cannot be read.
    ///
    /// # Cost
    /// A list of both stores, and one request to each for each key that has changed since the last
    /// sync.
    pub async fn verify(&self) -> Result<MirrorCheck> {
        self.check(CheckMode::Versions).await
    }

    /// Works like [`verify`](MirrorStore::verify), but also reads and compares the contents.
    ///
    /// # Errors
    /// The error of the first store that cannot be read.
    ///
    /// # Cost
    /// Reads all values in all stores.
    pub async fn verify_contents(&self) -> Result<MirrorCheck> {
        self.check(CheckMode::Contents).await
    }

    /// Compares all contents, and repairs those that differ.
    ///
    /// Values in the replicas are replaced by the value in the primary. If the value in the primary
    /// is [damaged](leasehold_core::ErrorKind::Corrupt) and a replica has the same version of it,
    /// that copy replaces it. A value counts as damaged if a layer such as `Verify` rejects it, or
    /// if at least two replicas have its version, and all of them have the same other content.
    ///
    /// Data of a log or a snapshot returns to a primary that still refers to it, if it is lost
    /// there, or fails its checksums. So do all cold values and blocks.
    ///
    /// Replaced values that are not damaged go to the [trash](MirrorStore::kept).
    ///
    /// # Errors
    /// Those of [`run`](MirrorStore::run), and the error of the first key that cannot be read or
    /// written.
    ///
    /// # Cost
    /// Reads all values in all stores.
    pub async fn heal(&self) -> Result<MirrorCheck> {
        self.heal_with(MirrorOptions::default()).await
    }

    /// Works like [`heal`](MirrorStore::heal) with other settings.
    ///
    /// # Errors
    /// Those of [`heal`](MirrorStore::heal).
    pub async fn heal_with(&self, options: MirrorOptions) -> Result<MirrorCheck> {
        self.check(CheckMode::Heal(options)).await
    }

    /// Returns the progress of the last verification or repair that was started, or its result.
    pub fn check_progress(&self) -> MirrorCheck {
        self.check.last().lock().clone()
    }

    /// Returns `None` if `key` has a primary.
    fn replication_of(&self, key: &Key) -> Option<&Replication> {
        self.anywhere.as_deref().filter(|anywhere| anywhere.regions().contains(key))
    }

    async fn check(&self, mode: CheckMode) -> Result<MirrorCheck> {
        let check = self.check.start();
        if let Some(anywhere) = &self.anywhere {
            let (heals, is_dry_run) = match mode {
                CheckMode::Heal(options) => (true, options.gate.dry_run),
                CheckMode::Versions | CheckMode::Contents => (false, false),
            };
            Box::pin(anywhere.regions().check(heals, is_dry_run, &check)).await?;
        }
        // One after the other: healing one replica can change the primary.
        for replica in self.replicas.iter() {
            replica.clone().check(mode, &self.replicas, &check).await?;
        }
        let mut check = check.lock().clone();
        check.keys.sort();
        Ok(check)
    }
}
