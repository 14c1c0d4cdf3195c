//! The number of files and connections that this process may have open.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit for open files as far as the system allows. Returns it, unless there is none.
pub(crate) fn raise_limit() -> Option<u64> {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    if setrlimit(Resource::Nofile, raised).is_ok() { limit.maximum } else { limit.current }
}

/// Raises the limit for open files. Returns how many of them may be connections, up to `most`, so
/// that at least half remain for the store.
pub(crate) fn max_connections(most: u64) -> usize {
    raise_limit().map_or(most, |files| (files / 2).min(most)) as usize
}
