//! Ends a migration.

use std::{future::ready, time::Duration};

use futures_util::stream::{Stream, StreamExt, TryStreamExt};
use leasehold_core::{
    Attributes, Capability, Entry, Error, ErrorKind, GetOptions, Key, ListOptions, Metadata, Result, Version,
    job::MAX_CONCURRENT_KEYS,
    safety::{Gate, GateOptions, Phase, Role},
};
use parking_lot::Mutex;

use super::{copy::CopyStats, stores::Stores};
use crate::{
    placeholders::{PLACEHOLDER_BYTES, is_placeholder},
    scan::visit_all,
};

/// The conditions under which a migration can end.
#[derive(Clone, Copy, Debug)]
pub(super) struct EndSettings {
    pub(super) min_wait: Duration,
    /// No other process uses the stores.
    pub(super) is_offline: bool,
    pub(super) skips_foreign: bool,
    pub(super) ignores_old_writes: bool,
}

impl Stores {
    pub(super) async fn finish(&self, settings: EndSettings, stats: &Mutex<CopyStats>) -> Result<()> {
        if !self.has_ended().await? {
            self.await_later_time().await?;
            self.check_copied(settings).await?;
            self.phase.advance(Phase::Copied).await?;
            self.check_wait(settings.min_wait).await?;
            self.check_end(settings).await?;
            // From the end on, the old store lacks writes. So no other migration may replace this
            // one.
            if let Some(record) = self.old_record().await?.filter(|record| record.role == Role::OldOffline) {
                record.set_role(Role::Old).await?;
            }
            self.phase.advance(Phase::Ended).await?;
        }
        // The old store may be read-only by now.
        if let Ok(Some(record)) = self.old_record().await {
            _ = record.advance(Phase::Ended).await;
        }
        self.delete_tombstones(settings, stats).await
    }

    /// Checks that the new store has everything that is in the old one.
    async fn check_copied(&self, settings: EndSettings) -> Result<()> {
        let remaining = self.remaining().await?;
        let message = match (remaining.values, remaining.omitted) {
            (values @ 1.., _) => format!("values are missing in the new store: {values}; copy them first"),
            (_, omitted @ 1..) if !settings.skips_foreign => format!(
                "files or objects without a valid key cannot be copied: {omitted}; keep the old store, and \
                 finish with --skip-foreign"
            ),
            _ => return Ok(()),
        };
        Err(Error::invalid_input(message))
    }

    /// Checks that the end hides no write, and that it can delete the tombstones.
    async fn check_end(&self, settings: EndSettings) -> Result<()> {
        self.check_attributes().await?;
        if !self.can_delete_tombstones(settings) && self.count_tombstones().await? > 0 {
            return Err(tombstones_need_stopped_writers());
        }
        if settings.ignores_old_writes {
            return Ok(());
        }
        let found = self.verify(false).await?;
        let Some(key) = found.changed_in_old_keys.first() else { return Ok(()) };
        Err(Error::invalid_input(format!(
            "another program has changed keys in the old store: {}, such as {key:?}; stop it, and make the \
             changes that you need in the new store (--ignore-old-writes leaves the others in the old store)",
            found.changed_in_old
        )))
    }

    /// Checks that no tombstone has lost its attribute. It would remain as a value.
    async fn check_attributes(&self) -> Result<()> {
        let check = |entry: Entry| async move {
            if !self.overlay.may_be_tombstone(&entry) || self.reserved.contains(&entry.key) {
                return Ok(());
            }
            let is_bare = |stored: Metadata| {
                let mut names = stored.attributes.iter().map(|(name, _)| name);
                stored.size == PLACEHOLDER_BYTES
                    && !names.any(|name| name.starts_with(Attributes::RESERVED_PREFIX))
            };
            if !self.overlay.new.head(&entry.key).await?.is_some_and(is_bare) {
                return Ok(());
            }
            let stored = self.overlay.new.get(&entry.key, GetOptions::default()).await?.found();
            let Some(object) = stored.filter(|object| object.metadata.size == PLACEHOLDER_BYTES) else {
                return Ok(());
            };
            if !is_placeholder(&object.bytes().await?) {
                return Ok(());
            }
            let message = format!(
                "the tombstone of the deleted key {:?} has lost its attributes, as after `cp -r`; use the original \
                 store, or delete this key again through the stack file of the migration",
                entry.key
            );
            Err(Error::invalid_input(message).with_store(&self.new))
        };
        visit_all(self.overlay.new.list(ListOptions::default()), check).await
    }

    /// Checks that no call from before the end of the copy can be late any more.
    ///
    /// Such a call writes a value if the new store has nothing for its key. During the migration, a
    /// tombstone prevents that for deleted keys. After the end, nothing does.
    async fn check_wait(&self, min_wait: Duration) -> Result<()> {
        let age = self.phase.age().await?.unwrap_or_default();
        let Some(remaining) = min_wait.checked_sub(age).filter(|time| !time.is_zero()) else { return Ok(()) };
        let minutes = remaining.as_secs().div_ceil(60);
        let message = format!(
            "all values are copied, but a suspended process could still write one of them; finish the \
             migration in {} h {} min",
            minutes / 60,
            minutes % 60
        );
        Err(Error::new(ErrorKind::Unavailable, message))
    }

    /// Returns `false` if the delete of a tombstone could remove a value that has just replaced it.
    fn can_delete_tombstones(&self, settings: EndSettings) -> bool {
        settings.is_offline || self.overlay.has_conditional_delete()
    }

    async fn delete_tombstones(&self, settings: EndSettings, stats: &Mutex<CopyStats>) -> Result<()> {
        let mut tombstones = Box::pin(self.tombstones());
        let Some(first) = tombstones.try_next().await? else { return Ok(()) };
        if !self.can_delete_tombstones(settings) {
            return Err(tombstones_need_stopped_writers());
        }
        let gate = &Gate::open(&self.new, &self.new, "migration", GateOptions::default()).await?;
        let delete = |(key, version): (Key, Version)| async move {
            let is_deleted = self.overlay.expire_tombstone(gate, &key, version).await?;
            stats.lock().deleted_marks += u64::from(is_deleted);
            Ok(())
        };
        delete(first).await?;
        visit_all(tombstones, delete).await
    }

    pub(super) async fn count_tombstones(&self) -> Result<u64> {
        self.tombstones().try_fold(0, |count, _| ready(Ok(count + 1))).await
    }

    /// Returns the keys and versions of all tombstones.
    fn tombstones(&self) -> impl Stream<Item = Result<(Key, Version)>> {
        let entries = self.overlay.new.list(ListOptions::default());
        let read = |entry: Result<Entry>| async {
            let Some(entry) = Some(entry?).filter(|it| !self.reserved.contains(&it.key)) else {
                return Ok(None);
            };
            Ok(self.overlay.tombstone_version(&entry).await?.map(|version| (entry.key, version)))
        };
        entries.map(read).buffered(MAX_CONCURRENT_KEYS).try_filter_map(async |found| Ok(found))
    }
}

fn tombstones_need_stopped_writers() -> Error {
    let message = "the new store has no conditional deletes, so deleting the tombstones could delete \
                   new values; stop all processes that use the stores, and finish with --offline";
    Error::new(ErrorKind::Unsupported(Capability::ConditionalDelete), message)
}
