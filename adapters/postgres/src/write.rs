//! Writes, and what happens if the response to one is lost.
//!
//! Each write records its id in a second table, in the same transaction. If the connection ends
//! before the response, another connection inserts the same id. If that succeeds, the write was not
//! applied and never will be, so it is sent again. Otherwise it was applied, and its record
//! contains the result.

use std::time::Duration;

use leasehold_core::{
    Attributes, Bytes, DeleteOptions, Error, ErrorKind, Key, Precondition, Result, Version, WriteError,
};
use tokio_postgres::types::Type;
use uuid::Uuid;

use crate::{
    attempts::{Attempts, BACKOFF},
    error::Failure,
    session::Access,
    statements::{LOCK_TIMEOUT, Parameter, write_result},
    store::Inner,
};

/// The time for which the outcome of a write is searched.
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(30);

/// The time for which the record of a write certainly exists. It is deleted after an hour.
const MAX_RECORD_AGE: Duration = Duration::from_secs(30 * 60);
/// The size above which a value is stored as bytes even if it is text, because the server can read
/// a range of bytes without the rest.
const MAX_TEXT_BYTES: usize = 1 << 20;

/// A write that was applied.
pub(crate) struct Written {
    /// The id of the operation, which is the version of the new value.
    pub(crate) operation: Uuid,
    /// The sum, if the operation was an increment, and 0 otherwise.
    pub(crate) sum: i64,
}

/// A value to write, in the form of its row.
pub(crate) struct NewRow<'a> {
    pub(crate) key: &'a str,
    /// Exactly one of `text` and `bytes` is set.
    pub(crate) text: Option<&'a str>,
    pub(crate) bytes: Option<&'a [u8]>,
    pub(crate) attributes: Option<String>,
    pub(crate) absent: bool,
    pub(crate) expected: Option<Uuid>,
    recorded: bool,
}

impl<'a> NewRow<'a> {
    /// Returns the row of a value that is written under `precondition`. `recorded` is not set
    /// inside of a batch, which has its own record.
    ///
    /// # Errors
    /// [`Conflict`](leasehold_core::ErrorKind::Conflict) if no value can have the expected version.
    pub(crate) fn new(
        key: &'a Key,
        content: &'a Bytes,
        attributes: &Attributes,
        precondition: &Precondition,
        recorded: bool,
    ) -> Result<Self> {
        let expected = match precondition {
            Precondition::Matches(version) => Some(parse_version(version)?),
            _ => None,
        };
        let absent = *precondition == Precondition::Absent;
        let is_short = content.len() <= MAX_TEXT_BYTES && !content.contains(&0);
        let text = if is_short { std::str::from_utf8(content).ok() } else { None };
        let bytes = if text.is_none() { Some(&content[..]) } else { None };
        let attributes = attributes.to_json();
        Ok(Self { key, text, bytes, attributes, absent, expected, recorded })
    }

    /// Returns the parameters of the statement after the first one.
    pub(crate) fn parameters(&self) -> [Parameter<'_>; 7] {
        [
            (&self.key, Type::TEXT),
            (&self.text, Type::TEXT),
            (&self.bytes, Type::BYTEA),
            (&self.attributes, Type::TEXT),
            (&self.absent, Type::BOOL),
            (&self.expected, Type::UUID),
            (&self.recorded, Type::BOOL),
        ]
    }
}

/// Returns the value of the column `version` for an expected version.
///
/// # Errors
/// [`Conflict`](leasehold_core::ErrorKind::Conflict) if no value can have this version.
pub(crate) fn parse_version(version: &Version) -> Result<Uuid> {
    let parsed = Uuid::parse_str(version.as_str()).ok();
    let is_exact = |parsed: &Uuid| parsed.to_string() == version.as_str();
    parsed.filter(is_exact).ok_or_else(|| conflict(&Precondition::Matches(version.clone())))
}

/// Returns the version with the value `column`.
pub(crate) fn version(column: Uuid) -> Version {
    Version::new(column.hyphenated().encode_lower(&mut Uuid::encode_buffer()))
}

