//! [`Sqlite`]: a handle on an open store.

use std::{fmt, sync::Arc};

use leasehold_core::{Environment, Error, ErrorKind, Limits, Result, Store};
use parking_lot::Mutex;
use rusqlite::Connection;

use crate::{
    connection::ConnectionSettings,
    database_file::DatabaseFile,
    error::from_sqlite,
    reader_pool::{ReaderPool, run_blocking},
    watch::Watches,
    write_connection::WriteConnection,
    writer::Writer,
};

/// A store in an SQLite database.
///
/// [`Sqlite::open`] opens one. Clones share the connections. Dropping the last clone closes the
/// database, and blocks until its file has all acknowledged writes.
#[derive(Clone)]
pub struct Sqlite(
    pub(crate) Arc<Inner>,
    /// The connection of a view of one moment, which is in a read transaction.
    pub(crate) Option<Arc<Mutex<Connection>>>,
);

pub(crate) struct Inner {
    /// The path as the caller wrote it.
    pub(crate) path: String,
    pub(crate) file: Arc<DatabaseFile>,
    pub(crate) settings: ConnectionSettings,
    pub(crate) limits: Limits,
    pub(crate) environment: Environment,
    pub(crate) readers: ReaderPool,
    pub(crate) watches: Watches,
    /// Dropped last, because SQLite deletes the log only when its last connection is closed.
    pub(crate) writer: Writer,
}

impl Sqlite {
    /// Copies the acknowledged writes of all open stores of this process into their database files.
    ///
    /// Dropping the last handle of a store does the same. Call this function before the process
    /// ends if a handle may still exist, for example in a `static` or before
    /// [`exit`](std::process::exit). Otherwise the last writes are only in the file whose name ends
    /// with `-wal`, until the database is opened again.
    ///
    /// It blocks the thread. Writes stay in the log if the disk is full, or if another program
    /// continues to read an older state.
    pub fn checkpoint_all() {
        WriteConnection::checkpoint_all();
    }

    /// Returns a store that can also be read [at one moment](Store::at_one_moment).
    ///
    /// Each view is a read transaction. The write-ahead log grows until it is dropped.
    pub fn into_store(self) -> Store {
        Store::new(self.clone()).with_moments(move || {
            let inner = self.0.clone();
            run_blocking(move || {
                let connection = inner.connect()?;
                connection.execute_batch("BEGIN").map_err(from_sqlite)?;
                Ok(Store::new(Self(inner, Some(Arc::new(Mutex::new(connection))))))
            })
        })
    }

    /// Runs `read` on a blocking thread.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop `read`.
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Connection) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let permit = self.0.readers.permit().await;
        let Self(inner, moment) = self.clone();
        run_blocking(move || {
            let _permit = permit;
            inner.file.check_exists()?;
            let result = match moment.as_ref().map(|connection| connection.lock()) {
                None => inner.readers.run(|| inner.connect(), read),
                // SQLite ends a transaction by itself after some errors.
                Some(connection) if connection.is_autocommit() => {
                    Err(Error::new(ErrorKind::Unavailable, "the read transaction has ended; try again"))
                }
                Some(connection) => read(&connection),
            };
            inner.file.check_unchanged().and(result)
        })
        .await
    }
}

impl Inner {
    /// Opens another connection to the database.
    pub(crate) fn connect(&self) -> Result<Connection> {
        self.settings.connect(&self.file)
    }
}

impl fmt::Display for Sqlite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sqlite:{}", self.0.path)
    }
}

impl fmt::Debug for Sqlite {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sqlite({})", self.0.path)
    }
}
