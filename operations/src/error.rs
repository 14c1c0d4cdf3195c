//! Creates and explains the errors of operations.

use std::error::Error as _;

use leasehold_core::{Error, ErrorKind, safety::Refusal};

/// Returns an error for work that is not complete.
pub(crate) fn failed(message: impl Into<String>) -> Error {
    Error::new(ErrorKind::Unexpected, message)
}

/// Returns `true` if the request was wrong, so that another attempt cannot help.
pub(crate) fn is_refusal(error: &Error) -> bool {
    !error.is_indeterminate() && matches!(error.kind(), ErrorKind::InvalidInput | ErrorKind::StoreNotFound)
}

/// Returns `true` if a store or its data has failed, and the operation may continue with others.
pub(crate) fn is_failure(error: &Error) -> bool {
    !error.is_indeterminate()
        && !is_refusal(error)
        && !matches!(error.kind(), ErrorKind::Conflict | ErrorKind::Fenced)
}

/// Returns the message of `error` for an operator, with the causes that it does not contain.
pub fn explain(error: &Error) -> String {
    let mut message = error.to_string();
    if error.kind() == ErrorKind::StoreNotFound && Refusal::of(error) != Some(Refusal::NotCreated) {
        // The message ends with the advice to create the store. A stack opens without a missing
        // store, but refuses an empty one in its place.
        message.push_str(" with: leasehold init URL (unless it was part of a combined store)");
    }
    let sources = std::iter::successors(error.source(), |source| (*source).source());
    let causes = Vec::from_iter(sources.map(ToString::to_string).filter(|cause| !message.contains(cause)));
    if causes.is_empty() { message } else { format!("{message} ({})", causes.join(": ")) }
}

/// Removes the advice to create a missing underlying store, which would not have the values.
pub(crate) fn error_of_member(error: Error) -> Error {
    if error.kind() != ErrorKind::StoreNotFound {
        return error;
    }
    let message = error.to_string();
    let fact = message.split_once("; ").map_or(&*message, |(fact, _)| fact);
    Error::invalid_input(format!("{fact}; check the URL, and that its file system is mounted"))
}
