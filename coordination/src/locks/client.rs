//! The entry point: the locks of one store, for one node.

use std::{fmt, future::IntoFuture, sync::Arc};

use futures_util::{StreamExt, TryStreamExt, future::BoxFuture, stream};
use leasehold_core::{BoxStream, Entry, Result, Store};

use super::{
    barrier::BarrierRequest,
    break_lock::break_lock,
    inner::LocksInner,
    mode::LockMode,
    multi_request::MultiLockRequest,
    owner::Owner,
    record::{lock_id, table_folder},
    request::LockRequest,
    session,
    state::{LockState, TABLES},
    table_scan::MAX_CONCURRENT_RECORDS,
    view::{LockView, Participant, SessionView},
};
use crate::{Leases, Node, Ttl, Wait, call::listed, lease::PREFIX};

/// The locks of a store, for one node. Clones share one connection.
///
/// It provides exclusive locks, shared locks, semaphores and barriers.
///
/// All locks of one `Locks` value belong to one *session*, which is a renewed lease under
/// `_locks/.sessions/`. A thousand locks therefore cost no more renewals than one. If the process
/// stops, other processes remove its locks under the conditions that [`Acquire`](crate::Acquire)
/// describes, at the latest after the session's time to live.
///
/// Each lock is one record under `_locks/`, which is only changed by conditional writes and never
/// deleted. Do not write or delete keys under that prefix, and exclude it from lifecycle rules. A
/// name can be used for a lock or for a [`Lease`](crate::Lease), but not for both.
///
/// # Examples
///
/// ```
/// # use leasehold_coordination::{Locks, Node};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let locks = Locks::connect(store.clone(), Node::new("node-1")?).await?;
/// let lock = locks.exclusive("nightly").await?; // waits while another owner holds it
/// lock.fenced(store.namespace("results")?)?.put("report", "42 rows").await?;
/// lock.release().await?;
///
/// let readers = (locks.shared("index").await?, locks.shared("index").await?);
/// assert!(locks.exclusive("index").try_now().await?.is_none());
/// # drop(readers);
/// locks.close().await
/// # }
/// ```
#[derive(Clone)]
pub struct Locks {
    inner: Arc<LocksInner>,
    /// `None` if each request has its own owner.
    owner: Option<Arc<Owner>>,
    table: Option<Arc<str>>,
}

/// A request to connect to the locks of a store, created by [`Locks::connect`]. Awaiting it returns
/// the [`Locks`].
///
/// # Errors
/// As for [`Leases::connect`].
///
/// # Cost
/// The check of the store, as for [`Leases::connect`], and one put for the session.
#[must_use = "nothing is sent before .await"]
#[derive(Debug)]
pub struct Connect {
    store: Store,
    node: Node,
    ttl: Ttl,
    lazily: bool,
    is_deferred: bool,
}

impl Connect {
    /// Sets how long the locks last after their process has stopped. The default is 10 s.
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.ttl = ttl;
        self
    }

    /// Opens the session with the first request for a lock, not with the connection.
    ///
    /// Use this in programs that only [observe](Locks::observe) locks. They need no session.
    pub fn lazily(mut self) -> Self {
        self.lazily = true;
        self
    }

    /// Sends no request. The first request for a lock checks the store and opens the session.
    ///
    /// Use this in a program that requests a lock right after its start. A free lock then takes
    /// three round trips instead of five. A request that does not wait writes nothing if the lock
    /// is held.
    ///
    /// The first request also returns the errors of the connection. If it cannot read the store for
    /// 10 s, it fails even without a time limit.
    pub fn deferred(mut self) -> Self {
        self.is_deferred = true;
        self.lazily()
    }
}

impl IntoFuture for Connect {
    type Output = Result<Locks>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let leases = match self.is_deferred {
                true => Leases::deferred(self.store, self.node)?,
                false => Leases::connect(self.store, self.node).await?,
            };
            let inner = Arc::new(LocksInner::new(leases, self.ttl));
            if !self.lazily {
                inner.session().await?;
            }
            Ok(Locks { inner, owner: None, table: None })
        })
    }
}

