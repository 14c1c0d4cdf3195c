//! Change notifications: a trigger sends the key of each change, and one connection receives them.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::StreamExt;
use leasehold_core::{ChangeStream, Error, ErrorKind, Key, Result, WatchRegistry, WatchScope};
use tokio::sync::Mutex;
use tokio_postgres::types::Type;

use crate::{
    connector::Connector,
    error::from_postgres,
    io_thread::IoThread,
    pool::Pool,
    session::{Access, Session},
    table::TableName,
};

/// The time within which a notification must arrive when the store is opened.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// Receives the notifications of a table while there are watches.
pub(crate) struct Listener {
    connector: Connector,
    thread: IoThread,
    table: TableName,
    connection: Mutex<Option<Listening>>,
}

/// A connection that receives notifications. Dropping it ends all watches.
struct Listening {
    _session: Session,
    /// Its owner is the task that reads the notifications, and ends with the connection.
    watches: Weak<WatchRegistry>,
}

impl Listener {
    pub(crate) fn new(connector: Connector, thread: IoThread, table: TableName) -> Self {
        Self { connector, thread, table, connection: Mutex::default() }
    }

    /// Subscribes to changes. Connects if there is no connection.
    pub(crate) async fn watch(&self, scope: &WatchScope) -> Result<ChangeStream> {
        let mut connection = self.connection.lock().await;
        let current = connection.as_ref().and_then(|listening| listening.watches.upgrade());
        let watches = match current {
            Some(watches) => watches,
            None => {
                let (listening, watches) = self.connect().await?;
                *connection = Some(listening);
                watches
            }
        };
        Ok(watches.watch(scope))
    }

    async fn connect(&self) -> Result<(Listening, Arc<WatchRegistry>)> {
        let watches = Arc::new(WatchRegistry::default());
        let session = self.connector.connect(&self.thread, Some(watches.clone())).await?;
        let listen = format!("LISTEN \"{}\"", self.table.as_str());
        session.batch_execute(&listen).await.map_err(|error| session.explain(error))?;
        session.set_awaited(None);
        Ok((Listening { _session: session, watches: Arc::downgrade(&watches) }, watches))
    }

    /// Checks that notifications arrive.
    ///
    /// A connection pooler can accept `LISTEN` and lose the notifications.
    ///
    /// # Errors
    /// [`InvalidInput`](ErrorKind::InvalidInput) if none arrives.
    pub(crate) async fn check(&self, pool: &Pool, id: &str) -> Result<()> {
        let key = Key::new(id)?;
        let mut changes = self.watch(&WatchScope::Key(key)).await?;
        let connection = pool.get(Access::Read).await?;
        let parameters = [(&self.table.as_str() as _, Type::TEXT), (&id as _, Type::TEXT)];
        connection.query_typed("SELECT pg_notify($1, $2)", &parameters).await.map_err(from_postgres)?;
        connection.release();
        let received = tokio::time::timeout(PROBE_TIMEOUT, changes.next()).await;
        received.ok().flatten().ok_or_else(|| {
            Error::new(
                ErrorKind::InvalidInput,
                "notifications do not arrive; connect to the server without a pooler, or remove notify=true",
            )
        })
    }
}
