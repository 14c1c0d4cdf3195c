//! Removes the tombstones that block a key in a replica that cannot have both `a` and `a/b`.

use leasehold_core::{
    Capability, DeleteOptions, Error, Key, Result,
    safety::{Evidence, Refusal},
};

use super::{CopyRules, Replica, Stored};

pub(super) fn is_unfit(error: &Error) -> bool {
    Refusal::of(error) == Some(Refusal::UnfitKey)
}

impl Replica {
    /// Deletes the tombstones whose keys are folders of `key`. Returns `false` if there is none.
    ///
    /// If writes wait for only some replicas, a recovery needs each tombstone, so they stay. They
    /// also stay in a contested replica.
    pub(crate) async fn unblock(&self, key: &Key, rules: CopyRules<'_>) -> Result<bool> {
        let mut is_removed = false;
        let folders = key.match_indices('/').filter_map(|(end, _)| Key::new(&key[..end]).ok());
        let may_remove = self.scope.peers.is_empty() && !rules.gate.is_contested();
        for folder in Vec::from_iter(folders.filter(|_| may_remove)) {
            if let Some(stored) = self.store.head(&folder).await?
                && matches!(self.read_stored(stored.clone())?, Stored::Tombstone(_))
                && self.primary.head(&folder).await?.is_none()
            {
                let options = match self.store.capabilities().supports(Capability::ConditionalDelete) {
                    true => DeleteOptions::matching(stored.version),
                    false => DeleteOptions::default(),
                };
                match rules.gate.delete(&folder, options, Evidence::NoValue).await {
                    Err(error) if !error.is_lost_race() => return Err(error),
                    // Without a condition, the delete can have met the copy of a new value.
                    _ if self.primary.head(&folder).await?.is_some() => self.add_due(&folder, None),
                    _ => {}
                }
                is_removed = true;
            }
        }
        Ok(is_removed)
    }
}
