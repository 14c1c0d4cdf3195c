//! The reasons for which a call is refused, as a type.

use crate::Error;

/// The reason of a refused call, for code that reacts to it.
///
/// It is not sent to other processes, so an error from a served store has none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// A combined store keeps the key for its own records.
    ReservedKey,
    /// The server would not keep this key. A job can continue with the others.
    UnfitKey,
    /// The store is a clone of another one, and has not been adopted.
    Clone,
    /// The store has gone back in time.
    OldCopy,
    /// The store belongs to other stores than these.
    Foreign,
    /// Values would move into a store that ends with its process.
    Volatile,
    /// The store does not exist, and the error names the command that creates it.
    NotCreated,
}

impl Refusal {
    /// Returns the reason that was attached to `error`, or `None` if there is none.
    pub fn of(error: &Error) -> Option<Self> {
        error.refusal()
    }
}

/// The source of the error for a value in an archive, with the response of the server.
#[derive(Debug)]
pub struct Archived(pub String);

impl std::fmt::Display for Archived {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Archived {}
