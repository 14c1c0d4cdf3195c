//! A table of a PostgreSQL database as a store, for processes on any number of machines.
//!
//! All values are rows of one table, which every tool for PostgreSQL can read. Compare-and-swap is
//! exact, also if a connection ends while a write is running. A write is durable when it returns.
//!
//! ```no_run
//! # use leasehold_core::Store;
//! # use leasehold_postgres::Postgres;
//! # #[tokio::main] async fn main() -> leasehold_core::Result<()> {
//! let store = Store::new(Postgres::open("postgres://app@db.example.com/app").await?);
//! let version = store.put("photos/cat", "meow").if_absent().await?;
//! store.put("photos/cat", "purr").if_match(version).await?;
//! # Ok(()) }
//! ```
//!
//! ```console
//! $ psql app -c 'SELECT key, value FROM leasehold'
//!     key     | value
//! ------------+-------
//!  photos/cat | purr
//! ```
//!
//! # The table
//!
//! | column | content |
//! |---|---|
//! | `key` | the key |
//! | `value` | the content, if it is text without NUL and up to 1 MiB; otherwise `NULL` |
//! | `bytes` | any other content |
//! | `attributes` | the attributes as a JSON object, or `NULL` if there are none |
//! | `version` | the version: a random UUID |
//! | `modified` | the time of the write |
//!
//! Other programs can also write to the table. A trigger gives the values that they update a new
//! version, so preconditions remain exact.
//!
//! A second table, `leasehold_operations`, has the ids of the last writes of each connection. If
//! the response to a write is lost, the adapter finds out there whether the write was applied. Do
//! not change this table.
//!
//! # Creating the tables
//!
//! The first program that opens the store creates the tables. If its user may not do that, an
//! administrator can run the SQL that [`schema`](PostgresBuilder::schema) returns and that the
//! command `leasehold init --sql URL` prints. The user then needs the permissions `SELECT`,
//! `INSERT`, `UPDATE` and `DELETE` on both tables.
//!
//! # The URL
//!
//! A URL has the form `postgres://USER@HOST:PORT/DATABASE?PARAMETER=VALUE`. It can list several
//! hosts, separated by commas. The adapter then connects to the one that is the primary, also after
//! a failover.
//!
//! | parameter | effect |
//! |---|---|
//! | `table=NAME` | Uses this table, for example `app.locks`. The default is `leasehold`. |
//! | `notify=true` | Makes the server notify clients of changes. See [below](#notifications). |
//! | `durable=false` | Follows `synchronous_commit = off`, which each write otherwise raises to `on`. |
//! | `max_connections=N` | Limits the number of connections. The default is 10. |
//! | `prepare=true` | Prepares statements, which saves CPU time of the server. See [below](#limitations). |
//! | `timeout=SECONDS` | Limits the time without progress. The default is 15. |
//! | `sslmode=MODE` | Sets the use of TLS, as in libpq. See [below](#tls). |
//!
//! The other parameters are those of [libpq]: `host`, `hostaddr`, `port`, `dbname`, `user`,
//! `password`, `passfile`, `sslrootcert`, `sslcert`, `sslkey`, `sslcertmode`, `sslsni`,
//! `sslnegotiation`, `ssl_min_protocol_version`, `ssl_max_protocol_version`, `channel_binding`,
//! `application_name`, `options`, `connect_timeout`, `tcp_user_timeout`, `keepalives`,
//! `keepalives_idle`, `keepalives_interval`, `keepalives_count` and `load_balance_hosts`. What the
//! URL leaves out comes from the variables of libpq, such as `PGHOST`, `PGUSER` and `PGPASSWORD`,
//! and from the files `~/.pgpass` and `~/.postgresql`. Each new connection reads the files again.
//!
//! A setting of libpq that changes the destination or the security is honoured or refused by name.
//! These are refused: `PGSERVICE`, `PGREQUIREAUTH`, `PGREQUIREPEER`, `PGGSSENCMODE=require`,
//! `PGSSLCERTMODE=require`, lists of revoked certificates, and a `target_session_attrs` that
//! excludes the primary.
//!
//! [libpq]: https://www.postgresql.org/docs/current/libpq-connect.html#LIBPQ-PARAMKEYWORDS
//!
//! # TLS
//!
//! The default of `sslmode` is `verify-full` if a host is another machine: the connection is
//! encrypted, and the server must have a certificate for its name. This is stricter than libpq. Set
//! `sslrootcert` to the file of the certificate authority (CA) if the machine does not trust it. It
//! can also be the self-signed certificate of the server.
//!
//! With such a file, the server's certificate can have only a common name, or X.509 version 1, as
//! in libpq. A certificate of version 1 must be signed directly by a CA in the file.
//!
//! # Time limits
//!
//! - Each address of each host has 10 seconds to connect (`connect_timeout`). After 250 ms
//!   without a result, the next address is tried beside it, and after 2 seconds the next host.
//!   Failures to connect are retried for 2 seconds.
//! - A connection is closed if a call has waited for `timeout` and no byte was transferred. A large
//!   value on a slow network can take longer.
//! - A read, and a write that was certainly not applied, are sent up to 10 times. After the second
//!   attempt, none starts later than 10 seconds after the call.
//! - The outcome of a write without a response is searched for 30 seconds.
//!
//! # Failover
//!
//! The adapter writes to the primary and refuses to read from a standby. It keeps its promises only
//! if a failover does, too:
//!
//! - **Use synchronous replication** (`synchronous_standby_names`). With an asynchronous standby, a
//!   failover loses the last acknowledged writes, and with them locks: two processes can hold the
//!   same lock. The adapter logs a warning if it finds such a standby.
//! - **Stop the old primary** before another server becomes the primary, as Patroni and the managed
//!   services do. Otherwise both accept writes.
//! - **After restoring a backup**, no version repeats, but older locks return. Stop all programs
//!   that use the store before you restore it.
//!
//! # Notifications
//!
//! With `notify=true`, the store claims [`Watch`](leasehold_core::Capability::Watch), so a waiting
//! process acquires a lock as soon as it is released. Without it, the process polls. The adapter
//! adds a trigger to the table, which calls `NOTIFY` for every change, also for those by other
//! clients. PostgreSQL commits such transactions one after another, so the rate of writes is lower.
//! `DROP TRIGGER notify ON leasehold` ends the notifications.
//!
//! Adding the trigger delays other writes by at most 100 ms at a time, and no reads. If a long
//! transaction prevents it, the store opens without notifications and logs a warning.
//!
//! # Backups
//!
//! The output of `pg_dump` restores to a store, also with `--no-comments` or `--table`. The first
//! program that opens it creates what is missing. The new table has other object ids, so it counts
//! as a clone. `pg_upgrade` makes a clone too, but a physical failover does not.
//!
//! # Cost
//!
//! - A read, a write or an increment is one request. A batch is one transaction of two requests.
//! - A list runs one query for each 1,000 keys.
//! - A value is read and written as a whole, so it is in memory during the call. For a range of a
//!   value over 1 MiB or of bytes, the server reads and sends only the range.
//! - The store opens up to 10 connections, and another one for notifications. All threads and
//!   runtimes share them. Except for the last one, they close after 5 seconds without a call.
//! - A short burst of calls shares two connections. More are opened when calls have kept waiting
//!   for 250 ms, or for 4 seconds if they are lists, or reads of locks and logs, in a process
//!   that keeps sending those.
//! - The connections run on a thread of the store, so a busy runtime does not block them.
//!
//! # Limitations
//!
//! - A write waits up to 10 seconds while another transaction has locked its row, for example
//!   because a person edits the table in `psql`. It then fails with
//!   [`Unavailable`](leasehold_core::ErrorKind::Unavailable) and changes nothing.
//! - Every call fails while row-level security applies to the user, or if the table is a view. A
//!   hidden value would look like a missing one.
//! - A role with `default_transaction_read_only` can read if the URL has one host. A server or a
//!   database with this setting is refused, because it may be a former primary.
//! - PgBouncer works in all modes except statement pooling. Notifications need a direct connection
//!   or session pooling. So does `prepare=true`, unless the pooler tracks prepared statements
//!   (`max_prepared_statements`). Otherwise calls can fail.
//! - The server must be PostgreSQL 14 or newer, and the encoding of the database UTF-8.

// The adapter: how a store is opened, and how its calls start.
mod adapter;
mod attempts;
mod batch;
mod open;
mod read;
mod run;
mod store;
mod watch;
mod write;

// The settings of libpq.
mod hosts;
mod parameter_table;
mod password_file;
mod url;

// The connections to the server.
mod alternatives;
mod connector;
mod error;
mod io_thread;
mod lanes;
mod moment;
mod pool;
mod prepared;
mod session;
mod socket;

// TLS.
mod tls;
mod tls_stream;

// The database: its tables, and the statements.
mod database;
mod statements;
mod table;

#[doc(hidden)]
pub mod fuzzing;

pub use open::PostgresBuilder;
pub use store::Postgres;
