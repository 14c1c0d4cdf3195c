//! The error type: its kind says what the caller should do, and a flag says whether the outcome is
//! unknown.

use std::{error, fmt, io, sync::Arc};

use crate::{Capability, Key, safety::Refusal};

/// The result type of every fallible function in Leasehold.
pub type Result<T, E = Error> = std::result::Result<T, E>;

/// The category of an [`Error`]. It determines what the caller should do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ErrorKind {
    /// A precondition did not hold, because another writer changed the value first. Read the value
    /// again and decide again.
    Conflict,
    /// The stored data is damaged or does not have the expected format. Repair or delete it.
    Corrupt,
    /// The store does not allow this operation. Check the permissions or the credentials.
    PermissionDenied,
    /// The caller's lease has ended, or a newer holder has taken over. Stop the work that the lease
    /// protected.
    Fenced,
    /// The store has no free space. Delete something, or use another store.
    StorageFull,
    /// The store itself does not exist: there is no such directory or bucket. Check its URL, or
    /// create it.
    StoreNotFound,
    /// An argument is invalid. The same call can never succeed.
    InvalidInput,
    /// The store rejected the call because it receives too many. Retry later.
    Throttled,
    /// The store did not respond in time.
    Timeout,
    /// The store cannot be reached or used at the moment. Retry later.
    Unavailable,
    /// The store does not support a feature that the call requires. Nothing was changed.
    Unsupported(Capability),
    /// Any other error.
    Unexpected,
}

impl ErrorKind {
    /// Returns the name used in messages, metrics and machine-readable output, such as
    /// `storage-full`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Conflict => "conflict",
            Self::Corrupt => "corrupt",
            Self::PermissionDenied => "permission-denied",
            Self::Fenced => "fenced",
            Self::StorageFull => "storage-full",
            Self::StoreNotFound => "store-not-found",
            Self::InvalidInput => "invalid-input",
            Self::Throttled => "throttled",
            Self::Timeout => "timeout",
            Self::Unavailable => "unavailable",
            Self::Unsupported(_) => "unsupported",
            Self::Unexpected => "unexpected",
        }
    }
}

impl fmt::Display for ErrorKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error of a failed call, with the operation, the key and the store.
///
/// A write has one of three outcomes:
///
/// | result | outcome |
/// |---|---|
/// | `Ok` | The write was applied. |
/// | an error, [`is_indeterminate`](Error::is_indeterminate) returns `false` | Nothing was changed. |
/// | an error, [`is_indeterminate`](Error::is_indeterminate) returns `true` | Unknown. The write may have been applied, or may still be applied. |
///
/// ```
/// # use leasehold_core::{ErrorKind, Result, Store};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
/// # let store = Store::new(leasehold_memory::Memory::new());
/// store.put("config", "a").await?;
/// match store.put("config", "b").if_absent().await {
///     Ok(version) => println!("created {version}"),
///     Err(error) if error.is_indeterminate() => println!("read the key to find out: {error}"),
///     Err(error) if error.kind() == ErrorKind::Conflict => println!("exists already: {error}"),
///     Err(error) => return Err(error),
/// }
/// # Ok(()) }
/// ```
///
/// An error never contains secrets.
#[derive(Clone)]
pub struct Error(Box<Inner>);

#[derive(Clone)]
struct Inner {
    kind: ErrorKind,
    message: String,
    operation: Option<&'static str>,
    key: Option<String>,
    /// The key in the store, if a layer maps the caller's keys to others.
    stored_key: Option<String>,
    store: Option<String>,
    retryable: Option<bool>,
    indeterminate: bool,
    refusal: Option<Refusal>,
    source: Option<Arc<dyn error::Error + Send + Sync>>,
}

