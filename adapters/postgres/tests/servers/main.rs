//! Tests with PostgreSQL servers, which are skipped with a notice if none is installed.

#![cfg(unix)]
#![allow(clippy::unwrap_used, reason = "these are tests")]

mod batches;
mod conditions;
mod conformance;
mod connections;
mod dumps;
mod failover;
mod filtered_rows;
mod lost_responses;
mod prepared;
mod psql;
mod released;
mod tables;
mod time_limits;
mod tls;
