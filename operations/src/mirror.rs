//! Keeps the replicas of a store complete, and restores values from them.

pub(crate) mod lacking;
pub mod members;
pub mod patterns;
pub mod restore;
pub mod sync;
pub mod trash;
pub mod verify;
