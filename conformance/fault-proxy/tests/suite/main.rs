//! Tests of the proxy and the relay.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod faults;
mod forwarding;
mod planted_bugs;
mod support;
mod tcp_relay;
