//! A shard of this node, as a request uses it.

use std::{fmt, sync::Arc};

use futures_util::{FutureExt, TryFutureExt};
use leasehold_core::{BoxFuture, IntoKey, Key, Result};
use tokio::sync::watch;

use super::table::Route;
use crate::{Cell, FencedStore, Token, Wait, shards::shard::ShardId};

/// Calls [`ShardRouter::route`](super::ShardRouter::route), without keeping the router alive.
pub(super) type WeakRouter<S> = Arc<dyn Fn(&str, Wait) -> BoxFuture<'static, Result<Route<S>>> + Send + Sync>;

/// A shard that this node owns, with the state `S` of this ownership.
///
/// This value and each clone count as a running request, for which a
/// [`ShardRouter`](super::ShardRouter) waits before it releases the shard.
pub struct LocalShard<S = ()> {
    pub(super) id: ShardId,
    pub(super) store: FencedStore,
    pub(super) state: Arc<S>,
    /// The router waits until all receivers are dropped.
    pub(super) revoked: watch::Receiver<bool>,
    pub(super) router: WeakRouter<S>,
}

impl<S> LocalShard<S> {
    /// Returns the number of the shard.
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// Returns the value that the [load](super::StartShardRouter::load) of this ownership has
    /// returned. All requests share it, so keep what changes in a mutex.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Returns the fencing token, which is greater than the tokens of all former owners.
    pub fn token(&self) -> Token {
        self.store.token()
    }

    /// Returns the store of the router, fenced by this shard.
    ///
    /// All shards share its keys, and it refuses those that another shard has written. To list the
    /// keys of one shard, keep them in a [namespace](FencedStore::namespace) with its number.
    pub fn store(&self) -> &FencedStore {
        &self.store
    }

    /// Returns the [`Cell`] whose name is the key by which its requests are routed.
    ///
    /// For several cells with one name, call `cell` on namespaces of the [`store`](Self::store). A
    /// cell does not count as a running request, so keep this shard while you use it.
    ///
    /// # Errors
    /// Those of [`FencedStore::cell`], which refuses a name of another shard.
    pub fn cell<T>(&self, name: impl IntoKey) -> Result<Cell<T>> {
        self.store.cell(name)
    }

    /// Returns a cell in `namespace`, or in the store itself if that is empty.
    pub(super) fn cell_in<T>(&self, namespace: &str, name: &Key) -> Result<Cell<T>> {
        if namespace.is_empty() { self.store.cell(name) } else { self.store.namespace(namespace)?.cell(name) }
    }

    /// Returns whether this node owns the shard at this moment; see
    /// [`ShardGuard::is_valid`](crate::shards::ShardGuard::is_valid).
    pub fn is_valid(&self) -> bool {
        self.store.time_left().is_ok()
    }

    /// Waits until the shard is revoked or lost. Long work should then end, and drop this value.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    pub async fn revoked(&self) {
        // An error means that the router has released the shard.
        let _ = self.revoked.clone().wait_for(|revoked| *revoked).await;
    }
}

impl<S: 'static> LocalShard<S> {
    pub(super) fn without_state(self) -> LocalShard {
        let Self { id, store, revoked, router, .. } = self;
        LocalShard { id, store, state: Arc::new(()), revoked, router: without_state(router) }
    }
}

/// Returns the same router for shards without a state.
pub(super) fn without_state<S: 'static>(router: WeakRouter<S>) -> WeakRouter<()> {
    let convert = |route| match route {
        Route::Local(shard) => Route::Local(LocalShard::without_state(shard)),
        Route::Remote(owner) => Route::Remote(owner),
    };
    Arc::new(move |key, wait| router(key, wait).map_ok(convert).boxed())
}

impl<S> Clone for LocalShard<S> {
    fn clone(&self) -> Self {
        let Self { id, store, state, revoked, router } = self;
        let (revoked, router) = (revoked.clone(), router.clone());
        Self { id: *id, store: store.clone(), state: state.clone(), revoked, router }
    }
}

impl<S> fmt::Debug for LocalShard<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LocalShard").field("id", &self.id).field("store", &self.store).finish_non_exhaustive()
    }
}
