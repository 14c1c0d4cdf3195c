//! Two stores for the same keys: a new one that receives all writes, and an old one below it.
//!
//! While values are copied from the old store to the new one, callers use both. The new store
//! decides about each key for which it has a value or a tombstone. No process writes to the old
//! one.

mod bare_tombstones;
mod copy;
mod list;
mod tombstones;
mod version_tags;
mod write;

use std::sync::Arc;

use leasehold_core::{
    ByteRange, Entry, Environment, ErrorKind, GetOptions, GetResult, Key, Metadata, Result, StorageAdapter,
    Version, safety::Phase,
};

use crate::{
    phase_record::PhaseRecord, placeholders::PLACEHOLDER_BYTES, reserved_attributes::ReservedAttributes,
};

use bare_tombstones::{check_object, check_stored, may_be_bare_tombstone};
pub(crate) use list::EntryPair;
pub(crate) use version_tags::VersionTags;

/// The number of times that a call starts over because the key was written in the meantime.
const MAX_ATTEMPTS: usize = 16;

#[derive(Debug)]
pub(crate) struct Overlay {
    pub(crate) old: Arc<dyn StorageAdapter>,
    pub(crate) new: Arc<dyn StorageAdapter>,
    /// Whether lists of the new store contain the sizes that callers have written.
    pub(crate) has_exact_sizes: bool,
    pub(crate) old_use: OldStoreUse,
    pub(crate) tags: VersionTags,
    pub(crate) attributes: ReservedAttributes,
    pub(crate) environment: Environment,
}

/// Whether callers still need the old store.
#[derive(Debug)]
pub(crate) enum OldStoreUse {
    /// It has the values that are not copied yet.
    Always,
    /// The same until the phase [`Ended`](Phase::Ended). Tombstones are deleted after that. So a
    /// key that the new store does not have was deleted then.
    UntilEnd(Arc<PhaseRecord>),
    /// All values are copied, but a copy can still be late. So deletes leave tombstones.
    OnlyLateCopies,
    Never,
}

/// The current state of a key.
pub(crate) enum KeyState {
    Absent,
    /// The key was deleted. The new store has a tombstone with this version.
    Deleted(Version),
    /// The new store has a value with this metadata.
    New(Metadata),
    /// Only the old store has a value. This is its metadata.
    Old(Metadata),
}

impl Overlay {
    /// Returns `false` if the old store is not needed any more, as far as this process knows.
    pub(crate) fn may_use_old(&self) -> bool {
        match &self.old_use {
            OldStoreUse::Always => true,
            OldStoreUse::UntilEnd(phase) => phase.last_known() != Phase::Ended,
            OldStoreUse::OnlyLateCopies | OldStoreUse::Never => false,
        }
    }

    /// Returns `true` if a value of the old store is valid. Call this after the new store had
    /// nothing for the key.
    pub(crate) async fn uses_old(&self) -> Result<bool> {
        match &self.old_use {
            OldStoreUse::UntilEnd(phase) => Ok(phase.read().await? != Phase::Ended),
            _ => Ok(self.may_use_old()),
        }
    }

    async fn key_state(&self, key: &Key) -> Result<KeyState> {
        let stored = match self.new.head(key).await? {
            Some(stored) if self.attributes.is_tombstone(&stored) => {
                return Ok(KeyState::Deleted(stored.version));
            }
            Some(stored) => return Ok(KeyState::New(stored)),
            None if self.may_use_old() => {
                self.old.head(key).await?.filter(|stored| !self.attributes.is_tombstone(stored))
            }
            None => None,
        };
        Ok(match stored {
            Some(stored) if self.uses_old().await? => KeyState::Old(stored),
            _ => KeyState::Absent,
        })
    }

