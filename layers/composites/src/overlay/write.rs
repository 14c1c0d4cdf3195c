//! Writes and deletes of values that can be in the old store.

use leasehold_core::{
    Body, Bytes, DeleteOptions, Error, ErrorKind, Key, Metadata, Precondition, PutOptions, Result, Version,
};

use super::{KeyState, MAX_ATTEMPTS, OldStoreUse, Overlay};
use crate::placeholders::placeholder_body;

impl Overlay {
    pub(crate) async fn put(&self, key: &Key, body: Body, mut options: PutOptions) -> Result<Version> {
        // An earlier migration can have left the attribute of a copy, but this is none.
        self.attributes.remove_from(&mut options.attributes);
        let (body, attributes) = self.label_value(body, options.attributes).await?;
        let mut body = RepeatedBody::from(body);
        let is_repeatable = matches!(body, RepeatedBody::Bytes(_));
        let put = |precondition| {
            let options = PutOptions::from(precondition).attributes(attributes.clone());
            let body = body.next();
            async { self.new.put(key, body?, options).await }
        };
        let result = self.write(key, &options.precondition, is_repeatable, put).await;
        result.map(|version| self.tags.visible_new(&version)).map_err(|error| error.with_context("put", key))
    }

    /// Deletes a value. If a copy of it could still arrive, a tombstone prevents that.
    pub(crate) async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let leaves_tombstone = match self.old_use {
            OldStoreUse::Never => false,
            OldStoreUse::Always | OldStoreUse::OnlyLateCopies => true,
            OldStoreUse::UntilEnd(_) => {
                self.may_use_old() && self.old.head(key).await?.is_some() && self.uses_old().await?
            }
        };
        let delete = |precondition| async {
            match precondition {
                precondition if leaves_tombstone => self.put_tombstone(key, precondition).await,
                Precondition::Matches(version) => {
                    self.new.delete(key, DeleteOptions::matching(version)).await
                }
                Precondition::None | Precondition::Absent => {
                    self.new.delete(key, DeleteOptions::default()).await
                }
            }
        };
        let result = self.write(key, &options.precondition(), true, delete).await;
        result.map_err(|error| error.replace_operation("delete").with_context("delete", key))
    }

    pub(crate) async fn put_tombstone(&self, key: &Key, precondition: Precondition) -> Result<()> {
        let options = PutOptions::from(precondition).attributes(self.attributes.tombstone());
        let version = self.new.put(key, placeholder_body(&self.environment), options).await?;
        // If a migration has ended in the meantime, no other process deletes this tombstone.
        if matches!(self.old_use, OldStoreUse::UntilEnd(_)) && matches!(self.uses_old().await, Ok(false)) {
            _ = self.delete_tombstone(key, version).await;
        }
        Ok(())
    }

    /// Deletes a tombstone, unless the key was written since.
    ///
    /// Without [conditional deletes](Self::has_conditional_delete), the tombstone stays.
    async fn delete_tombstone(&self, key: &Key, version: Version) -> Result<()> {
        if !self.has_conditional_delete() {
            return Ok(());
        }
        match self.new.delete(key, DeleteOptions::matching(version)).await {
            Err(error) if error.is_lost_race() => Ok(()),
            result => result,
        }
    }

    /// Returns `true` if callers can know the value in the old store by this version.
    fn is_version_in_old(&self, mut stored: Metadata, version: &Version) -> bool {
        self.tags.in_old(version).as_ref() == Some(&stored.version) || {
            self.translate_old(&mut stored);
            stored.version == *version
        }
    }

    /// Calls `write` with the precondition for the new store that is equivalent to `precondition`.
    async fn write<T, F: Future<Output = Result<T>>>(
        &self,
        key: &Key,
        precondition: &Precondition,
        is_repeatable: bool,
        mut write: impl FnMut(Precondition) -> F,
    ) -> Result<T> {
        let old_version = match precondition {
            Precondition::None => return write(Precondition::None).await,
            Precondition::Matches(version) => {
                if is_repeatable && let Some(in_new) = self.tags.in_new(version) {
                    match write(Precondition::Matches(in_new)).await {
                        // The value can have moved to another store and back. The copy has the same
                        // version for callers, but another one in the store.
                        Err(error) if error.is_lost_race() => {}
                        result => return result,
                    }
                }
                Some(version)
            }
            Precondition::Absent => {
                // Without an old store, only a tombstone can be in the way.
                if is_repeatable && !self.may_use_old() {
                    match write(Precondition::Absent).await {
                        Err(error) if error.is_lost_race() => {}
                        result => return result,
                    }
                }
                None
            }
        };
        for _ in 0..MAX_ATTEMPTS {
            let state = self.key_state(key).await?;
            // Read this after the value, so that the mark of a copy was still valid then.
            let has_old_versions = matches!(state, KeyState::New(_)) && self.has_old_versions().await?;
            let translated = match (state, old_version) {
                (KeyState::Absent, None) => Precondition::Absent,
                (KeyState::Deleted(tombstone), None) => Precondition::Matches(tombstone),
                (KeyState::Old(stored), Some(version)) if self.is_version_in_old(stored.clone(), version) => {
                    Precondition::Absent
                }
                (KeyState::New(stored), Some(version))
                    if self.tags.in_new(version).as_ref() == Some(&stored.version)
                        || (self.is_copy_of(&stored, version) && has_old_versions) =>
                {
                    Precondition::Matches(stored.version)
                }
                _ => {
                    let message = match old_version {
                        None => "the key exists already; nothing was written",
                        Some(_) => "the value has changed; read it again and decide again",
                    };
                    return Err(Error::conflict(message));
                }
            };
            match write(translated).await {
                // The value was copied in the meantime, or another writer was faster.
                Err(error) if error.is_lost_race() => {}
                result => return result,
            }
        }
        Err(Error::new(ErrorKind::Unavailable, "the key was written during each attempt to write it; retry"))
    }
}

/// A body that can be sent several times if it is in memory.
enum RepeatedBody {
    Bytes(Bytes),
    Stream(Option<Body>),
}

impl From<Body> for RepeatedBody {
    fn from(body: Body) -> Self {
        body.try_into_bytes().map_or_else(|stream| Self::Stream(Some(stream)), Self::Bytes)
    }
}

impl RepeatedBody {
    fn next(&mut self) -> Result<Body> {
        match self {
            Self::Bytes(bytes) => Ok(bytes.clone().into()),
            Self::Stream(stream) => stream.take().ok_or_else(|| {
                let message = "the value was copied to another store during the call; retry the call";
                Error::new(ErrorKind::Unavailable, message)
            }),
        }
    }
}
