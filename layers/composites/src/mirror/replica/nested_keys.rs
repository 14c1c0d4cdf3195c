//! Removes the tombstones that block a key in a replica that cannot have both `a` and `a/b`.

use leasehold_core::{DeleteOptions, Error, Key, Result, safety::Refusal};

use super::{CopyRules, Replica, Stored};

pub(super) fn is_unfit(error: &Error) -> bool {
    Refusal::of(error) == Some(Refusal::UnfitKey)
}

impl Replica {
    /// Deletes the tombstones whose keys are folders of `key`. Returns `refusal` if there is none.
    ///
    /// If writes wait for only some replicas, a recovery needs each tombstone, so they stay.
    pub(super) async fn unblock(&self, key: &Key, rules: CopyRules<'_>, refusal: Error) -> Result<()> {
        let mut is_removed = false;
        let folders = key.match_indices('/').filter_map(|(end, _)| Key::new(&key[..end]).ok());
        for folder in Vec::from_iter(folders.filter(|_| self.scope.peers.is_empty())) {
            if let Some(stored) = self.store.head(&folder).await?
                && matches!(self.read_stored(stored)?, Stored::Tombstone(_))
                && self.primary.head(&folder).await?.is_none()
            {
                self.store.delete(&folder, DeleteOptions::default()).await?;
                is_removed = true;
            }
        }
        if is_removed { Ok(()) } else { Err(self.warn_of_rejection(key, rules, refusal)) }
    }
}