impl Locks {
    /// Connects `node` to the locks in `store`.
    ///
    /// The store is checked first, as by [`Leases::connect`].
    pub fn connect(store: Store, node: Node) -> Connect {
        Connect { store, node, ttl: Ttl::default(), lazily: false, is_deferred: false }
    }

    /// Returns the node that requests the locks.
    pub fn node(&self) -> &Node {
        self.inner.leases.node()
    }

    /// Returns `true` if this client has found that nothing had coordinated through the store yet.
    ///
    /// In a bucket, the prefix may then be mistyped. A deferred client knows it after a lock.
    pub fn is_first_in_store(&self) -> bool {
        self.inner.leases.check().is_first()
    }

    /// Requests an exclusive lock. `.await` waits until the lock is free and returns it.
    ///
    /// While it is held, no other request for this lock succeeds. `name` is a key of up to 128
    /// bytes that does not begin with a dot. See [`LockRequest`] for time limits and errors.
    ///
    /// Locks are not reentrant: a task that requests a lock that it holds waits for itself, and a
    /// warning is logged. Through an [`owner`](Locks::owner), such a request fails instead.
    pub fn exclusive(&self, name: impl AsRef<str>) -> LockRequest {
        self.request(name.as_ref(), LockMode::Exclusive)
    }

    /// Requests a shared lock. Any number of shared locks can be held at the same time, but no
    /// exclusive one.
    ///
    /// A waiting exclusive request blocks new shared locks, so readers cannot starve a writer.
    pub fn shared(&self, name: impl AsRef<str>) -> LockRequest {
        self.request(name.as_ref(), LockMode::Shared)
    }

    /// Requests one of the `permits` permits of a semaphore.
    ///
    /// `permits` is between 1 and 1,000. While a permit is held or requested, all requests must
    /// give the same number.
    pub fn semaphore(&self, name: impl AsRef<str>, permits: u32) -> LockRequest {
        self.request(name.as_ref(), LockMode::Semaphore { permits })
    }

    /// Requests several exclusive locks at once.
    ///
    /// They are acquired in the order of their names. Requests of this kind therefore cannot cause
    /// a deadlock with each other. To detect deadlocks with other requests, use one
    /// [`owner`](Locks::owner) for all of them.
    ///
    /// A name that occurs twice is locked once, so the result can have fewer locks than `names`.
    /// Find a lock by its [`name`](crate::Lock::name), not by its position.
    pub fn all<N: AsRef<str>>(&self, names: impl IntoIterator<Item = N>) -> MultiLockRequest {
        // One owner for all locks, because deadlocks are only found between owners.
        let owner = self.owner.clone().unwrap_or_else(|| self.new_owner());
        let names = names.into_iter().map(|name| name.as_ref().to_owned()).collect();
        MultiLockRequest::new(self.inner.clone(), owner, self.table.clone(), names)
    }

    /// Waits at a barrier until `parties` processes or tasks have arrived.
    ///
    /// `name` is a key of up to 128 bytes, and `parties` is between 1 and 1,000.
    pub fn barrier(&self, name: impl AsRef<str>, parties: u32) -> BarrierRequest {
        BarrierRequest::new(self.inner.clone(), name.as_ref(), parties)
    }

    /// Returns the same client for the locks in the table `name`, which leave no record behind.
    ///
    /// Use a table to lock what your data names, such as an order. It has at most 1,024 records,
    /// and a hash of the lock's name selects one. A free name has no entry there. The locks work
    /// like plain ones, and two names never exclude each other. The fencing tokens of each name
    /// grow.
    ///
    /// `name` has up to 128 bytes and no `/`; otherwise each request fails. A lock in a table and a
    /// plain lock of the same name are different locks, also in fenced values. Barriers are in no
    /// table.
    ///
    /// # Limits
    /// A record has up to 2,048 holders and requests of all its names. Further requests wait.
    ///
    /// # Cost
    /// One read and one put for a free lock, and one put for its release.
    ///
    /// # Examples
    /// ```
    /// # use leasehold_coordination::{Locks, Node};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
    /// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    /// let orders = Locks::connect(store, Node::new("node-1")?).await?.table("orders");
    /// let lock = orders.exclusive("4711").await?;
    /// assert!(orders.exclusive("4711").try_now().await?.is_none());
    /// lock.release().await
    /// # }
    /// ```
    #[must_use]
    pub fn table(&self, name: impl AsRef<str>) -> Self {
        Self { table: Some(name.as_ref().into()), ..self.clone() }
    }

