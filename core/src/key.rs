//! Keys and prefixes. Both are validated once, when they are created.

use std::{
    borrow::{Borrow, Cow},
    fmt,
    ops::Deref,
    sync::Arc,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use leasehold_formats::{InternalFolder, Record, record::Name};

use crate::{Error, MAX_KEY_BYTES, MAX_STORED_KEY_BYTES, Result, inline_str::InlineStr};

/// The key of a value, such as `users/42`.
///
/// A key is UTF-8 text of 1 to 1,024 bytes without control characters. All other characters are
/// allowed:
///
/// - Slashes separate segments, which can be empty, `.` or `..`. The keys `a`, `a/`, `a/b` and
///   `a//b` are different and can exist at the same time. A key is never resolved like a path.
/// - Upper and lower case are different.
///
/// A layer can add a prefix to a key, such as the name of a namespace. The stored key can have 256
/// bytes more for that. See [`from_stored`](Self::from_stored).
///
/// Keys are ordered by their bytes. Cloning is cheap. A key of up to 38 bytes is stored without an
/// allocation. To compare a key with text, use [`as_str`](Self::as_str). Serde represents a key as
/// its text, and validates it when it is read.
///
/// ```
/// # use leasehold_core::Key;
/// assert_eq!(Key::new("users/42")?.segments().next(), Some("users"));
/// assert_ne!(Key::new("users/42")?, Key::new("users//42")?);
/// assert!(Key::new("users\n42").is_err());
/// # Ok::<(), leasehold_core::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Key(InlineStr);

impl Key {
    /// Parses a key.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) with the violated rule if `text` is
    /// not a valid key.
    pub fn new(text: impl AsRef<str>) -> Result<Self> {
        Self::parse(text.as_ref(), MAX_KEY_BYTES)
    }

    /// Parses a key as a store keeps it: a key with the prefixes that layers added to it.
    ///
    /// It has at most 1,280 bytes ([`MAX_STORED_KEY_BYTES`]). For layers that add a prefix, and for
    /// adapters that list keys.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn from_stored(text: impl AsRef<str>) -> Result<Self> {
        Self::parse(text.as_ref(), MAX_STORED_KEY_BYTES)
    }

    /// Parses a name, such as that of a namespace or a lock.
    ///
    /// Names have stricter rules than keys: no segment is empty, `.` or `..`. Otherwise a typing
    /// error such as `backup/` would be another lock than `backup`.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn from_name(text: impl AsRef<str>) -> Result<Self> {
        Self::from_name_of("a name", text.as_ref())
    }

    /// Works like [`from_name`](Self::from_name). The error says that `text` is not `what`.
    #[doc(hidden)]
    pub fn from_name_of(what: &str, text: &str) -> Result<Self> {
        let key = Self(InlineStr::new(text));
        let rule = violated_rule(text, MAX_KEY_BYTES).or((!key.has_regular_segments())
            .then_some("it must not begin or end with a slash, or contain \"//\", \"/./\" or \"/../\""));
        rule.map_or(Ok(key), |rule| Err(not_valid(text, what, rule)))
    }

    fn parse(text: &str, max_bytes: usize) -> Result<Self> {
        match violated_rule(text, max_bytes) {
            None => Ok(Self(InlineStr::new(text))),
            Some(rule) => Err(not_valid(text, "a key", rule)),
        }
    }

    /// Returns the key as text.
    pub fn as_str(&self) -> &str {
        self.0.as_str()
    }

    /// Returns the key as bytes.
    ///
    /// This costs less than [`as_str`](Key::as_str), which checks the encoding of short keys again.
    pub fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }

    /// Returns the parts between the slashes. There is at least one.
    pub fn segments(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.as_str().split('/')
    }

    /// Returns `true` if the key is in a folder in which Leasehold keeps its records.
    ///
    /// These are `_cluster/`, `_conformance/`, `_leasehold/`, `_locks/`, `_object_store/`, `_s3/`,
    /// `_shards/` and `_snapshots/`, in any namespace. A layer that limits or audits the values of
    /// a program should pass such keys on, so that it cannot stop a lease.
    pub fn is_internal(&self) -> bool {
        InternalFolder::of(self).is_some()
    }

    /// Returns `true` if no segment is empty, `.` or `..`.
    ///
    /// Stores without [`AllKeys`](crate::Capability::AllKeys) accept only such keys.
    pub fn has_regular_segments(&self) -> bool {
        self.segments().all(|segment| !matches!(segment, "" | "." | ".."))
    }
}

fn not_valid(text: &str, what: &str, rule: &str) -> Error {
    let start: String = text.chars().take(64).collect();
    Error::invalid_input(format!("{start:?} is not {what}: {rule}"))
}

/// Returns the rule for keys that `text` violates.
fn violated_rule(text: &str, max_bytes: usize) -> Option<&'static str> {
    if text.is_empty() {
        return Some("a key has at least one byte");
    }
    if text.len() > max_bytes {
        return Some("a key has at most 1,024 bytes, and 256 more with the prefixes that layers add");
    }
    // In UTF-8, the control characters U+0080 to U+009F are the byte C2 followed by 80 to 9F.
    let mut after_c2 = false;
    for byte in text.bytes() {
        if byte < 0x20 || byte == 0x7f || (after_c2 && byte <= 0x9f) {
            return Some("control characters are not allowed");
        }
        after_c2 = byte == 0xc2;
    }
    None
}

impl Deref for Key {
    type Target = str;

    fn deref(&self) -> &str {
        self.as_str()
    }
}