impl Error {
    /// Creates an error.
    ///
    /// `message` states in lower case what is wrong, and after a semicolon what to do next. It does
    /// not repeat the key and the store: [`with_context`](Error::with_context) and
    /// [`with_store`](Error::with_store) add them.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self(Box::new(Inner {
            kind,
            message: message.into(),
            operation: None,
            key: None,
            stored_key: None,
            store: None,
            retryable: None,
            indeterminate: false,
            refusal: None,
            source: None,
        }))
    }

    /// Creates an error of the kind [`Conflict`](ErrorKind::Conflict).
    pub fn conflict(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Conflict, message)
    }

    /// Creates an error of the kind [`InvalidInput`](ErrorKind::InvalidInput).
    pub fn invalid_input(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::InvalidInput, message)
    }

    /// Creates an error of the kind [`Unsupported`](ErrorKind::Unsupported). An adapter returns it
    /// only if it has written nothing.
    pub fn unsupported(capability: Capability) -> Self {
        let remedy = match capability {
            Capability::ConditionalDelete => "write a value that means \"deleted\" instead",
            _ => "see its capabilities",
        };
        Self::new(
            ErrorKind::Unsupported(capability),
            format!("this store does not offer {capability}; {remedy}"),
        )
    }

    /// Adds the operation, such as `put`, and the key, unless they are set already.
    #[must_use]
    pub fn with_context(mut self, operation: &'static str, key: &Key) -> Self {
        self.0.operation.get_or_insert(operation);
        self.0.key.get_or_insert_with(|| key.as_str().to_owned());
        self
    }

    /// Adds the operation, unless it is set already.
    #[must_use]
    pub fn with_operation(mut self, operation: &'static str) -> Self {
        self.0.operation.get_or_insert(operation);
        self
    }

    /// Replaces the operation.
    ///
    /// Use this in a layer that performs one operation by calling another one.
    #[must_use]
    pub fn replace_operation(mut self, operation: &'static str) -> Self {
        self.0.operation = Some(operation);
        self
    }

    /// Adds the name of the store, unless it is set already.
    #[must_use]
    pub fn with_store(mut self, store: &(impl fmt::Display + ?Sized)) -> Self {
        self.0.store.get_or_insert_with(|| store.to_string());
        self
    }

    /// Replaces the key with the one that the caller used.
    ///
    /// Use this in a layer that changes keys, as [`Namespace`](crate::Namespace) does. The first
    /// key that is replaced remains available as [`stored_key`](Error::stored_key).
    #[must_use]
    pub fn map_key(mut self, rename: impl FnOnce(&str) -> String) -> Self {
        if let Some(stored) = self.0.key.take() {
            self.0.key = Some(rename(&stored));
            self.0.stored_key.get_or_insert(stored);
        }
        self
    }

    /// Marks the outcome of the write as unknown: it may have been applied, or may still be
    /// applied.
    #[must_use]
    pub fn indeterminate(mut self) -> Self {
        self.0.indeterminate = true;
        self
    }

    /// Overrides the default of [`is_retryable`](Error::is_retryable).
    #[must_use]
    pub fn retryable(mut self, retryable: bool) -> Self {
        self.0.retryable = Some(retryable);
        self
    }

    /// Adds the error that caused this one.
    #[must_use]
    pub fn with_source(mut self, source: impl Into<Box<dyn error::Error + Send + Sync>>) -> Self {
        self.0.source = Some(Arc::from(source.into()));
        self
    }

    /// Replaces the advice that follows the [`fact`](Self::fact) of the message.
    #[must_use]
    pub fn with_next_step(mut self, step: &str) -> Self {
        self.0.message = format!("{}; {step}", self.fact());
        self
    }

    /// Attaches the reason of a refusal.
    #[doc(hidden)]
    #[must_use]
    pub fn with_refusal(mut self, refusal: Refusal) -> Self {
        self.0.refusal = Some(refusal);
        self
    }

    pub(crate) fn refusal(&self) -> Option<Refusal> {
        self.0.refusal
    }

    /// Returns the category of the error.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }

    /// Returns `true` if a precondition did not hold, because another writer changed the value
    /// first.
    ///
    /// After a lost response, that writer can be an earlier attempt of the same call. To conclude
    /// that nothing was written, use [`is_lost_race`](Self::is_lost_race).
    pub fn is_conflict(&self) -> bool {
        self.kind() == ErrorKind::Conflict
    }

    /// Returns `true` if another writer changed the value first, and this write was not applied.
    ///
    /// The caller can then read the value again, and decide again.
    pub fn is_lost_race(&self) -> bool {
        self.is_conflict() && !self.is_indeterminate()
    }

    /// Returns `true` if it is safe to retry the same call.
    ///
    /// By default, this is the case for [`Throttled`](ErrorKind::Throttled),
    /// [`Timeout`](ErrorKind::Timeout) and [`Unavailable`](ErrorKind::Unavailable), unless the
    /// outcome is unknown.
    pub fn is_retryable(&self) -> bool {
        self.0.retryable.unwrap_or(
            !self.0.indeterminate
                && matches!(self.0.kind, ErrorKind::Throttled | ErrorKind::Timeout | ErrorKind::Unavailable),
        )
    }

    /// Returns `true` if the outcome of the write is unknown: it may have been applied, or may
    /// still be applied.
    ///
    /// Read the value to find out before you retry the write.
    pub fn is_indeterminate(&self) -> bool {
        self.0.indeterminate
    }

    /// Returns `true` if an idempotent call may succeed when it is retried.
    ///
    /// This includes each unknown outcome, whose cause can be permanent. So limit the retries.
    pub fn is_transient(&self) -> bool {
        self.is_retryable() || self.is_indeterminate()
    }

    /// Returns `true` for a transient error that ends without a change of the call or the settings.
    ///
    /// An idempotent call can be retried without a limit then.
    pub fn is_outage(&self) -> bool {
        use ErrorKind::{Conflict, Throttled, Timeout, Unavailable};
        self.is_retryable()
            || self.is_indeterminate() && matches!(self.kind(), Throttled | Timeout | Unavailable | Conflict)
    }

    /// Returns the key of the call, if it had one.
    pub fn key(&self) -> Option<&str> {
        self.0.key.as_deref()
    }

    /// Returns the key under which the value is stored, if a layer changed the caller's key.
    ///
    /// For example, a namespace adds a prefix. Returns `None` if the key is the same as
    /// [`key`](Error::key).
    pub fn stored_key(&self) -> Option<&str> {
        self.0.stored_key.as_deref().filter(|stored| Some(*stored) != self.key())
    }

    /// Returns the operation that failed, such as `get`, `put` or `list`.
    pub fn operation(&self) -> Option<&'static str> {
        self.0.operation
    }

    /// Returns the message without the operation, the key and the store. `Display` includes them.
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the [message](Error::message) without the next step that follows its semicolon.
    ///
    /// Use it to quote the error in a message that has a next step of its own.
    pub fn fact(&self) -> &str {
        self.message().split("; ").next().unwrap_or_default()
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Inner { operation, key, store, message, indeterminate, .. } = &*self.0;
        match (operation, key) {
            (Some(operation), Some(key)) => write!(f, "{operation} {key:?}")?,
            (Some(operation), None) => f.write_str(operation)?,
            (None, Some(key)) => write!(f, "{key:?}")?,
            (None, None) => {}
        }
        if let Some(stored) = self.stored_key() {
            write!(f, " (stored as {stored:?})")?;
        }
        if let Some(store) = store {
            let space = if operation.is_some() || key.is_some() { " " } else { "" };
            // The URL of a store in memory is "mem:", and a colon follows here anyway.
            write!(f, "{space}in {}", store.trim_end_matches(':'))?;
        }
        if operation.is_some() || key.is_some() || store.is_some() {
            f.write_str(": ")?;
        }
        f.write_str(message)?;
        if *indeterminate {
            f.write_str(" (outcome unknown: it may have been applied)")?;
        }
        Ok(())
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut debug = f.debug_struct("Error");
        debug.field("kind", &self.0.kind).field("message", &self.to_string());
        if let Some(source) = &self.0.source {
            debug.field("source", source);
        }
        debug.finish()
    }
}

