//! Divides the descriptors of the process among its open stores.
//!
//! Each store has a share of its own, so that a filesystem that hangs stops no other store. Busy
//! stores also borrow from a spare part, so that idle ones do not slow them.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use rustix::process::{Resource, getrlimit};

/// The limit of the process when it last opened a store.
static LIMIT: AtomicUsize = AtomicUsize::new(0);
static OPEN_STORES: AtomicUsize = AtomicUsize::new(0);
static KEPT: AtomicUsize = AtomicUsize::new(0);

/// The share of an open store.
#[derive(Debug)]
pub(crate) struct Share(());

impl Share {
    pub(crate) fn new() -> Self {
        let limit = getrlimit(Resource::Nofile).current.and_then(|limit| limit.try_into().ok());
        LIMIT.store(limit.unwrap_or(usize::MAX), Relaxed);
        OPEN_STORES.fetch_add(1, Relaxed);
        Self(())
    }

    /// Returns the number of descriptors that each store has at this moment.
    pub(crate) fn descriptors() -> usize {
        LIMIT.load(Relaxed) / OPEN_STORES.load(Relaxed).max(1)
    }
}

/// Returns the number of descriptors that the stores can borrow together.
pub(crate) fn spare() -> usize {
    LIMIT.load(Relaxed) / 8
}

impl Drop for Share {
    fn drop(&mut self) {
        OPEN_STORES.fetch_sub(1, Relaxed);
    }
}

/// The right to keep a file open between calls. All stores together keep an eighth of the limit.
#[derive(Debug)]
pub(crate) struct Kept(());

impl Kept {
    pub(crate) fn try_new() -> Option<Self> {
        let add = |kept| (kept < LIMIT.load(Relaxed) / 8).then_some(kept + 1);
        KEPT.fetch_update(Relaxed, Relaxed, add).ok().map(|_| Self(()))
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        KEPT.fetch_sub(1, Relaxed);
    }
}
