//! The attribute with which a replica remembers the value in the primary that it was copied from.

use std::{ops::RangeInclusive, time::SystemTime};

use leasehold_core::{Attributes, Error, ErrorKind, Metadata, Result, Version};

use crate::{
    placeholders::{format_time, parse_time},
    reserved_attributes::ReservedAttributes,
};

/// The time and the version of the value in the primary.
const ATTRIBUTE: &str = "copy-of";
/// The attribute of a tombstone with the number of complete syncs when a sync first found it.
const FOUND: &str = "found";
/// The attribute of a tombstone with a time at which the primary lacked the key.
///
/// A slow replica can store the tombstone after another one has acknowledged the next value. So the
/// time of the tombstone itself would let a restore delete that value.
const ABSENT_AT: &str = "absent-at";
/// The attribute of a copy with the start and the end of its read, if the primary has no times.
const READ_AT: &str = "read-at";

/// The meaning of a value in a replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Stored {
    /// A copy of a value in the primary, which has this metadata there.
    Copy(Metadata),
    /// The key was deleted in the primary. The number is that of [`found_tombstone`].
    Tombstone(Option<u64>),
    /// Another program wrote the value.
    Foreign,
}

impl Stored {
    /// Interprets the metadata of a value in a replica.
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if the attribute has another format.
    pub(crate) fn read(mut stored: Metadata, reserved: &ReservedAttributes) -> Result<Self> {
        let Some(text) = reserved.get(&stored.attributes, ATTRIBUTE) else {
            let found = reserved.get(&stored.attributes, FOUND).and_then(|found| found.parse().ok());
            return Ok(if reserved.is_tombstone(&stored) { Self::Tombstone(found) } else { Self::Foreign });
        };
        let source = text
            .split_once(' ')
            .and_then(|(modified, version)| Some((parse_time(modified)?, Version::new(version))));
        let Some((modified, version)) = source else {
            let message = format!("the attribute leasehold-{ATTRIBUTE} has an unknown format: {text:?}");
            return Err(Error::new(ErrorKind::Corrupt, message));
        };
        stored.version = version;
        stored.modified = modified;
        match stored.attributes.len() {
            // Removing the last attribute would copy the set first.
            1 => stored.attributes = Attributes::new(),
            _ => reserved.remove_from(&mut stored.attributes),
        }
        Ok(Self::Copy(stored))
    }
}

/// Returns `true` if a mirror has written this value to a replica.
pub(crate) fn is_copy_or_tombstone(stored: &Metadata, reserved: &ReservedAttributes) -> bool {
    reserved.get(&stored.attributes, ATTRIBUTE).is_some() || reserved.is_tombstone(stored)
}

/// Returns the attributes for a copy of the value in the primary that has `metadata`.
///
/// # Errors
/// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the version is not printable ASCII, or if
/// the set becomes too large.
pub(crate) fn copy_attributes(metadata: Metadata, reserved: &ReservedAttributes) -> Result<Attributes> {
    let source = format!("{} {}", format_time(metadata.modified), metadata.version);
    reserved.add(metadata.attributes, ATTRIBUTE, &source)
}

/// Returns the attributes of a tombstone that a sync has found. `syncs` is the number of complete
/// syncs before.
pub(crate) fn found_tombstone(syncs: u64, reserved: &ReservedAttributes) -> Attributes {
    reserved.add(reserved.tombstone(), FOUND, &syncs.to_string()).expect("the name and the value are valid")
}

/// Adds the time at which the primary lacked the key to the attributes of a `tombstone`.
pub(crate) fn with_absent_at(
    tombstone: Attributes,
    time: Option<SystemTime>,
    reserved: &ReservedAttributes,
) -> Attributes {
    if time.is_none() {
        return tombstone;
    }
    reserved.add(tombstone, ABSENT_AT, &format_time(time)).expect("the name and the value are valid")
}

/// Returns the time of [`with_absent_at`], or `None` if the `stored` value has none.
pub(crate) fn absent_at(stored: &Metadata, reserved: &ReservedAttributes) -> Option<SystemTime> {
    parse_time(reserved.get(&stored.attributes, ABSENT_AT)?)?
}

