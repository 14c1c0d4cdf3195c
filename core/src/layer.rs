//! [`Layer`]: adds behaviour to an adapter by wrapping it.

use std::sync::Arc;

use crate::StorageAdapter;

/// Adds behaviour to an adapter, such as caching or retries, by wrapping it in another adapter.
///
/// The result implements [`StorageAdapter`] and keeps its promises, so layers can be stacked. A
/// layer can also be a function or a closure. To change only some kinds of calls, write a
/// [`Middleware`](crate::Middleware).
///
/// ```
/// # use leasehold_core::{Layer, Namespace, Store};
/// # use leasehold_memory::Memory;
/// let store = Store::new(Memory::new()).layer(Namespace::new("tenant-7")?);
/// # Ok::<(), leasehold_core::Error>(())
/// ```
pub trait Layer {
    /// Returns an adapter that wraps `inner`.
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter>;

    /// Returns the name of the layer in [`Store::levels`](crate::Store::levels).
    ///
    /// The default is `unknown`. A layer with an empty name is not listed.
    fn describe(&self) -> &'static str {
        "unknown"
    }
}

impl<F: FnOnce(Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter>> Layer for F {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        self(inner)
    }
}
