//! [`Mirror`]: keeps replicas of a store in other stores.

mod calls;
mod members;
mod replica;
mod replication;
mod restore;
mod store;
mod sync;
#[cfg(test)]
mod tests;
mod trash;

use std::{sync::Arc, time::Duration};

use leasehold_core::{
    BoxFuture, Capability, Error, Result, Store,
    safety::{Kind, Role},
};

use crate::{
    agreement::{Member, agree_on_replicas},
    reserved_attributes::ReservedAttributes,
    reserved_keys::ReservedKeys,
};
use calls::adapter::MirrorAdapter;
use calls::read_order::ReadOrder;
use replica::Replica;
use replication::task::ReplicationTask;

pub(crate) use calls::circuit_breaker::CircuitBreaker;
pub use members::CopiesPlan;
pub(crate) use replica::Scope;
pub(crate) use replica::layers_above::LayersAbove;
pub(crate) use replica::source_attribute::is_copy_or_tombstone;
pub(crate) use replication::due_keys::DueKeys;
pub use restore::RestorePlan;
pub use restore::values::RestoreStats;
pub use store::MirrorStore;
pub use sync::MirrorStats;
pub use sync::options::MirrorOptions;
pub use sync::status::CopyStatus;
pub use sync::verify::MirrorCheck;
pub use trash::KeptCopy;

/// The time within which a store must respond to a read, if another one can respond instead.
pub(crate) const READ_TIMEOUT: Duration = Duration::from_secs(2);
/// The description of a mirror in the records of its stores.
const SETTINGS: &str = Kind::Mirror.as_str();

/// Keeps replicas of a store, the primary, in other stores.
///
/// ```text
///                     ┌─ primary   decides all writes, and has the current values
///     one Store  ─────┤
///                     └─ replicas  follow the primary, usually within milliseconds
/// ```
///
/// Each write goes to the primary, and is copied in the background. If the primary is not
/// available, writes fail with [`Unavailable`](leasehold_core::ErrorKind::Unavailable): no replica
/// ever accepts one. So there are no conflicts to resolve.
///
/// The keys that must be copied are kept in memory. If a process ends before it has copied them,
/// the next sync finds them: [`MirrorStore::run`] compares all keys (anti-entropy). Run it in at
/// least one process, for example once a day. If the primary is lost permanently,
/// [`restore`](Mirror::restore) creates a new one from the replicas.
///
/// The replicas never follow another store than their primary, or a primary that has gone back in
/// time. An old clone of the primary cannot always be recognised. So the replicas keep each deleted
/// or overwritten value in their [trash](MirrorStore::kept) for 7 days, unless a write through the
/// mirror has replaced it in the primary. A replica that follows another primary counts as failed,
/// and the primary works without it.
///
/// # Several processes
///
/// All processes must use the same primary and replicas, which is checked when they open them. No
/// other program may write to a replica. A replica must be empty at first: a value that was not
/// copied from the primary is never replaced. [`plan_copies`](Mirror::plan_copies) adds and removes
/// replicas. Callers cannot use keys below `_leasehold/` and attributes that start with
/// `leasehold-`.
///
/// # Capabilities
///
/// The primary must be [`Linearizable`](Capability::Linearizable). The replicas need
/// [`ConditionalPut`](Capability::ConditionalPut) and [`Attributes`](Capability::Attributes). The
/// result has the capabilities of the primary. Replicas follow key by key, so a replica can have a
/// part of an atomic batch for a moment.
///
/// # Cost
///
/// Nothing for reads. A write first reads the metadata of its key if the primary has unique
/// versions. Then it costs three requests to each replica and to the primary in the background, and
/// one more if the versions of the replica are not unique, as on S3. Before a process copies its
/// first write, it checks the primary with about ten reads.
///
/// The root of a log and the catalog of a repository also cost a list of their data in both stores.
/// A removal of that data costs two more reads.
///
/// # Examples
///
/// ```
/// # use leasehold_composites::Mirror;
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let (primary, replica) = (Store::new(Memory::new()), Store::new(Memory::new()));
/// let mirror = Mirror::new(primary).copy(replica.clone()).open().await?;
/// mirror.store().put("report", "42 orders").await?;
/// mirror.run().await?; // or wait some milliseconds
/// assert_eq!(replica.get("report").await?.unwrap().text().await?, "42 orders");
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a mirror is opened by `open`"]
#[doc(alias("primary", "replica", "replication"))]
pub struct Mirror {
    primary: Store,
    primary_parts: Vec<Store>,
    replicas: Vec<Store>,
    /// The number of replicas for which a write waits, or `None` for all.
    quorum: Option<usize>,
    failover_reads: bool,
    read_timeout: Duration,
    above: Option<LayersAbove>,
}

