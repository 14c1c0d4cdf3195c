//! The input of a case, its result, and the assertions that cases share.

use std::{fmt, result, sync::Arc, time::Duration};

use leasehold_core::{Bytes, Capability, Clock, Error, ErrorKind, Metadata, Result, Store, SystemClock};
use parking_lot::Mutex;

use crate::{
    Effort, Fixture, Options,
    call::describe,
    journal::Journal,
    list_check::{check_list, suspect},
};

/// The store under test and the source of randomness for one case.
///
/// Cloning is cheap. All clones share the same store.
#[derive(Clone, Debug)]
pub struct CaseContext(Arc<ContextInner>);

#[derive(Debug)]
struct ContextInner {
    store: Store,
    fixture: Fixture,
    options: Options,
    /// The time on the monotonic clock at which the time budget ends.
    budget_end: Option<Duration>,
    journal: Journal,
    random: Mutex<fastrand::Rng>,
}

/// The reason why a case did not pass.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CaseError {
    /// The case failed. The text says what was expected and what happened.
    ///
    /// The case is [not decided](crate::Outcome::Undecided) if one of its calls had an error such
    /// as a timeout. Otherwise the store broke a promise.
    Failed(String),
    /// The case could not run on this store. The text says why.
    Skipped(String),
}

/// The result of a case or of one of its steps.
pub type CaseResult<T = ()> = result::Result<T, CaseError>;

impl CaseError {
    /// Creates a [`CaseError::Failed`].
    pub fn failed(message: impl fmt::Display) -> Self {
        Self::Failed(message.to_string())
    }

    /// Returns the text of the failure or the reason for the skip.
    pub fn why(&self) -> &str {
        match self {
            Self::Failed(why) | Self::Skipped(why) => why,
        }
    }
}

impl From<Error> for CaseError {
    fn from(error: Error) -> Self {
        Self::Failed(format!("got the error {}", describe(&error)))
    }
}

impl CaseContext {
    pub(crate) async fn new(fixture: Fixture, options: &Options, journal: Journal) -> CaseResult<Self> {
        let store = journal.record(fixture.open().await.map_err(|error| journal.doubt(describe(&error)))?);
        let random = Mutex::new(fastrand::Rng::with_seed(options.seed));
        let budget_end = options.time_budget.map(|budget| SystemClock.monotonic().saturating_add(budget));
        Ok(Self(Arc::new(ContextInner {
            store,
            fixture,
            options: options.clone(),
            budget_end,
            journal,
            random,
        })))
    }

    /// Returns the first handle on the store.
    pub fn store(&self) -> &Store {
        &self.0.store
    }

    /// Opens another handle on the same store.
    ///
    /// # Errors
    ///
    /// Returns [`CaseError::Failed`] if the subject cannot open the handle.
    pub async fn open_handle(&self) -> CaseResult<Store> {
        Ok(self.journal().record(self.0.fixture.open().await.map_err(|error| self.undecided(&error))?))
    }

    /// Returns `count` handles on the same store. The first one is [`store`](Self::store).
    ///
    /// # Errors
    ///
    /// Returns [`CaseError::Failed`] if the subject cannot open a handle.
    pub async fn handles(&self, count: usize) -> CaseResult<Vec<Store>> {
        let mut handles = vec![self.store().clone()];
        while handles.len() < count {
            handles.push(self.open_handle().await?);
        }
        Ok(handles)
    }

    /// Opens a handle that rejects values larger than `max_value_bytes`.
    ///
    /// # Errors
    ///
    /// Returns [`CaseError::Skipped`] if the subject does not offer such handles; see
    /// [`Fixture::limited`]. Returns [`CaseError::Failed`] if the subject cannot open the handle.
    pub async fn open_limited(&self, max_value_bytes: u64) -> CaseResult<Store> {
        let opened = self.0.fixture.open_limited(max_value_bytes).await;
        self.optional_handle(opened, "the subject has no handles with a size limit; see Fixture::limited")
    }

