//! The schema of the database, and how a database is recognised.

use leasehold_core::{Error, ErrorKind, Result};
use rusqlite::{Connection, MAIN_DB, OptionalExtension, Transaction, TransactionBehavior};

use crate::error::from_sqlite;

/// Marks a database as a store: "Lshd" in the file's header.
const APPLICATION_ID: i32 = 0x4c73_6864;
/// The number of the format, in `user_version`.
const FORMAT: i32 = 1;

/// `value` is the last column, so that a query for another one reads only the start of a row.
///
/// Other programs may not know `version` and `modified`, so the database sets them.
const TABLE: &str = "CREATE TABLE leasehold (
  key TEXT NOT NULL PRIMARY KEY CHECK (typeof(key) = 'text'),
  version TEXT NOT NULL DEFAULT (lower(hex(randomblob(16)))),
  modified INTEGER NOT NULL DEFAULT (CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)),
  attributes TEXT,
  value TEXT NOT NULL
)";
const TRIGGER: &str = "
CREATE TRIGGER IF NOT EXISTS leasehold_new_version AFTER UPDATE ON leasehold WHEN new.version = old.version BEGIN
  UPDATE leasehold SET
    version = lower(hex(randomblob(16))),
    modified = CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)
  WHERE key = new.key;
END;
";

/// What a database contains.
enum Content {
    Nothing,
    /// The table of a store without the marks in the header, which a dump in SQL omits.
    Restored,
    Store,
}

/// Checks that the database is a store. Creates the schema in an empty database if `create` is set.
///
/// Changes no other database.
pub(crate) fn open(connection: &Connection, create: bool) -> Result<()> {
    match content(connection)? {
        Content::Store => Ok(()),
        Content::Restored if connection.is_readonly(MAIN_DB).map_err(from_sqlite)? => Ok(()),
        Content::Restored => create_schema(connection),
        Content::Nothing if create => create_schema(connection),
        Content::Nothing => Err(Error::new(
            ErrorKind::StoreNotFound,
            "the database is empty; check the path, or create a store",
        )),
    }
}

/// Creates the parts of the schema that are missing.
fn create_schema(connection: &Connection) -> Result<()> {
    let transaction =
        Transaction::new_unchecked(connection, TransactionBehavior::Immediate).map_err(from_sqlite)?;
    // Another process may have created it in the meantime.
    match content(&transaction)? {
        Content::Store => return Ok(()),
        Content::Restored => {}
        Content::Nothing => transaction.execute_batch(TABLE).map_err(from_sqlite)?,
    }
    let created = transaction
        .execute_batch(TRIGGER)
        .and_then(|()| transaction.pragma_update(None, "application_id", APPLICATION_ID))
        .and_then(|()| transaction.pragma_update(None, "user_version", FORMAT));
    created.and_then(|()| transaction.commit()).map_err(from_sqlite)
}

fn content(connection: &Connection) -> Result<Content> {
    let query = "SELECT application_id, user_version, encoding, (SELECT count(*) FROM sqlite_schema)
                 FROM pragma_application_id, pragma_user_version, pragma_encoding";
    let columns = connection.query_row(query, [], |row| {
        Ok((row.get::<_, i32>(0)?, row.get::<_, i32>(1)?, row.get::<_, String>(2)?, row.get::<_, i64>(3)?))
    });
    let (application, format, encoding, objects) = columns.map_err(from_sqlite)?;
    match (application, format) {
        (APPLICATION_ID, FORMAT) => Ok(Content::Store),
        (APPLICATION_ID, _) => Err(Error::new(
            ErrorKind::Corrupt,
            format!(
                "the store has format {format}, and this program knows only {FORMAT}; use a newer program"
            ),
        )),
        // Keys are sorted by the bytes of the database's encoding.
        (0, 0) if objects == 0 && encoding == "UTF-8" => Ok(Content::Nothing),
        (0, 0) if encoding == "UTF-8" && has_table(connection)? => Ok(Content::Restored),
        _ => Err(Error::invalid_input(
            "the database belongs to another application; choose a new file for the store",
        )),
    }
}

/// Returns whether the database has a table with exactly the definition in [`TABLE`].
fn has_table(connection: &Connection) -> Result<bool> {
    let query = "SELECT sql FROM sqlite_schema WHERE type = 'table' AND name = 'leasehold'";
    let sql =
        connection.query_row(query, [], |row| row.get::<_, String>(0)).optional().map_err(from_sqlite)?;
    // An editor may have changed the line ends of the dump.
    Ok(sql.is_some_and(|sql| sql.split_whitespace().eq(TABLE.split_whitespace())))
}
