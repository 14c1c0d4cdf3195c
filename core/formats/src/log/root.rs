//! The root: the record that says which slots and segments of a partition may be deleted.

use serde::{Deserialize, Serialize};

use super::{MAX_NUMBER, cursor::Cursor};

/// The root of a partition. It is never deleted.
///
/// Each change increases `floor`, `first` or `contention`. So no content returns, and a version
/// that is derived from the content is as good as a unique one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Root {
    /// The cursor up to which the slots are in segments. The keys below it can have any content.
    pub floor: Cursor,
    /// The offset of the first message that is not removed.
    pub first: u64,
    /// The floor before its last change. The slots from there to the floor may still exist.
    pub clean_from: u64,
    /// The fences and void slots among those. Their keys must stay.
    pub keep: Vec<u64>,
    /// A counter that a process increases if it loses many races. Other writers then slow down.
    pub contention: u64,
}

impl Root {
    /// Returns the root of a partition that has no slots below `floor`.
    pub fn at(floor: Cursor, first: u64) -> Self {
        Self { floor, first, clean_from: floor.slot, ..Self::default() }
    }

    /// Returns `false` if no program can have written this content.
    pub fn is_valid(&self) -> bool {
        self.first <= self.floor.offset
            && self.clean_from <= self.floor.slot
            && self.floor.slot.max(self.floor.offset).max(self.contention) <= MAX_NUMBER
    }
}