    /// Returns the maximum length of a key in bytes.
    pub fn max_key_bytes(&self) -> usize {
        let limits = self.store().capabilities().limits();
        limits.max_key_bytes.saturating_sub(self.0.fixture.key_overhead())
    }

    /// Returns `true` if lists can contain a second version of a value. See
    /// [`Fixture::moves_values`](crate::Fixture::moves_values).
    pub fn moves_values(&self) -> bool {
        self.0.fixture.can_move_values()
    }

    /// Returns `true` if the store claims `capability`.
    pub fn claims(&self, capability: Capability) -> bool {
        self.store().capabilities().supports(capability)
    }

    /// Returns how many of `full` rounds, steps or keys the case should use.
    ///
    /// The result depends on the [`Effort`] of the run. It is at most `full`, and it is zero only
    /// if `full` is zero.
    pub fn rounds(&self, full: usize) -> usize {
        self.0.options.effort.rounds(full)
    }

    /// Returns the seed of the run.
    pub fn seed(&self) -> u64 {
        self.0.options.seed
    }

    /// Returns a random number generator.
    ///
    /// Its numbers depend only on the seed and on the number of previous calls of this method.
    pub fn random(&self) -> fastrand::Rng {
        self.0.random.lock().fork()
    }

    /// Returns the numbers of the [`rounds`](Self::rounds), or fewer if the time budget ends.
    pub(crate) fn repeat(&self, full: usize) -> impl Iterator<Item = usize> + Send + use<> {
        let (context, min_rounds) = (self.clone(), Effort::Light.rounds(full));
        (0..self.rounds(full)).take_while(move |round| *round < min_rounds || !context.is_over_budget())
    }

    pub(crate) fn has_time_budget(&self) -> bool {
        self.0.budget_end.is_some()
    }

    pub(crate) fn is_over_budget(&self) -> bool {
        self.0.budget_end.is_some_and(|end| SystemClock.monotonic() >= end)
    }

    /// Returns the number of writers in a race.
    pub(crate) fn clients(&self) -> usize {
        self.0.options.clients
    }

    pub(crate) fn options(&self) -> &Options {
        &self.0.options
    }

    pub(crate) fn races_large_values(&self) -> bool {
        self.0.options.races_large_values
    }

    /// Returns `wanted`, or the size limit of the store for values if that is lower.
    pub(crate) fn value_bytes(&self, wanted: usize) -> usize {
        self.store().capabilities().limits().max_value_bytes.min(wanted as u64) as usize
    }

    pub(crate) fn journal(&self) -> &Journal {
        &self.0.journal
    }

    /// Returns the failure for an error that is no evidence against the store.
    pub(crate) fn undecided(&self, error: &Error) -> CaseError {
        self.journal().doubt(describe(error))
    }

    /// Opens `handles` handles, and shares them among `clients`. Also returns the number that each
    /// client has in the journal.
    pub(crate) async fn clients_on(&self, handles: usize, clients: usize) -> CaseResult<Vec<(u64, Store)>> {
        let mut opened = Vec::new();
        for _ in 0..handles {
            opened.push(self.0.fixture.open().await.map_err(|error| self.undecided(&error))?);
        }
        let record = |store: &Store| (self.journal().next_client(), self.journal().record(store.clone()));
        Ok(opened.iter().cycle().take(clients).map(record).collect())
    }

    /// Returns the number of writes through lossy handles.
    pub(crate) fn lossy_rounds(&self) -> usize {
        self.rounds(24).max(self.0.fixture.min_lossy_rounds)
    }

    /// Opens a handle that loses some responses to writes.
    pub(crate) async fn open_lossy(&self) -> CaseResult<Store> {
        self.optional_handle(self.0.fixture.open_lossy().await, "responses of this store cannot be dropped")
    }

