//! The connections of a store.
//!
//! General pools such as `deadpool` and `bb8` do not fit, for three reasons:
//!
//! - They take a connection back when its caller is cancelled. Here it is closed, and counts
//!   towards the limit until the server has ended its statement.
//! - They open a connection for each call of a short burst. Here polls share a few [`Lanes`],
//!   because a server has few connections for all its clients.
//! - A call waits for a connection for as long as other calls make progress, not for a fixed time.

use std::{
    ops::Deref,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{FutureExt, future};
use leasehold_core::{Environment, Error, ErrorKind, Key, Result, safety::InternalFolder};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{Notify, OwnedSemaphorePermit, Semaphore, SemaphorePermit},
    task::JoinSet,
};
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::{
    attempts::BACKOFF,
    connector::Connector,
    io_thread::IoThread,
    lanes::Lanes,
    session::{Access, Session},
    statements::{Parameter, Statements},
};

/// The time after which an idle connection is closed, unless it is the last one.
const MAX_IDLE: Duration = Duration::from_secs(5);
/// The time after which a cancelled call counts against the idle connections. It is less than the
/// third of a TTL of 5 seconds for which a renewal waits.
const MAX_SILENCE: Duration = Duration::from_secs(1);
/// The time for which a call waits while another one opens a connection. That attempt can hang.
const MAX_OPENING_WAIT: Duration = Duration::from_millis(250);
/// The time for which opening a connection is retried, so that callers do not notice a short
/// restart of the server.
const RESTART_TIME: Duration = Duration::from_secs(2);
/// The number of finished writes whose records are deleted together.
const MAX_FINISHED: usize = 100;
/// The time for which deleting records waits for a lock. The next call of the connection waits,
/// too.
const DELETE_LOCK_TIMEOUT: Duration = Duration::from_millis(100);

/// A limited number of connections. The most recently used one is reused first.
pub(crate) struct Pool {
    connector: Connector,
    thread: IoThread,
    environment: Environment,
    /// Deletes the records of finished writes.
    forget: String,
    /// Deletes the records that closed connections have left.
    clean: String,
    idle: Arc<Mutex<Vec<Idle>>>,
    /// Locked while a call opens a connection.
    opening: tokio::sync::Mutex<()>,
    /// Notified when a connection becomes idle, and when a call has opened one.
    changed: Notify,
    /// Closes idle connections.
    _closer: JoinSet<()>,
    lanes: Lanes,
    permits: Arc<Semaphore>,
    /// Calls wait here first, except those for locks. These wait only for the next free connection.
    queue: tokio::sync::Mutex<()>,
    /// Set from a timeout or a failure to connect until the next response.
    is_failing: AtomicBool,
}

struct Idle {
    pooled: Pooled,
    since: Duration,
}

/// A session of the pool.
struct Pooled {
    session: Session,
    /// The writes of this connection whose results are known, and whose records are not deleted.
    finished: Vec<Uuid>,
}

impl Pool {
    pub(crate) fn new(
        connector: Connector,
        thread: IoThread,
        environment: Environment,
        statements: &Statements,
        max_connections: usize,
    ) -> Self {
        let permits = Arc::new(Semaphore::new(max_connections));
        let (forget, clean) = (statements.forget.clone(), statements.clean.clone());
        let (idle, mut closer) = (Arc::<Mutex<_>>::default(), JoinSet::new());
        closer.spawn_on(close_idle(idle.clone(), environment.clone(), forget.clone()), &thread.runtime);
        Self {
            lanes: Lanes::new(),
            connector,
            thread,
            environment,
            forget,
            clean,
            idle,
            opening: tokio::sync::Mutex::default(),
            changed: Notify::new(),
            _closer: closer,
            permits,
            queue: tokio::sync::Mutex::default(),
            is_failing: AtomicBool::new(false),
        }
    }

