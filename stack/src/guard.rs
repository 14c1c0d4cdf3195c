//! The guard of an opened store. It refuses the calls that contradict the records of that store.
//!
//! There are three records: the role in a combined store, the layers that give values a frame, and
//! the namespaces of the layer `Atomic`. [`rules::judge`] decides, and [`Check`] reads what it asks
//! for. The guard is in this crate, because programs without those layers open such stores, too.

mod adapter;
mod atomic;
mod check;
mod layers;
mod role;
mod rules;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use leasehold_core::{Layer, StorageAdapter, Store};

#[cfg(feature = "stack")]
pub(crate) use self::layers::OwnLayers;
pub use self::rules::Frames;
pub(crate) use self::rules::{Handle, Roles};
use self::{adapter::GuardedAdapter, check::Check, layers::RecordedLayers};

/// What all checks of one opened store share.
#[derive(Debug)]
pub(crate) struct Guard {
    handle: Handle,
    /// The store combines others. If one of them fails, the keys of the others must stay usable.
    is_combined: bool,
    /// A combined store has announced itself. It needs its underlying stores as they are stored.
    is_member: AtomicBool,
    layers: RecordedLayers,
}

impl Guard {
    /// Creates the guard of `store`. A combined store has its record of layers in `holder`.
    pub(crate) fn new(store: &Store, holder: Option<Store>, handle: Handle) -> Arc<Self> {
        let (is_combined, layers) = (holder.is_some(), RecordedLayers::new(store, holder));
        Arc::new(Self { handle, is_combined, is_member: AtomicBool::new(false), layers })
    }

    /// Adds all checks to `store`, which has no layers yet.
    pub(crate) fn add_to(self: &Arc<Self>, store: Store) -> Store {
        self.add(store, true)
    }

    /// Adds the check of a role that was recorded through the layers of `store`.
    #[cfg(any(feature = "stack", feature = "remote"))]
    pub(crate) fn add_above_layers(self: &Arc<Self>, store: Store) -> Store {
        self.add(store, false)
    }

    fn add(self: &Arc<Self>, store: Store, is_below_layers: bool) -> Store {
        let guard = self.clone();
        store.wrap(move |store| {
            let check = Check::new(guard.clone(), store.clone(), is_below_layers);
            store.layer(Named("", |_| Arc::new(GuardedAdapter::new(check)) as Arc<dyn StorageAdapter>))
        })
    }

    fn is_member(&self) -> bool {
        self.is_member.load(Ordering::Relaxed)
    }
}

/// A layer with its [name](Layer::describe).
pub(crate) struct Named<L>(pub(crate) &'static str, pub(crate) L);

impl<L: Layer> Layer for Named<L> {
    fn layer(self, inner: Arc<dyn StorageAdapter>) -> Arc<dyn StorageAdapter> {
        self.1.layer(inner)
    }

    fn describe(&self) -> &'static str {
        self.0
    }
}

#[cfg(test)]
mod tests;
