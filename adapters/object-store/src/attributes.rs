//! Conversions between the attributes of Leasehold and those of `object_store`.
//!
//! Both have a name for the same five HTTP headers. All other attributes are custom metadata.

use leasehold_core::{Attributes, Error, Result};
use object_store::{Attribute, AttributeValue, Attributes as ObjectAttributes};

/// The largest size of a write id in the metadata, with its name.
pub(crate) const MAX_WRITE_ID_BYTES: usize = WRITE_ID.len() + 33;

/// The metadata name of the write id. It is an identifier, because Azure accepts no other names.
///
/// The id has no format number. Another format needs another name.
pub(crate) const WRITE_ID: &str = "leaseholdwrite";

/// Ends the write id of a write without a content type.
///
/// Some stores add a default content type. This mark says that it is not an attribute of the value.
const NO_CONTENT_TYPE: char = '-';

/// The attributes that `object_store` does not treat as custom metadata.
const HEADERS: [(&str, Attribute); 5] = [
    ("cache-control", Attribute::CacheControl),
    ("content-disposition", Attribute::ContentDisposition),
    ("content-encoding", Attribute::ContentEncoding),
    ("content-language", Attribute::ContentLanguage),
    ("content-type", Attribute::ContentType),
];

fn header_attribute(name: &str) -> Option<Attribute> {
    HEADERS.iter().find(|(header, _)| *header == name).map(|(_, attribute)| attribute.clone())
}

fn header_name(attribute: &Attribute) -> Option<&'static str> {
    HEADERS.iter().find(|(_, header)| header == attribute).map(|(name, _)| *name)
}

/// Converts the attributes of a value that the adapter writes, and adds the write id.
///
/// # Errors
/// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if an attribute has the name of the
/// write id.
pub(crate) fn encode(
    attributes: &Attributes,
    write_id: Option<&str>,
    escape_names: bool,
) -> Result<ObjectAttributes> {
    if attributes.get(WRITE_ID).is_some() {
        return Err(Error::invalid_input(format!(
            "the attribute name {WRITE_ID:?} is reserved for write ids; use another name"
        )));
    }
    let mut encoded = ObjectAttributes::with_capacity(attributes.len() + 1);
    for (name, value) in attributes.iter() {
        let attribute = match header_attribute(name) {
            Some(header) => header,
            None if escape_names => Attribute::Metadata(escape(name).into()),
            None => Attribute::Metadata(name.to_owned().into()),
        };
        encoded.insert(attribute, AttributeValue::from(value.to_owned()));
    }
    if let Some(id) = write_id {
        let mut id = id.to_owned();
        if attributes.get("content-type").is_none() {
            id.push(NO_CONTENT_TYPE);
        }
        encoded.insert(Attribute::Metadata(WRITE_ID.into()), id.into());
    }
    Ok(encoded)
}

/// Checks that Azure and `object_store` sort the metadata names equally for a signature.
///
/// Azure sorts `_` before the digits, and `object_store` after them. The result is status 403.
pub(crate) fn check_signable(encoded: &ObjectAttributes) -> Result<()> {
    let mut names: Vec<&str> = encoded
        .iter()
        .filter_map(
            |(attribute, _)| if let Attribute::Metadata(name) = attribute { Some(&**name) } else { None },
        )
        .collect();
    names.sort_unstable();
    match names.windows(2).find(|pair| pair[0].replace('_', " ") > pair[1].replace('_', " ")) {
        None => Ok(()),
        Some(pair) => Err(Error::invalid_input(format!(
            "an account key cannot sign the attributes {:?} and {:?} together; rename one, or use an access token",
            unescape(pair[0]),
            unescape(pair[1])
        ))),
    }
}

/// Converts the attributes of a value that the adapter reads. Returns them with the write id.
///
/// Attributes that other programs wrote are omitted if Leasehold cannot represent them.
pub(crate) fn decode(encoded: &ObjectAttributes, escaped_names: bool) -> (Attributes, Option<String>) {
    let write_id = encoded.get(&Attribute::Metadata(WRITE_ID.into())).map(AttributeValue::as_ref);
    let has_default_content_type = write_id.is_some_and(|id| id.ends_with(NO_CONTENT_TYPE));
    let mut attributes = Attributes::new();
    for (attribute, value) in encoded {
        let inserted = match attribute {
            Attribute::ContentType if has_default_content_type => continue,
            Attribute::Metadata(name) if name == WRITE_ID => continue,
            Attribute::Metadata(name) if escaped_names => attributes.insert(&unescape(name), value),
            Attribute::Metadata(name) => attributes.insert(name, value),
            header => match header_name(header) {
                Some(name) => attributes.insert(name, value),
                None => continue,
            },
        };
        // Fails for upper-case names, text outside of ASCII, and attributes over the size limit.
        // Only other programs can have written those.
        drop(inserted);
    }
    (attributes, write_id.map(|id| id.trim_end_matches(NO_CONTENT_TYPE).to_owned()))
}

/// Converts the attributes of a put through [`AsObjectStore`](crate::AsObjectStore).
///
/// # Errors
/// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if Leasehold cannot represent one of
/// them.
pub(crate) fn from_object_store(object_attributes: &ObjectAttributes) -> Result<Attributes> {
    let mut attributes = Attributes::new();
    for (attribute, value) in object_attributes {
        let name: &str = match attribute {
            Attribute::Metadata(name) if header_attribute(name).is_some() => {
                return Err(Error::invalid_input(format!(
                    "the metadata name {name:?} is reserved for a header; use the attribute of the header"
                )));
            }
            Attribute::Metadata(name) => name,
            header => header_name(header).ok_or_else(|| {
                Error::invalid_input(format!("the store does not support the attribute {header:?}"))
            })?,
        };
        attributes.insert(name, value)?;
    }
    Ok(attributes)
}

