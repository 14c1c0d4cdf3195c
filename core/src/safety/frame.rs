//! The stored forms of values, and the ids of their keys.

use std::{error, fmt, future::ready, iter};

use futures_util::{
    FutureExt,
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_formats::atomic;
use serde::{Deserialize, Serialize};

use super::FOLDER;
use crate::{Body, Bytes, Entry, Error, ErrorKind, Key, ListOptions, Result, Store};

/// The number of values in which [`Frame::find`] looks.
const SAMPLED_VALUES: usize = 100;
/// The number of those values that are read at the same time.
const MAX_CONCURRENT_READS: usize = 16;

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
    /// The first bytes of a compressed value.
    pub const COMPRESS_MAGIC: [u8; 8] = [0xf8, 0x1c, 0xc1, 0x0e, 0xf9, 0x17, 0xfb, 0x06];
    /// The first bytes of a value with checksums.
    pub const VERIFY_MAGIC: [u8; 8] = [0xfa, 0x16, 0xc0, 0x0f, 0xf6, 0x1d, 0xfc, 0x05];
    /// The first bytes of an encrypted value.
    pub const ENCRYPT_MAGIC: [u8; 8] = [0xfb, 0x1e, 0xf5, 0x10, 0xc1, 0x19, 0xfd, 0x07];
    /// The number of bytes that [`of`](Self::of) needs.
    pub const START_BYTES: u64 = (Self::KEY_OFFSET + KeyId::MAX_BYTES) as u64;
    /// The number of bytes that [`nested`](Self::nested) needs.
    pub const NESTED_BYTES: u64 = 512;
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
            _ => start.starts_with(atomic::MAGIC.as_bytes()).then_some(Self::Atomic),
        }
    }

    /// Returns the frames of a value that begins with `start`, the outer one first.
    ///
    /// `Atomic` and `Verify` do not change their content, so the frame inside them follows.
    pub fn nested(start: &[u8]) -> impl Iterator<Item = Self> {
        let contents = iter::successors(Some(start), |value| match Self::of(value)? {
            Self::Atomic => value.splitn(2, |byte| *byte == b'\n').nth(1),
            Self::Verify => value.get(Self::VERIFIED_OFFSET..),
            Self::Compress | Self::Encrypt(_) => None,
        });
        contents.filter_map(Self::of)
    }

    /// Returns the frame that the layers of `store` have left on the value of `key`.
    ///
    /// Returns `None` if the value has none, or does not exist.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn read(store: &Store, key: &str) -> Result<Option<Self>> {
        let Some(start) = store.get(key).range(0..Self::START_BYTES).await? else { return Ok(None) };
        Ok(Self::of(&start.bytes().await?))
    }

    /// Returns the frame of a value, and its unchanged content.
    ///
    /// # Errors
    /// The error of the first chunks of `body`.
    pub async fn peek(body: Body) -> Result<(Option<Self>, Body)> {
        Self::start(body).await.map(|(start, body)| (Self::of(&start), body))
    }

    /// Returns the bytes of a value that [`nested`](Self::nested) needs, and its unchanged content.
    ///
    /// # Errors
    /// The error of the first chunks of `body`.
    pub async fn start(body: Body) -> Result<(Bytes, Body)> {
        let size = body.size();
        let mut rest = match body.try_into_bytes() {
            Ok(bytes) => return Ok((bytes.clone(), bytes.into())),
            Err(body) => body.into_stream().fuse(),
        };
        let (mut chunks, mut start) = (Vec::new(), Vec::new());
        while start.len() < Self::NESTED_BYTES as usize
            && let Some(chunk) = rest.try_next().await?
        {
            start.extend(chunk.iter().copied().take(Self::NESTED_BYTES as usize));
            chunks.push(Ok(chunk));
        }
        Ok((start.into(), Body::from_stream(stream::iter(chunks).chain(rest).boxed(), size)))
    }

    /// Returns one of the first values of `store` that has a searched frame.
    ///
    /// Such a value shows that the handle lacks a layer. Values that cannot be read are skipped.
    /// A [nested](Self::nested) frame counts, too.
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
            .map_ok(|entry| read_start(store, entry).map(Ok))
            .try_buffered(MAX_CONCURRENT_READS)
            .boxed();
        while let Some((key, start)) = reads.try_next().await? {
            if let Some(frame) = Self::nested(&start).find(|frame| is_searched(*frame)) {
                return Ok(Some((key, frame)));
            }
        }
        Ok(None)
    }

    /// Returns `true` if the record `key` was written with other layers or keys than `store` has.
    ///
    /// The programs that own it could not read a record that `store` writes beside it.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn is_foreign(store: &Store, key: &str) -> Result<bool> {
        match Self::read(store, key).await {
            Err(error) if error.kind() == ErrorKind::Corrupt || MissingKey::of(&error).is_some() => Ok(true),
            frame => Ok(frame?.is_some_and(Self::changes_records)),
        }
    }

    /// Returns `true` if the layer changes every value, so also the small records of Leasehold.
    pub fn changes_records(self) -> bool {
        matches!(self, Self::Verify | Self::Encrypt(_))
    }

    /// Returns the key of an encrypted value, or `None` for the other frames.
    pub fn key(self) -> Option<KeyId> {
        if let Self::Encrypt(key) = self { Some(key) } else { None }
    }

    /// Returns the name of the layer in a stack file.
    pub fn name(self) -> &'static str {
        match self {
            Self::Atomic => "atomic",
            Self::Compress => "compress",
            Self::Verify => "verify",
            Self::Encrypt(_) => "encrypt",
        }
    }
}

impl fmt::Display for Frame {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Returns the key of a value and its first bytes, which are empty if it cannot be read.
async fn read_start(store: &Store, Entry { key, .. }: Entry) -> (Key, Bytes) {
    let Ok(Some(start)) = store.get(&key).range(0..Frame::NESTED_BYTES).await else {
        return (key, Bytes::new());
    };
    (key, start.bytes().await.unwrap_or_default())
}

/// The id of an encryption key: 1 to 16 ASCII letters, digits, `-`, `_` and `.`.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct KeyId(pub(super) [u8; KeyId::MAX_BYTES]);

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
