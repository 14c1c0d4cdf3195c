//! An SQLite database as a store, for one or many processes of a machine.
//!
//! All values are rows of one table in one file. Every tool for SQLite can read and back up the
//! file. Compare-and-swap is exact across threads and processes. A write is durable when it
//! returns, unless the store was opened with [`durable(false)`](SqliteBuilder::durable).
//!
//! ```
//! # use leasehold_core::Store;
//! # use leasehold_sqlite::Sqlite;
//! # #[tokio::main] async fn main() -> leasehold_core::Result<()> {
//! # let directory = tempfile::tempdir().unwrap();
//! # let path = directory.path().join("app.db");
//! let store = Store::new(Sqlite::open(path).create(true).await?);
//! let version = store.put("photos/cat", "meow").if_absent().await?;
//! store.put("photos/cat", "purr").if_match(version).await?;
//! # Ok(()) }
//! ```
//!
//! ```console
//! $ sqlite3 app.db "SELECT key, value FROM leasehold"
//! photos/cat|purr
//! ```
//!
//! # The table
//!
//! | column | content |
//! |---|---|
//! | `key` | the key |
//! | `version` | the version: 32 random hexadecimal digits |
//! | `modified` | the time of the write, in milliseconds since 1970; an overwrite never lowers it |
//! | `attributes` | the attributes as a JSON object, or `NULL` if there are none |
//! | `value` | the content: `TEXT` if it is UTF-8 without NUL and up to 1 MiB, otherwise `BLOB` |
//!
//! Other programs can also write to the table. The database gives the values that they insert or
//! update a new version, so preconditions remain exact.
//!
//! # Copies and backups
//!
//! Dropping the last handle closes the database, and blocks until its file has all acknowledged
//! writes. While a process has it open, or after a crash, the last writes are in the file whose
//! name ends with `-wal`. The commands `.backup` and `.dump` of `sqlite3` work at any time, and
//! both restore to a store.
//!
//! # Cost
//!
//! - A read runs one query on a blocking thread, on one of at most 16 connections. Readers and
//!   writers do not wait for each other.
//! - All writes of a store run on one thread. Writes that wait at the same time share one
//!   transaction and, if they are durable, one sync.
//! - A list runs one query for each 1,000 keys.
//! - The first watch starts a thread that asks SQLite every 5 ms whether the database has changed.
//!   It sleeps while there are no watches.
//! - A value is read and written as a whole, so it is in memory during the call. A read of a range
//!   reads only the range.
//!
//! # Limitations
//!
//! - Only one process can write at a time. A process that is stopped during a write blocks all
//!   other writers until it continues. See [`lock_timeout`](SqliteBuilder::lock_timeout).
//! - A filesystem that several machines can mount is refused, because SQLite's locks and its shared
//!   memory do not work there. See [`single_host`](SqliteBuilder::single_host).
//! - A container must mount the directory of the database. On Linux, a mount of the file alone is
//!   refused, because each container would have its own write-ahead log and its own locks.

#[cfg(not(unix))]
compile_error!("leasehold-sqlite needs Unix, for example Linux or macOS");

// The adapter: how a store is opened, and how its calls start.
mod adapter;
mod batch;
mod list;
mod open;
mod store;

// The threads and connections on which the calls run.
mod connection;
mod owned_thread;
mod reader_pool;
mod watch;
mod write_connection;
mod writer;

// The database: its file, its schema, and the queries.
mod database_file;
mod error;
mod row;
mod schema;

pub use open::SqliteBuilder;
pub use store::Sqlite;