/// Converts the attributes of a value that is read through [`AsObjectStore`](crate::AsObjectStore).
pub(crate) fn to_object_store(attributes: &Attributes) -> ObjectAttributes {
    attributes
        .iter()
        .map(|(name, value)| {
            let attribute =
                header_attribute(name).unwrap_or_else(|| Attribute::Metadata(name.to_owned().into()));
            (attribute, AttributeValue::from(value.to_owned()))
        })
        .collect()
}

/// Returns `name` as an identifier: `_` becomes `__`, `-` becomes `_h`, and `.` becomes `_p`.
fn escape(name: &str) -> String {
    let mut escaped = String::with_capacity(name.len() + 8);
    for character in name.chars() {
        match character {
            '_' => escaped.push_str("__"),
            '-' => escaped.push_str("_h"),
            '.' => escaped.push_str("_p"),
            character => escaped.push(character),
        }
    }
    escaped
}

/// Reverses [`escape`]. Returns a name that is not escaped correctly without changes, because
/// another program wrote it.
fn unescape(escaped: &str) -> String {
    let mut name = String::with_capacity(escaped.len());
    let mut rest = escaped.chars();
    while let Some(character) = rest.next() {
        name.push(match character {
            '_' => match rest.next() {
                Some('_') => '_',
                Some('h') => '-',
                Some('p') => '.',
                _ => return escaped.to_owned(),
            },
            character => character,
        });
    }
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> Attributes {
        let names =
            ["content-type", "cache-control", "expires", "owner", "a-b", "a_b", "a.b", "a_hb", "a__b", "z9"];
        names.into_iter().fold(Attributes::new(), |all, name| all.with(name, &format!("of {name}")).unwrap())
    }

    #[test]
    fn attributes_convert_and_back() {
        for escape_names in [false, true] {
            for id in [None, Some("0123abc")] {
                let encoded = encode(&sample(), id, escape_names).unwrap();
                assert_eq!(encoded.len(), sample().len() + usize::from(id.is_some()));
                assert_eq!(decode(&encoded, escape_names), (sample(), id.map(str::to_owned)));
            }
        }
        assert_eq!(from_object_store(&to_object_store(&sample())).unwrap(), sample());
    }

    #[test]
    fn escaped_names_are_identifiers() {
        let encoded = encode(&sample(), Some("1"), true).unwrap();
        for (attribute, _) in &encoded {
            if let Attribute::Metadata(name) = attribute {
                let is_valid = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
                assert!(name.bytes().all(is_valid), "{name}");
            }
        }
    }

    #[test]
    fn default_content_type_is_not_an_attribute() {
        let default = (Attribute::ContentType, AttributeValue::from("application/octet-stream"));
        let mut encoded = encode(&Attributes::new(), Some("1"), false).unwrap();
        encoded.insert(default.0.clone(), default.1.clone());
        assert_eq!(decode(&encoded, false), (Attributes::new(), Some("1".to_owned())));
        let explicit = Attributes::new().with("content-type", "application/octet-stream").unwrap();
        assert_eq!(decode(&encode(&explicit, Some("1"), false).unwrap(), false).0, explicit);
        // Without a write id, another program wrote the value and may have set the content type.
        let foreign = ObjectAttributes::from_iter([default]);
        assert_eq!(decode(&foreign, false), (explicit, None));
    }

    #[test]
    fn foreign_attributes_are_decoded_if_possible() {
        let foreign = ObjectAttributes::from_iter([
            (Attribute::Metadata("owner_id".into()), "7"),
            (Attribute::Metadata("Capital".into()), "x"),
            (Attribute::Metadata("text".into()), "é"),
            (Attribute::StorageClass, "COLD"),
        ]);
        assert_eq!(decode(&foreign, true).0, Attributes::new().with("owner_id", "7").unwrap());
    }

    #[test]
    fn unsupported_attributes_are_rejected() {
        for attribute in [
            Attribute::StorageClass,
            Attribute::Metadata("content-type".into()),
            Attribute::Metadata("Capital".into()),
        ] {
            assert!(from_object_store(&ObjectAttributes::from_iter([(attribute, "x")])).is_err());
        }
        let reserved = Attributes::new().with(WRITE_ID, "x").unwrap();
        assert!(encode(&reserved, None, false).is_err());
    }

    #[test]
    fn metadata_format_matches_the_sample() {
        let owner = Attributes::new().with("owner-id", "7").unwrap();
        let typed = owner.clone().with("content-type", "text/plain").unwrap();
        let metadata = |name: &'static str| Attribute::Metadata(name.into());
        for (attributes, escape_names, sample) in [
            (&owner, false, vec![(metadata("owner-id"), "7"), (metadata("leaseholdwrite"), "0a-")]),
            (&owner, true, vec![(metadata("owner_hid"), "7"), (metadata("leaseholdwrite"), "0a-")]),
            (
                &typed,
                false,
                vec![
                    (metadata("owner-id"), "7"),
                    (Attribute::ContentType, "text/plain"),
                    (metadata("leaseholdwrite"), "0a"),
                ],
            ),
        ] {
            let sample = ObjectAttributes::from_iter(sample);
            assert_eq!(encode(attributes, Some("0a"), escape_names).unwrap(), sample);
            assert_eq!(decode(&sample, escape_names), (attributes.clone(), Some("0a".into())));
        }
    }
}
