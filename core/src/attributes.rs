//! Attributes: short named texts that are stored with a value.

use std::{collections::BTreeMap, fmt, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use crate::{Error, ErrorKind, Result, limits::MAX_ATTRIBUTES_BYTES};

/// The names that [`Attributes::for_new_content`] removes. The schema for PostgreSQL repeats them.
const OF_CONTENT: [&str; 9] = [
    "goog-reserved-file-mtime",
    "mc-attrs",
    "md5chksum",
    "mm-source-mtime",
    "mtime",
    "s3.checksum",
    "s3.md5",
    "s3.upload",
    "s3cmd-attrs",
];

/// Short named texts that are stored with a value, such as its content type.
///
/// They are written, read and replaced together with the value:
///
/// - A name has 1 to 64 bytes: lower-case ASCII letters, digits, `-`, `_` and `.`. It starts with a
///   letter.
/// - Names that start with [`leasehold-`](Attributes::RESERVED_PREFIX) are reserved. A store that
///   combines several others rejects them.
/// - A value is printable ASCII and neither starts nor ends with a space. The caller must encode
///   any other text.
/// - All names and values together have at most [`MAX_BYTES`](Attributes::MAX_BYTES).
///
/// Adapters for HTTP services store the [standard names](Attributes::STANDARD) as HTTP headers of
/// the same name, and all others as metadata of the service.
///
/// Cloning is cheap. An empty set allocates no memory.
///
/// ```
/// # use leasehold_core::{Attributes, Result, Store};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
/// # let store = Store::new(leasehold_memory::Memory::new());
/// let attributes = Attributes::new().with("content-type", "text/plain")?;
/// store.put("notes/1", "buy milk").attributes(attributes).await?;
/// let metadata = store.head("notes/1").await?.unwrap();
/// assert_eq!(metadata.attributes.get("content-type"), Some("text/plain"));
/// # Ok(()) }
/// ```
#[derive(Clone, PartialEq, Eq, Default)]
pub struct Attributes(Option<Arc<BTreeMap<String, String>>>);

impl Attributes {
    /// The size of the largest set, in bytes of names and values together: 2,048, as on S3.
    ///
    /// A store can have a [lower limit](crate::Limits::max_attributes_bytes).
    pub const MAX_BYTES: usize = MAX_ATTRIBUTES_BYTES;

    /// The start of the names with which stores remember something about a value.
    pub const RESERVED_PREFIX: &'static str = "leasehold-";

    /// The names that HTTP defines as headers.
    pub const STANDARD: [&'static str; 6] = [
        "cache-control",
        "content-disposition",
        "content-encoding",
        "content-language",
        "content-type",
        "expires",
    ];

    /// Creates an empty set.
    pub const fn new() -> Self {
        Self(None)
    }

    /// Adds an attribute, or replaces its value if the name exists.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if the name or the value is not
    /// valid, or if the set becomes larger than [`MAX_BYTES`](Attributes::MAX_BYTES).
    pub fn with(mut self, name: &str, value: &str) -> Result<Self> {
        self.insert(name, value)?;
        Ok(self)
    }

    /// Adds an attribute, or replaces its value if the name exists.
    ///
    /// # Errors
    /// The errors of [`with`](Attributes::with). The set does not change then.
    pub fn insert(&mut self, name: &str, value: &str) -> Result<()> {
        if !is_valid_name(name) {
            return Err(Error::invalid_input(format!(
                "{name:?} is not an attribute name: use 1 to 64 of a-z, 0-9, \"-\", \"_\" and \".\", starting with a letter"
            )));
        }
        if !is_valid_value(value) {
            return Err(Error::invalid_input(format!(
                "the value of attribute {name:?} is not printable ASCII, or starts or ends with a space; encode it"
            )));
        }
        let replaced = self.get(name).map_or(0, |value| name.len() + value.len());
        let bytes = self.bytes() - replaced + name.len() + value.len();
        if bytes > Self::MAX_BYTES {
            return Err(Error::invalid_input(format!(
                "attributes of {bytes} bytes are over the limit of {} bytes; store large data in the value",
                Self::MAX_BYTES
            )));
        }
        let attributes = Arc::make_mut(self.0.get_or_insert_default());
        attributes.insert(name.to_owned(), value.to_owned());
        Ok(())
    }

    /// Returns the value of an attribute, or `None` if it is not in the set.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.as_ref()?.get(name).map(String::as_str)
    }

    /// Removes an attribute and returns its value, or `None` if it is not in the set.
    pub fn remove(&mut self, name: &str) -> Option<String> {
        let attributes = self.0.as_mut()?;
        let value = Arc::make_mut(attributes).remove(name);
        if attributes.is_empty() {
            self.0 = None;
        }
        value
    }

    /// Returns the set for a value whose content is replaced.
    ///
    /// It lacks the hashes, times and parts that describe the old content. Other programs would
    /// reject the new content because of them, or treat it as unchanged:
    ///
    /// - `s3.checksum`, `s3.md5` and `s3.upload` of the S3 endpoint
    /// - `md5chksum` and `mtime` of rclone
    /// - `mc-attrs` and `mm-source-mtime` of mc
    /// - `s3cmd-attrs` of s3cmd, and `goog-reserved-file-mtime` of gsutil
    #[must_use]
    pub fn for_new_content(mut self) -> Self {
        self.retain(|name| !OF_CONTENT.contains(&name));
        self
    }

    /// Removes all attributes for whose name `keep` returns `false`.
    pub fn retain(&mut self, keep: impl Fn(&str) -> bool) {
        // A set that does not change stays shared with its clones.
        if self.iter().all(|(name, _)| keep(name)) {
            return;
        }
        let attributes = Arc::make_mut(self.0.get_or_insert_default());
        attributes.retain(|name, _| keep(name));
        if attributes.is_empty() {
            self.0 = None;
        }
    }

    /// Returns `true` if the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns the number of attributes.
    pub fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |attributes| attributes.len())
    }

    /// Returns the names and values, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0
            .iter()
            .flat_map(|attributes| attributes.iter())
            .map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the set as a JSON object, or `None` if it is empty. For adapters that store it in a
    /// column.
    pub fn to_json(&self) -> Option<String> {
        let to_json = || serde_json::to_string(self).expect("a map of texts is valid JSON");
        (!self.is_empty()).then(to_json)
    }

    /// Reads the result of [`to_json`](Attributes::to_json).
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if it is not a JSON object with valid attributes.
    pub fn from_json(json: Option<&str>) -> Result<Self> {
        json.map_or(Ok(Self::new()), serde_json::from_str).map_err(|source| {
            let message = "the attributes of the value are damaged; write it again";
            Error::new(ErrorKind::Corrupt, message).with_source(source)
        })
    }

    /// Returns the size of all names and values together, in bytes.
    pub fn bytes(&self) -> usize {
        self.iter().map(|(name, value)| name.len() + value.len()).sum()
    }
}

