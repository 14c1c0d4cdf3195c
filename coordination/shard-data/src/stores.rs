//! [`ShardStores`]: gives the owner of a shard its data.

use std::{collections::HashMap, fmt, sync::Arc};

use futures_util::{FutureExt, future::join};
use leasehold_coordination::{
    FencedStore, Token, Watch,
    shards::{ShardGuard, ShardId},
};
use leasehold_core::{Capability, Result, Store};
use parking_lot::Mutex;
use tokio::{
    sync::{OnceCell, watch},
    task::JoinSet,
};

use crate::{
    adapter::{ShardAdapter, Writes},
    cluster_id::check_cluster,
    hosts::Hosts,
    moves::Mover,
    placing::NewOwner,
    record::{OwnRecord, PREFIX},
    status::{ShardLocation, locations},
    unused::delete_unused,
};

/// The data of the shards, each on one of several hosts without shared storage.
///
/// Each host has a store of its own, and serves it to the others, for example with
/// `leasehold::remote::StoreServer`. All hosts share one small store for the coordination. It has
/// the owner of each shard, and the location of its data. It can be a Raft cluster that
/// `leasehold::raft` replicates.
///
/// # How a shard moves
///
/// 1. The coordinator makes this host the owner. [`open`](ShardStores::open) returns the data at
///    once, although it is still on the old host.
/// 2. In the background, all values are copied to this host, then those that changed meanwhile.
/// 3. Writes wait while the last changes are copied, usually for less than 0.1 s. Then the shard
///    uses the data on this host, and the old copy is deleted.
///
/// All acknowledged writes are at one location at any time. If a host fails during a move, the next
/// owner continues with that location.
///
/// # If a host fails
///
/// While its host is away, a shard is unavailable, and the error names the host. It is never
/// replaced by an empty shard. There are two ways to continue without the host:
///
/// - A [second copy](ShardStores::set_copy_hosts) on another host. The next owner continues with
///   it, and no acknowledged write is missing.
/// - [`accept_loss`](crate::accept_loss), or `leasehold cluster accept-loss`, if the host will
///   never return.
///
/// # After a restore
///
/// If the store of the cluster was restored from a snapshot, its locations can be outdated. The
/// first owner of each shard then asks the hosts where the data is. No host deletes data of the
/// shard before that.
///
/// # Examples
///
/// ```
/// # use leasehold_coordination::{Node, shards::{LeaseCoordinator, ShardCoordinator, ShardEvent}};
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// # use leasehold_shard_data::ShardStores;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let (cluster, local) = (Store::new(Memory::new()), Store::new(Memory::new()));
/// # async fn open_store_of(_: String) -> leasehold_core::Result<Store> { unreachable!() }
/// let shards = LeaseCoordinator::join(cluster.clone(), Node::new("host-1")?, 1).await?;
/// let stores = ShardStores::connect(cluster, "host-1", local, open_store_of)?;
/// while let Some(event) = shards.next_event().await {
///     if let ShardEvent::Assigned(guard) = event {
///         let data = stores.open(&guard).await?;
///         data.put("greeting", "hello").await?;
/// #       shards.leave().await?;
///     }
/// }
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct ShardStores {
    inner: Arc<Inner>,
}

struct Inner {
    cluster: Store,
    hosts: Arc<Hosts>,
    /// Set when this host was found to belong to the cluster.
    is_checked: OnceCell<()>,
    opened: Mutex<HashMap<ShardId, Arc<tokio::sync::Mutex<Option<OpenShard>>>>>,
    /// Has one receiver for each call or task that can still put the data of a shard on this host.
    placing: watch::Sender<()>,
    /// Background tasks, which end when this is dropped.
    tasks: Mutex<JoinSet<()>>,
}

struct OpenShard {
    token: Token,
    store: FencedStore,
    adapter: Arc<ShardAdapter>,
}