    /// Returns the same locks for a new owner, whose requests take part in deadlock detection.
    ///
    /// An owner is one task or transaction that holds locks while it waits for others. It should
    /// wait for one lock at a time.
    ///
    /// An owner that has waited for a second stores in the records of its locks what it waits for.
    /// It then searches these records for a cycle. If there is a deadlock, the owner with the
    /// greatest ID is the victim: its request fails with a [`Deadlock`](crate::Deadlock).
    pub fn owner(&self) -> Self {
        self.with_owner(self.new_owner())
    }

    /// Returns the same locks for a process that was started by the owner of a lock.
    ///
    /// Use it if a program holds a lock, starts another program and waits for it. `owner_context`
    /// is the result of [`Lock::owner_context`](crate::Lock::owner_context) in the first program.
    /// Deadlocks are then found across the processes, for example if two such programs request each
    /// other's lock. The victim is the process that waits.
    ///
    /// Locks in the context that are in another store, or have ended, are ignored.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `owner_context` is not valid.
    pub fn owner_with_context(&self, owner_context: &str) -> Result<Self> {
        let id = self.inner.store().environment().random_id();
        Ok(self.with_owner(Arc::new(Owner::child(id, owner_context)?)))
    }

    fn new_owner(&self) -> Arc<Owner> {
        Arc::new(Owner::new(self.inner.store().environment().random_id()))
    }

    fn with_owner(&self, owner: Arc<Owner>) -> Self {
        Self { owner: Some(owner), ..self.clone() }
    }