    /// Returns the result of a call with an unusual key or prefix.
    ///
    /// Returns `None` if the store has refused the key, and the options allow that.
    pub(crate) fn unless_refused<T>(&self, key: &str, result: Result<T>) -> CaseResult<Option<T>> {
        let is_plain =
            |segment: &str| !segment.is_empty() && segment.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let is_unusual = key.len() > 100 || !key.is_empty() && !key.split('/').all(is_plain);
        let may_refuse = self.0.options.allows_refused_keys && is_unusual;
        match result {
            Err(error)
                if may_refuse && error.kind() == ErrorKind::InvalidInput && !error.is_indeterminate() =>
            {
                self.journal().note_refused_key(key);
                Ok(None)
            }
            result => Ok(Some(result?)),
        }
    }

    /// Writes `value(key)` for each of `keys`. Returns the keys that the store has not refused.
    pub(crate) async fn put_keys<K: AsRef<str> + Send>(
        &self,
        keys: Vec<K>,
        value: impl Fn(&str) -> String + Send,
    ) -> CaseResult<Vec<K>> {
        let mut stored = Vec::new();
        for key in keys {
            let put = self.store().put(key.as_ref(), value(key.as_ref()));
            let result = put.await;
            if self.unless_refused(key.as_ref(), result)?.is_some() {
                stored.push(key);
            }
        }
        Ok(stored)
    }

    fn optional_handle(&self, opened: Result<Option<Store>>, if_missing: &str) -> CaseResult<Store> {
        let store = opened.map_err(|error| self.undecided(&error))?;
        Ok(self.journal().record(store.ok_or_else(|| CaseError::Skipped(if_missing.to_owned()))?))
    }
}

/// Fails the case with a formatted message if the condition is false.
macro_rules! ensure {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err($crate::CaseError::Failed(format!($($message)+)));
        }
    };
}

/// Fails the case if the two values differ. The message names the compared thing.
macro_rules! ensure_eq {
    ($actual:expr, $expected:expr, $($subject:tt)+) => {
        match (&$actual, &$expected) {
            (actual, expected) => {
                if actual != expected {
                    let subject = format!($($subject)+);
                    return Err($crate::context::mismatch(&subject, expected, actual));
                }
            }
        }
    };
}

/// Works like `ensure_eq!` for a result of increments or updates. A difference is a
/// [`LostUpdate`](crate::Violation::LostUpdate).
macro_rules! ensure_sum {
    ($actual:expr, $expected:expr, $($subject:tt)+) => {
        match (&$actual, &$expected) {
            (actual, expected) => {
                if actual != expected {
                    $crate::journal::Journal::note_lost_update();
                    return Err($crate::context::mismatch(&format!($($subject)+), expected, actual));
                }
            }
        }
    };
}

pub(crate) use {ensure, ensure_eq, ensure_sum};

/// Returns the error of `ensure_eq!`.
///
/// Long values are cut to the part around the first difference.
pub(crate) fn mismatch(
    subject: &str,
    expected: &(impl fmt::Debug + ?Sized),
    actual: &(impl fmt::Debug + ?Sized),
) -> CaseError {
    let (expected, actual) = (format!("{expected:?}"), format!("{actual:?}"));
    let common = expected.chars().zip(actual.chars()).take_while(|(one, other)| one == other).count();
    let excerpt = |text: &str| {
        let start = if common > 100 { common - 60 } else { 0 };
        let part: String = text.chars().skip(start).take(240).collect();
        let (before, after) =
            (if start > 0 { "…" } else { "" }, if text.len() > part.len() { "…" } else { "" });
        format!("{before}{part}{after}")
    };
    CaseError::Failed(format!("{subject}: expected {}, got {}", excerpt(&expected), excerpt(&actual)))
}

