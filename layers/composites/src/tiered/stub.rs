//! The stub that replaces a value in the hot store after the value was moved to the cold one.

use std::time::SystemTime;

use leasehold_core::{Attributes, Error, ErrorKind, Metadata, Result, Version};

use super::cold_name::ColdName;
use crate::{
    placeholders::{format_time, parse_time},
    reserved_attributes::ReservedAttributes,
};

/// The attribute that makes a value a stub.
const ATTRIBUTE: &str = "cold";

/// Describes a value in the cold store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Stub {
    pub(super) name: ColdName,
    /// The version that callers see. It did not change when the value was moved.
    pub(super) version: Version,
    pub(super) size: u64,
    pub(super) modified: Option<SystemTime>,
}

impl Stub {
    /// Returns the stub of a value that was moved, or `None` for any other value.
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if the stub has another format.
    pub(super) fn read(metadata: &Metadata, reserved: &ReservedAttributes) -> Result<Option<Self>> {
        let Some(text) = reserved.of_placeholder(metadata, ATTRIBUTE) else { return Ok(None) };
        let parse = || {
            // In format 1, the name follows from the version.
            let (name, rest) = match text.strip_prefix('@') {
                Some(text) => text
                    .split_once(' ')
                    .and_then(|(name, rest)| Some((Some(ColdName::parse(name)?), rest)))?,
                None => (None, text),
            };
            let (size, rest) = rest.split_once(' ')?;
            let (modified, version) = rest.split_once(' ')?;
            let version = Version::new(version);
            let name = name.unwrap_or_else(|| ColdName::unowned(&version));
            Some(Self { name, version, size: size.parse().ok()?, modified: parse_time(modified)? })
        };
        parse().map(Some).ok_or_else(|| {
            let message = format!(
                "the attribute leasehold-{ATTRIBUTE} has an unknown format: {text:?}; use a newer Leasehold"
            );
            Error::new(ErrorKind::Corrupt, message)
        })
    }

    /// Returns `attributes` with the one that makes a value a stub.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the version of the hot store is not
    /// printable ASCII, or if the set becomes too large.
    pub(super) fn add_to(&self, attributes: Attributes, reserved: &ReservedAttributes) -> Result<Attributes> {
        let value = format!("@{} {} {} {}", self.name, self.size, format_time(self.modified), self.version);
        reserved.add(attributes, ATTRIBUTE, &value)
    }

    /// Returns the metadata that callers see. `stored` is that of the stub.
    pub(super) fn metadata(self, stored: Metadata, reserved: &ReservedAttributes) -> Metadata {
        let mut attributes = stored.attributes;
        reserved.remove_from(&mut attributes);
        let metadata = Metadata::new(self.version, self.size).attributes(attributes).age(stored.age);
        match self.modified {
            Some(modified) => metadata.modified_at(modified),
            None => metadata,
        }
    }
}

/// Returns `true` for an empty value with the attribute of a stub, of a tiered store at any depth.
pub(crate) fn is_emptied_stub(stored: &Metadata) -> bool {
    let is_of_stub = |name: &str| {
        name.strip_prefix(Attributes::RESERVED_PREFIX)
            .map(|it| it.trim_start_matches(Attributes::RESERVED_PREFIX))
            == Some(ATTRIBUTE)
    };
    stored.size == 0 && stored.attributes.iter().any(|(name, _)| is_of_stub(name))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::placeholders::PLACEHOLDER_BYTES;

    fn reserved() -> ReservedAttributes {
        ReservedAttributes::at_depth(1)
    }

    #[test]
    fn stub_is_read_back_and_keeps_attributes() {
        let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
        let modified = SystemTime::UNIX_EPOCH.checked_add(Duration::from_nanos(1_700_000_000_123_456_789));
        for modified in [None, modified] {
            let version = Version::new("a b-7");
            let stub =
                Stub { name: ColdName::new("0123456789ab", &version, modified), version, size: 9, modified };
            let stored = Metadata::new(Version::new("8"), PLACEHOLDER_BYTES);
            let stored = stored.attributes(stub.add_to(attributes.clone(), &reserved()).unwrap());
            assert_eq!(Stub::read(&stored, &reserved()).unwrap().as_ref(), Some(&stub));
            let visible = stub.metadata(stored, &reserved());
            assert_eq!((visible.version.as_str(), visible.size, visible.modified), ("a b-7", 9, modified));
            assert_eq!(visible.attributes, attributes);
            assert_eq!(Stub::read(&visible, &reserved()).unwrap(), None);
        }
    }

    #[test]
    fn stub_formats_match_the_samples() {
        let version = Version::new("17");
        let stub =
            Stub { name: ColdName::new("0123456789ab", &version, None), version, size: 5, modified: None };
        let attributes = stub.add_to(Attributes::new(), &reserved()).unwrap();
        assert_eq!(attributes.get("leasehold-cold"), Some("@0123456789ab-000000000000004523540f15 5 - 17"));

        let first_format = Attributes::new().with("leasehold-cold", "5 - 17").unwrap();
        let stored = Metadata::new(Version::new("8"), PLACEHOLDER_BYTES).attributes(first_format);
        let expected = Stub { name: ColdName::unowned(&stub.version), ..stub };
        assert_eq!(Stub::read(&stored, &reserved()).unwrap(), Some(expected));
    }
}
