//! Combines the errors of several attempts to connect.

use leasehold_core::{Error, ErrorKind};

/// Returns one error for several attempts: the first refusal, or else all reasons.
pub(crate) fn combine(mut errors: Vec<Error>) -> Error {
    errors.dedup_by(|a, b| a.message() == b.message());
    match errors.iter().position(|error| error.kind() != ErrorKind::Unavailable) {
        Some(refusal) => errors.swap_remove(refusal),
        None if errors.len() == 1 => errors.swap_remove(0),
        None if errors.is_empty() => {
            Error::new(ErrorKind::Unavailable, "the host has no address; check its name")
        }
        None => {
            let reasons: Vec<String> = errors.iter().map(|error| format!("({})", error.message())).collect();
            Error::new(
                ErrorKind::Unavailable,
                format!("every attempt to connect failed: {}", reasons.join(", ")),
            )
        }
    }
}