impl Mirror {
    /// The default of [`read_timeout`](Self::read_timeout).
    pub const DEFAULT_READ_TIMEOUT: Duration = READ_TIMEOUT;

    /// Creates a mirror of `primary`.
    pub fn new(primary: Store) -> Self {
        Self {
            primary,
            primary_parts: Vec::new(),
            replicas: Vec::new(),
            quorum: Some(0),
            failover_reads: false,
            read_timeout: READ_TIMEOUT,
            above: None,
        }
    }

    /// Adds a replica: a store that has a copy of all values.
    #[doc(alias = "replica")]
    pub fn copy(mut self, store: Store) -> Self {
        self.replicas.push(store);
        self
    }

    /// Names the underlying stores of a primary that is a route or has partitions.
    ///
    /// The replicas then also refuse the primary if only one of these is a clone or a backup. A
    /// stack file sets them itself.
    pub fn home_parts(mut self, parts: impl IntoIterator<Item = Store>) -> Self {
        self.primary_parts = parts.into_iter().collect();
        self
    }

    /// Makes each write wait until all replicas have it.
    ///
    /// If a replica fails, the error of the write is
    /// [indeterminate](leasehold_core::Error::is_indeterminate): the value is stored in the
    /// primary, and is copied later. Until then, this handle cannot read a record of Leasehold that
    /// it has written in this way. So logs, ids, leases and transactions fail, too.
    #[doc(alias = "wait_for_replicas")]
    pub fn wait_for_copies(mut self) -> Self {
        self.quorum = None;
        self
    }

    /// Makes each write wait until the fastest `count` replicas have it. The default is 0.
    ///
    /// The others receive it in the background. If too many fail, the write fails as with
    /// [`wait_for_copies`](Self::wait_for_copies). Use the same number in all processes, also for
    /// syncs. The mirror does not open with fewer than `count` replicas.
    ///
    /// A [restore](Self::restore) finds each acknowledged write if it lacks fewer than `count`
    /// replicas. It orders the writes of a key by time, so the clocks of the writers and of the
    /// primary must agree.
    pub fn write_quorum(mut self, count: usize) -> Self {
        self.quorum = Some(count);
        self
    }

    /// Reads from a replica while the primary fails or does not respond. Writes still need the
    /// primary.
    ///
    /// A value from a replica can be old, so the store is not
    /// [`Linearizable`](Capability::Linearizable) any more, and has no notifications. Leases and
    /// locks need [`Store::latest`]. Writes with a condition are still exact.
    ///
    /// After 5 failures in a row, reads ask the primary only once in 5 s to 60 s. A replica returns
    /// that a key does not exist only if a [sync](MirrorStore::run) over it was complete at some
    /// time.
    pub fn failover_reads(mut self) -> Self {
        self.failover_reads = true;
        self
    }

    /// Sets the time after which a read asks the next store, with
    /// [`failover_reads`](Mirror::failover_reads). The default is 2 s.
    ///
    /// It applies to the start of the response, not to the time for the whole value.
    /// [`open`](Mirror::open) waits no longer for a replica of an existing mirror.
    pub fn read_timeout(mut self, timeout: Duration) -> Self {
        self.read_timeout = timeout;
        self
    }

    /// Declares the layers above the mirror that detect damage, such as `Verify` and `Encrypt`.
    ///
    /// Syncs, repairs and restores then prefer an intact value to a damaged one. `add` must put
    /// these layers on a store. `prefix` is the text that their namespaces put before each key,
    /// such as `app/`, or empty. A stack file sets both itself.
    pub fn layers_above(
        mut self,
        prefix: &str,
        add: impl Fn(Store) -> Result<Store> + Send + Sync + 'static,
    ) -> Self {
        self.above = Some(LayersAbove::new(prefix, add));
        self
    }

