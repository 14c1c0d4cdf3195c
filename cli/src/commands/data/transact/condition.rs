//! The conditions of `transact`.

use std::fmt;

use leasehold::{Bytes, Key, Result, Store, Version};

/// What must hold for one key. As text, it is the fact that it does not hold.
#[derive(Debug)]
pub(super) struct Condition {
    pub(super) key: Key,
    pub(super) expected: Expected,
}

#[derive(Debug)]
pub(super) enum Expected {
    Absent,
    Exists,
    Value(Bytes),
    Version(Version),
}

impl Condition {
    /// Returns `true` if the condition holds for the value that a transaction has just read.
    pub(super) async fn holds(&self, store: &Store, value: Option<Bytes>) -> Result<bool> {
        Ok(match (&self.expected, value) {
            (expected, None) => matches!(expected, Expected::Absent),
            (Expected::Absent, Some(_)) => false,
            (Expected::Exists, Some(_)) => true,
            (Expected::Value(expected), Some(value)) => *expected == value,
            // A transaction does not show versions. But it commits only if the key has not changed
            // since its read, so the version is then the one that this later call has seen.
            (Expected::Version(expected), Some(_)) => {
                store.head(&self.key).await?.is_some_and(|stored| stored.version == *expected)
            }
        })
    }

    /// Returns the name of the option that gives this condition.
    pub(super) fn option(&self) -> &'static str {
        match self.expected {
            Expected::Absent => "if-absent",
            Expected::Exists => "if-exists",
            Expected::Value(_) => "if-equal",
            Expected::Version(_) => "if-match",
        }
    }
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fact = match self.expected {
            Expected::Absent => "exists already",
            Expected::Exists => "does not exist",
            Expected::Value(_) => "does not have the expected value",
            Expected::Version(_) => "does not have the expected version",
        };
        write!(f, "{:?} {fact}", self.key)
    }
}
