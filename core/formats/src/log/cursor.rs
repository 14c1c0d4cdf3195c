//! The state of a partition between two slots.

use serde::{Deserialize, Serialize};

/// The state of a partition before a slot. The default is the state before the first one.
///
/// A cursor is *confirmed* if it is known to be a state of the true log. Only such cursors are
/// stored, so every stored cursor is a safe place to continue from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The number of the next slot.
    pub slot: u64,
    /// The offset of the next message.
    pub offset: u64,
    /// The id of the last valid slot, or 0.
    pub last: u64,
    /// The fencing token of the last takeover, or 0.
    pub token: u64,
    /// The id of the fence of the last takeover, or 0.
    pub owner: u64,
    /// Whether the partition accepts no more messages.
    pub closed: bool,
}