    /// Opens the mirror.
    ///
    /// # Errors
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if a store lacks a capability.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the primary was combined with
    ///   other stores before, or if it is new and a replica is not.
    /// - The error of a store that cannot be read. If the mirror exists already, it is enough that
    ///   one of its stores is available.
    ///
    /// # Cost
    /// One read for each store.
    pub fn open(self) -> BoxFuture<'static, Result<MirrorStore>> {
        Box::pin(async move {
            let timeout = |index| (index > 0 || self.failover_reads).then_some(self.read_timeout);
            let (reserved, stores) =
                agree_on_replicas(&self.members()?, SETTINGS, &|index, _| index > 0, &timeout).await?;
            let (mut scope, quorum) = (self.scope(reserved), self.quorum.unwrap_or(self.replicas.len()));
            if (1..self.replicas.len()).contains(&quorum) {
                scope.peers = stores[1..].to_vec();
            }
            let members =
                Vec::from_iter(self.members()?.iter().map(|it| (it.role.to_string(), it.store.clone())));
            let Self { primary, failover_reads, read_timeout, .. } = self;
            let settings = MirrorSettings {
                quorum,
                reads: failover_reads.then_some(ReadSettings { nearest: None, timeout: read_timeout }),
            };
            let (adapter, replicas) =
                connect(&stores[0], &stores[1..].iter().collect::<Vec<_>>(), scope, settings);
            Ok(MirrorStore::new(
                Store::new(adapter)
                    .with_environment(primary.environment().clone())
                    .combining("mirror", members),
                replicas,
                None,
            ))
        })
    }

    /// Returns all keys of callers.
    fn scope(&self, reserved: ReservedKeys) -> Scope {
        let (parts, above) = (self.primary_parts.clone(), self.above.clone());
        Scope { reserved, primary: "home".to_owned(), parts, region: None, above, peers: Vec::new() }
    }

    /// Returns the primary and the replicas with their roles, after checking their capabilities.
    fn members(&self) -> Result<Vec<Member<'_>>> {
        self.replicas.iter().try_for_each(require_writable)?;
        self.readable_members()
    }

    /// Works like [`members`](Self::members), but accepts copies that cannot be written.
    fn readable_members(&self) -> Result<Vec<Member<'_>>> {
        let count = self.replicas.len();
        if let Some(quorum) = self.quorum.filter(|quorum| *quorum > count) {
            return Err(Error::invalid_input(format!(
                "a write cannot wait for {quorum} of {count} replicas; lower wait-for-copies, or add replicas"
            )));
        }
        self.primary.require(Capability::Linearizable)?;
        let mut members = vec![Member { role: Role::Primary, store: &self.primary, can_join: false }];
        for (index, store) in self.replicas.iter().enumerate() {
            members.push(Member { role: Role::Replica(index + 1), store, can_join: false });
        }
        Ok(members)
    }
}

/// Checks that a mirror can write its copies of values to `store`.
fn require_writable(store: &Store) -> Result<()> {
    store.require(Capability::ConditionalPut)?;
    store.require(Capability::Attributes)
}

/// How a primary and its replicas work together.
pub(crate) struct MirrorSettings {
    /// The number of replicas for which a write waits.
    pub(crate) quorum: usize,
    /// `None` if reads use only the primary.
    pub(crate) reads: Option<ReadSettings>,
}

pub(crate) struct ReadSettings {
    /// The index of a replica that is nearer than the primary.
    pub(crate) nearest: Option<usize>,
    pub(crate) timeout: Duration,
}

/// Creates the adapter for the keys in `scope`, and the state of each replica.
pub(crate) fn connect(
    primary: &Store,
    replicas: &[&Store],
    scope: Scope,
    settings: MirrorSettings,
) -> (MirrorAdapter, Vec<Arc<Replica>>) {
    let environment = primary.environment();
    let attributes = ReservedAttributes::new(&scope.reserved);
    let replica = |store: &&Store| Arc::new(Replica::new(primary, store, scope.clone()));
    let replicas: Vec<_> = replicas.iter().map(replica).collect();
    let tasks: Arc<[_]> = replicas.iter().cloned().map(ReplicationTask::new).collect();
    let reads = settings.reads.map(|ReadSettings { nearest, timeout }| {
        Arc::new(ReadOrder {
            primary: primary.adapter().clone(),
            primary_breaker: Default::default(),
            replicas: tasks.clone(),
            nearest,
            timeout,
            environment: environment.clone(),
        })
    });
    let primary = primary.adapter().clone();
    let (reserved, environment) = (scope.reserved, environment.clone());
    let adapter = MirrorAdapter {
        primary,
        replicas: tasks,
        reserved,
        attributes,
        reads,
        is_region: scope.region.is_some(),
        quorum: settings.quorum,
        environment,
    };
    (adapter, replicas)
}
