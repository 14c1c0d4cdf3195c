//! What a database contains of a store, and how the missing parts are created.

use std::time::Duration;

use leasehold_core::{Environment, Error, ErrorKind, Result};

use crate::{
    attempts::BACKOFF,
    error::{filtered, is_lock_timeout, standby},
    pool::Pool,
    session::Access,
    table::TableName,
};

/// The oldest supported version, as in `server_version_num`.
const MIN_VERSION: i32 = 140_000;
/// The comment of a store's table, by which it is recognised.
const FORMAT: &str = "Leasehold store, format 1";
/// The columns by which the table is recognised if a dump has omitted its comment.
const COLUMNS: &str =
    "key text, value text, bytes bytea, attributes jsonb, version uuid, modified timestamptz";
/// The time for which creating the missing parts is retried while others use the table.
const CREATE_TIME: Duration = Duration::from_secs(3);

/// Returns the fields of [`Database`].
const INSPECT: &str = "SELECT pg_is_in_recovery() AS is_standby,
     current_setting('server_version_num')::int AS version, getdatabaseencoding() = 'UTF8' AS is_utf8,
     current_setting('synchronous_commit') = 'off' AS commits_lazily, current_setting('fsync') = 'on' AS syncs,
     current_setting('synchronous_standby_names') <> '' AND current_setting('synchronous_commit') <> 'local'
       AS waits_for_standbys,
     EXISTS (SELECT FROM pg_stat_replication JOIN pg_stat_activity AS activity USING (pid)
       WHERE activity.datid IS NULL) AS has_standbys,
     (SELECT oid::bigint << 32 FROM pg_database WHERE datname = current_database()) | class.oid::bigint AS id,
     coalesce(has_function_privilege(to_regproc('pg_control_system'), 'EXECUTE'), false) AS shows_cluster,
     class.oid IS NOT NULL AS has_table, obj_description(class.oid, 'pg_class') AS comment,
     (SELECT string_agg(attname || ' ' || typname, ', ' ORDER BY attnum) FROM pg_attribute
       JOIN pg_type ON pg_type.oid = atttypid WHERE attrelid = class.oid AND attnum > 0) AS columns,
     EXISTS (SELECT FROM pg_index WHERE indrelid = class.oid AND indisunique) AS has_index,
     num_nulls(class.oid, to_regclass('{operations}'), to_regproc('{put}'), to_regproc('{delete}'),
       to_regproc('{increment}')) = 0 AS is_complete,
     EXISTS (SELECT FROM pg_trigger WHERE tgrelid = class.oid AND tgname = 'notify') AS notifies,
     coalesce(relkind NOT IN ('r', 'p') OR row_security_active(class.oid), false) AS is_filtered
     FROM (SELECT) AS one LEFT JOIN pg_class AS class ON class.oid = to_regclass('{values}')";

/// The server and the database to which a store is connected.
pub(crate) struct Database {
    version: i32,
    is_utf8: bool,
    /// Whether a commit waits for nothing, unless its transaction asks for that.
    pub(crate) commits_lazily: bool,
    pub(crate) syncs: bool,
    pub(crate) waits_for_standbys: bool,
    pub(crate) has_standbys: bool,
    pub(crate) has_table: bool,
    /// The `system_identifier`, if the user may read it.
    pub(crate) cluster_id: Option<u64>,
    /// The object ids of the database and of the table.
    pub(crate) table_id: Option<u64>,
    comment: Option<String>,
    columns: Option<String>,
    has_index: bool,
    /// Whether both tables and the functions exist. A dump of one table has no functions.
    is_complete: bool,
    pub(crate) notifies: bool,
    is_filtered: bool,
}

