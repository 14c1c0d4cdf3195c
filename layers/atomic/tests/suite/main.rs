//! Tests of the layer through its public interface.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod callers;
mod cancellation;
mod conformance;
mod contention;
mod cost;
mod damage;
mod layering;
mod limits;
mod network;
mod outcomes;
mod sample;