    pub(crate) async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        Ok(match self.key_state(key).await? {
            KeyState::Absent | KeyState::Deleted(_) => None,
            KeyState::New(mut stored) => {
                check_stored(&*self.new, key, &stored).await?;
                self.translate_new(&mut stored);
                Some(stored)
            }
            KeyState::Old(mut stored) => {
                if self.old_has_tombstones() {
                    check_stored(&*self.old, key, &stored).await?;
                }
                self.translate_old(&mut stored);
                Some(stored)
            }
        })
    }

    pub(crate) async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut from_new = GetOptions::default().range(options.range);
        from_new.if_none_match = options.if_none_match.as_ref().and_then(|known| self.tags.in_new(known));
        let mut result = self.new.get(key, from_new).await;
        match &mut result {
            // The object is changed in place, because moving it costs more than everything else
            // here.
            Ok(GetResult::Found(object)) => {
                if may_be_bare_tombstone(&object.metadata) {
                    Box::pin(check_object(&*self.new, key, object)).await?;
                }
                let metadata = &mut object.metadata;
                if self.attributes.is_tombstone(metadata) {
                    return Ok(GetResult::NotFound);
                }
                if let Some(version) = &options.if_none_match
                    && self.is_copy_of(metadata, version)
                    && self.has_old_versions().await?
                {
                    return Ok(GetResult::NotModified);
                }
                self.translate_new(metadata);
            }
            Ok(GetResult::NotFound) if self.may_use_old() => {
                return Box::pin(self.get_old(key, options)).await;
            }
            Err(error) if error.kind() == ErrorKind::InvalidInput && options.range != ByteRange::Full => {
                return Box::pin(self.get_despite_range(key, options, result)).await;
            }
            _ => {}
        }
        result
    }

    /// Reads a value for which the new store has nothing.
    async fn get_old(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let mut from_old = GetOptions::default().range(options.range);
        from_old.if_none_match = options.if_none_match.and_then(|known| self.tags.in_old(&known));
        let result = self.old.get(key, from_old).await;
        let is_deleted = match &result {
            Ok(GetResult::Found(object)) => self.attributes.is_tombstone(&object.metadata),
            // The range can be past the end of a tombstone.
            Err(error) if error.kind() == ErrorKind::InvalidInput => {
                let stored = self.old.head(key).await?;
                stored.is_some_and(|stored| self.attributes.is_tombstone(&stored))
            }
            result => matches!(result, Ok(GetResult::NotFound)),
        };
        if is_deleted {
            return Ok(GetResult::NotFound);
        }
        let mut result = result?;
        if !self.uses_old().await? {
            return Ok(GetResult::NotFound);
        }
        if let GetResult::Found(object) = &mut result {
            if self.old_has_tombstones() {
                check_object(&*self.old, key, object).await?;
            }
            self.translate_old(&mut object.metadata);
        }
        Ok(result)
    }

    /// Returns `false` if the size of an entry of the new store shows that it is no tombstone.
    pub(crate) fn may_be_tombstone(&self, entry: &Entry) -> bool {
        entry.metadata.size == PLACEHOLDER_BYTES || !self.has_exact_sizes
    }

    /// Returns `true` if an entry of the old store is a tombstone.
    ///
    /// The old store was the new one before. If it has no conditional deletes, its tombstones
    /// remain.
    pub(crate) async fn is_old_tombstone(&self, entry: &Entry) -> Result<bool> {
        if entry.metadata.size != PLACEHOLDER_BYTES {
            return Ok(false);
        }
        let stored = self.old.head(&entry.key).await?;
        Ok(stored.is_none_or(|stored| self.attributes.is_tombstone(&stored)))
    }

    /// Continues a read whose range is invalid in the new store. The reason can be a tombstone,
    /// which is short.
    async fn get_despite_range(
        &self,
        key: &Key,
        options: GetOptions,
        failed: Result<GetResult>,
    ) -> Result<GetResult> {
        match self.new.head(key).await? {
            Some(stored) if self.attributes.is_tombstone(&stored) => Ok(GetResult::NotFound),
            Some(stored) if options.range.resolve(stored.size).is_err() => failed,
            // The key was written in the meantime.
            _ => self.get(key, options).await,
        }
    }

    /// Returns `true` if copied values have the versions that they had before.
    ///
    /// After a migration has ended, other programs write to the new store directly. They can keep
    /// the attribute with the old version when they change the value.
    async fn has_old_versions(&self) -> Result<bool> {
        match &self.old_use {
            OldStoreUse::UntilEnd(_) => self.uses_old().await,
            _ => Ok(true),
        }
    }

    /// Returns `true` if a value in the new store has the mark of a copy of the one that had this
    /// version for callers. Check [`has_old_versions`](Self::has_old_versions), too.
    pub(crate) fn is_copy_of(&self, stored: &Metadata, version: &Version) -> bool {
        self.attributes.copied_from(&stored.attributes) == Some(version.as_str())
    }

    /// Changes the metadata of a value in the new store to what callers see.
    pub(crate) fn translate_new(&self, stored: &mut Metadata) {
        self.translate(stored, VersionTags::visible_new);
    }

    /// Changes the metadata of a value in the old store to what callers see.
    pub(crate) fn translate_old(&self, stored: &mut Metadata) {
        self.translate(stored, VersionTags::visible_old);
    }

    /// A copied value keeps the version that it had before. Lists have no attributes, so they
    /// contain the version of its store instead. Callers can use both.
    fn translate(&self, stored: &mut Metadata, tag: fn(&VersionTags, &Version) -> Version) {
        if stored.attributes.is_empty() {
            stored.version = tag(&self.tags, &stored.version);
            return;
        }
        let has_ended =
            matches!(&self.old_use, OldStoreUse::UntilEnd(phase) if phase.last_known() == Phase::Ended);
        stored.version = match self.attributes.copied_from(&stored.attributes) {
            Some(version) if !has_ended => Version::new(version),
            _ => tag(&self.tags, &stored.version),
        };
        self.attributes.remove_from(&mut stored.attributes);
    }
}