/// Checks that `call` failed with `kind` and that the error reports a certain outcome.
pub(crate) fn expect_error<T: fmt::Debug>(result: Result<T>, kind: ErrorKind, call: &str) -> CaseResult {
    match result {
        Ok(value) => Err(CaseError::Failed(format!(
            "{call}: expected the error {kind}, but it succeeded with {value:?}"
        ))),
        Err(error) if error.kind() != kind => Err(CaseError::Failed(format!(
            "{call}: expected the error {kind}, got the error {}",
            describe(&error)
        ))),
        Err(error) if error.is_indeterminate() => Err(CaseError::Failed(format!(
            "{call}: expected a certain outcome, got the error {}",
            describe(&error)
        ))),
        Err(_) => Ok(()),
    }
}

/// Returns the value of `key`, or `None` if the key does not exist.
pub(crate) async fn read_value(store: &Store, key: &str) -> CaseResult<Option<Bytes>> {
    Ok(match store.get(key).await? {
        Some(object) => Some(object.bytes().await?),
        None => None,
    })
}

/// Checks that `key` holds the number `expected`.
///
/// White space after the number is allowed, because increments may add it.
pub(crate) async fn expect_number(store: &Store, key: &str, expected: i64) -> CaseResult {
    let bytes = read_value(store, key).await?.unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    ensure_sum!(text.trim_ascii_end(), expected.to_string(), "the number stored for {key:?}");
    expect_value(store, key, Some(&bytes)).await
}

/// Checks that get returns `expected` for `key`, or nothing.
pub(crate) async fn expect_get(store: &Store, key: &str, expected: Option<&[u8]>) -> CaseResult {
    let actual = read_value(store, key).await?;
    let pairs = expected.unwrap_or_default().iter().zip(actual.as_deref().unwrap_or_default());
    let difference = pairs.take_while(|(expected, actual)| expected == actual).count();
    let describe = |bytes: Option<&[u8]>| match bytes {
        None => "no value".into(),
        Some(bytes) if bytes.len() > 40 => {
            let start = difference.min(bytes.len());
            let shown = String::from_utf8_lossy(&bytes[start..bytes.len().min(start + 20)]);
            format!("a value of {} bytes with {shown:?} at offset {start}", bytes.len())
        }
        Some(bytes) => format!("{:?}", String::from_utf8_lossy(bytes)),
    };
    ensure!(
        actual.as_deref() == expected,
        "get {key:?}: expected {}, got {}",
        describe(expected),
        describe(actual.as_deref())
    );
    Ok(())
}

/// Checks that get, head and list agree that `key` has the value `expected`, or does not exist.
pub(crate) async fn expect_value(store: &Store, key: &str, expected: Option<&[u8]>) -> CaseResult {
    expect_get(store, key, expected).await?;
    let size = expected.map(|bytes| bytes.len() as u64);
    let head = store.head(key).await?;
    ensure_eq!(head.as_ref().map(|metadata| metadata.size), size, "the size in head {key:?}");
    check_list!(expect_listed(store, key, head).await.inspect_err(|_| suspect(key))?);
    Ok(())
}

/// Checks that a list agrees with the `head` of `key`.
async fn expect_listed(store: &Store, key: &str, head: Option<Metadata>) -> CaseResult {
    let entries = store.list(key).await?;
    let listed = entries.into_iter().find(|entry| entry.key.as_str() == key).map(|entry| entry.metadata);
    ensure!(listed.is_some() || head.is_none(), "the key {key:?} exists, but is missing in a list");
    if store.capabilities().supports(Capability::ExactListSizes) {
        let [listed, head] = [&listed, &head].map(|metadata| metadata.as_ref().map(|metadata| metadata.size));
        ensure_eq!(listed, head, "the size of {key:?} in the list");
    }
    let (listed, head) = (listed.map(|metadata| metadata.version), head.map(|metadata| metadata.version));
    ensure_eq!(listed, head, "the version of {key:?} in the list, compared with head");
    Ok(())
}
