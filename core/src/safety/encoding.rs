//! The layers that change the values of a store, and the ids of their keys.

use serde::{Deserialize, Serialize};

use super::{Frame, KeyId};
use crate::Store;

/// The arrangement of a store that was used with several. It differs from that of each handle.
const SEVERAL_ARRANGEMENTS: u32 = u32::MAX;

/// The layers that change the values of a store, and the keys with which they encrypt.
///
/// It is a part of the [`Capabilities`](crate::Capabilities), so every layer passes it on. The
/// layers on a server are not known to its clients. If two handles of one store have the same
/// encoding, they return the same values, and each can read what the other one writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(default)]
pub struct Encoding {
    /// The number of layers of each kind. An underlying store can have its own.
    #[serde(skip_serializing_if = "is_default")]
    atomic: u8,
    #[serde(skip_serializing_if = "is_default")]
    compress: u8,
    #[serde(skip_serializing_if = "is_default")]
    verify: u8,
    #[serde(skip_serializing_if = "is_default")]
    encrypt: u8,
    /// The key that encrypts new values.
    #[serde(skip_serializing_if = "is_default")]
    key: Option<KeyId>,
    /// A hash of the ids of further such keys, because capabilities have a fixed size.
    #[serde(skip_serializing_if = "is_default")]
    other_keys: u32,
    /// A hash of the order of the layers, and of the underlying stores that have them.
    ///
    /// It is 0 if all values pass the same layers, in the order atomic, compress, verify, encrypt.
    #[serde(skip_serializing_if = "is_default")]
    arrangement: u32,
}

impl Encoding {
    /// The encoding of a store whose values no layer changes.
    pub const PLAIN: Self =
        Self { atomic: 0, compress: 0, verify: 0, encrypt: 0, key: None, other_keys: 0, arrangement: 0 };

    /// Returns the encoding of `store`. Sends no request.
    pub fn of(store: &Store) -> Self {
        store.capabilities().encoding()
    }

    /// Adds the layer that writes `frame`.
    #[must_use]
    pub fn with(self, frame: Frame) -> Self {
        let count = self.count(frame).saturating_add(1);
        let added = match frame {
            Frame::Atomic => Self { atomic: count, ..self },
            Frame::Compress => Self { compress: count, ..self },
            Frame::Verify => Self { verify: count, ..self },
            Frame::Encrypt(key) => self.union(Self { encrypt: count, key: Some(key), ..Self::PLAIN }),
        };
        let is_in_order = match frame {
            Frame::Atomic => true,
            Frame::Compress => self.atomic == 0,
            Frame::Verify => self.atomic == 0 && self.compress == 0,
            Frame::Encrypt(_) => self.atomic == 0 && self.compress == 0 && self.verify == 0,
        };
        let arrangement = if is_in_order && self.arrangement == 0 { 0 } else { self.hash_with(added) };
        Self { arrangement, ..added }
    }

    /// Returns the encoding of a store that has its values in stores with these two encodings.
    #[must_use]
    pub fn beside(self, other: Self) -> Self {
        match self.without_keys() == other.without_keys() {
            true => self.union(other),
            false => Self { arrangement: self.hash_with(other), ..self.union(other) },
        }
    }

    /// Returns the layers and keys of one store that was used with both encodings.
    #[must_use]
    pub fn union(self, other: Self) -> Self {
        let second_key =
            self.key.zip(other.key).filter(|(one, two)| one != two).map(|(one, two)| one.min(two));
        Self {
            atomic: self.atomic.max(other.atomic),
            compress: self.compress.max(other.compress),
            verify: self.verify.max(other.verify),
            encrypt: self.encrypt.max(other.encrypt),
            key: self.key.max(other.key),
            other_keys: second_key
                .map_or(0, |key| fnv1a(key.0))
                .wrapping_add(self.other_keys)
                .wrapping_add(other.other_keys),
            arrangement: match (self, other) {
                (Self::PLAIN, only) | (only, Self::PLAIN) => only.arrangement,
                _ if self.arrangement == other.arrangement => self.arrangement,
                _ => SEVERAL_ARRANGEMENTS,
            },
        }
    }

    /// Returns the same layers without the ids of their keys.
    #[must_use]
    pub fn without_keys(self) -> Self {
        Self { key: None, other_keys: 0, ..self }
    }

    /// Returns `true` if this encoding has a layer of the kind of `frame`.
    pub fn has(self, frame: Frame) -> bool {
        self.count(frame) > 0
    }

