//! The kinds of evidence that count against a use in whichever case they occur.

/// What the calls of a failed case prove about the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Violation {
    /// A conditional put of an existing key succeeded although its condition did not hold.
    SecondWinner,
    /// A read did not return an acknowledged write. The write was lost, or the read was stale.
    MissedWrite,
    /// An increment or update was lost, or applied twice. On most stores it is a conditional put.
    LostUpdate,
    /// A read returned other bytes than were written.
    WrongValue,
    /// A list was wrong, and all other checks of the case passed.
    WrongList,
}
