//! The content of the hot store for one key: nothing, a value, a stub, or a damaged stub.

use leasehold_core::{Attributes, Bytes, Error, ErrorKind, GetOptions, Key, Metadata, Result};

use super::{cold_name::ColdName, stub::Stub, tiers::Tiers};
use crate::{
    placeholders::{PLACEHOLDER_BYTES, is_placeholder_content},
    reserved_attributes::is_left_by_migration,
};

/// The content of the hot store for one key, with its stored metadata.
#[derive(Clone, Debug)]
pub(super) enum Slot {
    Empty,
    Value(Metadata),
    Stub(Stub, Metadata),
    /// A stub that has lost its attributes or its content, with the content that it had.
    Damaged(Bytes, Metadata),
}

impl Tiers {
    /// Reads what the hot store has for `key`.
    pub(super) async fn slot(&self, key: &Key) -> Result<Slot> {
        let Some(stored) = self.hot.head(key).await? else { return Ok(Slot::Empty) };
        if let Some(stub) = self.emptied_stub(&stored)? {
            return Ok(Slot::Damaged(stub.name.stub_content().into(), stored));
        }
        if !may_be_damaged(&stored) {
            return self.intact_slot(stored);
        }
        let Some(object) = self.hot.get(key, GetOptions::default()).await?.found() else {
            return Ok(Slot::Empty);
        };
        let stored = object.metadata.clone();
        if may_be_damaged(&stored) {
            let content = object.bytes().await?;
            if is_placeholder_content(&content) {
                return Ok(Slot::Damaged(content, stored));
            }
        }
        self.intact_slot(stored)
    }

    /// Returns the stub that an empty value with its attribute was, or `None` for any other value.
    ///
    /// It does not count as intact, because `cp -a` of an empty value over a stub looks the same.
    pub(super) fn emptied_stub(&self, stored: &Metadata) -> Result<Option<Stub>> {
        if stored.size > 0 {
            return Ok(None);
        }
        self.read_stub(
            &Metadata::new(stored.version.clone(), PLACEHOLDER_BYTES).attributes(stored.attributes.clone()),
        )
    }

    fn intact_slot(&self, stored: Metadata) -> Result<Slot> {
        Ok(match self.read_stub(&stored)? {
            Some(stub) => Slot::Stub(stub, stored),
            None => Slot::Value(stored),
        })
    }

    /// Returns `true` if the cold value with this name is needed for the key of `slot`.
    ///
    /// It is needed while the hot store has its stub, and while it has the value itself: another
    /// process may be moving it. After that, no move can create such a stub, because versions of
    /// the hot store never return.
    pub(super) fn needs(&self, slot: &Slot, name: &ColdName) -> bool {
        match slot {
            Slot::Empty => false,
            Slot::Value(stored) => {
                *name == self.cold_name(stored) || *name == ColdName::unowned(&stored.version)
            }
            Slot::Stub(stub, _) => *name == stub.name,
            Slot::Damaged(..) => true,
        }
    }

    /// Returns the name that a value of the hot store receives in the cold one.
    pub(super) fn cold_name(&self, stored: &Metadata) -> ColdName {
        ColdName::new(&self.owner, &stored.version, stored.modified)
    }
}

/// Returns `true` if an entry of a list has the size of a stub, which may have lost its content.
pub(crate) fn may_be_stub(listed: &Metadata) -> bool {
    matches!(listed.size, 0 | PLACEHOLDER_BYTES)
}

/// Returns `true` if only the content can show whether a value is a damaged stub.
pub(super) fn may_be_damaged(stored: &Metadata) -> bool {
    // A migration of an earlier release has replaced the attribute of each stub with its own.
    let is_label = |name: &str| name.starts_with(Attributes::RESERVED_PREFIX) && !is_left_by_migration(name);
    stored.size == PLACEHOLDER_BYTES && !stored.attributes.iter().any(|(name, _)| is_label(name))
}

/// Returns the error for a read of a damaged stub.
pub(super) fn damaged(operation: &'static str, key: &Key) -> Error {
    let message = "the value is in the cold store, but its stub has lost its content, or its attributes as \
                   after `cp -r`; run `leasehold tier repair`";
    Error::new(ErrorKind::Corrupt, message).with_context(operation, key)
}
