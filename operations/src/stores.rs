//! Opens the stores of an operation, and finds out which role each one has.

pub mod destination;
pub mod open;
pub mod paths;
pub mod roles;
pub(crate) mod shape;
pub(crate) mod standing;
pub mod traces;
