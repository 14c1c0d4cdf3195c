//! The names of values in the cold store.

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use leasehold_core::{Key, Result, Version};
use sha2::{Digest, Sha256};

use crate::placeholders::PLACEHOLDER_DIGITS;

/// The start of the last segment of keys in the cold store.
pub(super) const PREFIX: &str = "leasehold-";
/// The length of the owner in a name, in hexadecimal digits.
const OWNER_DIGITS: usize = 12;
/// The length of the time at the start of an ID, in hexadecimal digits.
const TIME_DIGITS: usize = 14;
/// The length of a name without an owner, in hexadecimal digits.
const HASH_DIGITS: usize = 32;

/// The name of one version of a key in the cold store. The value with this name never changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ColdName {
    /// A name of format 1: the hash of the version. Any tiered store can have written it.
    Unowned(String),
    /// A name that only the tiered store `owner` writes.
    ///
    /// `id` is the time of the write in microseconds, followed by a hash of the version. So the
    /// cold store alone shows which version is the latest one.
    Owned { owner: String, id: String },
}

impl ColdName {
    /// Returns the owner in the names of the combined store with this ID.
    pub(super) fn owner_of(composite: &str) -> String {
        format!("{composite:0<OWNER_DIGITS$.OWNER_DIGITS$}")
    }

    /// Returns the name of the value that has this version and time in the hot store of `owner`.
    pub(super) fn new(owner: &str, version: &Version, modified: Option<SystemTime>) -> Self {
        let since_epoch = modified.and_then(|time| time.duration_since(SystemTime::UNIX_EPOCH).ok());
        let micros = since_epoch.unwrap_or_default().as_micros().min((1 << (4 * TIME_DIGITS)) - 1);
        let id =
            format!("{micros:0TIME_DIGITS$x}{}", &version_hash(version)[..PLACEHOLDER_DIGITS - TIME_DIGITS]);
        Self::Owned { owner: owner.to_owned(), id }
    }

    /// Returns the name that the value with this version has in format 1.
    pub(super) fn unowned(version: &Version) -> Self {
        Self::Unowned(version_hash(version))
    }

    /// Reads the text of [`Display`](fmt::Display). Returns `None` if it has another format.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let is_hex = |text: &str, digits| {
            text.len() == digits && text.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
        };
        match text.split_once('-') {
            None => is_hex(text, HASH_DIGITS).then(|| Self::Unowned(text.to_owned())),
            Some((owner, id)) => (is_hex(owner, OWNER_DIGITS) && is_hex(id, PLACEHOLDER_DIGITS))
                .then(|| Self::Owned { owner: owner.to_owned(), id: id.to_owned() }),
        }
    }

    /// Splits a key of the cold store into the key of the value and its name.
    ///
    /// Returns `None` if no tiered store wrote the key.
    pub(super) fn split(cold_key: &Key) -> Option<(Key, Self)> {
        let (key, name) = cold_key.rsplit_once('/')?;
        Some((Key::from_stored(key).ok()?, Self::parse(name.strip_prefix(PREFIX)?)?))
    }

    /// Returns the key in the cold store of this version of `key`.
    pub(super) fn cold_key(&self, key: &Key) -> Result<Key> {
        Key::from_stored(format!("{key}/{PREFIX}{self}"))
    }

    pub(super) fn owner(&self) -> Option<&str> {
        match self {
            Self::Unowned(_) => None,
            Self::Owned { owner, .. } => Some(owner),
        }
    }

    /// Returns the time at which the value was written to the hot store, if the name contains it.
    pub(super) fn written(&self) -> Option<SystemTime> {
        let Self::Owned { id, .. } = self else { return None };
        let micros = u64::from_str_radix(&id[..TIME_DIGITS], 16).ok().filter(|micros| *micros > 0)?;
        SystemTime::UNIX_EPOCH.checked_add(Duration::from_micros(micros))
    }

    /// Returns the content of a stub for this name. It finds the value if the attributes are lost.
    pub(super) fn stub_content(&self) -> String {
        match self {
            Self::Unowned(hash) => format!("leasehold-mark/1 {}\n", &hash[..PLACEHOLDER_DIGITS]),
            Self::Owned { id, .. } => format!("leasehold-mark/2 {id}\n"),
        }
    }
}

impl fmt::Display for ColdName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unowned(hash) => f.write_str(hash),
            Self::Owned { owner, id } => write!(f, "{owner}-{id}"),
        }
    }
}

/// Returns `true` if `key` has the form that the values in a cold store have.
pub(crate) fn is_cold_key(key: &Key) -> bool {
    ColdName::split(key).is_some()
}

/// Returns 128 bits of the SHA-256 hash of a version, as 32 hexadecimal digits.
fn version_hash(version: &Version) -> String {
    let digest = Sha256::digest(version.as_str());
    digest[..16].iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::placeholders::is_placeholder_content;

    #[test]
    fn names_match_the_samples() {
        let (key, version) = (Key::new("a/b").unwrap(), Version::new("17"));
        let time = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(1_700_000_000));
        let owned = ColdName::new(&ColdName::owner_of("0123456789abcdef"), &version, time);
        assert_eq!(
            (owned.written(), &*owned.stub_content()),
            (time, "leasehold-mark/2 060a24181e40004523540f15\n")
        );
        for (name, sample) in [
            (ColdName::unowned(&version), "a/b/leasehold-4523540f1504cd17100c4835e85b7eef"),
            (owned, "a/b/leasehold-0123456789ab-060a24181e40004523540f15"),
        ] {
            assert!(is_placeholder_content(name.stub_content().as_bytes()));
            let cold_key = name.cold_key(&key).unwrap();
            assert_eq!(cold_key.as_str(), sample);
            assert_eq!(ColdName::split(&cold_key), Some((key.clone(), name)));
        }
        for foreign in
            ["a/notes", "a/4523540f1504cd17100c4835e85b7eef", "a/leasehold-notes", "a/leasehold-a-b"]
        {
            assert_eq!(ColdName::split(&Key::new(foreign).unwrap()), None);
        }
    }
}