impl Database {
    /// Reads the catalog, and checks that a store can be in `table`.
    pub(crate) async fn inspect(pool: &Pool, table: &TableName) -> Result<Self> {
        let connection = pool.get(Access::Read).await?;
        let rows = connection.query_typed(&table.fill(INSPECT), &[]).await;
        let rows = rows.map_err(|error| connection.explain(error))?;
        let mut cluster_id = None;
        // The server checks the permission for a function even in a branch that is not taken.
        if rows.first().is_some_and(|row| row.get("shows_cluster")) {
            let ids = connection.query_typed("SELECT system_identifier FROM pg_control_system()", &[]).await;
            cluster_id = ids.map_err(|error| connection.explain(error))?.first().and_then(|row| row.get(0));
        }
        connection.release();
        let row = rows.first().filter(|row| !row.get::<_, bool>("is_standby")).ok_or_else(standby)?;
        let database = Self {
            version: row.get("version"),
            is_utf8: row.get("is_utf8"),
            commits_lazily: row.get("commits_lazily"),
            syncs: row.get("syncs"),
            waits_for_standbys: row.get("waits_for_standbys"),
            has_standbys: row.get("has_standbys"),
            has_table: row.get("has_table"),
            cluster_id: cluster_id.map(i64::cast_unsigned),
            table_id: row.get::<_, Option<i64>>("id").map(i64::cast_unsigned),
            comment: row.get("comment"),
            columns: row.get("columns"),
            has_index: row.get("has_index"),
            is_complete: row.get("is_complete"),
            notifies: row.get("notifies"),
            is_filtered: row.get("is_filtered"),
        };
        database.check().map(|()| database)
    }

    fn check(&self) -> Result<()> {
        use ErrorKind::{Corrupt, InvalidInput, Unavailable};
        let is_store =
            self.comment.as_deref().map_or(self.columns.as_deref() == Some(COLUMNS), |text| text == FORMAT);
        let (kind, problem) = if self.version < MIN_VERSION {
            (InvalidInput, "the server is older than PostgreSQL 14; use a newer one")
        } else if !self.is_utf8 {
            (
                InvalidInput,
                "the encoding of the database is not UTF8; create one with: createdb --encoding UTF8 --template template0",
            )
        } else if self.is_filtered {
            return Err(filtered());
        } else if !self.has_table || is_store && self.has_index {
            return Ok(());
        } else if is_store {
            // A restore creates the index after the rows.
            (
                Unavailable,
                "the table has no primary key, so it may lack values; wait until its restore has ended",
            )
        } else if self.comment.as_ref().is_some_and(|comment| comment.starts_with("Leasehold store")) {
            (Corrupt, "the store has an unknown format; use a newer program")
        } else {
            (InvalidInput, "the table belongs to another application; choose another name with ?table=NAME")
        };
        Err(Error::new(kind, problem))
    }

    /// Creates the missing parts of the store, and the trigger for notifications if `notify` is
    /// set.
    ///
    /// Leaves out that trigger if other transactions use the table all the time.
    pub(crate) async fn complete(
        mut self,
        pool: &Pool,
        table: &TableName,
        notify: bool,
        environment: &Environment,
    ) -> Result<Self> {
        let mut retry = BACKOFF.timer(CREATE_TIME, environment);
        while !self.is_complete || notify && !self.notifies {
            match create(pool, &schema(table, !self.is_complete, notify)).await {
                Ok(()) => return Self::inspect(pool, table).await,
                Err(error) if !is_lock_timeout(&error) => return Err(error),
                Err(_) if retry.wait().await => self = Self::inspect(pool, table).await?,
                Err(_) if self.is_complete => break,
                Err(error) => return Err(error),
            }
        }
        Ok(self)
    }
}

/// Returns the SQL that creates the tables with their functions, the notifications, or both.
pub(crate) fn schema(table: &TableName, tables: bool, notify: bool) -> String {
    let tables = if tables { include_str!("schema.sql") } else { "" };
    let notify = if notify { include_str!("notify.sql") } else { "" };
    table.fill(&[include_str!("begin.sql"), tables, notify, "\nCOMMIT;\n"].concat())
}

async fn create(pool: &Pool, schema: &str) -> Result<()> {
    let connection = pool.get(Access::Write).await?;
    // After an error, the transaction is still open, so the connection is not reused.
    connection.batch_execute(schema).await.map_err(|error| {
        let error = connection.explain(error);
        if error.kind() != ErrorKind::PermissionDenied {
            return error;
        }
        let message = "the user may not create the tables; let an administrator run the SQL that \
                       `leasehold init --sql` prints (PostgresBuilder::schema in Rust)";
        Error::new(ErrorKind::PermissionDenied, message).with_source(error)
    })?;
    connection.release();
    Ok(())
}
