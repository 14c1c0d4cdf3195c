//! [`GeoPatternChange`]: changes the multi-primary patterns of regions that exist already.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::stream::TryStreamExt;
use leasehold_core::{Error, Key, ListOptions, Result, safety::Phase};

use super::{
    Geo,
    pattern_guard::PATTERNS_TTL,
    stored_patterns::{COMMAND, split_settings},
};
use crate::{
    MirrorOptions,
    agreement::{MemberChange, find},
    anywhere::{Regions, Replicas},
    mirror::MirrorStore,
};

/// The time that a change allows for calls that have passed their check of the patterns.
const CALL_TIME: Duration = Duration::from_secs(3);

/// A change of the multi-primary patterns that was checked and has written nothing yet.
///
/// [`Geo::plan_patterns`] returns it.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the patterns are changed by `run`"]
pub struct GeoPatternChange {
    /// The number of values that have a primary so far, and that every region writes afterwards.
    pub added: u64,
    /// The number of keys that receive a primary. It includes deleted ones.
    pub removed: u64,
    geo: Geo,
    /// The store with the stored patterns. It also works after an interrupted change.
    previous: MirrorStore,
    /// Whether the regions have the patterns of `geo` already.
    is_done: bool,
    /// The regions with the stored patterns, and with those of `geo`.
    before: Arc<Regions>,
    after: Arc<Regions>,
}

impl Geo {
    /// Checks that these [multi-primary](Geo::write_anywhere) patterns can replace the stored ones,
    /// and counts the keys. Writes nothing.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if any other setting or a store
    ///   differs, if a key that receives a primary has a conflict, or if a value is too large.
    /// - The error of a region that cannot be read.
    ///
    /// # Cost
    /// Two lists of each region, and one read in each for each key that receives a primary.
    pub async fn plan_patterns(&self) -> Result<GeoPatternChange> {
        let (members, settings, _) = self.layout()?;
        // After an interrupted change, the regions can have different patterns.
        let mut before = Self { anywhere: Default::default(), ..self.clone() };
        let mut is_done = true;
        for member in &members {
            let record = find(member.store).await?.1.filter(|record| {
                record.phase == Phase::Active
                    && record.role == member.role
                    && record.changing.as_ref().is_none_or(|command| command == COMMAND)
                    && split_settings(record.settings()).0 == split_settings(&settings).0
            });
            let Some(record) = record else {
                let message = format!(
                    "the store is not {} with these primaries of keys, or another change was interrupted; check all \
                     URLs and mounts, and change only write-anywhere in the stack file",
                    member.role
                );
                return Err(Error::invalid_input(message).with_store(member.store));
            };
            is_done &= record.changing.is_none() && record.settings() == settings;
            for pattern in split_settings(record.settings()).1 {
                before = before.write_anywhere(&pattern)?;
            }
        }
        // Each region is checked as the anchor, so that one that was replaced earlier is refused.
        let mut reserved = Default::default();
        for member in &members {
            reserved = MemberChange::check(member.store, &members).await?;
        }
        let regions = |geo: &Self| -> Result<_> {
            let stores = geo.regions.iter().map(|(name, store)| (name, store));
            Ok(Regions::new(stores, geo.index(&geo.region)?, Arc::new(geo.layout()?.2), &reserved))
        };
        let stores: Vec<_> = self.regions.iter().map(|(_, store)| store.clone()).collect();
        let previous = before.combine(&stores, reserved.clone())?;
        let (before, after) = (regions(&before)?, regions(self)?);
        let mut change =
            GeoPatternChange { added: 0, removed: 0, geo: self.clone(), previous, is_done, before, after };
        change.added = change.count_added().await?;
        change.removed = change.check_removed(false).await?;
        Ok(change)
    }
}

impl GeoPatternChange {
    /// Gives the keys of removed patterns their primary, stores the patterns, and opens the store.
    ///
    /// The calls of processes that still run with the previous patterns fail from then on. The
    /// change waits 5 s for that. [Run a sync](MirrorStore::run) before you start processes again.
    /// Until then, only its former primary has the value of a key of an added pattern.
    ///
    /// # Errors
    /// Those of [`Geo::plan_patterns`], and of the sync with which the change starts.
    ///
    /// # Cancel safety
    /// The store cannot be opened until a change was planned and run again, with any patterns.
    pub async fn run(self) -> Result<MirrorStore> {
        if self.is_done {
            return self.geo.open().await;
        }
        // Records replace the replicated values of added keys. So the primary must have all that
        // the replicas have, and the deletion guards of this sync refuse a primary that is an old
        // clone. Single keys may fail.
        Box::pin(self.previous.run_with(MirrorOptions::default().keep_trash())).await?;
        // Conflicts must be found while the store can still be opened to resolve them.
        self.check_removed(true).await?;
        let (members, settings, primaries) = self.geo.layout()?;
        let change = MemberChange::begin(members[0].store, &members, &settings, COMMAND).await?;
        change.mark(&members, COMMAND).await?;
        members[0].store.environment().clock.sleep(PATTERNS_TTL + CALL_TIME).await;
        // Processes could write until they saw the marks.
        self.check_removed(true).await?;
        let move_primary = |replicas: Replicas| {
            let primary = primaries.get(&replicas.key).copied().unwrap_or(0);
            replicas.move_primary(&self.geo.regions[primary].0)
        };
        self.before.visit(&|key| !self.after.contains(key), move_primary).await?;
        change.commit(&members, &settings, &[]).await?;
        self.geo.open().await
    }

    async fn count_added(&self) -> Result<u64> {
        let primaries = Geo { anywhere: Default::default(), ..self.geo.clone() }.layout()?.2;
        let is_added = |key: &Key| self.after.contains(key) && !self.before.contains(key);
        let (limit, mut added) = (self.after.max_value_bytes(), 0);
        for (index, (_, store)) in self.geo.regions.iter().enumerate() {
            let mut entries = store.adapter().list(ListOptions::default());
            while let Some(entry) = entries.try_next().await? {
                if !is_added(&entry.key) || primaries.get(&entry.key).copied().unwrap_or(0) != index {
                    continue;
                }
                if entry.metadata.size > limit {
                    return Err(Error::invalid_input(format!(
                        "{:?} is larger than the {limit} bytes of a multi-primary value; use a pattern that \
                         does not match it",
                        entry.key
                    )));
                }
                added += 1;
            }
        }
        Ok(added)
    }

    /// Checks that no key loses a value by receiving a primary, and counts these keys.
    async fn check_removed(&self, merges: bool) -> Result<u64> {
        let removed = &AtomicU64::new(0);
        let check = |mut replicas: Replicas| async move {
            if merges {
                replicas.merge().await;
            }
            replicas.check()?;
            if replicas.has_conflict() {
                return Err(Error::invalid_input(format!(
                    "{:?} has a conflict, so its pattern must stay; with the previous stack file, run `{COMMAND}` \
                     and resolve it with `leasehold geo conflicts`",
                    replicas.key
                )));
            }
            removed.fetch_add(1, Ordering::Relaxed);
            Ok(())
        };
        self.before.visit(&|key| !self.after.contains(key), check).await?;
        Ok(removed.load(Ordering::Relaxed))
    }
}
