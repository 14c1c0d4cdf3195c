//! A part of an index: one line of JSON with a header, and one for each value.

use std::fmt;

use crc_fast::{CrcAlgorithm, Digest};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::FORMAT;
use crate::UnknownFormat;

/// The fields of the header that protect a part.
#[derive(Debug, Serialize, Deserialize)]
pub struct PartSeal {
    format: u32,
    /// The checksum of the lines after the header.
    crc64: Checksum,
}

impl PartSeal {
    /// Creates the fields for a part with these `lines` of values.
    pub fn new(lines: &[u8]) -> Self {
        Self { format: FORMAT, crc64: Checksum::of(lines) }
    }

    /// Returns the lines of `part`, with the header first. Returns `None` if it is damaged.
    pub fn open(part: &[u8]) -> Result<Option<impl Iterator<Item = &[u8]>>, UnknownFormat> {
        let Some(end) = part.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
        let Ok(header) = serde_json::from_slice::<serde_json::Value>(&part[..end]) else { return Ok(None) };
        // The other fields depend on the format.
        let Some(format) = header["format"].as_u64() else { return Ok(None) };
        UnknownFormat::check("the index of a snapshot", format, FORMAT.into())?;
        let is_intact = Self::deserialize(&header).is_ok_and(|it| it.crc64 == Checksum::of(&part[end + 1..]));
        Ok(is_intact.then(|| part.split(|byte| *byte == b'\n').filter(|line| !line.is_empty())))
    }
}

/// The fields of the line of a value that say where its content is.
#[derive(Debug, PartialEq, Eq, Hash, Deserialize)]
pub struct Extent {
    /// The name of the data object.
    pub data: String,
    /// The position of the content in that object, in bytes.
    pub offset: u64,
    /// The size of the content in bytes.
    pub size: u64,
    /// The checksum of the content.
    pub crc64: Checksum,
}

/// A CRC-64/NVME, as S3 and the layer `Verify` use it. In JSON, it has 16 hexadecimal digits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Checksum(u64);

impl Checksum {
    /// Returns the checksum of `bytes`.
    pub fn of(bytes: &[u8]) -> Self {
        Self(crc_fast::checksum(CrcAlgorithm::Crc64Nvme, bytes))
    }

    /// Starts the checksum of a content that arrives in chunks.
    pub fn digest() -> Digest {
        Digest::new(CrcAlgorithm::Crc64Nvme)
    }
}

impl From<&Digest> for Checksum {
    fn from(digest: &Digest) -> Self {
        Self(digest.finalize())
    }
}

impl fmt::Display for Checksum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl Serialize for Checksum {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Checksum {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        u64::from_str_radix(&text, 16).map(Self).map_err(de::Error::custom)
    }
}
