//! The small JSON records of a log. Each has a field `format`.

use leasehold_core::{Bytes, Error, Key, Precondition, Result, Store, versioned};
use leasehold_formats::log::{EXTENDED_FORMAT, FORMAT, NEWEST_FORMAT};
use serde::{Serialize, de::DeserializeOwned};

use crate::{
    damage::damaged,
    retry::{self, Retries},
    root::Root,
};

/// The content of a record.
pub(crate) trait Record: Clone + Serialize + DeserializeOwned {
    /// Returns `false` if no program can have written this content.
    fn is_valid(&self) -> bool;

    /// Returns `true` if the content has a field that programs for the first format would ignore.
    fn is_extended(&self) -> bool {
        false
    }

    /// Returns the first format that has all fields of the content.
    fn format(&self) -> u8 {
        if self.is_extended() { EXTENDED_FORMAT } else { FORMAT }
    }

    fn encode(&self) -> Bytes {
        versioned::encode(self.format(), self).expect("a record has only numbers and texts")
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        let invalid = || damaged("a record of the log is damaged");
        let record: Self = versioned::decode_or("the log", bytes, NEWEST_FORMAT, invalid)?;
        if record.is_valid() { Ok(record) } else { Err(invalid()) }
    }
}

impl Record for Root {
    fn is_valid(&self) -> bool {
        Root::is_valid(self)
    }
}

/// Adds the key of a value to an error about its content.
pub(crate) fn at_key(error: Error, key: &str) -> Error {
    match Key::from_stored(key) {
        Ok(key) => error.with_context("read", &key),
        Err(_) => error,
    }
}

/// Reads a record. Returns `None` if the key does not exist.
pub(crate) async fn read<T: Record>(store: &Store, key: &str) -> Result<Option<T>> {
    let stored = retry::read(store, key).await?;
    stored.map(|(bytes, _)| T::decode(&bytes).map_err(|error| at_key(error, key))).transpose()
}

/// Replaces a record with the result of `change`, unless that is equal. Returns the result.
///
/// After an unknown outcome, `change` may receive its own result.
pub(crate) async fn update<T: Record + PartialEq>(
    store: &Store,
    key: &str,
    mut change: impl FnMut(Option<T>) -> Result<T>,
) -> Result<T> {
    let mut retries = Retries::new(store);
    loop {
        let (old, precondition) = match retry::read(store, key).await? {
            Some((bytes, version)) => {
                (Some(T::decode(&bytes).map_err(|error| at_key(error, key))?), Precondition::Matches(version))
            }
            None => (None, Precondition::Absent),
        };
        let new = change(old.clone())?;
        if old.as_ref() == Some(&new) {
            return Ok(new);
        }
        match store.put(key, new.encode()).precondition(precondition).await {
            Ok(_) => return Ok(new),
            Err(error) => retries.after(error).await?,
        }
    }
}
