//! Which keys have headers, which pass through the layer, and which belong to the layer itself.

use leasehold_core::{
    Error, Key, Result,
    safety::{Announcement, InternalFolder, Origin, UNFINISHED_RESTORE},
};
use leasehold_formats::{
    atomic::{COMMITS, MARKER, SETTINGS},
    namespace_of,
};

/// Returns the key of the commit record with this number.
pub(crate) fn record(number: u16) -> Key {
    Key::new(format!("{COMMITS}{number}")).expect("the key is valid")
}

/// Returns the key that shows that a store is used through the layer.
pub(crate) fn marker() -> Key {
    Key::new(MARKER).expect("the key is valid")
}

/// Returns a key that never exists. A request for it shows that the caller is the layer.
pub(crate) fn announcement() -> Key {
    Key::new(Announcement::Atomic("").key()).expect("the key is valid")
}

/// Returns `true` if `key` is the announcement of a layer above this one, in any namespace.
pub(crate) fn is_announcement(key: &Key) -> bool {
    matches!(Announcement::of(key), Some(Announcement::Atomic(_)))
}

/// Returns `true` if a key, or each key with this prefix, is stored without a header.
///
/// Processes with and without the layer must agree on leases and on the identity of the store. The
/// version in a header would also survive a copy, so a clone of a namespace would look original.
pub(crate) fn passes_through(key: &str) -> bool {
    InternalFolder::is_coordination(key)
        || InternalFolder::at_root(key) == Some(InternalFolder::Leasehold)
        || Origin::folder_of(key).is_some()
        // Below the layer, its tombstone would look like a restore that has not ended.
        || namespace_of(key, UNFINISHED_RESTORE).is_some()
}

/// Returns `true` if the layer keeps its own state in `key`.
pub(crate) fn is_reserved(key: &Key) -> bool {
    key.starts_with(COMMITS) || key.starts_with(SETTINGS)
}

/// Checks that callers may write `key`.
pub(crate) fn check_not_reserved(key: &Key) -> Result<()> {
    match is_reserved(key) {
        false => Ok(()),
        true => {
            Err(Error::invalid_input("the layer Atomic keeps its own state in this key; use another key"))
        }
    }
}
