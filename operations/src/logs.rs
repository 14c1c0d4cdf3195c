//! Finds, repairs and trims the logs of a store.

pub mod addresses;
pub mod blocks;
pub(crate) mod found;
pub(crate) mod recovered;
pub mod remove;
pub mod repair;
pub mod scaling;