/// Adds the `time` in which a value was read from the primary to the attributes of its `copy`.
///
/// # Errors
/// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the set becomes too large.
pub(crate) fn with_read_time(
    copy: Attributes,
    time: Option<RangeInclusive<SystemTime>>,
    reserved: &ReservedAttributes,
) -> Result<Attributes> {
    let Some((start, end)) = time.map(RangeInclusive::into_inner) else { return Ok(copy) };
    reserved.add(copy, READ_AT, &format!("{} {}", format_time(Some(start)), format_time(Some(end))))
}

/// Returns the time of [`with_read_time`], or `None` if the `stored` value has none.
pub(crate) fn read_time(
    stored: &Metadata,
    reserved: &ReservedAttributes,
) -> Option<RangeInclusive<SystemTime>> {
    let (start, end) = reserved.get(&stored.attributes, READ_AT)?.split_once(' ')?;
    Some(parse_time(start)??..=parse_time(end)??)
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
    fn copy_has_the_metadata_of_primary() {
        let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(1_700_000_000_123_456_789);
        let typed = Attributes::new().with("content-type", "text/plain").unwrap();
        for attributes in [Attributes::new(), typed] {
            for modified in [None, Some(time)] {
                let mut primary = Metadata::new(Version::new("a b-7"), 9).attributes(attributes.clone());
                primary.modified = modified;
                let stored = copy_attributes(primary.clone(), &reserved()).unwrap();
                let stored = Metadata::new(Version::new("1"), 9).attributes(stored);
                assert_eq!(Stored::read(stored, &reserved()).unwrap(), Stored::Copy(primary));
            }
        }
    }

    #[test]
    fn attribute_matches_the_sample() {
        let primary = Metadata::new(Version::new("17"), 5);
        let primary = primary.modified_at(SystemTime::UNIX_EPOCH + Duration::from_secs(2));
        assert_eq!(
            copy_attributes(primary, &reserved()).unwrap().get("leasehold-copy-of"),
            Some("2000000000 17")
        );
    }

    #[test]
    fn time_of_absence_matches_the_sample() {
        let time = Some(SystemTime::UNIX_EPOCH + Duration::from_secs(2));
        let tombstone = with_absent_at(reserved().tombstone(), time, &reserved());
        assert_eq!(tombstone.get("leasehold-absent-at"), Some("2000000000"));
        assert_eq!(absent_at(&Metadata::new(Version::new("1"), 0).attributes(tombstone), &reserved()), time);
    }

    #[test]
    fn time_of_the_read_matches_the_sample() {
        let [start, end] = [2, 3].map(|seconds| SystemTime::UNIX_EPOCH + Duration::from_secs(seconds));
        let copy = with_read_time(Attributes::new(), Some(start..=end), &reserved()).unwrap();
        assert_eq!(copy.get("leasehold-read-at"), Some("2000000000 3000000000"));
        let stored = Metadata::new(Version::new("1"), 0).attributes(copy);
        assert_eq!(read_time(&stored, &reserved()), Some(start..=end));
    }

    #[test]
    fn other_values_are_distinguished() {
        let stored = |attributes| {
            Stored::read(
                Metadata::new(Version::new("1"), PLACEHOLDER_BYTES).attributes(attributes),
                &reserved(),
            )
        };
        assert_eq!(stored(reserved().tombstone()).unwrap(), Stored::Tombstone(None));
        assert_eq!(stored(found_tombstone(7, &reserved())).unwrap(), Stored::Tombstone(Some(7)));
        assert_eq!(found_tombstone(7, &reserved()).get("leasehold-found"), Some("7"));
        assert_eq!(stored(Attributes::new()).unwrap(), Stored::Foreign);
        let damaged = Attributes::new().with("leasehold-copy-of", "17").unwrap();
        assert_eq!(stored(damaged).unwrap_err().kind(), ErrorKind::Corrupt);
    }
}
