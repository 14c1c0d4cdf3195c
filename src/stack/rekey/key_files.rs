//! Finds a key that the other users of a store lack, or have under another id.

use std::{fmt, ptr, sync::atomic::AtomicU64};

use leasehold_core::{Error, Result, Store, safety::KeyId};

use super::EncryptedLevel;
use crate::stack::{LayerSettings, Stack, retired_keys::Retirement};

/// The number of values with which a job checks its key.
const SAMPLE_OF_JOBS: usize = 1_000;
/// The same for a single write.
const SAMPLE_OF_WRITES: usize = 16;

/// The reason why the programs may lack the key with which a stack encrypts.
pub(super) enum KeyMisfit {
    /// The key decrypts no value that has its id. If there is only one, it may be damaged.
    OtherBytes { error: Error, is_repeated: bool },
    /// The stack has no key of the values.
    Unrelated { current: KeyId, stored: KeyId },
    /// The values have older keys of the stack, as at the start of a rotation.
    New(KeyId),
}

impl fmt::Display for KeyMisfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherBytes { error, .. } => error.fmt(f),
            Self::Unrelated { current, stored } => write!(
                f,
                "the stored values need the key {stored:?}, so their programs may be unable to read those of key \
                 {current:?}; use their current stack file"
            ),
            Self::New(key) => write!(
                f,
                "no sampled value has the key {key:?} yet; check that all programs have it, or they cannot read this \
                 write"
            ),
        }
    }
}

impl Stack {
    /// Refuses a first key that `rekey` has retired, before a command with several steps starts.
    ///
    /// # Errors
    /// Returns [`Refusal::RetiredKey`](leasehold_core::safety::Refusal::RetiredKey) for such a key.
    #[doc(hidden)]
    pub async fn check_keys_are_current(&self) -> Result<()> {
        let (stack, checked) = (self.clone().without_writes(), AtomicU64::default());
        for level in &stack.encrypted_levels() {
            // The command itself reports a store that has failed.
            if let Ok(rewriter) = level.rewriter(true, &checked).await
                && rewriter.is_retired().await
            {
                return Err(Retirement::of_first(&rewriter.keys).refusal(&rewriter.below));
            }
        }
        Ok(())
    }

    /// Works like [`check_keys_are_current`](Self::check_keys_are_current) for a mirror of which
    /// only a `replica` remains.
    ///
    /// # Errors
    /// Also the errors of [`open_over`](Self::open_over).
    #[doc(hidden)]
    pub async fn check_keys_are_current_in(&self, replica: &Store) -> Result<()> {
        let store = self.open_over(replica.clone()).await?.store;
        for (_, layer) in &self.layers {
            let LayerSettings::Encrypt(settings) = layer else { continue };
            let retirement = Retirement::of_first(&settings.key_ring()?);
            if retirement.exists_in_mirror_of(&store).await {
                return Err(retirement.refusal(replica));
            }
        }
        Ok(())
    }

    /// Checks with a small sample that the programs have the first key of each layer `encrypt`.
    ///
    /// Returns warnings for the doubts that a correct command can cause, too.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) for a wrong key file.
    #[doc(hidden)]
    pub async fn check_keys_of_write(&self) -> Result<Vec<String>> {
        let (stack, checked) = (self.clone().without_writes(), AtomicU64::default());
        let mut warnings = Vec::new();
        for level in &stack.encrypted_levels() {
            let Ok(rewriter) = level.rewriter(true, &checked).await else { continue };
            match rewriter.sample_current_key(SAMPLE_OF_WRITES).await {
                Some(KeyMisfit::OtherBytes { is_repeated: true, error }) => {
                    // During a rotation, a host with a wrong file can fill the whole sample.
                    if level.settings.keys.len() > 1
                        && rewriter.sample_current_key(SAMPLE_OF_JOBS).await.is_none()
                    {
                        warnings.push(error.to_string());
                        continue;
                    }
                    return Err(Error::invalid_input(
                        "the first key does not decrypt the values that have its id, so nothing was written; check the \
                         encryption keys, the layers and their order, and if these are right, see \"Two files have the same \
                         key id\" in the runbook",
                    ));
                }
                // Only jobs may write to an underlying store.
                Some(KeyMisfit::New(_))
                    if !ptr::eq(level.stack, &raw const stack) || rewriter.has_own_check_of_key().await => {}
                misfit => warnings.extend(misfit.as_ref().map(KeyMisfit::to_string)),
            }
        }
        Ok(warnings)
    }

    /// Refuses a job whose first key the programs may lack. They could not read what it rewrites.
    ///
    /// Returns the id of a new key that no value has yet. A job with a single, wrong key rewrites
    /// nothing, because it can read nothing.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) for such a key.
    #[doc(hidden)]
    pub async fn check_keys_of_job(&self) -> Result<Option<KeyId>> {
        let (stack, checked) = (self.clone().without_writes(), AtomicU64::default());
        let mut unused = None;
        for level in stack.encrypted_levels().iter().filter(|level| level.settings.keys.len() > 1) {
            // The job itself reports a store that has failed.
            let Ok(rewriter) = level.rewriter(true, &checked).await else { continue };
            match rewriter.sample_current_key(SAMPLE_OF_JOBS).await {
                Some(KeyMisfit::OtherBytes { error, .. }) => return Err(error),
                Some(unrelated @ KeyMisfit::Unrelated { .. }) => {
                    return Err(Error::invalid_input(unrelated.to_string()));
                }
                // Its first write fails, with better advice.
                Some(KeyMisfit::New(_)) if rewriter.is_retired().await => {}
                Some(KeyMisfit::New(key)) if rewriter.is_current_key_unused().await.unwrap_or(false) => {
                    unused = Some(key);
                }
                _ => {}
            }
        }
        Ok(unused)
    }

    /// Refuses a wrong file for the new key of a rotation, before a command changes the stores.
    ///
    /// The command could read their records with the old key, and would write them with this one.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) for such a file.
    #[doc(hidden)]
    pub async fn check_key_files(&self) -> Result<()> {
        let (stack, checked) = (self.clone().without_writes(), AtomicU64::default());
        for level in stack.encrypted_levels().iter().filter(|level| level.settings.keys.len() > 1) {
            // The command itself reports a store that has failed.
            if let Ok(rewriter) = level.rewriter(true, &checked).await
                && let Some(KeyMisfit::OtherBytes { error, .. }) =
                    rewriter.sample_current_key(SAMPLE_OF_JOBS).await
            {
                return Err(error);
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
        let (own_levels, other_levels) = (self.encrypted_levels(), other.encrypted_levels());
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
