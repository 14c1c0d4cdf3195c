//! Messages, and their positions in a log.

use std::{error::Error as _, fmt, str::FromStr, time::SystemTime};

use leasehold_coordination::Token;
use leasehold_core::{Bytes, Error, ErrorKind, Json, Result};
use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{self, DeserializeOwned},
};

use crate::DeadLetter;

/// A message to append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Bytes,
    /// The reason why the key or the value could not be converted. The append fails with it.
    pub(crate) problem: Option<String>,
    /// The note of a dead letter, or empty. A message with a note must be alone in its slot.
    pub(crate) note: Bytes,
}

impl Message {
    /// Creates a message without a key, from bytes, a text or [`Json`].
    ///
    /// If the value cannot be written as JSON, the append fails with
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput).
    pub fn new<Kind>(value: impl IntoBytes<Kind>) -> Self {
        let mut message = Self { key: None, value: Bytes::new(), problem: None, note: Bytes::new() };
        message.value = message.convert(value);
        message
    }

    /// Sets the key. Messages with the same key are in the same partition, so they keep their
    /// order.
    #[must_use]
    pub fn key<Kind>(mut self, key: impl IntoBytes<Kind>) -> Self {
        self.key = Some(self.convert(key));
        self
    }

    fn convert<Kind>(&mut self, part: impl IntoBytes<Kind>) -> Bytes {
        part.try_into_bytes().unwrap_or_else(|error| {
            let cause = error.source().map(|source| format!(": {source}")).unwrap_or_default();
            self.problem = Some(format!("{}{cause}", error.message()));
            Bytes::new()
        })
    }
}

/// The key or the value of a [`Message`]: any `Into<Bytes>`, a `&String`, or [`Json`].
///
/// The compiler infers `Kind`. It only keeps the implementations from overlapping.
pub trait IntoBytes<Kind> {
    /// Converts the value.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if it cannot be serialized.
    fn try_into_bytes(self) -> Result<Bytes>;
}

impl<T: Into<Bytes>> IntoBytes<Bytes> for T {
    fn try_into_bytes(self) -> Result<Bytes> {
        Ok(self.into())
    }
}

impl IntoBytes<String> for &String {
    fn try_into_bytes(self) -> Result<Bytes> {
        Ok(self.clone().into())
    }
}

impl<T: Serialize> IntoBytes<Self> for Json<T> {
    fn try_into_bytes(self) -> Result<Bytes> {
        self.to_bytes()
    }
}

/// A message that was read from a log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredMessage {
    /// The place of the message in the log.
    pub position: Position,
    /// The key, if the writer has set one.
    pub key: Option<Bytes>,
    /// The content.
    pub value: Bytes,
    /// The time of the append on the clock of the writer, in whole milliseconds.
    pub time: SystemTime,
    /// The fencing token of the exclusive writer that appended the message. It is 0 in a shared
    /// log.
    pub token: Token,
    /// The origin and the cause, if a consumer group has moved the message to this log.
    pub dead_letter: Option<Box<DeadLetter>>,
}

impl StoredMessage {
    /// Deserializes the value from JSON.
    ///
    /// # Errors
    /// [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the value is not JSON that fits `T`.
    pub fn json<T: DeserializeOwned>(&self) -> Result<T> {
        serde_json::from_slice(&self.value).map_err(|source| {
            let message = format!(
                "message {} is not JSON of the expected shape; read it with the type that it was written with",
                self.position
            );
            Error::new(ErrorKind::Corrupt, message).with_source(source)
        })
    }
}

impl From<StoredMessage> for Message {
    fn from(stored: StoredMessage) -> Self {
        Self { key: stored.key, value: stored.value, problem: None, note: Bytes::new() }
    }
}

/// The place of a message in a log. As text and with serde, it is `GENERATION/PARTITION/OFFSET`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Position {
    /// The number of the set of partitions. Each [resize](crate::Log::resize) starts a new one.
    pub generation: u32,
    /// The number of the partition in its generation, from 0.
    pub partition: u32,
    /// The number of the message in its partition, from 0.
    pub offset: u64,
}

impl Position {
    /// Creates a position from its parts.
    pub const fn new(generation: u32, partition: u32, offset: u64) -> Self {
        Self { generation, partition, offset }
    }

    /// Returns the position of the next message in the same partition.
    #[must_use]
    pub const fn next(self) -> Self {
        Self { offset: self.offset.saturating_add(1), ..self }
    }
}

impl fmt::Display for Position {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.generation, self.partition, self.offset)
    }
}

impl FromStr for Position {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let parse = || {
            let (generation, rest) = text.split_once('/')?;
            let (partition, offset) = rest.split_once('/')?;
            Some(Self::new(generation.parse().ok()?, partition.parse().ok()?, offset.parse().ok()?))
        };
        parse().ok_or_else(|| {
            Error::invalid_input(format!(
                "{text:?} is not a position; write GENERATION/PARTITION/OFFSET, such as 0/0/17"
            ))
        })
    }
}

impl Serialize for Position {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Position {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}
