//! The connection that writes, and its checkpoints.
//!
//! A commit appends to the write-ahead log. Only a checkpoint copies it into the database file.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use leasehold_core::{Clock, Result, SystemClock};
use parking_lot::Mutex;
use rusqlite::{Connection, Row};

use crate::error::from_sqlite;

/// The time for which the connection waits for others in one attempt.
const BUSY_TIMEOUT: Duration = Duration::from_millis(100);

/// The connections of all open stores of this process.
static OPEN: Mutex<Vec<Weak<Mutex<WriteConnection>>>> = Mutex::new(Vec::new());

/// The connection on which a store writes.
#[derive(Debug)]
pub(crate) struct WriteConnection {
    connection: Connection,
    /// Set if the log may contain writes of this connection.
    has_written: bool,
}

impl WriteConnection {
    /// Runs a checkpoint on each registered connection.
    pub(crate) fn checkpoint_all() {
        let open: Vec<_> = OPEN.lock().iter().filter_map(Weak::upgrade).collect();
        for connection in open {
            connection.lock().checkpoint();
        }
    }

    /// Makes `connection` known to [`checkpoint_all`](Self::checkpoint_all).
    pub(crate) fn register(connection: Connection, lock_timeout: Duration) -> Result<Arc<Mutex<Self>>> {
        connection.busy_timeout(lock_timeout.min(BUSY_TIMEOUT)).map_err(from_sqlite)?;
        let registered = Arc::new(Mutex::new(Self { connection, has_written: false }));
        let mut open = OPEN.lock();
        open.retain(|connection| connection.strong_count() > 0);
        open.push(Arc::downgrade(&registered));
        Ok(registered)
    }

    /// Returns the connection for a transaction that writes.
    pub(crate) fn for_write(&mut self) -> &Connection {
        self.has_written = true;
        &self.connection
    }

    /// Copies the write-ahead log into the database and truncates it, as far as readers allow.
    pub(crate) fn checkpoint(&mut self) {
        // A truncation keeps all writers waiting for as long as it waits for readers.
        if self.has_written && self.outlasts_readers() {
            // After a failure the writes are still in the log, where SQLite finds them.
            let is_busy = self.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |row| row.get(0));
            self.has_written = is_busy.unwrap_or(true);
        }
    }

    /// Copies the log as it is now, and takes no lock that writers need. Returns `false` if a
    /// reader keeps an older state for longer than the timeout, as a snapshot does.
    #[expect(clippy::disallowed_methods, reason = "SQLite has no event for the end of a read")]
    fn outlasts_readers(&self) -> bool {
        let (deadline, mut end) = (SystemClock.monotonic() + BUSY_TIMEOUT, None);
        loop {
            let frames = |row: &Row<'_>| Ok((row.get::<_, i64>(1)?, row.get::<_, i64>(2)?));
            // Both numbers are -1 while another connection runs a checkpoint.
            if let Ok((logged @ 0.., copied)) =
                self.connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], frames)
                && (logged < *end.get_or_insert(logged) || Some(copied) >= end)
            {
                return true;
            }
            if SystemClock.monotonic() >= deadline {
                return false;
            }
            std::thread::sleep(BUSY_TIMEOUT / 50);
        }
    }
}
