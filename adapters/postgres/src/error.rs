//! Converts errors of PostgreSQL into an [`Error`], and says what is known about the outcome.

use std::error::Error as _;

use leasehold_core::{Error, ErrorKind};
use tokio_postgres::error::{Severity, SqlState};

/// What a failed statement says about its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Failure {
    /// The server has rolled it back. The same statement would fail again.
    Rejected,
    /// The server has rolled it back because of other transactions, or because it is a standby.
    /// Another attempt can succeed.
    Transient,
    /// The connection ended. The transaction may have been committed, or may still be.
    Lost,
}

impl Failure {
    pub(crate) fn of(error: &tokio_postgres::Error) -> Self {
        let Some(error) = error.as_db_error() else { return Self::Lost };
        let is_fatal = matches!(error.parsed_severity(), Some(Severity::Fatal | Severity::Panic));
        match error.code() {
            _ if is_fatal => Self::Lost,
            // A connection pooler reports lost connections like this.
            code if code.code().starts_with("08") || code.code().starts_with("57P") => Self::Lost,
            &SqlState::T_R_DEADLOCK_DETECTED
            | &SqlState::T_R_SERIALIZATION_FAILURE
            | &SqlState::READ_ONLY_SQL_TRANSACTION => Self::Transient,
            _ => Self::Rejected,
        }
    }
}

/// Converts an error into one whose message says what to do next.
pub(crate) fn from_postgres(error: tokio_postgres::Error) -> Error {
    use ErrorKind::{
        Corrupt, InvalidInput, PermissionDenied, StorageFull, StoreNotFound, Timeout, Unavailable, Unexpected,
    };
    let Some(database_error) = error.as_db_error() else { return connection_error(error) };
    // The server has refused a new row because of a policy. The message depends on its language.
    if database_error.routine() == Some("ExecWithCheckOptions") {
        return filtered().with_source(error);
    }
    let code = database_error.code().code();
    let (kind, advice) = match code {
        "28000" | "28P01" => {
            (PermissionDenied, "check the user, and the password in PGPASSWORD or ~/.pgpass")
        }
        "42501" => (
            PermissionDenied,
            "grant SELECT, INSERT, UPDATE and DELETE on the table and on its table of operations",
        ),
        "3D000" => (InvalidInput, "check the URL, or create the database with createdb"),
        "42P01" => (StoreNotFound, "the table was deleted; create the store again"),
        "25006" => (Unavailable, "the server is a standby, or default_transaction_read_only is on"),
        "55P03" => (
            Unavailable,
            "another transaction has locked the value or the table for too long; end it or try again",
        ),
        "57014" => (Timeout, "the server has cancelled the statement; check its statement_timeout"),
        "53100" => (StorageFull, "free some space on the server and try again"),
        "53300" => (Unavailable, "raise max_connections of the server, or lower max_connections in the URL"),
        // A prepared statement is missing, exists already, or has another text.
        "26000" | "42P05" | "2201W" => {
            let message = "a pooler mixes up the prepared statements of its clients; connect to the server without \
                           it, or remove prepare=true";
            return Error::new(InvalidInput, message).with_source(error);
        }
        "54000" | "22001" => (InvalidInput, "the value is too large"),
        "XX001" | "XX002" => (Corrupt, "the database is damaged; restore a backup"),
        _ if code.starts_with("08")
            || code.starts_with("53")
            || code.starts_with("57")
            || code.starts_with("40") =>
        {
            (Unavailable, "try again")
        }
        _ => (Unexpected, "see the log of the server"),
    };
    Error::new(kind, format!("{}; {advice}", database_error.message())).with_source(error)
}

fn connection_error(error: tokio_postgres::Error) -> Error {
    if error.source().is_some_and(|cause| cause.to_string() == "password missing") {
        let message = "the server requires a password; put it into PGPASSWORD or ~/.pgpass";
        return Error::new(ErrorKind::PermissionDenied, message).with_source(error);
    }
    let mut message = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        message = format!("{message}: {cause}");
        source = cause.source();
    }
    if message.contains("invalid peer certificate") {
        message += "; check sslrootcert, and that the URL has the host name of the server's certificate";
    }
    Error::new(ErrorKind::Unavailable, message).with_source(error)
}

/// The error of a store whose connections lead to a standby.
pub(crate) fn standby() -> Error {
    let message =
        "the server is a standby and accepts no writes; connect to the primary, or list all hosts in the URL";
    Error::new(ErrorKind::Unavailable, message)
}

/// The error of a store whose table may have rows that the user cannot see.
pub(crate) fn filtered() -> Error {
    let message = "row-level security or a view can hide values of the table; name the table itself in the URL, \
                   and connect as a role that bypasses its policies";
    Error::new(ErrorKind::PermissionDenied, message)
}

/// Returns whether the server has rejected a statement, so that it has changed nothing.
pub(crate) fn is_rejected(error: &Error) -> bool {
    let source = error.source().and_then(|source| source.downcast_ref());
    source.is_some_and(|source| Failure::of(source) == Failure::Rejected)
}

/// Returns whether a statement has failed because it has waited too long for a lock.
pub(crate) fn is_lock_timeout(error: &Error) -> bool {
    let source = error.source().and_then(|source| source.downcast_ref());
    source.and_then(tokio_postgres::Error::code) == Some(&SqlState::LOCK_NOT_AVAILABLE)
}
