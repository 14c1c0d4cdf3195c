//! The layers that change the values of a store, and the ids of their keys.

use std::{error, fmt, future::ready, iter};

use futures_util::{
    FutureExt,
    stream::{self, StreamExt, TryStreamExt},
};
use serde::{Deserialize, Serialize};

use super::FOLDER;
use crate::{Body, Entry, Error, ErrorKind, Key, ListOptions, Result, Store};

/// The number of values in which [`Frame::find`] looks.
const SAMPLED_VALUES: usize = 100;
/// The number of those values that are read at the same time.
const MAX_CONCURRENT_READS: usize = 16;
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
        // A misplaced `Encrypt` fails, unlike the other layers, which pass unknown values on.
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

/// The stored form that a layer gives to a value. It is displayed as the name of that layer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Frame {
    /// A value with the header of transactions.
    Atomic,
    /// A compressed value.
    Compress,
    /// A value with checksums.
    Verify,
    /// A value that is encrypted with this key.
    Encrypt(KeyId),
}

impl Frame {
    /// The start of a value with the header of transactions.
    pub const ATOMIC_MAGIC: &str = "leasehold-atomic ";
    /// The first bytes of a compressed value.
    pub const COMPRESS_MAGIC: [u8; 8] = [0xf8, 0x1c, 0xc1, 0x0e, 0xf9, 0x17, 0xfb, 0x06];
    /// The first bytes of a value with checksums.
    pub const VERIFY_MAGIC: [u8; 8] = [0xfa, 0x16, 0xc0, 0x0f, 0xf6, 0x1d, 0xfc, 0x05];
    /// The first bytes of an encrypted value.
    pub const ENCRYPT_MAGIC: [u8; 8] = [0xfb, 0x1e, 0xf5, 0x10, 0xc1, 0x19, 0xfd, 0x07];
    /// The number of bytes that [`of`](Self::of) needs.
    pub const START_BYTES: u64 = (Self::KEY_OFFSET + KeyId::MAX_BYTES) as u64;
    /// The position of the id of the key in an encrypted value.
    const KEY_OFFSET: usize = 40;
    /// The position of the unchanged content in a value with checksums.
    const VERIFIED_OFFSET: usize = 28;

    /// Returns the frame of a value that begins with `start`, or `None` if it has none.
    ///
    /// Only the layer itself can check that the value is intact.
    pub fn of(start: &[u8]) -> Option<Self> {
        match *start.first_chunk::<8>()? {
            Self::COMPRESS_MAGIC => Some(Self::Compress),
            Self::VERIFY_MAGIC => Some(Self::Verify),
            Self::ENCRYPT_MAGIC => {
                let padded = str::from_utf8(start.get(Self::KEY_OFFSET..Self::START_BYTES as usize)?).ok()?;
                KeyId::new(padded.trim_end_matches('\0')).map(Self::Encrypt)
            }
            _ => start.starts_with(Self::ATOMIC_MAGIC.as_bytes()).then_some(Self::Atomic),
        }
    }

    /// Returns the frame of a value, and its unchanged content.
    ///
    /// # Errors
    /// The error of the first chunks of `body`.
    pub async fn peek(body: Body) -> Result<(Option<Self>, Body)> {
        let size = body.size();
        let mut rest = match body.try_into_bytes() {
            Ok(bytes) => return Ok((Self::of(&bytes), bytes.into())),
            Err(body) => body.into_stream().fuse(),
        };
        let (mut chunks, mut start) = (Vec::new(), Vec::new());
        while start.len() < Self::START_BYTES as usize
            && let Some(chunk) = rest.try_next().await?
        {
            start.extend(chunk.iter().copied().take(Self::START_BYTES as usize));
            chunks.push(Ok(chunk));
        }
        Ok((Self::of(&start), Body::from_stream(stream::iter(chunks).chain(rest).boxed(), size)))
    }

    /// Returns one of the first values of `store` that has a searched frame.
    ///
    /// Such a value shows that the handle lacks a layer. Values that cannot be read are skipped.
    /// A frame inside that of `Verify` counts, too.
    ///
    /// # Errors
    /// The error of the list.
    pub async fn find(store: &Store, is_searched: impl Fn(Self) -> bool) -> Result<Option<(Key, Self)>> {
        Self::find_in_first(SAMPLED_VALUES, store, is_searched).await
    }

