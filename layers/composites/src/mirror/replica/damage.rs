//! Distinguishes a loss or damage in the primary from a write that a replica has missed.

use std::future::ready;

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Bytes, Error, ErrorKind, Key, Metadata, Result, Store,
    safety::{Frame, InternalFolder, MissingKey},
};

use super::{CopyRules, Replica};
use crate::{
    mirror::calls::own_write::is_sequence,
    same_value::{has_same_content, starts_with},
};

/// The number of bytes at the end of a frame that contain the checksum of its whole value.
const FOOTER_BYTES: u64 = 32;

impl Replica {
    /// Checks that the `copied` value is not the last intact one. `primary` has its metadata in the
    /// primary.
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if the primary's value is lost or damaged.
    pub(crate) async fn check_primary_is_intact(
        &self,
        key: &Key,
        copied: &Metadata,
        primary: Option<&Metadata>,
        rules: CopyRules<'_>,
    ) -> Result<()> {
        let message = if self.has_lost_content(key, copied, primary, rules).await? {
            "the primary has lost data of a log or a snapshot, so the replica keeps it; run `leasehold mirror \
             verify --heal` (if it was deleted on purpose, see `leasehold mirror run --help`)"
        } else if primary.is_none()
            && suspects_loss(key, rules)
            && is_sequence(key)
            && self.keeps_its_keys().await?
        {
            // The copy can lack the last ids, so a repair must not return it.
            "the primary has lost this sequence or counter, so ids can repeat; stop the programs, run `leasehold \
             mirror verify --heal` for other lost keys, and then `leasehold mirror run --accept-older-home`"
        } else if let Some(primary) = primary
            && (self.scope.is_rejected(&self.link.primary, key).await?
                || rules.own_write.is_none() && self.has_broken_frame(key, copied, primary).await?)
        {
            "the value is damaged in the primary, so the replica keeps its intact one; read it there, through \
             the same layers, and write it again"
        } else {
            return Ok(());
        };
        if self.scope.is_rejected(&self.link.replica, key).await? {
            return Ok(());
        }
        Err(Error::new(ErrorKind::Corrupt, message).with_context("copy", key).with_store(&self.store))
    }

    /// Returns `true` if the primary lacks a [needed](Self::is_needed) value, or a part of it.
    pub(crate) async fn has_lost_content(
        &self,
        key: &Key,
        copied: &Metadata,
        primary: Option<&Metadata>,
        rules: CopyRules<'_>,
    ) -> Result<bool> {
        if !suspects_loss(key, rules) {
            return Ok(false);
        }
        if let Some(primary) = primary
            && !self.lacks_bytes(key, copied, primary).await?
        {
            return Ok(false);
        }
        self.is_needed(key).await
    }

    /// Returns `true` if the primary's value is truncated, is zeroed, or fails its checksums.
    pub(crate) async fn lacks_bytes(&self, key: &Key, copied: &Metadata, primary: &Metadata) -> Result<bool> {
        Ok(self.is_truncated(key, copied, primary).await?
            || self.has_wrong_bytes(key, copied, primary).await?)
    }

    /// Returns `true` if a key of a log or a snapshot has its size, but not its content.
    async fn has_wrong_bytes(&self, key: &Key, copied: &Metadata, primary: &Metadata) -> Result<bool> {
        // After a change of the encryption key, all indexes would be read for each data object.
        if primary.size != copied.size || Box::pin(self.decodes_alike(key)).await? {
            return Ok(false);
        }
        let matches = |store| Box::pin(self.matches_checksums(store, key));
        Ok(match matches(&self.link.primary).await? {
            // A saved value can consist of zeros.
            Some(true) => false,
            // The stub of a tiered store has other attributes. Without a layer, both values fail.
            Some(false)
                if primary.attributes == copied.attributes
                    && matches(&self.link.replica).await? == Some(true) =>
            {
                true
            }
            _ => self.is_zeroed(key, copied, primary).await?,
        })
    }

    /// Returns `true` if the `copied` value is a frame, and the primary has a damaged form of it.
    ///
    /// This needs neither the layer nor its key, so it also works for a timer that lacks them.
    async fn has_broken_frame(&self, key: &Key, copied: &Metadata, primary: &Metadata) -> Result<bool> {
        if primary.size > copied.size || copied.size < Frame::START_BYTES {
            return Ok(false);
        }
        let replica = &self.link.replica;
        Ok(match Frame::of(&read_at(replica, key, 0, Frame::START_BYTES).await?) {
            None | Some(Frame::Atomic) => false,
            // A crash can leave an empty file, but `Compress` also writes an empty value as it is.
            Some(frame) if primary.size == 0 => frame.changes_records(),
            Some(_) if primary.size < copied.size => self.is_truncated(key, copied, primary).await?,
            Some(_) if self.is_zeroed(key, copied, primary).await? => true,
            // With the same version, it is more likely that the replica has changed.
            Some(_) if primary.version == copied.version => false,
            Some(_) => {
                let footer = |store| read_at(store, key, primary.size - FOOTER_BYTES, FOOTER_BYTES);
                footer(&self.link.primary).await? == footer(replica).await?
                    && !has_same_content(&*self.primary, &*self.store, key).await?
                    // A write between these reads has the same result.
                    && self.primary.head(key).await?.is_some_and(|now| now.version == primary.version)
            }
        })
    }

    /// Returns `true` if the primary's value has its size, but only zeros, as after a crash.
    async fn is_zeroed(&self, key: &Key, copied: &Metadata, primary: &Metadata) -> Result<bool> {
        if primary.size != copied.size || primary.size == 0 {
            return Ok(false);
        }
        let Some(object) = self.link.primary.get(key).await? else { return Ok(false) };
        object.body.into_stream().try_all(|chunk| ready(chunk.iter().all(|byte| *byte == 0))).await
    }

    /// Returns `true` if the primary's value has become a mere start of the `copied` one.
    async fn is_truncated(&self, key: &Key, copied: &Metadata, primary: &Metadata) -> Result<bool> {
        Ok(primary.size < copied.size
            && (primary.size == 0
                || primary.version != copied.version
                    && starts_with(&*self.store, &*self.primary, key).await?))
    }
}

/// Returns `true` for a key of Leasehold whose change neither a write nor the operator confirms.
fn suspects_loss(key: &Key, rules: CopyRules<'_>) -> bool {
    rules.own_write.is_none()
        && !rules.accepts_older
        && InternalFolder::of(key).is_some_and(|folder| folder != InternalFolder::Conformance)
}

/// Returns `false` or `None` if a value is damaged, or if another program wrote it.
pub(crate) fn unless_damaged<T: Default>(result: Result<T>) -> Result<T> {
    match result {
        Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::InvalidInput) => {
            Ok(T::default())
        }
        result => result,
    }
}

/// Returns the default if a layer rejects a value, or lacks its key.
pub(crate) fn unless_unreadable<T: Default>(read: Result<T>) -> Result<T> {
    match read {
        Err(error) if MissingKey::of(&error).is_some() => Ok(T::default()),
        read => unless_damaged(read),
    }
}

/// Reads a part of a value. Returns no bytes if the value is absent, too short or damaged.
async fn read_at(store: &Store, key: &Key, start: u64, length: u64) -> Result<Bytes> {
    let read = async {
        let Some(object) = store.get(key).range(start..start + length).await? else {
            return Ok(Bytes::new());
        };
        object.bytes().await
    };
    unless_damaged(read.await)
}