impl Inner {
    pub(crate) async fn put(
        &self,
        key: &Key,
        content: &Bytes,
        attributes: &Attributes,
        precondition: &Precondition,
    ) -> Result<Version> {
        let row = NewRow::new(key, content, attributes, precondition, true)?;
        let written = self.write(key, &self.statements.put, &row.parameters()).await?;
        written.map(|written| version(written.operation)).ok_or_else(|| conflict(precondition))
    }

    pub(crate) async fn delete(&self, key: &Key, options: &DeleteOptions) -> Result<()> {
        let expected = options.if_match.as_ref().map(parse_version).transpose()?;
        let parameters: [Parameter<'_>; 3] =
            [(&key.as_str(), Type::TEXT), (&expected, Type::UUID), (&true, Type::BOOL)];
        match self.write(key, &self.statements.delete, &parameters).await? {
            None if expected.is_some() => Err(conflict(&options.precondition())),
            _ => Ok(()),
        }
    }

    /// Performs a write. Returns `None` if it has changed nothing, because its condition does not
    /// hold.
    ///
    /// The first parameter of `statement` is the id of the operation.
    ///
    /// # Errors
    /// The error is indeterminate only if the server cannot be asked for the outcome.
    pub(crate) async fn write(
        &self,
        key: &Key,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Option<Written>> {
        let mut attempts = Attempts::new(&self.environment);
        loop {
            let operation = self.new_id();
            let mut connection = self.pool.get_for(Some(key), Access::Write).await?;
            let started = self.environment.clock.boottime();
            let all: Vec<Parameter<'_>> =
                std::iter::once((&operation as _, Type::UUID)).chain(parameters.iter().cloned()).collect();
            let error = match connection.write(statement, &all).await {
                Ok(rows) => {
                    let written = write_result(&rows).map(|sum| sum.map(|sum| Written { operation, sum }));
                    if let Ok(Some(_)) = written {
                        connection.finish(operation);
                    }
                    connection.release();
                    return written;
                }
                Err(error) => error,
            };
            let (failure, error) = (Failure::of(&error), connection.explain(error));
            match failure {
                Failure::Rejected => {
                    connection.release();
                    return Err(error);
                }
                Failure::Transient => drop(connection),
                Failure::Lost => {
                    drop(connection);
                    tracing::info!(%error, "a write without a response is resolved");
                    if let Some(written) = self.resolve(operation, started).await? {
                        return Ok(Some(written));
                    }
                }
            }
            if !attempts.retry().await {
                return Err(error);
            }
        }
    }

    /// Finds out whether a write was applied that has `started` at this time of the clock
    /// `boottime`. If it was not, it never will be.
    ///
    /// # Errors
    /// An indeterminate error if no server responds, or if this machine was suspended for so long
    /// that the record of the write may have been deleted.
    pub(crate) async fn resolve(&self, operation: Uuid, started: Duration) -> Result<Option<Written>> {
        let mut retry = BACKOFF.timer(RESOLVE_TIMEOUT, &self.environment);
        loop {
            match self.claim(operation).await {
                Ok(None) if self.environment.clock.boottime().saturating_sub(started) > MAX_RECORD_AGE => {
                    let message =
                        "the write has started too long ago to know whether it was applied; read the value";
                    return Err(Error::new(ErrorKind::Timeout, message).indeterminate());
                }
                Ok(written) => return Ok(written),
                Err(_) if retry.wait().await => {}
                Err(error) => return Err(error.indeterminate()),
            }
        }
    }

    async fn claim(&self, operation: Uuid) -> Result<Option<Written>> {
        let connection = self.pool.get(Access::Write).await?;
        let rows =
            connection.transaction(LOCK_TIMEOUT, &self.statements.claim, &[(&operation, Type::UUID)]).await;
        let rows = rows.map_err(|error| connection.explain(error))?;
        connection.release();
        let applied = rows.first().filter(|row| row.get(0));
        Ok(applied.map(|row| Written { operation, sum: row.get::<_, Option<i64>>(1).unwrap_or(0) }))
    }

    /// Returns a random id for an operation.
    pub(crate) fn new_id(&self) -> Uuid {
        let random = &self.environment.random;
        Uuid::from_u64_pair(random.next_u64(), random.next_u64())
    }
}

/// Returns the error of a write whose precondition does not hold.
pub(crate) fn conflict(precondition: &Precondition) -> Error {
    WriteError::Conflict.into_error(precondition)
}
