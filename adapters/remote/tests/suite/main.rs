//! Tests of clients and servers that are connected by real connections.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod access;
mod batches;
mod conditions;
mod conformance;
mod limits;
mod lost_responses;
mod panics;
mod poor_network;
mod several_servers;
mod watches;
