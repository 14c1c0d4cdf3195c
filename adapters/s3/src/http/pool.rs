//! A pool of idle connections.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::{runtime::Handle, time::Instant};

use super::connection::Connection;

/// The longest time that a connection stays idle before it is reused.
///
/// Servers close idle connections after some seconds, so an older one would often be closed.
const MAX_IDLE: Duration = Duration::from_secs(15);

/// Idle connections, the most recently used last.
///
/// A socket is polled by the runtime that opened it. A connection is reused only on that runtime,
/// so that no request waits for a runtime that is blocked or has shut down.
#[derive(Default)]
pub(super) struct Pool {
    idle: Mutex<Vec<(Connection, Instant)>>,
}

impl Pool {
    /// Removes an open connection of this runtime from the pool. Returns `None` if there is none.
    ///
    /// Only a read receives a connection that may close, because it can simply be sent again.
    pub(super) async fn take(&self, is_read: bool) -> Option<Connection> {
        loop {
            let (mut connection, since) = self.take_last(is_read)?;
            if since.elapsed() < MAX_IDLE && connection.is_reusable().await {
                return Some(connection);
            }
        }
    }

    fn take_last(&self, is_read: bool) -> Option<(Connection, Instant)> {
        let runtime = Handle::current().id();
        let mut idle = self.idle.lock();
        let index = idle.iter().rposition(|(connection, _)| {
            connection.runtime == runtime && (is_read || !connection.may_close)
        })?;
        Some(idle.remove(index))
    }

    /// Closes the connections that the server may be closing.
    pub(super) fn remove_doubtful(&self) {
        self.idle.lock().retain(|(connection, _)| !connection.may_close);
    }

    /// Adds a connection to the pool, and closes those that have been idle for too long.
    pub(super) fn put(&self, connection: Connection) {
        let mut idle = self.idle.lock();
        let expired = idle.iter().take_while(|(_, since)| since.elapsed() >= MAX_IDLE).count();
        idle.drain(..expired);
        idle.push((connection, Instant::now()));
    }
}
