//! Backs up a store with its stack, restores it, and maintains a repository.

pub mod create;
mod place;
pub mod prune;
pub mod repair;
pub mod repository;
pub mod restore;
pub(crate) mod select;
pub mod verify;
