//! Watches: the kernel notifies the callers that wait for a change, also if another process made
//! it.
//!
//! An open store has one inotify instance and one thread, from its first watch to its last. Only
//! that thread accesses the table of watched directories. Other threads send it commands.
//! `docs/internals/decisions/0016-change-notifications.md` says why this does not use a crate.

mod table;
mod target;
mod thread;

pub(crate) use thread::Watches;
