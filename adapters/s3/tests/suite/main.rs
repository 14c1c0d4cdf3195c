//! Tests of the adapter against our own S3 server, with and without network faults, and against
//! servers with scripted responses.
//!
//! A test that needs its own environment variables or a whole process runs again in a child
//! process.

#![allow(clippy::unwrap_used, reason = "these are tests")]

mod conformance;
mod connections;
mod credentials;
mod errors;
mod faults;
mod leases;
mod log_events;
#[cfg(target_os = "linux")]
mod memory_usage;
mod odd_responses;
mod odd_server;
mod poor_network;
mod proxies;
mod raw_responses;
mod request_counts;
mod server_test;
mod services;
mod support;
mod tls;
