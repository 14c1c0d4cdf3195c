//! The version of the stored formats, and how values appear in JSON.

/// The version of the catalog and of the index that this program writes.
///
/// Format 1 has no identities, failures and records of ids. Its programs would drop or misuse them.
pub(crate) const NUMBER: u32 = 2;
/// The oldest version that this program reads.
pub(crate) const OLDEST: u32 = 1;

/// Returns `true` for a field that is left out of JSON.
pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// A time as seconds since 1970.
pub(crate) mod seconds {
    use std::time::{Duration, SystemTime};

    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(time: &SystemTime, serializer: S) -> Result<S::Ok, S::Error> {
        let since_1970 = time.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        serializer.serialize_u64(since_1970.as_secs())
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SystemTime, D::Error> {
        let seconds = Duration::from_secs(u64::deserialize(deserializer)?);
        SystemTime::UNIX_EPOCH.checked_add(seconds).ok_or_else(|| serde::de::Error::custom("not a time"))
    }
}

/// A key as a store keeps it.
pub(crate) mod key {
    use leasehold_core::Key;
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub(crate) fn serialize<S: Serializer>(key: &Key, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(key)
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Key, D::Error> {
        Key::from_stored(String::deserialize(deserializer)?).map_err(D::Error::custom)
    }
}
