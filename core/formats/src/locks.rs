//! The keys of locks that adapters and layers treat specially.

use crate::Record;

/// The folder of the sessions of processes that use locks.
pub const SESSIONS: &str = "_locks/.sessions/";
/// The record that a process reads before it tests the store.
pub const TEST_RESULT: &str = "_locks/.preflight/result-1";
/// The start of the keys with which a process tests the store. A random id follows.
pub const PROBES: &str = "_locks/.preflight/probe-";

/// Returns `true` if `key` is a value with which a process tests the store, in any namespace.
pub fn is_probe(key: &str) -> bool {
    Record::all(key).any(|(namespace, _)| key[namespace.len()..].starts_with(PROBES))
}
