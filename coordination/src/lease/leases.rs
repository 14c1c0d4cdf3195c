//! The entry point: the leases of one store, for one node.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::{Error, Key, ProcessStatus, Result, Store};

use super::{
    PREFIX,
    acquire::Acquire,
    acquire_task::{AcquireTask, CountDeletion},
    inner::LeasesInner,
    machine::ObservedRecord,
    monitor::{Availability, monitor},
    record::{LeaseState, Record},
    renewal::RenewalThread,
};
use crate::{Lease, Node, Token, Ttl, Wait, node::check_name, preflight::StoreCheck, wait::without_limit};

/// The leases of a store, for one node. Clones share one connection.
///
/// A lease belongs to one holder at a time. The holder renews it in the background. If the holder
/// stops, another node can acquire the lease after its time to live.
///
/// Each lease is one record under `_locks/`, which is only changed by conditional writes and never
/// deleted. Do not write or delete keys under that prefix, and exclude it from lifecycle rules.
///
/// # Examples
///
/// ```
/// # use leasehold_coordination::{Leases, Node};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let leases = Leases::connect(store.clone(), Node::new("node-1")?).await?;
/// let lease = leases.acquire("nightly").await?; // waits while another node holds it
/// let results = lease.fenced(store.namespace("results")?);
/// results.put("report", "42 rows").await?; // fails once a newer holder has used the key
/// lease.release().await?;
///
/// if let Some(lease) = leases.acquire("hourly").ttl("30s".parse()?).try_now().await? {
///     lease.release().await?;
/// }
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Leases {
    pub(super) inner: Arc<LeasesInner>,
}

impl Leases {
    /// Connects `node` to the leases in `store`.
    ///
    /// This first checks that the store can carry leases. It must claim the capabilities
    /// `linearizable` and `conditional-put`, and pass a test in which several conditional writes
    /// race. The result of the test is saved in the store, and is valid until the store is copied
    /// or moved. One conditional write is tested again each time. A caller without permission to
    /// write can connect and [observe](Self::observe). The test then runs when it requests a lease.
    ///
    /// Leases are renewed on a separate thread with its own runtime. In memory, and on a directory,
    /// SQLite, PostgreSQL, S3 or R2, that also works while the caller's runtime is blocked. The
    /// connections of other stores belong to the runtime that opened them. If your program may
    /// block that runtime, open a separate store for the leases on another one. A client of
    /// `object_store` only needs to keep no idle connections.
    ///
    /// A panic in an adapter or a layer becomes the error
    /// [`Unexpected`](leasehold_core::ErrorKind::Unexpected), so that it ends no background task.
    ///
    /// # Errors
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if the store lacks one of the
    ///   capabilities, or fails the test.
    /// - Any error of the store. Transient errors are retried for 10 s.
    ///
    /// # Cost
    /// If the store has passed the test before: one read, one rejected write, and one more read if
    /// the store has unique versions. Otherwise about 25 small reads and writes.
    pub async fn connect(store: Store, node: Node) -> Result<Self> {
        Self::connect_under(store, node, PREFIX).await
    }

    /// Connects to the leases whose records are under `prefix`.
    pub(crate) async fn connect_under(store: Store, node: Node, prefix: &'static str) -> Result<Self> {
        let check = StoreCheck::for_reads(&store).await?;
        Ok(Self::new(store, node, prefix, check))
    }

    /// Connects without a request. The store is checked before the first lease is written.
    pub(crate) fn deferred(store: Store, node: Node) -> Result<Self> {
        let check = StoreCheck::deferred(&store)?;
        Ok(Self::new(store, node, PREFIX, check))
    }

    fn new(store: Store, node: Node, prefix: &'static str, check: StoreCheck) -> Self {
        let (process, cache, withdrawals) = Default::default();
        let renewal_thread = RenewalThread::new(&store);
        let inner = LeasesInner { store, check, prefix, node, process, cache, renewal_thread, withdrawals };
        Self { inner: Arc::new(inner) }
    }

    /// Returns the node that acquires the leases.
    pub fn node(&self) -> &Node {
        &self.inner.node
    }

    /// Requests a lease. `.await` waits until the lease is free and returns it.
    ///
    /// `name` is a key of up to 128 bytes that does not begin with a dot. See [`Acquire`] for time
    /// limits and errors.
    pub fn acquire(&self, name: impl AsRef<str>) -> Acquire {
        Acquire::new(self.inner.clone(), lease_key(self.inner.prefix, name.as_ref()))
    }

    /// Acquires a lease for internal use. `name` may be longer, and may begin with a dot.
    pub(crate) fn acquire_internal(&self, name: String) -> Acquire {
        let key = Key::new(format!("{}/{name}", self.inner.prefix)).map(|key| (name, key));
        Acquire::new(self.inner.clone(), key)
    }

    /// Creates a lease whose name is used only once. Returns `None` if it is held.
    ///
    /// The caller must [check](Self::check) the store before anything depends on the lease.
    pub(crate) async fn create_internal(
        &self,
        name: String,
        ttl: Ttl,
        count_deletion: CountDeletion,
    ) -> Result<Option<Lease>> {
        let key = Key::new(format!("{}/{name}", self.inner.prefix))?;
        Box::pin(AcquireTask::new(&self.inner, name, key, ttl, Wait::Try).creating(count_deletion).run())
            .await
    }

