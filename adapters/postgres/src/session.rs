//! An open connection, and the task that ends it if the server makes no progress.

use std::{future::poll_fn, ops::Deref, pin::pin, sync::Arc, time::Duration};

use futures_util::future::{self, Either};
use leasehold_core::{BoxFuture, Error, ErrorKind, Key, WatchRegistry};
use parking_lot::Mutex;
use tokio::sync::OwnedSemaphorePermit;
use tokio_postgres::{AsyncMessage, Client, Connection, Row};

use crate::{
    error::from_postgres,
    prepared::PreparedStatements,
    socket::{Progress, Socket},
    statements::{LOCK_TIMEOUT, Parameter, begin},
    tls_stream::TlsStream,
};

/// The number of checks for progress within the timeout.
///
/// Counting checks instead of time does not blame the server for a pause of this process.
const CHECKS: u32 = 10;
/// The time limit for sending the request that cancels a read.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(2);

/// The kind of statements for which a caller waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Read,
    Write,
}

/// A connection whose task is not started.
pub(crate) struct Established {
    pub(crate) client: Client,
    pub(crate) connection: Connection<Socket, TlsStream>,
    pub(crate) progress: Progress,
    /// Asks the server to cancel the current statement.
    pub(crate) cancel: BoxFuture<'static, ()>,
}

/// An open connection. Its task ends when it is dropped and the server has sent all responses.
pub(crate) struct Session {
    client: Client,
    state: Arc<Mutex<State>>,
    timeout: Duration,
    /// Set if the settings of the role forbid writes.
    pub(crate) is_read_only: bool,
    /// Set if a statement outside of a transaction has the isolation level `READ COMMITTED`.
    pub(crate) is_read_committed: bool,
    /// `None` if statements are not prepared.
    pub(crate) prepared: Option<PreparedStatements>,
}

#[derive(Default)]
struct State {
    /// `None` while the server is expected to be silent.
    awaited: Option<Access>,
    has_timed_out: bool,
    /// Released when the task has ended.
    _permit: Option<OwnedSemaphorePermit>,
}

impl Session {
    /// Starts the task of a connection, which passes notifications to `watches`.
    pub(crate) fn start(
        established: Established,
        timeout: Duration,
        watches: Option<Arc<WatchRegistry>>,
    ) -> Self {
        let Established { client, mut connection, progress, cancel } = established;
        let state = Arc::new(Mutex::new(State { awaited: Some(Access::Read), ..State::default() }));
        let shared = state.clone();
        tokio::spawn(async move {
            let receiving = pin!(receive(&mut connection, watches.as_deref()));
            let silent = pin!(wait_for_silence(&shared, &progress, timeout));
            // A read would keep waiting for its lock on the server. A write is never cancelled: one
            // that waits for a synchronous standby would become visible without it.
            if let Either::Right((Access::Read, _)) = future::select(receiving, silent).await {
                let _ = tokio::time::timeout(CANCEL_TIMEOUT, cancel).await;
            }
        });
        Self { client, state, timeout, is_read_only: false, is_read_committed: true, prepared: None }
    }

    /// Sets what the caller waits for. With `None`, the timeout does not apply.
    pub(crate) fn set_awaited(&self, access: Option<Access>) {
        self.state.lock().awaited = access;
    }

    pub(crate) fn has_timed_out(&self) -> bool {
        self.state.lock().has_timed_out
    }

    /// Closes the connection. Keeps `permit` for as long as the server may work on a statement.
    pub(crate) fn abandon(self, permit: OwnedSemaphorePermit) {
        self.state.lock()._permit = Some(permit);
    }

    /// Converts the error of a statement on this connection.
    pub(crate) fn explain(&self, error: tokio_postgres::Error) -> Error {
        if !self.has_timed_out() {
            return from_postgres(error);
        }
        let message = format!(
            "the server has not responded for {:?}; check whether it is running, and whether another \
             transaction has locked the table",
            self.timeout
        );
        Error::new(ErrorKind::Timeout, message).with_source(error)
    }

    /// Runs a statement that has a good plan for all parameters. The first poll sends it.
    pub(crate) async fn run(
        &self,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, tokio_postgres::Error> {
        match &self.prepared {
            Some(prepared) => prepared.query(&self.client, statement, parameters).await,
            None => self.query_typed(statement, parameters).await,
        }
    }

    /// Runs a statement that writes.
    pub(crate) async fn write(
        &self,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, tokio_postgres::Error> {
        if self.is_read_committed {
            return self.run(statement, parameters).await;
        }
        // At a higher level, all but one of the concurrent writes of a key would fail.
        self.transaction(LOCK_TIMEOUT, statement, parameters).await
    }

    /// Runs a statement in a `READ COMMITTED` transaction. The first poll sends all of it.
    pub(crate) async fn transaction(
        &self,
        lock_timeout: Duration,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, tokio_postgres::Error> {
        let begin = begin("READ COMMITTED", lock_timeout);
        // Only the last two results show whether the statement was applied.
        let (_, rows, committed) = future::join3(
            self.batch_execute(&begin),
            self.query_typed(statement, parameters),
            self.batch_execute("COMMIT"),
        )
        .await;
        rows.and_then(|rows| committed.map(|()| rows))
    }
}

impl Deref for Session {
    type Target = Client;

    fn deref(&self) -> &Client {
        &self.client
    }
}

/// Transfers the messages of a connection until it ends.
async fn receive(connection: &mut Connection<Socket, TlsStream>, watches: Option<&WatchRegistry>) {
    while let Some(message) = poll_fn(|context| connection.poll_message(context)).await {
        match message {
            Ok(AsyncMessage::Notification(notification)) => {
                if let (Some(watches), Ok(key)) = (watches, Key::from_stored(notification.payload())) {
                    watches.notify(&key);
                }
            }
            Ok(_) => {}
            Err(error) => return tracing::debug!(%error, "a connection to PostgreSQL was interrupted"),
        }
    }
}

/// Waits until a caller has waited for `timeout` without any transfer. Returns what it waits for.
async fn wait_for_silence(state: &Mutex<State>, progress: &Progress, timeout: Duration) -> Access {
    let mut silent_checks = 0;
    loop {
        tokio::time::sleep(timeout / CHECKS).await;
        let mut state = state.lock();
        let awaited = state.awaited.filter(|_| !progress.take());
        silent_checks = if awaited.is_some() { silent_checks + 1 } else { 0 };
        if let Some(access) = awaited.filter(|_| silent_checks == CHECKS) {
            state.has_timed_out = true;
            return access;
        }
    }
}
