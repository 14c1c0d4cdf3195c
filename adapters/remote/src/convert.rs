//! Converts between the types of the contract and the messages of the protocol.

use std::time::{Duration, SystemTime};

use leasehold_core::{
    Attributes, ByteRange, Capabilities, Capability, DeleteOptions, Entry, Error, ErrorKind, GetOptions, Key,
    Limits, Metadata, Precondition, PutOptions, Result, Version,
};

use crate::messages::{ConnectResponse, DeleteTarget, EntryMessage, GetRequest, MetadataMessage, PutTarget};

impl From<&Metadata> for MetadataMessage {
    fn from(metadata: &Metadata) -> Self {
        let since_epoch = |time: SystemTime| match time.duration_since(SystemTime::UNIX_EPOCH) {
            Ok(after) => i64::try_from(after.as_nanos()).ok(),
            Err(error) => i64::try_from(error.duration().as_nanos()).ok().map(|before| -before),
        };
        Self {
            version: metadata.version.as_str().to_owned(),
            size: metadata.size,
            modified: metadata.modified.and_then(since_epoch),
            age: metadata.age.and_then(|age| u64::try_from(age.as_nanos()).ok()),
            attributes: metadata.attributes.iter().map(|(name, value)| (name.into(), value.into())).collect(),
        }
    }
}

impl MetadataMessage {
    pub(crate) fn into_metadata(self) -> Result<Metadata> {
        let mut metadata = Metadata::new(Version::new(self.version), self.size)
            .age(self.age.map(Duration::from_nanos))
            .attributes(to_attributes(self.attributes)?);
        metadata.modified = self.modified.and_then(|nanos| {
            let distance = Duration::from_nanos(nanos.unsigned_abs());
            if nanos < 0 {
                SystemTime::UNIX_EPOCH.checked_sub(distance)
            } else {
                SystemTime::UNIX_EPOCH.checked_add(distance)
            }
        });
        Ok(metadata)
    }
}

fn to_attributes(pairs: impl IntoIterator<Item = (String, String)>) -> Result<Attributes> {
    pairs.into_iter().try_fold(Attributes::new(), |attributes, (name, value)| attributes.with(&name, &value))
}

/// Returns the size of the attributes in a message, about as they are encoded.
pub(crate) fn encoded_size(attributes: &Attributes) -> usize {
    attributes.bytes() + attributes.len() * crate::ATTRIBUTE_BYTES
}

impl From<&Entry> for EntryMessage {
    fn from(entry: &Entry) -> Self {
        Self { key: entry.key.as_str().to_owned(), metadata: Some((&entry.metadata).into()) }
    }
}

impl EntryMessage {
    pub(crate) fn into_entry(self) -> Result<Entry> {
        let metadata = required(self.metadata)?.into_metadata()?;
        Ok(Entry::new(Key::from_stored(self.key)?, metadata))
    }
}

impl GetRequest {
    pub(crate) fn new(key: &Key, options: GetOptions) -> Self {
        let (start, end, suffix) = match options.range {
            ByteRange::Bounded(start, end) => (Some(start), Some(end), None),
            ByteRange::Offset(start) => (Some(start), None, None),
            ByteRange::Suffix(bytes) => (None, None, Some(bytes)),
            // `ByteRange::Full`, the only other one.
            _ => (None, None, None),
        };
        let if_none_match = options.if_none_match.map(|version| version.as_str().to_owned());
        Self {
            key: key.as_str().to_owned(),
            if_none_match,
            start,
            end,
            suffix,
            min_index: None,
            latest: false,
        }
    }

    pub(crate) fn into_parts(self) -> Result<(Key, GetOptions)> {
        let mut options = GetOptions::default();
        options.range = match (self.start, self.end, self.suffix) {
            (_, _, Some(bytes)) => ByteRange::Suffix(bytes),
            (start, Some(end), None) => ByteRange::Bounded(start.unwrap_or(0), end),
            (Some(start), None, None) => ByteRange::Offset(start),
            (None, None, None) => ByteRange::Full,
        };
        options.if_none_match = self.if_none_match.map(Version::new);
        options.is_latest = self.latest;
        Ok((Key::from_stored(self.key)?, options))
    }
}

impl PutTarget {
    pub(crate) fn new(key: &Key, options: &PutOptions) -> Self {
        let if_match = match &options.precondition {
            Precondition::Matches(version) => Some(version.as_str().to_owned()),
            Precondition::None | Precondition::Absent => None,
        };
        Self {
            key: key.as_str().to_owned(),
            if_match,
            if_absent: options.precondition == Precondition::Absent,
            attributes: options.attributes.iter().map(|(name, value)| (name.into(), value.into())).collect(),
        }
    }

    pub(crate) fn into_parts(self) -> Result<(Key, PutOptions)> {
        let precondition = match (self.if_match, self.if_absent) {
            (Some(version), _) => Precondition::Matches(Version::new(version)),
            (None, true) => Precondition::Absent,
            (None, false) => Precondition::None,
        };
        let options = PutOptions::from(precondition).attributes(to_attributes(self.attributes)?);
        Ok((Key::from_stored(self.key)?, options))
    }
}