    /// Lists the names of all locks and [`Leases`] that were ever requested, in byte order.
    ///
    /// For a [table](Self::table), it lists the names that are held or awaited, in any order.
    ///
    /// # Errors
    /// Any error of the store.
    ///
    /// # Cost
    /// One list. For a table, one read of each record, too.
    pub fn names(&self) -> BoxStream<'static, Result<String>> {
        if let Some(table) = &self.table {
            let (inner, records) =
                (self.inner.clone(), table_folder(table).map(|it| self.inner.table_records(&it)));
            let reads = stream::iter([records]).try_flatten().map_ok(move |record| {
                let inner = inner.clone();
                async move { inner.read_table_record(&record).await }
            });
            let names = |locks: Vec<LockView>| stream::iter(locks).map(|lock| Ok(lock.name));
            return reads.try_buffered(MAX_CONCURRENT_RECORDS).map_ok(names).try_flatten().boxed();
        }
        let entries = listed(self.inner.store(), &format!("{PREFIX}/"));
        let name = |entry: Entry| {
            let name = entry.key.as_str().strip_prefix(PREFIX)?.strip_prefix('/')?;
            (!name.starts_with('.')).then(|| name.to_owned())
        };
        entries.filter_map(move |entry| std::future::ready(entry.map(name).transpose())).boxed()
    }

    /// Reads the holders and the queue of a lock. Returns `None` if the lock was never requested,
    /// or is free in a table.
    ///
    /// Use it to display the lock, not to decide: the state may change at any time.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is not valid, or is
    ///   the name of a lease.
    /// - Any error of the store. Transient errors are retried for 10 s.
    ///
    /// # Cost
    /// One read.
    pub async fn observe(&self, name: impl AsRef<str> + Send) -> Result<Option<LockView>> {
        let record = self.inner.record(&lock_id(self.table.as_deref(), name.as_ref())?)?;
        Ok(self.view(name.as_ref(), &record.read().await?))
    }

    /// Reads the state of a holder's session. Returns `None` if the session has ended.
    ///
    /// Use it to display whether the holder is running, not to decide.
    ///
    /// # Errors
    /// Any error of the store. Transient errors are not retried.
    ///
    /// # Cost
    /// One read.
    pub async fn session(&self, holder: &Participant) -> Result<Option<SessionView>> {
        session::view(&self.inner.leases, &holder.session).await
    }

    /// Lists the IDs of the sessions whose processes have ended without closing them.
    ///
    /// Such a record blocks nothing, but stays until [`remove_session`](Self::remove_session) or a
    /// request for one of its locks removes it.
    ///
    /// On a store without ages, this observes up to 2,048 overdue sessions for their time to live.
    /// It omits those that would need more than five minutes.
    ///
    /// # Errors
    /// Any error of the store.
    ///
    /// # Cost
    /// One list, and one read for each session, or two on a store without ages. An overdue session
    /// needs more.
    pub async fn abandoned_sessions(&self) -> Result<Vec<String>> {
        session::abandoned(&self.inner.leases).await
    }

    /// Removes the session `id` if it has expired, and returns whether it had.
    ///
    /// # Errors
    /// Any error of the store.
    pub async fn remove_session(&self, id: &str) -> Result<bool> {
        session::remove_if_expired(&self.inner.leases, id, self.inner.ttl).await
    }

    /// Removes the dead holders from all [tables](Self::table), and returns the number of records
    /// that had any.
    ///
    /// They block nothing, but stay until a request needs their names. Call it after
    /// [`remove_session`](Self::remove_session), because it does not wait for a session to expire.
    ///
    /// # Errors
    /// Any error of the store.
    ///
    /// # Cost
    /// One list, one read for each record and each session, and one put for each changed record.
    pub async fn clean_tables(&self) -> Result<u64> {
        self.inner.clean_tables().await
    }

    /// Takes a lock away from its holders, so that the next request can acquire it. Returns the
    /// state of the lock before, or `None` if it was never requested.
    ///
    /// Use it if a holder does not release the lock, although it is running. This ends the session
    /// of each holder, and thereby all other locks of that process. A holder notices it at its next
    /// renewal, and at the latest when its time to live has passed. `wait` limits how long this
    /// method waits for that. After this time the lock is free in any case, and the old holder may
    /// still be working. Its fencing token is smaller than that of the next holder.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the name is not valid, or is
    ///   the name of a lease.
    /// - Any error of the store. Transient errors are retried for 10 s.
    ///
    /// # Cancel safety
    /// If the future is dropped, the holders may lose their locks. Others can then acquire the lock
    /// after the time to live.
    ///
    /// # Cost
    /// Two reads and two conditional puts, and one of each for every other holder.
    pub async fn break_lock(&self, name: impl AsRef<str> + Send, wait: Wait) -> Result<Option<LockView>> {
        let id = lock_id(self.table.as_deref(), name.as_ref())?;
        Ok(self.view(name.as_ref(), &break_lock(&self.inner, &id, wait).await?))
    }

    /// Closes the session and thereby releases all locks. Await it before the process exits.
    ///
    /// Releases that still run in the background are awaited first, at most for the time to live. A
    /// later request for a lock opens a new session.
    ///
    /// # Errors
    /// - [`Fenced`](leasehold_core::ErrorKind::Fenced) if the session had ended before.
    /// - Any error of the store. The locks are then free after the time to live.
    ///
    /// # Cancel safety
    /// If the future is dropped, the session may still be open. Call the method again.
    pub async fn close(&self) -> Result<()> {
        self.inner.close().await
    }

    fn view(&self, name: &str, state: &LockState) -> Option<LockView> {
        (*state != LockState::default()).then(|| LockView::new(self.table.as_deref(), name, state))
    }

    fn request(&self, name: &str, mode: LockMode) -> LockRequest {
        let owner = self.owner.clone().unwrap_or_else(|| self.new_owner());
        LockRequest::new(self.inner.clone(), owner, self.table.clone(), name, mode)
    }
}

impl fmt::Debug for Locks {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Locks({} as {})", self.inner.store(), self.node())
    }
}

/// Lists the records of all tables, for [`read_table_record`].
pub fn table_records(locks: &Locks) -> BoxStream<'static, Result<String>> {
    locks.inner.table_records(TABLES)
}

/// Returns the locks that are held or awaited in one record of a table.
///
/// # Errors
/// `Corrupt` if the record is damaged, and the errors of the store.
pub async fn read_table_record(locks: &Locks, record: &str) -> Result<Vec<LockView>> {
    locks.inner.read_table_record(record).await
}
