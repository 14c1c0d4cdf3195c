//! Tests of `Store` and of the gate, on a store in memory.

mod download;
mod folder;
mod gate;
mod list;
mod middleware;
mod namespace;
mod origin;
mod transaction;
mod values;
