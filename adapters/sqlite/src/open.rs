//! Opening a database as a store.

use std::{future::IntoFuture, path::PathBuf, sync::Arc, time::Duration};

use leasehold_core::{BoxFuture, Environment, Limits, Result, store_url};

use crate::{
    connection::ConnectionSettings,
    database_file::DatabaseFile,
    error::is_busy,
    reader_pool::{ReaderPool, run_blocking},
    store::{Inner, Sqlite},
    watch::Watches,
    writer::Writer,
};

/// The largest value that SQLite accepts, with space for the other columns of the row.
const SQLITE_MAX_VALUE_BYTES: u64 = 999_000_000;
/// The time between two attempts to open a database that another process is creating.
const BUSY_DELAY: Duration = Duration::from_millis(10);

/// A builder that opens an SQLite database as a store.
///
/// [`Sqlite::open`] creates it. `.await` opens the database.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use leasehold_sqlite::Sqlite;
/// # #[tokio::main] async fn main() -> leasehold_core::Result<()> {
/// # let directory = tempfile::tempdir().unwrap();
/// # let path = directory.path().join("app.db");
/// let store = Sqlite::open(path).create(true).lock_timeout(Duration::from_secs(5)).await?;
/// # drop(store);
/// # Ok(()) }
/// ```
#[must_use = "the database is opened only by .await"]
#[derive(Clone, Debug)]
pub struct SqliteBuilder {
    path: PathBuf,
    create: bool,
    single_host: bool,
    settings: ConnectionSettings,
    limits: Limits,
    environment: Environment,
}

impl Sqlite {
    /// Opens the database at `path` as a store. `.await` on the returned builder opens it.
    ///
    /// Many handles and many processes can have the same database open at the same time. Only
    /// [`create`](SqliteBuilder::create) makes a store. SQLite stores the last writes in two more
    /// files, whose names end with `-wal` and `-shm`.
    ///
    /// # Permissions
    /// A new file is accessible only to its owner. If the group shares the directory (setgid bit
    /// and write permission), the group gets access, too. A file that root creates belongs to
    /// the owner of the directory. Every user of the store needs write permission in the directory,
    /// also to read. Without it, a closed database can be read until another user changes it.
    ///
    /// # Errors
    /// `.await` returns:
    ///
    /// - [`StoreNotFound`](leasehold_core::ErrorKind::StoreNotFound) if `path` is no store.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the file is not an SQLite
    ///   database or belongs to another application, which is never changed. Also if it has several
    ///   hard links or is mounted without its directory, if its directory does not exist, if
    ///   several machines can mount its filesystem (see
    ///   [`single_host`](SqliteBuilder::single_host)), or if no Tokio runtime is running.
    /// - [`PermissionDenied`](leasehold_core::ErrorKind::PermissionDenied) if the process may not
    ///   read the file, or if another user created it in a place like `/tmp`.
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the store has an unknown format.
    pub fn open(path: impl Into<PathBuf>) -> SqliteBuilder {
        SqliteBuilder {
            path: path.into(),
            create: false,
            single_host: false,
            settings: ConnectionSettings { durable: true, lock_timeout: Duration::from_secs(30) },
            limits: Limits { max_value_bytes: 64 << 20, ..Limits::default() },
            environment: Environment::default(),
        }
    }
}

impl SqliteBuilder {
    /// Sets whether a write is acknowledged only after it is synced to the device. The default is
    /// `true`.
    ///
    /// With `false`, an acknowledged write survives the death of every process, but perhaps not a
    /// crash of the machine or a power loss. The database remains intact in any case.
    pub fn durable(mut self, durable: bool) -> Self {
        self.settings.durable = durable;
        self
    }

    /// Sets whether a missing file is created, and an empty database becomes a store. The default
    /// is `false`.
    ///
    /// The directory must exist. Leave this out in a service, which would otherwise start with an
    /// empty store if its disk is not mounted.
    pub fn create(mut self, create: bool) -> Self {
        self.create = create;
        self
    }

    /// States that only processes of this machine use the database. The default is `false`.
    ///
    /// Then the file may be on a filesystem that several machines can mount, such as NFS, SMB or
    /// FUSE. If another machine uses the database anyway, it can be damaged.
    pub fn single_host(mut self, single_host: bool) -> Self {
        self.single_host = single_host;
        self
    }

    /// Sets how long a transaction waits while another process writes. The default is 30 seconds.
    ///
    /// After that time its writes fail with
    /// [`Unavailable`](leasehold_core::ErrorKind::Unavailable) and change nothing. A write that has
    /// to wait for the previous transaction of this store can take twice as long.
    pub fn lock_timeout(mut self, timeout: Duration) -> Self {
        self.settings.lock_timeout = timeout.min(MAX_LOCK_TIMEOUT);
        self
    }

    /// Sets the size of the largest accepted value in bytes. The default is 64 MiB.
    ///
    /// A put of a larger value fails with
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput). SQLite accepts values of up to
    /// 999 MB. A value is in memory while it is read or written.
    pub fn max_value_bytes(mut self, bytes: u64) -> Self {
        self.limits.max_value_bytes = bytes.min(SQLITE_MAX_VALUE_BYTES);
        self
    }

    /// Sets the clock and the random number generator, for tests.
    pub fn environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    fn open(self) -> Result<Sqlite> {
        let file = Arc::new(DatabaseFile::find(&self.path, self.create, self.single_host)?);
        let connection = self.settings.open_checked(&file, self.create);
        let connection = connection.map_err(|error| file.explain(error))?;
        Ok(Sqlite(
            Arc::new(Inner {
                // A relative path has another meaning in another process.
                path: store_url::absolute(&self.path).display().to_string(),
                writer: Writer::start(connection, file.clone(), self.settings.lock_timeout)?,
                file,
                settings: self.settings,
                limits: self.limits,
                environment: self.environment,
                readers: ReaderPool::default(),
                watches: Watches::default(),
            }),
            None,
        ))
    }
}

impl IntoFuture for SqliteBuilder {
    type Output = Result<Sqlite>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let clock = self.environment.clock.clone();
            let deadline = clock.monotonic().saturating_add(self.settings.lock_timeout);
            loop {
                let builder = self.clone();
                match run_blocking(move || builder.open()).await {
                    // SQLite does not wait if several processes create the same database.
                    Err(error) if is_busy(&error) && clock.monotonic() < deadline => {
                        clock.sleep(self.environment.jitter(BUSY_DELAY)).await;
                    }
                    result => {
                        let store = format!("sqlite:{}", self.path.display());
                        return result.map_err(|error| error.with_operation("open").with_store(&store));
                    }
                }
            }
        })
    }
}

/// The longest time that SQLite can wait for a lock, about 24 days.
const MAX_LOCK_TIMEOUT: Duration = Duration::from_millis(i32::MAX as u64);