impl ShardStores {
    /// Connects the store of this host with those of the others.
    ///
    /// `cluster` is the store that all hosts share. `local` is the store of this host, which must
    /// be the same after a restart. Its keys below `_shards/` are reserved. `connect` opens the
    /// store of another host, by the name with which that host called this function.
    ///
    /// Data that is not used any more is deleted from `local` in the background.
    ///
    /// # Errors
    /// Returns [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if a store lacks
    /// [`Linearizable`](Capability::Linearizable) or
    /// [`ConditionalPut`](Capability::ConditionalPut).
    ///
    /// # Panics
    /// Panics outside of a Tokio runtime.
    pub fn connect<F>(
        cluster: Store,
        host: impl Into<String>,
        local: Store,
        connect: impl Fn(String) -> F + Send + Sync + 'static,
    ) -> Result<Self>
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        for store in [&cluster, &local] {
            store.require(Capability::Linearizable)?;
            store.require(Capability::ConditionalPut)?;
        }
        let connect = Box::new(move |host| Box::pin(connect(host)) as _);
        let hosts = Arc::new(Hosts::new(host.into(), cluster.clone(), local, connect));
        let mut tasks = JoinSet::new();
        tasks.spawn({
            let (cluster, hosts) = (cluster.clone(), hosts.clone());
            async move {
                if let Err(error) = delete_unused(&cluster, &hosts, None).await {
                    tracing::warn!(%error, "unused data of shards was not deleted");
                }
            }
        });
        let inner = Inner {
            cluster,
            hosts,
            is_checked: OnceCell::new(),
            opened: Mutex::default(),
            placing: watch::Sender::new(()),
            tasks: Mutex::new(tasks),
        };
        Ok(Self { inner: Arc::new(inner) })
    }

    /// Sets the hosts that can have second copies of the shards that this host owns. Before that,
    /// no new copies are made, and existing ones stay. An empty list removes them.
    ///
    /// Each shard then gets a second copy on one of them, in the background. From then on, each
    /// write waits until both hosts have it. If the second host fails, or needs more than a second
    /// for a write, the shard continues without it, and a new copy is made.
    ///
    /// [`locations`](crate::locations) returns which shards have a second copy.
    ///
    /// # Cost
    /// Each write costs a read on this host, and a write and a read on the other one.
    pub fn set_copy_hosts(&self, hosts: impl IntoIterator<Item = impl Into<String>>) {
        self.inner.hosts.copy_hosts.send_replace(Some(hosts.into_iter().map(Into::into).collect()));
    }

    /// Opens the data of a shard that this host owns.
    ///
    /// If the data is on another host, it is moved here in the background, until it is complete or
    /// the ownership ends. Calls for the same guard return the same store.
    ///
    /// If the other host fails during the move, the returned store fails with
    /// [`Unavailable`](leasehold_core::ErrorKind::Unavailable). Open the shard again then.
    ///
    /// # Errors
    /// - [`Unavailable`](leasehold_core::ErrorKind::Unavailable) if the data is on a host that
    ///   cannot be reached. The message contains its name. Try again later, while this node owns
    ///   the shard.
    /// - [`Fenced`](leasehold_core::ErrorKind::Fenced) if this node does not own the shard any
    ///   more.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if this host has data that
    ///   `cluster` does not know. It may be a new store, or an old copy.
    /// - The error of a store.
    ///
    /// # Cost
    /// A few reads and writes of small records. A host that does not respond costs 5 s. Each call
    /// of the returned store reads one more small record than usual.
    pub async fn open(&self, guard: &ShardGuard) -> Result<FencedStore> {
        let placing = self.inner.placing.subscribe();
        let slot = self.inner.opened.lock().entry(guard.shard()).or_default().clone();
        let mut opened = slot.lock().await;
        let mut writes = Arc::default();
        if let Some(OpenShard { token, store, adapter }) = &*opened
            && *token == guard.token()
        {
            if adapter.placement().is_ok() {
                return Ok(store.clone());
            }
            writes = adapter.writes.clone();
        }
        let adapter = Arc::new(self.inner.open(guard, writes).await?);
        let environment = self.inner.hosts.local.environment().clone();
        let store = guard.fenced(Store::from_adapter(adapter.clone()).with_environment(environment));
        *opened = Some(OpenShard { token: guard.token(), store: store.clone(), adapter: adapter.clone() });
        self.inner.start_mover(guard, adapter, placing);
        Ok(store)
    }

    /// Waits until this host has no data of any shard, and no second copy.
    ///
    /// To remove a host from the cluster, first call [`set_copy_hosts`](Self::set_copy_hosts)
    /// without it on all others. Then leave the coordinator, release all guards, and wait for this.
    /// Serve the store of this host until then, because the new owners copy from it.
    ///
    /// # Errors
    /// Returns the error of the store that all hosts share.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    pub async fn wait_until_drained(&self) -> Result<()> {
        let Inner { cluster, hosts, placing, .. } = &*self.inner;
        let mut changes = Watch::prefix(cluster, PREFIX)?;
        loop {
            changes.next().await?;
            // A location that is being written would otherwise name a host that has stopped.
            placing.closed().await;
            let is_here = |data: &ShardLocation| {
                data.host == hosts.name || data.second_copy.as_ref() == Some(&hosts.name)
            };
            if !locations(cluster).await?.iter().any(is_here) {
                return Ok(());
            }
        }
    }

    /// Waits until no background task is running.
    #[cfg(test)]
    pub(crate) async fn finish_tasks(&self) {
        let mut tasks = std::mem::take(&mut *self.inner.tasks.lock());
        while tasks.join_next().await.is_some() {}
    }
}

impl Inner {
    async fn open(&self, guard: &ShardGuard, writes: Arc<Writes>) -> Result<ShardAdapter> {
        let check = || check_cluster(&self.cluster, &self.hosts.local, &self.hosts.name);
        self.is_checked.get_or_try_init(check).await?;
        let record = OwnRecord::new(&self.cluster, guard)?;
        let owner =
            NewOwner { cluster: &self.cluster, hosts: &self.hosts, record: &record, token: guard.token() };
        let placement = Box::pin(owner.place()).await?;
        let local = &self.hosts.local;
        let capabilities = local.capabilities().intersection(placement.home.values.capabilities());
        Ok(ShardAdapter::new(placement, record, capabilities, local.environment().clone(), writes))
    }

    fn start_mover(&self, guard: &ShardGuard, adapter: Arc<ShardAdapter>, placing: watch::Receiver<()>) {
        let mover = Mover { adapter, hosts: self.hosts.clone(), token: guard.token() };
        let mut tasks = self.tasks.lock();
        // Removes the results of tasks that have ended.
        while tasks.try_join_next().is_some() {}
        let (cluster, hosts, ended, shard) =
            (self.cluster.clone(), self.hosts.clone(), guard.ended(), guard.shard());
        // Copies that were interrupted when this host owned the shard before.
        let delete = async move {
            if let Err(error) = delete_unused(&cluster, &hosts, Some(shard)).await {
                tracing::warn!(%shard, %error, "unused data of the shard was not deleted");
            }
        };
        tasks.spawn(join(delete, mover.run(ended).map(|()| drop(placing))).map(drop));
    }
}

impl fmt::Debug for ShardStores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShardStores({} in {})", self.inner.hosts.name, self.inner.hosts.local)
    }
}