    /// Returns `true` if this encoding has more layers of the kind of `frame` than `other`.
    pub fn exceeds(self, other: Self, frame: Frame) -> bool {
        self.count(frame) > other.count(frame)
    }

    /// Returns `true` if this encoding may decode a value that `other` returns with `frame`.
    ///
    /// That needs a further layer, or the same layer at another place.
    pub fn may_exceed(self, other: Self, frame: Frame) -> bool {
        // At another position, `Compress` or `Verify` passes its frame on without an error, so the
        // value would be encoded twice. A misplaced `Encrypt` fails instead.
        let may_be_misplaced = frame.key().is_none() && self.arrangement != other.arrangement;
        self.exceeds(other, frame) || self.has(frame) && may_be_misplaced
    }

    /// Returns `true` if this encoding has a layer or a key that `other` may lack.
    pub fn needs_more_than(self, other: Self) -> bool {
        self.union(other).without_keys() != other.without_keys()
            || self.encrypts() && (self.key, self.other_keys) != (other.key, other.other_keys)
    }

    /// Returns `true` if a layer encrypts values.
    pub fn encrypts(self) -> bool {
        self.encrypt > 0
    }

    /// Returns `true` if new values are encrypted with `key`. Only one of several keys is known.
    pub fn encrypts_with(self, key: KeyId) -> bool {
        self.key == Some(key)
    }

    /// Returns `true` if a layer changes every value, so also the small records of Leasehold.
    pub fn changes_records(self) -> bool {
        self.encrypt > 0 || self.verify > 0
    }

    /// Returns a hash of the layers of both encodings, without their keys.
    fn hash_with(self, other: Self) -> u32 {
        let bytes = |it: Self| {
            let counts = [it.compress, it.verify, it.encrypt].into_iter().chain(0..it.atomic);
            counts.chain(it.arrangement.to_le_bytes())
        };
        fnv1a(bytes(self).chain(bytes(other)))
    }

    fn count(self, frame: Frame) -> u8 {
        match frame {
            Frame::Atomic => self.atomic,
            Frame::Compress => self.compress,
            Frame::Verify => self.verify,
            Frame::Encrypt(_) => self.encrypt,
        }
    }
}

fn fnv1a(bytes: impl IntoIterator<Item = u8>) -> u32 {
    bytes.into_iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encrypted(id: &str) -> Encoding {
        Encoding::PLAIN.with(Frame::Encrypt(KeyId::new(id).unwrap()))
    }

    #[test]
    fn encoding_format_matches_the_sample() {
        let encoding = encrypted("2026").with(Frame::Compress);
        let sample = r#"{"compress":1,"encrypt":1,"key":"2026"}"#;
        assert_eq!(serde_json::to_string(&encoding).unwrap(), sample);
        assert_eq!(serde_json::from_str::<Encoding>(sample).unwrap(), encoding);
        assert!(serde_json::from_str::<Encoding>(r#"{"key":"not an id"}"#).is_err());
    }

    #[test]
    fn each_order_and_placement_has_its_own_encoding() {
        let (plain, compressed) = (Encoding::PLAIN, Encoding::PLAIN.with(Frame::Compress));
        let all = [
            compressed.beside(compressed),
            compressed.beside(plain),
            plain.beside(compressed),
            compressed.beside(plain).beside(plain),
            compressed.with(Frame::Verify),
        ];
        for (index, one) in all.iter().enumerate() {
            for (other_index, other) in all.iter().enumerate() {
                assert_eq!(one.may_exceed(*other, Frame::Compress), index != other_index);
                assert_eq!(one.union(*other).may_exceed(*other, Frame::Compress), index != other_index);
            }
        }
        let sample = include_str!("../../../tests/samples/0.1.1/encoding-arrangement.json");
        assert_eq!(serde_json::to_string(&all[4]).unwrap(), sample.trim_end());
    }

    #[test]
    fn union_changes_with_the_key_of_each_member() {
        let both = encrypted("a").union(encrypted("z"));
        assert_eq!(both, encrypted("z").union(encrypted("a")));
        assert_ne!(both, encrypted("b").union(encrypted("z")));
        assert_ne!(both, encrypted("a").union(encrypted("y")));
        assert_eq!(encrypted("a").union(encrypted("a")).union(Encoding::PLAIN), encrypted("a"));
    }
}
