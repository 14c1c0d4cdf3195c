//! Reads and writes of one row. The caller runs them in a transaction.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_core::{
    Attributes, Body, Environment, Error, ErrorKind, GetOptions, GetResult, Key, MAX_COUNTER_BYTES, Metadata,
    Object, Precondition, Result, Version, apply_delta,
};
use rusqlite::{Connection, MAIN_DB, OptionalExtension, Row, ToSql, blob::ZeroBlob, params, types::ValueRef};

/// The size of the largest value that is copied through a query.
///
/// SQLite copies the parameters and results of a query several times. Larger values are read and
/// written in place.
const MAX_COPIED_BYTES: usize = 1 << 20;

/// The result of a query: an outer error if SQLite failed, or an inner one if the call was rejected
/// and changed nothing.
pub(crate) type SqlResult<T> = rusqlite::Result<Result<T>>;

/// A value to write, with what is stored beside it.
pub(crate) struct NewValue<'a> {
    pub(crate) bytes: &'a [u8],
    pub(crate) attributes: &'a Attributes,
}

/// Returns the metadata of a value, or `None` if the key does not exist.
pub(crate) fn head(connection: &Connection, key: &Key, now: SystemTime) -> SqlResult<Option<Metadata>> {
    let query = "SELECT version, modified, octet_length(value), attributes FROM leasehold WHERE key = ?1";
    let mut statement = connection.prepare_cached(query)?;
    let metadata = statement.query_row([key.as_str()], |row| full_metadata(row, now)).optional()?;
    Ok(metadata.transpose())
}

/// Reads a value or a range of it.
pub(crate) fn get(
    connection: &Connection,
    key: &Key,
    options: &GetOptions,
    now: SystemTime,
) -> SqlResult<GetResult> {
    let query = "SELECT version, modified, octet_length(value), attributes, rowid,
                 iif(octet_length(value) <= ?2, value, NULL) FROM leasehold WHERE key = ?1";
    let mut statement = connection.prepare_cached(query)?;
    let mut rows = statement.query(params![key.as_str(), MAX_COPIED_BYTES as i64])?;
    let Some(row) = rows.next()? else { return Ok(Ok(GetResult::NotFound)) };
    let metadata = match full_metadata(row, now)? {
        Ok(metadata) if options.if_none_match.as_ref() == Some(&metadata.version) => {
            return Ok(Ok(GetResult::NotModified));
        }
        Ok(metadata) => metadata,
        Err(error) => return Ok(Err(error)),
    };
    let range = match options.range.resolve(metadata.size) {
        Ok(range) => range,
        Err(error) => return Ok(Err(error)),
    };
    let (start, end) = (range.start as usize, range.end as usize);
    let bytes = match row.get_ref(5)? {
        ValueRef::Text(value) | ValueRef::Blob(value) => value[start..end].to_vec(),
        // The query is still running, so this reads in the same transaction.
        _ => read_in_place(connection, row.get(4)?, start, end)?,
    };
    Ok(Ok(GetResult::Found(Object::new(metadata, range, Body::from(bytes)))))
}

fn read_in_place(connection: &Connection, row: i64, start: usize, end: usize) -> rusqlite::Result<Vec<u8>> {
    let blob = connection.blob_open(MAIN_DB, c"leasehold", c"value", row, true)?;
    let mut bytes = vec![0; end - start];
    blob.read_at_exact(&mut bytes, start)?;
    Ok(bytes)
}

/// Writes a value if `precondition` holds, and returns its version.
pub(crate) fn put(
    connection: &Connection,
    key: &Key,
    value: &NewValue<'_>,
    precondition: &Precondition,
    environment: &Environment,
) -> SqlResult<Version> {
    if let Err(conflict) = check(connection, key, precondition)? {
        return Ok(Err(conflict));
    }
    let NewValue { bytes, attributes } = value;
    let in_place = bytes.len() > MAX_COPIED_BYTES;
    let space = ZeroBlob(bytes.len() as u64);
    // Many tools show a text only up to the first NUL, and a blob completely.
    let is_text = !in_place && !bytes.contains(&0) && std::str::from_utf8(bytes).is_ok();
    let copied = if is_text { ValueRef::Text(bytes) } else { ValueRef::Blob(bytes) };
    let content: &dyn ToSql = if in_place { &space } else { &copied };
    let version = environment.random_id();
    let modified = environment.clock.wall().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
    // Recoveries order the values of a key by their times, also after the clock was set back.
    let upsert = "INSERT INTO leasehold (key, version, modified, attributes, value)
                  VALUES (?1, ?2, ?3, ?4, ?5)
                  ON CONFLICT (key) DO UPDATE SET version = excluded.version,
                  modified = iif(excluded.modified < modified, modified + 1, excluded.modified),
                  attributes = excluded.attributes, value = excluded.value
                  RETURNING rowid";
    let row = connection
        .prepare_cached(upsert)?
        .query_row(params![key.as_str(), version, modified, attributes.to_json(), content], |row| {
            row.get(0)
        })?;
    if in_place {
        connection.blob_open(MAIN_DB, c"leasehold", c"value", row, false)?.write_all_at(bytes, 0)?;
    }
    Ok(Ok(Version::new(version)))
}