    /// Works like [`find`](Self::find), but reads up to `count` values.
    ///
    /// # Errors
    /// The error of the list.
    pub async fn find_in_first(
        count: usize,
        store: &Store,
        is_searched: impl Fn(Self) -> bool,
    ) -> Result<Option<(Key, Self)>> {
        let entries = store.adapter().list(ListOptions::default());
        let entries = entries.try_filter(|entry| ready(!entry.key.starts_with(FOLDER))).take(count);
        let mut reads = entries
            .map_ok(|entry| Self::read_frames(store, entry).map(Ok))
            .try_buffered(MAX_CONCURRENT_READS)
            .boxed();
        while let Some((key, frames)) = reads.try_next().await? {
            if let Some(frame) = frames.into_iter().flatten().find(|frame| is_searched(*frame)) {
                return Ok(Some((key, frame)));
            }
        }
        Ok(None)
    }

    /// Returns the frame of a value, and the one inside that of `Verify`, if it can be read.
    async fn read_frames(store: &Store, Entry { key, .. }: Entry) -> (Key, [Option<Self>; 2]) {
        let range = 0..Self::VERIFIED_OFFSET as u64 + Self::START_BYTES;
        let Ok(Some(start)) = store.get(&key).range(range).await else { return (key, [None; 2]) };
        let start = start.bytes().await.unwrap_or_default();
        let outer = Self::of(&start);
        let content = start.get(Self::VERIFIED_OFFSET..).filter(|_| outer == Some(Self::Verify));
        (key, [outer, content.and_then(Self::of)])
    }

    /// Returns `true` if the layer changes every value, so also the small records of Leasehold.
    pub fn changes_records(self) -> bool {
        matches!(self, Self::Verify | Self::Encrypt(_))
    }

    /// Returns the key of an encrypted value, or `None` for the other frames.
    pub fn key(self) -> Option<KeyId> {
        if let Self::Encrypt(key) = self { Some(key) } else { None }
    }
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Atomic => "atomic",
            Self::Compress => "compress",
            Self::Verify => "verify",
            Self::Encrypt(_) => "encrypt",
        })
    }
}

/// The id of an encryption key: 1 to 16 ASCII letters, digits, `-`, `_` and `.`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct KeyId([u8; KeyId::MAX_BYTES]);

impl KeyId {
    /// The length of the longest id in bytes.
    pub const MAX_BYTES: usize = 16;

    /// Returns `None` if `id` is not valid.
    pub fn new(id: &str) -> Option<Self> {
        let is_valid = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        let mut padded = [0; Self::MAX_BYTES];
        padded.get_mut(..id.len())?.copy_from_slice(id.as_bytes());
        (!id.is_empty() && id.bytes().all(is_valid)).then_some(Self(padded))
    }

    /// Returns the id as text.
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.0).expect("an id is ASCII").trim_end_matches('\0')
    }
}

impl TryFrom<String> for KeyId {
    type Error = &'static str;

    fn try_from(id: String) -> Result<Self, Self::Error> {
        Self::new(&id).ok_or("not the id of a key")
    }
}

impl From<KeyId> for String {
    fn from(id: KeyId) -> Self {
        id.as_str().to_owned()
    }
}

impl fmt::Debug for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

/// The cause of an error for a value whose encryption key the reader does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MissingKey(pub KeyId);

impl MissingKey {
    /// Returns the error for the value, with the next step.
    pub fn into_error(self) -> Error {
        let message = format!(
            "{self}; add it at the end of `keys` in the stack file, or with KeyRing::with_key in a program, and \
             keep it until `leasehold rekey` finds no value that needs it"
        );
        Error::new(ErrorKind::PermissionDenied, message).with_source(self)
    }

    /// Returns the key that `error` is about, or `None` for any other error.
    pub fn of(error: &Error) -> Option<KeyId> {
        let mut causes = iter::successors(error::Error::source(error), |cause| cause.source());
        causes.find_map(|cause| cause.downcast_ref::<Self>()).map(|missing| missing.0)
    }
}

impl fmt::Display for MissingKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the value is encrypted with key {:?}, which is missing", self.0)
    }
}

impl error::Error for MissingKey {}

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
