//! Versions, metadata and values: the results of reading a store.

use std::{
    borrow::Cow,
    fmt,
    ops::Range,
    time::{Duration, SystemTime},
};

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned};

use crate::{Attributes, Body, Error, ErrorKind, Json, Key, Result, inline_str::InlineStr, trim_counter};

/// The version of a stored value. Each write gives the value a new version.
///
/// A version is opaque: two versions are equal or different, but neither is newer. On a store with
/// [`UniqueVersions`](crate::Capability::UniqueVersions), a version never returns. On other stores
/// it can: if the value changes from A to B and back to A, it may have its first version again.
///
/// Cloning is cheap. A version of up to 38 bytes is stored without an allocation.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct Version(InlineStr);

impl Version {
    /// Creates a version from its text, as returned by [`as_str`](Version::as_str).
    pub fn new(text: impl AsRef<str>) -> Self {
        Self(InlineStr::new(text.as_ref()))
    }

    /// Returns the text of the version, for example to store it or to print it.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Version({})", self.as_str())
    }
}

impl Serialize for Version {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Version {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Cow::<str>::deserialize(deserializer).map(Self::new)
    }
}

/// The properties of a stored value.
///
/// Two values are equal if all properties except [`age`](Metadata::age) are equal.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Metadata {
    /// The version of the value.
    pub version: Version,
    /// The size of the value in bytes.
    pub size: u64,
    /// The time of the write according to the clock of the store, if the store records it.
    ///
    /// It is meant for people. Do not use it to decide whether something has expired: clocks
    /// differ.
    pub modified: Option<SystemTime>,
    /// The time since the write, measured by the clock of the store. `None` if it is not known, and
    /// always in the entries of a list.
    ///
    /// The clock may have been set since the write. Stores with a resolution of one second return
    /// up to one second too much.
    pub age: Option<Duration>,
    /// The attributes stored with the value. Always empty in the entries of a list.
    pub attributes: Attributes,
}

impl Metadata {
    /// Creates metadata without a time and without attributes.
    pub fn new(version: Version, size: u64) -> Self {
        Self { version, size, modified: None, age: None, attributes: Attributes::new() }
    }

    /// Sets the time of the write.
    #[must_use]
    pub fn modified_at(mut self, modified: SystemTime) -> Self {
        self.modified = Some(modified);
        self
    }

    /// Sets the time since the write.
    #[must_use]
    pub fn age(mut self, age: Option<Duration>) -> Self {
        self.age = age;
        self
    }

    /// Sets the attributes.
    #[must_use]
    pub fn attributes(mut self, attributes: Attributes) -> Self {
        self.attributes = attributes;
        self
    }
}

impl PartialEq for Metadata {
    fn eq(&self, other: &Self) -> bool {
        let Self { version, size, modified, age: _, attributes } = self;
        *version == other.version
            && *size == other.size
            && *modified == other.modified
            && *attributes == other.attributes
    }
}

impl Eq for Metadata {}

/// A value that was read: its metadata and its content, or a range of its content.
#[derive(Debug)]
#[non_exhaustive]
pub struct Object {
    /// The metadata of the whole value.
    pub metadata: Metadata,
    /// The position of [`body`](Object::body) in the value, in bytes. The end is exclusive.
    pub range: Range<u64>,
    /// The content of the range.
    pub body: Body,
}

impl Object {
    /// Creates an object. `body` is the part of the value at `range`.
    pub fn new(metadata: Metadata, range: Range<u64>, body: Body) -> Self {
        Self { metadata, range, body }
    }

    /// Returns the version of the value.
    pub fn version(&self) -> &Version {
        &self.metadata.version
    }

    /// Reads the whole body into memory.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the body is larger than
    ///   [`Body::MAX_COLLECT_BYTES`]. Use [`Body::into_stream`] for large values.
    /// - [`Unavailable`](ErrorKind::Unavailable) if the connection ended before the end of the
    ///   body.
    /// - The error of the store if reading fails.
    pub async fn bytes(self) -> Result<Bytes> {
        self.body.receive(Body::MAX_COLLECT_BYTES).await
    }

    /// Reads the whole body as UTF-8 text. A counter is [only its number](trim_counter).
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if the body is not UTF-8, and otherwise the errors
    /// of [`bytes`](Object::bytes).
    pub async fn text(self) -> Result<String> {
        String::from_utf8(trim_counter(self.bytes().await?).into()).map_err(|source| {
            Error::new(ErrorKind::Corrupt, "the value is not UTF-8 text").with_source(source)
        })
    }

    /// Reads the whole body and deserializes it from JSON.
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if the body is not JSON that fits `T`, and otherwise
    /// the errors of [`bytes`](Object::bytes).
    pub async fn json<T: DeserializeOwned>(self) -> Result<T> {
        Json::from_bytes(&self.bytes().await?)
    }
}

/// The result of a conditional read.
#[derive(Debug)]
pub enum GetResult {
    /// The key does not exist.
    NotFound,
    /// The value still has the version that the caller passed as `if_none_match`. Its content was
    /// not read.
    NotModified,
    /// The value was read.
    Found(Object),
}

impl GetResult {
    /// Returns the value if it was read.
    pub fn found(self) -> Option<Object> {
        match self {
            Self::Found(object) => Some(object),
            Self::NotFound | Self::NotModified => None,
        }
    }
}

/// A key in a list, with the metadata of its value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Entry {
    /// The key.
    pub key: Key,
    /// The metadata of the value, without attributes.
    pub metadata: Metadata,
}

impl Entry {
    /// Creates an entry.
    pub fn new(key: Key, metadata: Metadata) -> Self {
        Self { key, metadata }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn version_serialized_as_json_is_its_text() {
        for text in ["", "17", "é".repeat(40).as_str()] {
            let json = serde_json::to_string(&Version::new(text)).unwrap();
            assert_eq!(json, format!("{text:?}"));
            assert_eq!(serde_json::from_str::<Version>(&json).unwrap(), Version::new(text));
        }
    }
}
