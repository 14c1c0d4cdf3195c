//! The SQL of a store.
//!
//! By default, all statements are unnamed, so that they work through a connection pooler that gives
//! each transaction another session.

use std::time::Duration;

use leasehold_core::Result;
use tokio_postgres::{
    Row,
    types::{ToSql, Type},
};

use crate::{error::filtered, table::TableName};

/// The time for which a write waits for a lock. The functions in `schema.sql` have the same limit.
pub(crate) const LOCK_TIMEOUT: Duration = Duration::from_secs(10);

/// A parameter of a statement, and its type.
pub(crate) type Parameter<'a> = (&'a (dyn ToSql + Sync), Type);

/// Says whether the server may hide rows: by row-level security, or because the table is a view.
///
/// It is the last column of every read and write, because both can change while the store is open.
/// The functions use only caches of the server. A view has no file, but neither has a table with
/// partitions.
const FILTERED: &str = "row_security_active('{values}'::regclass)
     OR pg_relation_filenode('{values}') IS NULL AND pg_partition_root('{values}') IS NULL";

/// Lets the transaction wait for the disk, if the server's setting would not.
///
/// After a crash, ids and fencing tokens would otherwise repeat.
const DURABLE: &str = "CASE WHEN current_setting('synchronous_commit') = 'off'
     THEN set_config('synchronous_commit', 'on', true) END,";

/// Stores the value `$3` or `$4` under the key `$2`. `schema.sql` describes the functions.
const PUT: &str = "SELECT {put}($1, $2, $3, $4, $5::jsonb, $6, $7, $8), {durable} {filtered}";

/// Deletes the key `$2`.
const DELETE: &str = "SELECT {delete}($1, $2, $3, $4), {durable} {filtered}";

/// Performs [`PUT`] for each element of the arrays, in their order. A subquery runs only once.
const PUT_ALL: &str = "SELECT {put}(id, key, value, bytes, attributes::jsonb, absent, expected, false),
     {durable} (SELECT {filtered}) FROM unnest($1, $2, $3, $4, $5, $6, $7)
     WITH ORDINALITY AS run(id, key, value, bytes, attributes, absent, expected, n) ORDER BY n";

/// Deletes each key in `$1` that has the version in `$2`.
const DELETE_ALL: &str = "SELECT {delete}(NULL, key, expected, false), {durable}
     (SELECT {filtered}) FROM unnest($1, $2) WITH ORDINALITY AS run(key, expected, n) ORDER BY n";

/// Adds `$3` to the counter `$2`.
const INCREMENT: &str = "SELECT {increment}($1, $2, $3), {durable} {filtered}";

/// Locks the row of the key `$1` if it has the version `$2`. The result is that of a write.
///
/// The lock is exclusive. With `FOR SHARE`, a series of transactions could starve a writer.
const LOCK: &str =
    "SELECT (SELECT 0::bigint FROM {values} WHERE key = $1 AND version = $2 FOR UPDATE), {filtered}";

/// Records the operation `$1`, which is a batch.
const RECORD: &str = "INSERT INTO {operations} (operation) VALUES ($1)";

/// Prevents the operation `$1`, unless it was applied. Returns whether it was, and its sum.
///
/// A late copy of the operation then fails, because its record exists.
const CLAIM: &str = "INSERT INTO {operations} AS old (operation, applied) VALUES ($1, false)
     ON CONFLICT (operation) DO UPDATE SET applied = old.applied RETURNING applied, sum";

/// Deletes the records of the operations in `$1`.
const FORGET: &str = "DELETE FROM {operations} WHERE operation = ANY ($1)";

/// Deletes the records that closed connections have left.
///
/// The record of a prevented operation stays for a day, because a late copy must find it.
const CLEAN: &str = "DELETE FROM {operations} WHERE operation IN (
     SELECT operation FROM {operations}
     WHERE started < now() - CASE WHEN applied THEN interval '1 hour' ELSE interval '1 day' END
     FOR UPDATE SKIP LOCKED)";

/// Reads the value `$1`, unless it has the version `$2`. `{value}` and `{bytes}` are its content.
///
/// Always returns a row, because a standby must be noticed even if the key does not exist there.
const GET: &str = "SELECT pg_is_in_recovery(), version, modified, clock_timestamp(),
     coalesce(octet_length(value), octet_length(bytes)), attributes::text, {content},
     {source}";

const ONE: &str = "{filtered} FROM (SELECT) AS one LEFT JOIN {values} ON key = $1";