/// Deletes a value if `precondition` holds.
pub(crate) fn delete(connection: &Connection, key: &Key, precondition: &Precondition) -> SqlResult<()> {
    if let Err(conflict) = check(connection, key, precondition)? {
        return Ok(Err(conflict));
    }
    connection.prepare_cached("DELETE FROM leasehold WHERE key = ?1")?.execute([key.as_str()])?;
    Ok(Ok(()))
}

/// Adds `delta` to a counter and returns the sum.
pub(crate) fn increment(
    connection: &Connection,
    key: &Key,
    delta: i64,
    environment: &Environment,
) -> SqlResult<i64> {
    let query = "SELECT substr(CAST(value AS BLOB), 1, ?2), attributes FROM leasehold WHERE key = ?1";
    let current = connection
        .prepare_cached(query)?
        .query_row(params![key.as_str(), (MAX_COUNTER_BYTES + 1) as i64], |row| {
            Ok((row.get::<_, Vec<u8>>(0)?, row.get::<_, Option<String>>(1)?))
        })
        .optional()?;
    let (value, json) = current.unzip();
    let sum = apply_delta(value.as_deref(), delta)
        .and_then(|sum| Ok((sum, Attributes::from_json(json.flatten().as_deref())?)));
    let (sum, attributes) = match sum {
        Ok(sum) => sum,
        Err(rejected) => return Ok(Err(rejected)),
    };
    let text = sum.to_string();
    let value = NewValue { bytes: text.as_bytes(), attributes: &attributes.for_new_content() };
    Ok(put(connection, key, &value, &Precondition::None, environment)?.map(|_| sum))
}

/// Checks `precondition` against the stored version.
pub(crate) fn check(connection: &Connection, key: &Key, precondition: &Precondition) -> SqlResult<()> {
    if *precondition == Precondition::None {
        return Ok(Ok(()));
    }
    Ok(precondition.check(version_of(connection, key)?.as_ref()))
}

/// Returns the version of a value, or `None` if the key does not exist.
pub(crate) fn version_of(connection: &Connection, key: &Key) -> rusqlite::Result<Option<Version>> {
    let mut statement = connection.prepare_cached("SELECT version FROM leasehold WHERE key = ?1")?;
    statement.query_row([key.as_str()], |row| version(row, 0)).optional()
}

/// Returns the metadata of a row that starts with `version`, `modified` and the size.
pub(crate) fn metadata(row: &Row<'_>, first: usize) -> rusqlite::Result<Metadata> {
    let modified = UNIX_EPOCH + Duration::from_millis(row.get::<_, i64>(first + 1)?.max(0) as u64);
    let size = row.get::<_, i64>(first + 2)? as u64;
    Ok(Metadata::new(version(row, first)?, size).modified_at(modified))
}

/// Returns the metadata with the age and the attributes, which are in the fourth column.
fn full_metadata(row: &Row<'_>, now: SystemTime) -> rusqlite::Result<Result<Metadata>> {
    let metadata = metadata(row, 0)?;
    let age = metadata.modified.map(|modified| now.duration_since(modified).unwrap_or_default());
    let json = row.get_ref(3)?.as_str_or_null();
    let Ok(json) = json else {
        return Ok(Err(Error::new(
            ErrorKind::Corrupt,
            "the attributes of the value are not text; write it again",
        )));
    };
    Ok(Attributes::from_json(json).map(|attributes| metadata.age(age).attributes(attributes)))
}

fn version(row: &Row<'_>, column: usize) -> rusqlite::Result<Version> {
    Ok(Version::new(row.get_ref(column)?.as_str()?))
}