impl error::Error for Error {
    fn source(&self) -> Option<&(dyn error::Error + 'static)> {
        self.0.source.as_deref().map(|source| source as &(dyn error::Error + 'static))
    }
}

/// Wraps the error, which [`io::Error::downcast`] returns again.
///
/// An unknown outcome has the kind [`Other`](io::ErrorKind::Other), so that callers do not retry
/// the write as they would after a timeout. A missing store has it, too, so that callers do not
/// mistake it for a missing value.
impl From<Error> for io::Error {
    fn from(error: Error) -> Self {
        let kind = match error.kind() {
            _ if error.is_indeterminate() => io::ErrorKind::Other,
            ErrorKind::Corrupt => io::ErrorKind::InvalidData,
            ErrorKind::InvalidInput => io::ErrorKind::InvalidInput,
            ErrorKind::PermissionDenied => io::ErrorKind::PermissionDenied,
            ErrorKind::StorageFull => io::ErrorKind::StorageFull,
            ErrorKind::Throttled => io::ErrorKind::ResourceBusy,
            ErrorKind::Timeout => io::ErrorKind::TimedOut,
            ErrorKind::Unsupported(_) => io::ErrorKind::Unsupported,
            ErrorKind::Conflict
            | ErrorKind::Fenced
            | ErrorKind::StoreNotFound
            | ErrorKind::Unavailable
            | ErrorKind::Unexpected => io::ErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn display_contains_operation_key_store_and_outcome() {
        let key = Key::new("users/42").unwrap();
        let error = Error::new(ErrorKind::Timeout, "no response within 5 s; try again")
            .with_context("put", &key)
            .with_store("fs:/data")
            .indeterminate();
        assert_eq!(
            error.to_string(),
            "put \"users/42\" in fs:/data: no response within 5 s; try again (outcome unknown: it may have been applied)"
        );
    }

    #[test]
    fn display_renamed_key_shows_both_keys() {
        let key = Key::new("acme/users/42").unwrap();
        let error = Error::conflict("the value changed")
            .with_context("put", &key)
            .with_store("mem:")
            .map_key(|key| key.replacen("acme/", "", 1))
            .map_key(|key| key.replacen("users/", "", 1));
        assert_eq!((error.key(), error.stored_key()), (Some("42"), Some("acme/users/42")));
        assert_eq!(error.to_string(), r#"put "42" (stored as "acme/users/42") in mem: the value changed"#);
    }

    #[test]
    fn is_retryable_unknown_outcome_returns_false() {
        let error = Error::new(ErrorKind::Timeout, "x");
        assert!(error.is_retryable());
        assert!(!error.indeterminate().is_retryable());
    }

    #[test]
    fn io_error_keeps_an_unknown_outcome() {
        let timeout = Error::new(ErrorKind::Timeout, "x");
        assert_eq!(io::Error::from(timeout.clone()).kind(), io::ErrorKind::TimedOut);
        let unknown = io::Error::from(timeout.indeterminate());
        assert_eq!(unknown.kind(), io::ErrorKind::Other);
        assert!(unknown.downcast::<Error>().unwrap().is_indeterminate());
    }

    #[test]
    fn is_retryable_conflict_returns_false() {
        assert!(!Error::conflict("x").is_retryable());
    }
}