/// Has one row for each element of the arrays. The limit makes the server look each key up.
const ALL: &str = "(SELECT {filtered})
     FROM unnest($1, $2, $3, $4) WITH ORDINALITY AS run(wanted, known, start, count, n)
     LEFT JOIN LATERAL (SELECT version, modified, value, bytes, attributes FROM {values}
         WHERE key = run.wanted LIMIT 1) AS found ON true ORDER BY n";

const WHOLE: &str = "CASE WHEN version IS DISTINCT FROM $2 THEN value END,
     CASE WHEN version IS DISTINCT FROM $2 THEN bytes END";

/// `$3` is the first byte, or counts from the end if it is negative. `$4` is the number of bytes.
const RANGE: &str = "NULL::text, CASE WHEN version IS DISTINCT FROM $2 THEN substring(
     coalesce(bytes, convert_to(value, 'UTF8'))
     FROM 1 + CASE WHEN $3 >= 0 THEN $3
     ELSE greatest(coalesce(octet_length(value), octet_length(bytes)) + $3, 0) END FOR $4) END";

/// Lists at most `$4` keys from `$1` on, after `$2` and before `$3`, if these are not `NULL`.
const LIST: &str = "SELECT pg_is_in_recovery(), page.*, {filtered}
     FROM (SELECT) AS one LEFT JOIN (
     SELECT key, version, modified, coalesce(octet_length(value), octet_length(bytes)) FROM {values}
     WHERE key >= $1 AND ($2::text IS NULL OR key > $2) AND ($3::text IS NULL OR key < $3)
     ORDER BY key LIMIT $4) AS page ON true ORDER BY key";

/// The statements of a store, with the names of its tables.
#[derive(Debug)]
pub(crate) struct Statements {
    pub(crate) put: String,
    pub(crate) delete: String,
    pub(crate) put_all: String,
    pub(crate) delete_all: String,
    pub(crate) increment: String,
    pub(crate) lock: String,
    pub(crate) record: String,
    pub(crate) claim: String,
    pub(crate) forget: String,
    pub(crate) clean: String,
    pub(crate) head: String,
    pub(crate) get: String,
    pub(crate) get_range: String,
    pub(crate) get_all: String,
    pub(crate) get_ranges: String,
    pub(crate) list: String,
}

impl Statements {
    pub(crate) fn new(table: &TableName, is_durable: bool) -> Self {
        let durable = if is_durable { DURABLE } else { "" };
        let fill = |sql: &str| table.fill(&sql.replace("{filtered}", FILTERED).replace("{durable}", durable));
        let get = |content: &str| fill(&GET.replace("{content}", content).replace("{source}", ONE));
        let get_all = |content: &str| {
            let content = content.replace("$2", "known").replace("$3", "start").replace("$4", "count");
            fill(&GET.replace("{content}", &content).replace("{source}", ALL))
        };
        Self {
            put: fill(PUT),
            delete: fill(DELETE),
            put_all: fill(PUT_ALL),
            delete_all: fill(DELETE_ALL),
            increment: fill(INCREMENT),
            lock: fill(LOCK),
            record: fill(RECORD),
            claim: fill(CLAIM),
            forget: fill(FORGET),
            clean: fill(CLEAN),
            head: get("NULL::text, NULL::bytea"),
            get: get(WHOLE),
            get_range: get(RANGE),
            get_all: get_all(WHOLE),
            get_ranges: get_all(RANGE),
            list: fill(LIST),
        }
    }
}

/// Returns the SQL that starts a transaction.
///
/// Its settings end with it, because other clients of a pooler use the same session. The server
/// ends it if this machine disappears. Its locks would otherwise block other writers for hours.
pub(crate) fn begin(isolation: &str, lock_timeout: Duration) -> String {
    format!(
        "BEGIN ISOLATION LEVEL {isolation}; SET LOCAL lock_timeout = {};
         SET LOCAL idle_in_transaction_session_timeout = '10s'",
        lock_timeout.as_millis()
    )
}

/// Checks that the server has hidden no row from a read or a write with this result.
pub(crate) fn check_unfiltered(rows: &[Row]) -> Result<()> {
    match rows.first() {
        Some(row) if row.get(row.len() - 1) => Err(filtered()),
        _ => Ok(()),
    }
}

/// Returns the result of a write, or `None` if its condition does not hold.
pub(crate) fn write_result(rows: &[Row]) -> Result<Option<i64>> {
    match rows.first().and_then(|row| row.get(0)) {
        // A hidden row looks like a missing one.
        None => check_unfiltered(rows).map(|()| None),
        applied => Ok(applied),
    }
}
