//! Finds the writes that a replica has received, and that a restored primary lacks.

use std::sync::Arc;

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Error, Key, Metadata, OmittedNames, Result,
    safety::{InternalFolder, Refusal, SNAPSHOT_HISTORY},
};

use super::{copy::MirrorCopy, link::Link, pairs::visit_pairs, source_mark::Stored, store::MirrorStore};
use crate::{reserved_keys::FOLDER, same_value::read_digest};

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
}

impl MirrorCopy {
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