    /// Takes a lease from its holder, which notices it at its next renewal. Until then, both are
    /// valid.
    pub(crate) async fn seize_internal(&self, name: String, ttl: Ttl) -> Result<Lease> {
        let key = Key::new(format!("{}/{name}", self.inner.prefix))?;
        without_limit(AcquireTask::new(&self.inner, name, key, ttl, Wait::Forever).seizing().run()).await
    }

    /// Reads the record of a lease for internal use, with its age by the clock of the store.
    pub(crate) async fn record_internal(&self, name: &str) -> Result<Option<(Record, Option<Duration>)>> {
        self.inner.driver(&Key::new(format!("{}/{name}", self.inner.prefix))?).record().await
    }

    /// Waits until the writes of all dropped requests are taken back, or have failed.
    pub(crate) async fn withdrawn(&self) {
        self.inner.withdrawals.closed().await;
    }

    /// Returns the leases under another prefix, for the same node and renewal thread.
    pub(crate) fn under(&self, prefix: &'static str) -> Self {
        let LeasesInner { store, check, node, process, renewal_thread, .. } = &*self.inner;
        let (store, check, node) = (store.clone(), check.clone(), node.clone());
        let (process, renewal_thread) = (process.clone(), renewal_thread.clone());
        let (cache, withdrawals) = Default::default();
        let inner = LeasesInner { store, check, prefix, node, process, cache, renewal_thread, withdrawals };
        Self { inner: Arc::new(inner) }
    }

    /// Reads when a lease can be acquired; see [`monitor`].
    pub(crate) async fn monitor(&self, name: &str) -> Result<Availability> {
        lease_key(self.inner.prefix, name)?;
        self.monitor_internal(name).await
    }

    /// Works like [`monitor`](Self::monitor) for a lease for internal use.
    pub(crate) async fn monitor_internal(&self, name: &str) -> Result<Availability> {
        let key = Key::new(format!("{}/{name}", self.inner.prefix))?;
        Box::pin(monitor(&self.inner, name, &self.inner.driver(&key))).await
    }

    /// Returns the state of the process that a record names, if the store knows it.
    pub(crate) async fn process_status(&self, id: Option<&str>) -> ProcessStatus {
        match (self.store().adapter().process_registry(), id) {
            (Some(registry), Some(id)) => registry.status(id).await,
            _ => ProcessStatus::Unknown,
        }
    }

    /// Lets this process wait for the expiry of `count` further leases at the same time.
    pub(crate) fn reserve(&self, count: usize) {
        self.inner.cache.reserve(count);
    }

    /// Returns the last record of a lease that this process has read.
    pub(crate) fn last_observed(&self, name: &str) -> Option<ObservedRecord> {
        self.inner.cache.get(name)
    }

    pub(crate) fn check(&self) -> &StoreCheck {
        &self.inner.check
    }

    pub(crate) fn store(&self) -> &Store {
        &self.inner.store
    }

    pub(crate) fn renewal_thread(&self) -> &Arc<RenewalThread> {
        &self.inner.renewal_thread
    }

    /// Runs `task` on the renewal thread.
    ///
    /// # Errors
    /// `Unavailable` if the thread cannot be started.
    pub(crate) fn in_background(&self, task: BoxFuture<'static, ()>) -> Result<()> {
        self.inner.renewal_thread.spawn(task)
    }

    /// Reads the current state of a lease. Returns `None` if the lease was never acquired.
    ///
    /// Use it to display the lease, not to decide: the state may change at any time.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is not valid, or the
    ///   record has another format.
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the stored value is not the record of a
    ///   lease.
    /// - Any error of the store. Transient errors are not retried.
    ///
    /// # Cost
    /// One read.
    pub async fn observe(&self, name: impl AsRef<str> + Send) -> Result<Option<LeaseView>> {
        let (name, key) = lease_key(self.inner.prefix, name.as_ref())?;
        let record = self.inner.driver(&key).record().await?;
        Ok(record.map(|(record, _)| LeaseView {
            name,
            token: record.token,
            holder: record.holder,
            state: record.state,
            sequence: record.sequence,
            ttl: record.ttl,
        }))
    }
}

impl fmt::Debug for Leases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Leases({:?})", self.inner)
    }
}

fn lease_key(prefix: &str, name: &str) -> Result<(String, Key)> {
    check_name("a lease", name)?;
    if name.starts_with('.') {
        return Err(Error::invalid_input(format!(
            "{name:?} is not a lease: names that begin with a dot are reserved"
        )));
    }
    Ok((name.to_owned(), Key::new(format!("{prefix}/{name}"))?))
}

/// The state of a lease at the time of one read, returned by [`Leases::observe`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct LeaseView {
    /// The name of the lease.
    pub name: String,
    /// The fencing token of the last holder.
    pub token: Token,
    /// The last holder.
    pub holder: Node,
    /// The state of the lease. It stays `Held` after a crash of its holder, until another node
    /// acquires it.
    pub state: LeaseState,
    /// The number of times the record was written.
    pub sequence: u64,
    /// The time that the lease lasts without a renewal.
    pub ttl: Ttl,
}
