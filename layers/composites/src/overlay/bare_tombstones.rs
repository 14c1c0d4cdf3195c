//! Tombstones that have lost their attribute, for example in a copy by `cp -r`.
//!
//! Reads of such a key fail. They do not report it as deleted, because the same content can be a
//! value of a caller that has lost its attribute, too.

use leasehold_core::{
    Attributes, Body, Error, ErrorKind, GetOptions, Key, Metadata, Object, Result, StorageAdapter,
};

use super::{OldStoreUse, Overlay};
use crate::placeholders::{LOOKS_LIKE_PLACEHOLDER, PLACEHOLDER_BYTES, is_placeholder};

impl Overlay {
    /// Returns `false` for the old store of a migration, which has only values of callers.
    pub(super) fn old_has_tombstones(&self) -> bool {
        !matches!(self.old_use, OldStoreUse::UntilEnd(_))
    }

    /// Adds an attribute to a value of a caller that has the content of a tombstone.
    pub(super) async fn label_value(&self, body: Body, attributes: Attributes) -> Result<(Body, Attributes)> {
        if body.size() != Some(PLACEHOLDER_BYTES) || has_reserved(&attributes) {
            return Ok((body, attributes));
        }
        let content = body.collect(PLACEHOLDER_BYTES).await?;
        let attributes = match is_placeholder(&content) {
            true => self.attributes.add(attributes, LOOKS_LIKE_PLACEHOLDER, "1")?,
            false => attributes,
        };
        Ok((content.into(), attributes))
    }
}

/// Returns `true` if only the content shows whether this is a tombstone without its attribute.
pub(super) fn may_be_bare_tombstone(stored: &Metadata) -> bool {
    stored.size == PLACEHOLDER_BYTES && !has_reserved(&stored.attributes)
}

fn has_reserved(attributes: &Attributes) -> bool {
    attributes.iter().any(|(name, _)| name.starts_with(Attributes::RESERVED_PREFIX))
}

/// Checks that the value with the metadata `stored` is no tombstone without its attribute.
pub(super) async fn check_stored(store: &dyn StorageAdapter, key: &Key, stored: &Metadata) -> Result<()> {
    if may_be_bare_tombstone(stored)
        && let Some(object) = store.get(key, GetOptions::default()).await?.found()
        && may_be_bare_tombstone(&object.metadata)
    {
        check_content(store, key, &object.bytes().await?)?;
    }
    Ok(())
}

/// Works like [`check_stored`], but sends no request if `object` has the whole value.
pub(super) async fn check_object(store: &dyn StorageAdapter, key: &Key, object: &mut Object) -> Result<()> {
    if !may_be_bare_tombstone(&object.metadata) {
        return Ok(());
    }
    if object.range != (0..PLACEHOLDER_BYTES) {
        let stored = object.metadata.clone();
        return check_stored(store, key, &stored).await;
    }
    let content = std::mem::replace(&mut object.body, Body::from("")).bytes().await?;
    object.body = content.clone().into();
    check_content(store, key, &content)
}

fn check_content(store: &dyn StorageAdapter, key: &Key, content: &[u8]) -> Result<()> {
    if !is_placeholder(content) {
        return Ok(());
    }
    let message = format!(
        "the tombstone of the deleted key {key:?} in {store} has lost its attributes, as after `cp -r`; use the \
         original store, or delete this key again through the stack file"
    );
    Err(Error::new(ErrorKind::Corrupt, message))
}
