//! The message with which a layer passes the checks that protect its stored form.
//!
//! A store that is opened alone hides stubs and refuses the keys of `Atomic`. Other layers can lie
//! between those checks and the layer that needs the stored form. A request is the only thing that
//! all layers pass on, so the message is a read of a key that has no other use and never exists.

use leasehold_formats::{atomic, namespace_of};

use crate::Key;

/// The layer that uses the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announcement<'a> {
    /// A combined store has this one as an underlying store.
    Composite,
    /// The layer `Atomic` uses the keys that start with this text, which is empty or a namespace.
    Atomic(&'a str),
}

const COMPOSITE: &str = "_leasehold/announce";

impl<'a> Announcement<'a> {
    /// Returns the announcement that a read of `key` is, or `None` for any other key.
    pub fn of(key: &'a Key) -> Option<Self> {
        let composite = (key.as_str() == COMPOSITE).then_some(Self::Composite);
        namespace_of(key, atomic::ANNOUNCEMENT).map(Self::Atomic).or(composite)
    }

    /// Returns the key that the layer reads.
    pub fn key(self) -> String {
        match self {
            Self::Composite => COMPOSITE.to_owned(),
            Self::Atomic(prefix) => format!("{prefix}{}", atomic::ANNOUNCEMENT),
        }
    }
}
