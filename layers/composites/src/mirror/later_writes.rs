//! Finds the writes that a replica has received, and that a restored or damaged primary lacks.

use std::{pin::pin, sync::Arc};

use futures_util::{
    future::{join_all, ok, try_join_all},
    stream::TryStreamExt,
};
use leasehold_core::{
    Entry, Error, Key, Metadata, OmittedNames, Result,
    safety::{InternalFolder, Refusal, SNAPSHOT_HISTORY},
};

use super::{
    copy::{MirrorCopy, WRITER_DELAY},
    damage::unless_unreadable,
    link::Link,
    pairs::visit_pairs,
    source_mark::Stored,
    store::MirrorStore,
};
use crate::{pass::MAX_CONCURRENT_KEYS, reserved_keys::FOLDER, same_value::read_digest};

impl MirrorStore {
    /// Checks that the primary has all writes of the replicas with chosen names. Writes nothing.
    ///
    /// [`check_age`](Self::check_age) does not find the writes after the last sync.
    ///
    /// # Errors
    /// Returns [`Refusal::OldCopy`] if the primary lacks a key, or has an older value of it. A
    /// value that was replicated after the last sync must be equal.
    ///
    /// # Cost
    /// A list of both stores, and two `head` requests for each key.
    #[doc(hidden)]
    pub async fn check_has_writes_of(&self, is_chosen: impl Fn(&str) -> bool + Sync) -> Result<()> {
        for copy in self.copies.iter().filter(|copy| is_chosen(&copy.link.copy.to_string())) {
            copy.check_has_no_later_write().await?;
        }
        Ok(())
    }

    /// Checks that no replica has a later value of `keys` than the primary. Writes nothing.
    ///
    /// A job calls it before it writes these keys, because no sync could see that afterwards.
    ///
    /// # Errors
    /// Returns [`Refusal::OldCopy`] for such a key. A replica that fails is skipped.
    ///
    /// # Cost
    /// Two `head` requests for each key and replica.
    #[doc(hidden)]
    pub async fn check_age_of(&self, keys: &[Key]) -> Result<()> {
        let found = join_all(self.copies.iter().map(|copy| copy.find_later_value(keys))).await;
        let older =
            |(copy, key): (&Arc<MirrorCopy>, Result<Option<&Key>>)| Some(copy.link.older_home(key.ok()??));
        self.copies.iter().zip(found).find_map(older).map_or(Ok(()), Err)
    }

    /// Returns a key of an application with `prefix` that a replica has, and the primary lacks.
    ///
    /// Skips a replica that is down or refuses the primary, because it receives no write.
    ///
    /// # Errors
    /// The first error of the primary, or of another replica.
    ///
    /// # Cost
    /// A list of both stores, and two `head` requests for each recently deleted key.
    #[doc(hidden)]
    pub async fn find_only_in_replica(&self, prefix: &str) -> Result<Option<Key>> {
        let followers = self.followers().await;
        let found = try_join_all(followers.iter().map(|copy| copy.find_absent_at_home(prefix))).await?;
        Ok(found.into_iter().flatten().next())
    }

    /// Works like [`find_only_in_replica`](Self::find_only_in_replica) for a key whose value is
    /// damaged in the primary, and intact in a replica.
    ///
    /// # Errors
    /// The errors of that function.
    ///
    /// # Cost
    /// For each replica, a list of the primary, and up to two reads of each value in it.
    #[doc(hidden)]
    pub async fn find_intact_only_in_replica(&self, prefix: &str) -> Result<Option<Key>> {
        let followers = self.followers().await;
        let found = try_join_all(followers.iter().map(|copy| copy.find_damaged_at_home(prefix))).await?;
        Ok(found.into_iter().flatten().next())
    }

    /// Returns the replicas that respond, and accept the writes of the primary.
    async fn followers(&self) -> Vec<&Arc<MirrorCopy>> {
        let gates = join_all(self.copies.iter().map(|copy| copy.link.check_gate())).await;
        self.copies.iter().zip(gates).filter_map(|(copy, gate)| gate.is_ok().then_some(copy)).collect()
    }
}

