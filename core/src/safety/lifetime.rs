//! The rule that values never move from a lasting store into one that ends with its process.

use super::Refusal;
use crate::{Error, Result, Store};

/// Checks that `destination` can keep values in place of `source`.
///
/// # Errors
/// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if only `destination` is
/// [volatile](crate::Capabilities::is_volatile).
pub fn check_outlasts(destination: &Store, source: &Store) -> Result<()> {
    if !destination.capabilities().is_volatile() || source.capabilities().is_volatile() {
        return Ok(());
    }
    let message = format!(
        "the store ends with its process, so values that move there from {source} would be lost; use a \
         directory, a bucket or a database"
    );
    Err(Error::invalid_input(message).with_refusal(Refusal::Volatile).with_store(destination))
}