impl AsRef<str> for Key {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl Borrow<str> for Key {
    fn borrow(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl Serialize for Key {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for Key {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // A list can return keys that are too long for `new`, and these must be read back, too.
        Self::from_stored(String::deserialize(deserializer)?).map_err(de::Error::custom)
    }
}

/// A type that the methods of [`Store`](crate::Store) accept as a key: a [`Key`] or text.
///
/// Text is validated when the request is sent. The request then fails if the text is not a valid
/// key.
pub trait IntoKey {
    /// Converts the value into a key.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) with the violated rule if it is not
    /// a valid key.
    fn into_key(self) -> Result<Key>;

    /// Converts the value into the key of a write.
    ///
    /// # Errors
    /// The errors of [`into_key`](Self::into_key). Text is also refused in a folder that
    /// [Leasehold reserves](Key::is_internal), such as `vm/_snapshots/1`, because lists would omit
    /// the value. A [`Key`] is accepted there, so that a program can copy all listed keys.
    fn into_written_key(self) -> Result<Key>
    where
        Self: Sized,
    {
        self.into_key()
    }
}

impl IntoKey for Key {
    fn into_key(self) -> Result<Key> {
        Ok(self)
    }
}

impl IntoKey for &Key {
    fn into_key(self) -> Result<Key> {
        Ok(self.clone())
    }
}

macro_rules! parse_into_key {
    ($($text:ty),*) => {$(
        impl IntoKey for $text {
            fn into_key(self) -> Result<Key> {
                let text: &str = self.as_ref();
                Key::new(text)
            }

            fn into_written_key(self) -> Result<Key> {
                self.into_key().and_then(check_is_not_reserved)
            }
        }
    )*};
}

/// Refuses a key that is in an internal folder, unless it has the fixed name of a record.
fn check_is_not_reserved(key: Key) -> Result<Key> {
    match InternalFolder::of(&key).filter(|_| !Record::any(&key, |rules| rules.name != Name::Any)) {
        None => Ok(key),
        Some(folder) => Err(Error::invalid_input(format!(
            "{key:?} is in the folder {}, in which Leasehold keeps its records; use another name for that folder",
            folder.name()
        ))),
    }
}

parse_into_key!(&str, String, &String, Box<str>, Arc<str>, &Arc<str>, Cow<'_, str>, &Cow<'_, str>);

/// A prefix of keys: any text that a stored key can start with.
///
/// The prefix `us` matches `users/42`. The empty prefix matches all keys.
#[derive(Clone, PartialEq, Eq, Hash, Default)]
pub struct Prefix(Arc<str>);

impl Prefix {
    /// Parses a prefix.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if no valid key starts with `text`.
    pub fn new(text: impl AsRef<str> + Into<Arc<str>>) -> Result<Self> {
        let prefix = text.as_ref();
        match violated_rule(prefix, MAX_STORED_KEY_BYTES) {
            Some(rule) if !prefix.is_empty() => Err(not_valid(prefix, "the start of any key", rule)),
            _ => Ok(Self(text.into())),
        }
    }

    /// Returns the prefix as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl AsRef<str> for Prefix {
    fn as_ref(&self) -> &str {
        self.as_str()
    }
}

impl fmt::Debug for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

impl fmt::Display for Prefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_new_valid_text_succeeds() {
        let longest = "k".repeat(MAX_KEY_BYTES);
        for text in ["a", "a/", "/", "//a", "..", "a/../b", "ä/日本語", " ", "a b/%41", "A", &longest] {
            assert_eq!(Key::new(text).unwrap().as_str(), text);
        }
    }

    #[test]
    fn key_new_invalid_text_fails() {
        for text in ["", "a\0", "a\nb", "\u{7f}", "\u{85}", &"k".repeat(MAX_KEY_BYTES + 1)] {
            let error = Key::new(text).unwrap_err();
            assert_eq!(error.kind(), crate::ErrorKind::InvalidInput, "{text:?}");
            assert!(error.message().contains("is not a key"), "{error}");
        }
    }

    #[test]
    fn stored_key_can_be_longer() {
        assert!(Key::from_stored("k".repeat(MAX_KEY_BYTES + 256)).is_ok());
        assert!(Key::from_stored("k".repeat(MAX_KEY_BYTES + 257)).is_err());
        assert!(Prefix::new("k".repeat(MAX_KEY_BYTES + 256)).is_ok());
        assert!(Prefix::new("k".repeat(MAX_KEY_BYTES + 257)).is_err());
    }

    #[test]
    fn key_in_json_is_its_validated_text() {
        for text in ["a/\"b\"", &"k".repeat(MAX_STORED_KEY_BYTES)] {
            let key = Key::from_stored(text).unwrap();
            let json = serde_json::to_string(&key).unwrap();
            assert_eq!(json, format!("{text:?}"));
            assert_eq!(serde_json::from_str::<Key>(&json).unwrap(), key);
        }
        let error = serde_json::from_str::<Key>(r#""a\nb""#).unwrap_err();
        assert!(error.to_string().contains("is not a key"), "{error}");
    }

    #[test]
    fn name_with_irregular_segment_is_refused() {
        for text in ["a", "a/b", "..a", "a.", "..."] {
            assert_eq!(Key::from_name(text).unwrap().as_str(), text);
        }
        for text in ["/", "/a", "a/", "a//b", ".", "..", "a/../b", "a/."] {
            let error = Key::from_name(text).unwrap_err();
            assert!(error.message().contains("is not a name"), "{error}");
        }
    }

    #[test]
    fn prefix_new_accepts_start_of_key() {
        for text in ["", "a", "a/", "/", "a//", "./a"] {
            assert!(Prefix::new(text).is_ok(), "{text:?}");
        }
        assert!(Prefix::new("\n").is_err());
    }
}
