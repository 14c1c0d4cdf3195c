//! Finds the writes that a replica has received, and that a restored primary lacks.

use std::sync::Arc;

use futures_util::stream::TryStreamExt;
use leasehold_core::{Error, Key, OmittedNames, Result, safety::Refusal};

use super::{copy::MirrorCopy, link::Link, pairs::visit_pairs, source_mark::Stored, store::MirrorStore};
use crate::{reserved_keys::FOLDER, same_value::read_digest};

impl MirrorStore {
    /// Checks that the primary has all writes of the replica with this name. Writes nothing.
    ///
    /// [`check_age`](Self::check_age) does not find the writes after the last sync.
    ///
    /// # Errors
    /// Returns [`Refusal::OldCopy`] if the primary lacks a key, or has an older value of it.
    ///
    /// # Cost
    /// A list of both stores, and two `head` requests for each key.
    #[doc(hidden)]
    pub async fn check_has_writes_of(&self, replica: &str) -> Result<()> {
        for copy in self.copies.iter().filter(|copy| copy.link.copy.to_string() == replica) {
            copy.check_has_no_later_write().await?;
        }
        Ok(())
    }
}

impl MirrorCopy {
    async fn check_has_no_later_write(self: &Arc<Self>) -> Result<()> {
        let check = |key: Key| async move {
            if key.starts_with(FOLDER) || !self.has_later_write(&key).await? {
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

    async fn has_later_write(&self, key: &Key) -> Result<bool> {
        let Some(stored) = self.store.head(key).await? else { return Ok(false) };
        let (size, stored) = (stored.size, self.read_stored(stored)?);
        let (copied, home) = match (stored, self.head_at_home(key).await?) {
            (Stored::Copy(copied), Some(home)) => (copied, home),
            (Stored::Copy(_), None) => return Ok(true),
            (Stored::Foreign, None) => return Ok(!self.is_bare_tombstone(key, size).await?),
            _ => return Ok(false),
        };
        if home.modified.zip(copied.modified).is_none_or(|(home, copied)| home >= copied) {
            return Ok(false);
        }
        // Archives round file times down, so an earlier time alone proves nothing.
        let digests = [read_digest(&*self.home, key).await?, read_digest(&*self.store, key).await?];
        let [home, copied] = digests.map(|read| read.map(|(_, digest)| digest));
        Ok(home != copied)
    }
}