/// An object with the names and values.
impl Serialize for Attributes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.iter())
    }
}

impl<'de> Deserialize<'de> for Attributes {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let pairs = BTreeMap::<String, String>::deserialize(deserializer)?;
        let add = |attributes: Self, (name, value): (&String, &String)| attributes.with(name, value);
        pairs.iter().try_fold(Self::new(), add).map_err(de::Error::custom)
    }
}

fn is_valid_name(name: &str) -> bool {
    name.len() <= 64
        && name.starts_with(|first: char| first.is_ascii_lowercase())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || b"-_.".contains(&byte))
}

fn is_valid_value(value: &str) -> bool {
    value.bytes().all(|byte| (0x20..=0x7e).contains(&byte)) && value == value.trim_matches(' ')
}

impl fmt::Debug for Attributes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn insert_and_remove_change_the_set() {
        let mut attributes =
            Attributes::new().with("content-type", "text/plain").unwrap().with("a", "").unwrap();
        attributes.insert("content-type", "image/png").unwrap();
        assert_eq!(attributes.iter().collect::<Vec<_>>(), [("a", ""), ("content-type", "image/png")]);
        assert_eq!(attributes.bytes(), 1 + "content-type".len() + "image/png".len());
        assert_eq!(attributes.remove("content-type").as_deref(), Some("image/png"));
        attributes.retain(|name| name == "a");
        assert_eq!(attributes.remove("a").as_deref(), Some(""));
        assert_eq!(attributes, Attributes::new());
    }

    #[test]
    fn retain_changes_no_clone() {
        let mut attributes = Attributes::new().with("a", "1").unwrap().with("b", "2").unwrap();
        let clone = attributes.clone();
        attributes.retain(|name| name != "a");
        assert_eq!(attributes.iter().collect::<Vec<_>>(), [("b", "2")]);
        attributes.retain(|_| false);
        assert_eq!((attributes, clone.len()), (Attributes::new(), 2));
    }

    #[test]
    fn insert_invalid_or_too_large_fails() {
        let error = |name: &str, value: &str| Attributes::new().with(name, value).unwrap_err();
        for name in ["", "A", "1a", "a b", "a:b", "é", &"a".repeat(65)] {
            error(name, "x");
        }
        for value in ["é", "a\nb", " a", "a ", "\t"] {
            error("a", value);
        }
        error("a", &"x".repeat(Attributes::MAX_BYTES));
        let mut full = Attributes::new().with("a", &"x".repeat(Attributes::MAX_BYTES - 1)).unwrap();
        full.insert("a", &"y".repeat(Attributes::MAX_BYTES - 1)).unwrap();
        assert!(full.insert("b", "").is_err());
        assert_eq!(full.len(), 1);
    }

    #[test]
    fn attributes_are_a_json_object() {
        let attributes = Attributes::new().with("b", "x = \"y\"").unwrap().with("a", "").unwrap();
        let json = attributes.to_json().unwrap();
        assert_eq!(json, r#"{"a":"","b":"x = \"y\""}"#);
        assert_eq!(Attributes::from_json(Some(&json)).unwrap(), attributes);
        assert_eq!(Attributes::new().to_json(), None);
        assert!(Attributes::from_json(None).unwrap().is_empty());
        for invalid in ["", "[]", r#"{"a":1}"#, r#"{"A":"b"}"#] {
            assert_eq!(Attributes::from_json(Some(invalid)).unwrap_err().kind(), ErrorKind::Corrupt);
        }
    }
}