impl DeleteTarget {
    pub(crate) fn new(key: &Key, options: DeleteOptions) -> Self {
        let if_match = options.if_match.map(|version| version.as_str().to_owned());
        Self { key: key.as_str().to_owned(), if_match }
    }

    pub(crate) fn into_parts(self) -> Result<(Key, DeleteOptions)> {
        let mut options = DeleteOptions::default();
        options.if_match = self.if_match.map(Version::new);
        Ok((Key::from_stored(self.key)?, options))
    }
}

/// The name among the capabilities of a store that ends with the process of the server.
const VOLATILE: &str = "volatile";
/// The name among the capabilities of a store that the server decrypts.
pub(crate) const DECRYPTED: &str = "decrypted";

impl ConnectResponse {
    pub(crate) fn new(session: u64, capabilities: &Capabilities, zone: &str) -> Self {
        let limits = capabilities.limits();
        let names =
            capabilities.iter().map(Capability::name).chain(capabilities.is_volatile().then_some(VOLATILE));
        Self {
            session,
            capabilities: names.map(str::to_owned).collect(),
            max_value_bytes: limits.max_value_bytes,
            max_key_bytes: limits.max_key_bytes as u64,
            max_batch_operations: limits.max_batch_operations as u64,
            max_attributes_bytes: limits.max_attributes_bytes as u64,
            zone: zone.to_owned(),
            is_shared: false,
            group: 0,
            accepts_conditions: false,
        }
    }

    /// Returns what the store of the server claims. Capabilities of newer servers are left out.
    pub(crate) fn capabilities(&self) -> Capabilities {
        let default = Limits::default();
        let limit = |bytes: u64, max: usize| usize::try_from(bytes).map_or(max, |bytes| bytes.min(max));
        let limits = Limits {
            max_value_bytes: self.max_value_bytes,
            max_key_bytes: limit(self.max_key_bytes, default.max_key_bytes),
            max_batch_operations: limit(self.max_batch_operations, default.max_batch_operations),
            max_attributes_bytes: limit(self.max_attributes_bytes, default.max_attributes_bytes),
        };
        let is_claimed =
            |capability: &Capability| self.capabilities.iter().any(|name| name == capability.name());
        let claimed = Capability::ALL
            .into_iter()
            .filter(is_claimed)
            .fold(Capabilities::none(limits), Capabilities::with);
        if self.capabilities.iter().any(|name| name == VOLATILE) { claimed.volatile() } else { claimed }
    }
}

/// Returns a part of a message that each sender sets.
pub(crate) fn required<T>(part: Option<T>) -> Result<T> {
    part.ok_or_else(|| {
        let message = "a message lacks a part; use compatible versions of leasehold on both hosts";
        Error::new(ErrorKind::Unexpected, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metadata_is_sent_completely() {
        let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
        let sent =
            Metadata::new(Version::new("7"), 42).age(Some(Duration::from_millis(3))).attributes(attributes);
        for nanos in [0, 1, 1_700_000_000_123_456_789] {
            for time in [
                SystemTime::UNIX_EPOCH + Duration::from_nanos(nanos),
                SystemTime::UNIX_EPOCH - Duration::from_nanos(nanos),
            ] {
                let sent = sent.clone().modified_at(time);
                let received = MetadataMessage::from(&sent).into_metadata().unwrap();
                assert_eq!((&received, received.age), (&sent, sent.age));
            }
        }
    }

    #[test]
    fn requests_are_sent_completely() {
        let key = Key::new("a//b").unwrap();
        for range in [ByteRange::Full, (3..9).into(), (3..).into(), ByteRange::Suffix(4), (0..0).into()] {
            let options = GetOptions::default().range(range).if_none_match(Version::new("7"));
            let (received, options) = GetRequest::new(&key, options).into_parts().unwrap();
            assert_eq!((received, options.range), (key.clone(), range));
            assert_eq!(options.if_none_match, Some(Version::new("7")));
        }
        for precondition in
            [Precondition::None, Precondition::Absent, Precondition::Matches(Version::new(""))]
        {
            let options = PutOptions::from(precondition.clone());
            let (received, options) = PutTarget::new(&key, &options).into_parts().unwrap();
            assert_eq!((received, options.precondition), (key.clone(), precondition));
        }
    }

    #[test]
    fn capabilities_are_sent_completely() {
        let limits = Limits {
            max_value_bytes: 7,
            max_key_bytes: 8,
            max_batch_operations: 9,
            max_attributes_bytes: 10,
        };
        for capability in Capability::ALL {
            let sent = Capabilities::none(limits).with(capability);
            let mut message = ConnectResponse::new(1, &sent, "a");
            message.capabilities.push("unknown".into());
            assert_eq!(message.capabilities(), sent);
        }
    }
}
