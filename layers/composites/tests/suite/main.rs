//! The conformance suite on each combination of stores, while a task copies or moves their values.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod check_copies;
mod geo;
mod memory;
mod migration;
mod mirror;
mod partitioned;
mod route;
mod tiered;
