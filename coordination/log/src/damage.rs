//! The errors for a damaged log.

use leasehold_core::{Error, ErrorKind, Result};

/// Returns the error for stored data that is not as it was written.
pub(crate) fn damaged(fact: impl AsRef<str>) -> Error {
    let advice = "check the layers of the store, or see \"Damage\" in docs/log.md";
    Error::new(ErrorKind::Corrupt, format!("{}; {advice}", fact.as_ref()))
}

/// Returns the error for a state in which further appends would reuse offsets.
pub(crate) fn needs_cut(fact: impl AsRef<str>) -> Error {
    let advice = "stop all programs that use the log, and run `leasehold log repair --cut` for it";
    Error::new(ErrorKind::Corrupt, format!("{}; {advice}", fact.as_ref()))
}

/// Returns `None` instead of the error for a damaged value.
pub(crate) fn unless_damaged<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::Corrupt => Ok(None),
        result => result.map(Some),
    }
}
