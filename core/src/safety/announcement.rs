//! The message with which a layer passes the checks that protect its stored form.
//!
//! A store that is opened alone hides stubs, and refuses the keys of `Atomic` and a wrong key of
//! `Encrypt`. Other layers can lie between those checks and the layer. A request is the only thing
//! that all layers pass on, so the message is a read of a key that has no other use and never
//! exists.

use leasehold_formats::{atomic, namespace_of};

use crate::Key;

/// The layer that uses the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announcement<'a> {
    /// A combined store has this one as an underlying store.
    Composite,
    /// The layer `Atomic` uses the keys that start with this text, which is empty or a namespace.
    Atomic(&'a str),
    /// The layer `Encrypt` writes the keys that start with `prefix`, with the key `id`.
    Encrypt {
        /// Empty, or a namespace.
        prefix: &'a str,
        /// The id of the key.
        id: &'a str,
        /// Its [check value](super::RecordedFrames::keys).
        check: &'a str,
    },
}

const COMPOSITE: &str = "_leasehold/announce";
const ENCRYPT: &str = "_cluster/encrypt/announce/";

impl<'a> Announcement<'a> {
    /// Returns the announcement that a read of `key` is, or `None` for any other key.
    pub fn of(key: &'a Key) -> Option<Self> {
        let composite = (key.as_str() == COMPOSITE).then_some(Self::Composite);
        namespace_of(key, atomic::ANNOUNCEMENT)
            .map(Self::Atomic)
            .or(composite)
            .or_else(|| Self::of_encrypt(key))
    }

    fn of_encrypt(key: &'a str) -> Option<Self> {
        let (folder, name) = key.split_at(key.rfind('/')? + 1);
        let (prefix, (id, check)) = (namespace_of(folder, ENCRYPT)?, name.rsplit_once('-')?);
        Some(Self::Encrypt { prefix, id, check })
    }

    /// Returns the key that the layer reads.
    pub fn key(self) -> String {
        match self {
            Self::Composite => COMPOSITE.to_owned(),
            Self::Atomic(prefix) => format!("{prefix}{}", atomic::ANNOUNCEMENT),
            Self::Encrypt { prefix, id, check } => format!("{prefix}{ENCRYPT}{id}-{check}"),
        }
    }
}
