//! Finds a key that the other users of a store lack, or have under another id.

use std::{ptr, sync::atomic::AtomicU64};

use leasehold_core::{Error, Result};

use super::EncryptedLevel;
use crate::stack::Stack;

impl Stack {
    /// Checks with a sample that the programs have the first key of each layer `encrypt`, too.
    ///
    /// Returns an error for each sampled value that has the id of such a key, if it decrypts none.
    /// Only layers with at least `min_keys` keys are checked.
    #[doc(hidden)]
    pub async fn sample_current_keys(&self, max_values: usize, min_keys: usize) -> Vec<Error> {
        let (stack, checked, mut levels) = (self.clone().without_writes(), AtomicU64::default(), Vec::new());
        stack.find_encrypted(false, &mut levels);
        let mut errors = Vec::new();
        for level in levels.iter().filter(|level| level.settings.keys.len() >= min_keys) {
            if let Ok(rewriter) = level.rewriter(true, &checked).await {
                errors.extend(rewriter.sample_current_key(max_values).await);
            }
        }
        errors
    }

    /// Refuses a job whose new key no program has used. They may be unable to read its writes.
    ///
    /// An underlying store is left out, because only jobs may write to it.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) for such a key.
    #[doc(hidden)]
    pub async fn check_new_key_is_used(&self) -> Result<()> {
        let (stack, checked, mut levels) = (self.clone().without_writes(), AtomicU64::default(), Vec::new());
        stack.find_encrypted(false, &mut levels);
        for level in
            levels.iter().filter(|it| ptr::eq(it.stack, &raw const stack) && it.settings.keys.len() > 1)
        {
            // The job itself reports a store that has failed.
            if let Ok(rewriter) = level.rewriter(true, &checked).await
                && rewriter.is_current_key_unused().await.unwrap_or(false)
            {
                return Err(Error::invalid_input(format!(
                    "no program has written with the key {:?}, so nothing was changed; use their stack file, or if all \
                     of them have that key, retry after their next write or after `leasehold rekey`",
                    rewriter.current
                )));
            }
        }
        Ok(())
    }

    /// Returns the id of a first key that has other bytes in `other`, although both share a key.
    ///
    /// # Errors
    /// The error of a key that cannot be read.
    #[doc(hidden)]
    pub fn find_differing_key(&self, other: &Self) -> Result<Option<String>> {
        let (mut own_levels, mut other_levels) = (Vec::new(), Vec::new());
        self.find_encrypted(false, &mut own_levels);
        other.find_encrypted(false, &mut other_levels);
        for (own, other) in own_levels.iter().flat_map(|own| other_levels.iter().map(move |it| (own, it))) {
            let (first, own, other) =
                (&own.settings.keys[0].id, own.settings.key_ring()?, other.settings.key_ring()?);
            let is_shared = |id: &str| own.fingerprint(id) == other.fingerprint(id);
            if other.fingerprint(first).is_some() && !is_shared(first) && own.ids().any(is_shared) {
                return Ok(Some(first.clone()));
            }
        }
        Ok(None)
    }
}

/// Returns the ids under which some of the `levels` still encrypt with an old key of another one.
pub(super) fn renamed_old_keys(levels: &[EncryptedLevel<'_>]) -> Vec<String> {
    let (mut current, mut old) = (Vec::new(), Vec::new());
    // The caller reports a key that cannot be read.
    for ring in levels.iter().filter_map(|level| level.settings.key_ring().ok()) {
        let mut keys = ring.ids().map(|id| (id.to_owned(), ring.fingerprint(id)));
        let Some((id, first)) = keys.next() else { continue };
        // A key that has only received a new id is still in use.
        old.extend(keys.map(|(_, key)| key).filter(|key| *key != first));
        current.push((id, first));
    }
    current.into_iter().filter(|(_, key)| old.contains(key)).map(|(id, _)| id).collect()
}
