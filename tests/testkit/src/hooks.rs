//! A store that forwards all calls, except those that a test replaces.

use std::fmt;

use leasehold_core::{StorageAdapter, forward_calls};

/// The calls of a store that a test replaces. [`Hooked`] makes a store of them.
///
/// Each call is forwarded unchanged by default, so a batch does not pass through `put`. A hook may
/// break the contract.
pub trait Hooks: Send + Sync + 'static {
    /// Returns the store to which calls are forwarded.
    fn inner(&self) -> &dyn StorageAdapter;

    forward_calls!([capabilities, head, get, put, delete, list, increment, batch, watch] to self.inner());
    // It would bypass a hook of `list`.
    forward_calls!([list_level] to None);
}

/// A store whose calls pass through [`Hooks`].
pub struct Hooked<H>(pub H);

impl<H: Hooks> fmt::Debug for Hooked<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hooked").field(&self.0.inner()).finish()
    }
}

impl<H: Hooks> fmt::Display for Hooked<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self.0.inner(), f)
    }
}

#[deny(clippy::missing_trait_methods)]
impl<H: Hooks> StorageAdapter for Hooked<H> {
    forward_calls!([capabilities, head, get, put, delete, list, increment, batch, watch] to self.0);
    forward_calls!([list_level] to self.0);
    forward_calls!([backend_of] to None);
    forward_calls!([flush, process_registry] to self.0.inner());

    fn accepts_conditions(&self) -> bool {
        false
    }
}
