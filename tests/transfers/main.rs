//! Eight clients transfer money, while one of them is killed or paused at each of its requests.
//!
//! Responses are lost, too. Each read of all accounts must have the same sum, and each transfer
//! must be applied as it was reported.

#![cfg(unix)]
#![allow(clippy::unwrap_used, reason = "these are tests")]

mod bank;
mod client;
mod connection;
mod processes;
mod rounds;
mod tasks;

/// The main function of a child process.
#[test]
#[ignore = "other tests start it"]
fn child_entry() {
    processes::run_child();
}