    /// Returns an idle connection, or opens one. Waits while all connections are in use.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) outside of a Tokio runtime.
    /// - [`PermissionDenied`](ErrorKind::PermissionDenied) for a write by a read-only role.
    /// - [`Timeout`](ErrorKind::Timeout) if the calls that use the connections make no progress.
    /// - The errors of [`Connector::connect`].
    pub(crate) async fn get(&self, access: Access) -> Result<Connection<'_>> {
        self.get_for(None, access).await
    }

    /// Works like [`get`](Self::get). A call for a record of locks or clusters overtakes others.
    pub(crate) async fn get_for(&self, key: Option<&Key>, access: Access) -> Result<Connection<'_>> {
        Handle::try_current()
            .map_err(|_| Error::invalid_input("a PostgreSQL store needs a running Tokio runtime"))?;
        let admitted = self.lanes.admit(key, access).await;
        let permit = self.permit(key.is_some_and(|key| InternalFolder::is_coordination(key))).await?;
        let pooled = match self.take_idle() {
            Some(pooled) => pooled,
            None => {
                let pooled = Box::pin(self.take_or_open()).await;
                self.changed.notify_waiters();
                pooled.inspect_err(|_| self.is_failing.store(true, Ordering::Relaxed))?
            }
        };
        if access == Access::Write && pooled.session.is_read_only {
            // Closes the connection, because only a new one sees a changed setting.
            let message = "the role is read-only, because default_transaction_read_only is on; use a role that may write";
            return Err(Error::new(ErrorKind::PermissionDenied, message));
        }
        pooled.session.set_awaited(Some(access));
        let since = self.environment.clock.monotonic();
        Ok(Connection { pool: self, used: Some((pooled, permit)), since, _admitted: admitted })
    }

    /// Waits until a connection may be used. Otherwise each call would wait for the timeouts of all
    /// calls before it.
    async fn permit(&self, is_urgent: bool) -> Result<OwnedSemaphorePermit> {
        let mut acquire = pin!(async {
            let _first = if is_urgent { None } else { Some(self.queue.lock().await) };
            self.permits.clone().acquire_owned().await
        });
        loop {
            match tokio::time::timeout(self.connector.timeout, &mut acquire).await {
                Ok(permit) => return Ok(permit.expect("the semaphore is never closed")),
                Err(_) if self.is_failing.load(Ordering::Relaxed) => {
                    let message = "all connections wait for the server; check whether it is running, and whether \
                                   another transaction has locked the table";
                    return Err(Error::new(ErrorKind::Timeout, message));
                }
                Err(_) => {}
            }
        }
    }

    fn take_idle(&self) -> Option<Pooled> {
        let mut idle = self.idle.lock();
        idle.retain(|idle| !idle.pooled.session.is_closed());
        idle.pop().map(|idle| idle.pooled)
    }

    /// Returns the next connection that becomes idle, or opens one. The caller must have a permit.
    async fn take_or_open(&self) -> Result<Pooled> {
        let mut deadline = pin!(tokio::time::sleep(MAX_OPENING_WAIT));
        let _opening = loop {
            let changed = pin!(self.changed.notified());
            if let Some(pooled) = self.take_idle() {
                return Ok(pooled);
            }
            // Waiting for this lock could hand it to a call whose runtime is blocked.
            match self.opening.try_lock() {
                Err(_) if !deadline.is_elapsed() => _ = future::select(changed, &mut deadline).await,
                opening => break opening.ok(),
            }
        };
        let mut retry = BACKOFF.timer(RESTART_TIME, &self.environment);
        let session = loop {
            match self.connector.connect(&self.thread, None).await {
                Err(error) if error.kind() == ErrorKind::Unavailable && retry.wait().await => {}
                result => break result?,
            }
            // A server without free connections still serves the open ones.
            if let Some(pooled) = self.take_idle() {
                return Ok(pooled);
            }
        };
        if !session.is_read_only {
            delete_records(&session, &self.clean, &[]);
        }
        Ok(Pooled { session, finished: Vec::new() })
    }
}

/// Closes the connections that have been idle for [`MAX_IDLE`], except the last one. Runs until it
/// is dropped.
async fn close_idle(idle: Arc<Mutex<Vec<Idle>>>, environment: Environment, forget: String) {
    loop {
        tokio::time::sleep(MAX_IDLE / 5).await;
        let (now, mut idle) = (environment.clock.monotonic(), idle.lock());
        let older = idle.split_last().map_or(&[][..], |(_, older)| older);
        let expired = older.partition_point(|idle| now.saturating_sub(idle.since) >= MAX_IDLE);
        for Idle { pooled: Pooled { session, finished }, .. } in idle.drain(..expired) {
            if !finished.is_empty() {
                session.set_awaited(Some(Access::Write));
                delete_records(&session, &forget, &[(&finished, Type::UUID_ARRAY)]);
            }
        }
    }
}

/// Sends a statement that deletes records, and does not wait for it. If it fails, other clients
/// delete them later.
fn delete_records(session: &Session, statement: &str, parameters: &[Parameter<'_>]) {
    drop(session.transaction(DELETE_LOCK_TIMEOUT, statement, parameters).now_or_never());
}

/// A connection that is in use. Dropping it closes it, because a statement may still run.
pub(crate) struct Connection<'a> {
    pool: &'a Pool,
    used: Option<(Pooled, OwnedSemaphorePermit)>,
    /// The monotonic time at which the call has received it.
    since: Duration,
    _admitted: Option<SemaphorePermit<'a>>,
}

impl Connection<'_> {
    /// Makes the connection available to other calls. It must be outside of a transaction.
    pub(crate) fn release(mut self) {
        let Some((pooled, permit)) = self.used.take() else { return };
        pooled.session.set_awaited(None);
        self.pool.is_failing.store(false, Ordering::Relaxed);
        let since = self.pool.environment.clock.monotonic();
        self.pool.idle.lock().push(Idle { pooled, since });
        self.pool.changed.notify_waiters();
        drop(permit);
    }

    /// Removes the connection from the pool, which can then open another one.
    pub(crate) fn into_session(mut self) -> Session {
        let (Pooled { session, .. }, _) = self.used.take().expect("the connection is in use");
        session.set_awaited(None);
        session
    }

    /// Declares that the result of a write is known, so that its record can be deleted.
    pub(crate) fn finish(&mut self, operation: Uuid) {
        let Some((Pooled { session, finished, .. }, _)) = &mut self.used else { return };
        finished.push(operation);
        if finished.len() >= MAX_FINISHED {
            delete_records(session, &self.pool.forget, &[(&*finished, Type::UUID_ARRAY)]);
            finished.clear();
        }
    }
}

impl Deref for Connection<'_> {
    type Target = Session;

    fn deref(&self) -> &Session {
        &self.used.as_ref().expect("only calls that consume it take the session").0.session
    }
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        let Some((Pooled { session, .. }, permit)) = self.used.take() else { return };
        if session.has_timed_out() {
            self.pool.is_failing.store(true, Ordering::Relaxed);
            // They lead to the same server. A new connection can find another primary.
            self.pool.idle.lock().clear();
        } else if self.pool.environment.clock.monotonic().saturating_sub(self.since) >= MAX_SILENCE {
            // A NAT drops all connections at once, and a renewal has no time to try each of them.
            self.pool.idle.lock().retain(|idle| idle.since > self.since);
        }
        session.abandon(permit);
    }
}
