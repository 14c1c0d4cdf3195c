//! Copies the writes of this process to a replica in the background.

pub(super) mod activity;
pub(super) mod due_keys;
pub(super) mod task;