impl MirrorCopy {
    async fn find_damaged_at_home(&self, prefix: &str) -> Result<Option<Key>> {
        let check = |Entry { key, .. }| async move {
            let is_last = async {
                Ok(InternalFolder::of(&key).is_none()
                    && self.scope.contains(&key)
                    && self.is_damaged(&self.link.home, &key).await?
                    && !self.is_damaged(&self.link.copy, &key).await?
                    && self.head_of_copy(&key).await?.is_some())
            };
            // A value that needs a missing key must not hide the damage of later ones.
            Ok(unless_unreadable(is_last.await)?.then_some(key))
        };
        let found = self.link.home.list(prefix).stream().map_ok(check).try_buffered(MAX_CONCURRENT_KEYS);
        pin!(found.try_filter_map(ok)).try_next().await
    }

    async fn find_absent_at_home(self: &Arc<Self>, prefix: &str) -> Result<Option<Key>> {
        let is_searched = |key: &Key| key.starts_with(prefix) && InternalFolder::of(key).is_none();
        let mut batches = self.pairs(&OmittedNames::default());
        while let Some(batch) = batches.try_next().await? {
            let absent = batch.into_iter().filter(|pair| pair.home.is_none()).map(|pair| pair.key);
            let keys = Vec::from_iter(absent.filter(is_searched));
            if let Some(key) = self.find_later_value(&keys).await? {
                return Ok(Some(key.clone()));
            }
        }
        Ok(None)
    }

    async fn find_later_value<'a>(&self, keys: &'a [Key]) -> Result<Option<&'a Key>> {
        for key in keys.iter().filter(|key| self.scope.contains(key)) {
            if self.has_later_write(key, |_| false).await? {
                // The times of two concurrent writes can be in the wrong order.
                self.environment.clock.sleep(WRITER_DELAY).await;
                if self.has_later_write(key, |_| false).await? {
                    // A primary that the deletion guard refuses changes no replica anyway.
                    return self.link.check_gate().await.map(|_| Some(key));
                }
            }
        }
        Ok(None)
    }

    async fn check_has_no_later_write(self: &Arc<Self>) -> Result<()> {
        let synced = self.link.time_of_record().await?;
        let check = |key: Key| async move {
            // A later time in the primary proves nothing then. A restore may have set it.
            let is_unconfirmed = |stored: &Metadata| stored.modified >= synced && !is_replaceable(&key);
            if key.starts_with(FOLDER) || !self.has_later_write(&key, is_unconfirmed).await? {
                return Ok(());
            }
            let Link { home, copy, .. } = &self.link;
            let message = format!("{home} lacks writes of its replica {copy}, such as one of {key:?}");
            Err(Error::invalid_input(message).with_refusal(Refusal::OldCopy))
        };
        let mut batches = self.pairs(&OmittedNames::default());
        while let Some(batch) = batches.try_next().await? {
            visit_pairs(batch, |pair| check(pair.key)).await?;
        }
        Ok(())
    }

    /// Returns `true` if the replica has a write of `key` that the primary lacks.
    ///
    /// If `is_unconfirmed` accepts the value in the replica, any difference counts as such a write.
    async fn has_later_write(&self, key: &Key, is_unconfirmed: impl Fn(&Metadata) -> bool) -> Result<bool> {
        let Some(stored) = self.store.head(key).await? else { return Ok(false) };
        let is_unconfirmed = is_unconfirmed(&stored);
        let (size, stored) = (stored.size, self.read_stored(stored)?);
        let (copied, home) = match (stored, self.head_at_home(key).await?) {
            (Stored::Copy(copied), Some(home)) => (copied, home),
            (Stored::Copy(_), None) => return Ok(true),
            (Stored::Foreign, None) => return Ok(!self.is_bare_tombstone(key, size).await?),
            _ => return Ok(false),
        };
        let is_older = home.modified.zip(copied.modified).is_some_and(|(home, copied)| home < copied);
        if !is_older && !is_unconfirmed {
            return Ok(false);
        }
        // Archives round file times down, so an earlier time alone proves nothing.
        let digests = [read_digest(&*self.home, key).await?, read_digest(&*self.store, key).await?];
        let [home, copied] = digests.map(|read| read.map(|(_, digest)| digest));
        Ok(home != copied)
    }
}

/// Returns `true` for a record that timers rewrite, such as a lock, and that has no data of users.
fn is_replaceable(key: &Key) -> bool {
    InternalFolder::is_coordination(key) && !key.contains("_cluster/logs/") || key.ends_with(SNAPSHOT_HISTORY)
}
