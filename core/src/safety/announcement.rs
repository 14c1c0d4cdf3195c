//! The read with which a layer passes the guard that protects its stored form.
//!
//! A store that is opened alone hides stubs, and refuses the keys of `Atomic`. A wrapper of a
//! program or a server can lie between its guard and the layer. These pass on only requests, and
//! `head` and `increment` have no options. So the layer reads a key that never exists.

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
