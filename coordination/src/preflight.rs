//! Checks that a store implements conditional writes correctly, before anything depends on them.

pub(crate) mod races;

use std::{
    future::IntoFuture,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::{BoxFuture, TryFutureExt, join};
use leasehold_core::{
    Capability, Error, ErrorKind, Json, Precondition, PutOptions, Result, Store, Version, safety::Encoding,
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use self::races::{put, put_once, violation};
use crate::call::{CALL_WITHIN, read_with_timeout, retry_transient, write_with_timeout};

/// The key of the saved result. Another test, or another format of the result, needs another name.
const RESULT_KEY: &str = leasehold_formats::locks::TEST_RESULT;

/// The key of an empty value. In a clone of the store, it has another version.
const MARKER_KEY: &str = "_locks/.preflight/marker";

/// The largest number of places in the saved result.
const MAX_PLACES: usize = 16;

/// The time limit of one run of the test.
const TEST_WITHIN: Duration = Duration::from_secs(60);

/// The result as it is saved in the store.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct SavedResult {
    /// The places where the store has passed the test, the last one first.
    passed: Vec<Place>,
    /// A version that the result had before. The store must reject writes that expect it.
    replaced: Version,
}

/// The place of a store. Backups and mirrors copy the result together with the other values, but it
/// is only valid where the test ran.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Place {
    /// The name of the store, which contains its path or the address of the server.
    store: String,
    /// The version of the marker. `None` if versions are not unique, so that a clone can have the
    /// same.
    marker: Option<Version>,
}

/// The test that the saved result leaves to do.
#[derive(Debug)]
enum RemainingTest {
    /// The store has passed at this place. It must reject a put that expects this version.
    OneWrite(Version),
    /// `place` is `None` if the result cannot be read. `passed` are the other places.
    Whole { place: Option<Place>, passed: Vec<Place> },
}

/// The check of a store for a client that may only observe. Clones share the result.
///
/// The test needs permission to write. Without it, the test is postponed until the client writes.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreCheck(Arc<CheckState>);

#[derive(Debug, Default)]
struct CheckState {
    has_passed: AtomicBool,
    /// The store had no saved result.
    is_first: AtomicBool,
    /// Set from [`StoreCheck::read_result`] until the test starts.
    remaining: Mutex<Option<RemainingTest>>,
}

impl StoreCheck {
    /// Checks the capabilities of `store`, and postpones all requests.
    pub(crate) fn deferred(store: &Store) -> Result<Self> {
        check_capabilities(store).map(|()| Self::default())
    }

    /// Checks `store` like [`check_store`], but also succeeds if the caller may only read it.
    pub(crate) fn for_reads(store: &Store) -> BoxFuture<'_, Result<Self>> {
        Box::pin(async move {
            let check = Self::default();
            match check.for_writes(store).await {
                Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                    let clock = &*store.environment().clock;
                    let read = read_with_timeout(clock, CALL_WITHIN, Box::pin(store.head(RESULT_KEY)));
                    read.await.map_err(|_| error)?;
                }
                result => result?,
            }
            Ok(check)
        })
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.0.has_passed.load(Ordering::Relaxed)
    }

    pub(crate) fn is_first(&self) -> bool {
        self.0.is_first.load(Ordering::Relaxed)
    }

    /// Sends the reads of the check ahead of [`for_writes`](Self::for_writes).
    pub(crate) async fn read_result(&self, store: &Store) -> Result<()> {
        if self.0.remaining.lock().is_none() {
            let read = retry_transient(store.environment(), || read_remaining_test(store)).await;
            *self.0.remaining.lock() = Some(read.map_err(|error| with_context(error, store))?);
        }
        Ok(())
    }

    /// Returns `true` if [`read_result`](Self::read_result) has found that the store passed before.
    pub(crate) fn has_passed_before(&self) -> bool {
        matches!(*self.0.remaining.lock(), Some(RemainingTest::OneWrite(_)))
    }

    /// Checks `store` unless it has passed already.
    pub(crate) async fn for_writes(&self, store: &Store) -> Result<()> {
        // Concurrent callers do not wait for each other, because a runtime can be idle.
        if !self.has_passed() {
            let remaining = self.0.remaining.lock().take();
            self.0.is_first.fetch_or(check(store, remaining).await?, Ordering::Relaxed);
            self.0.has_passed.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
}

/// Tests whether the conditional writes of `store` are safe for locks, counters and manifests.
///
/// Concurrent puts with one condition must have exactly one winner, a read must return its value,
/// and puts with an outdated condition must fail. Unlike
/// [`Leases::connect`](crate::Leases::connect), this always runs the whole test, and saves no
/// result. It uses one key under `_locks/.preflight/`, and deletes it. To find rare faults of a
/// server, use `leasehold-conformance`.
///
/// # Errors
/// - [`Unsupported`](ErrorKind::Unsupported) if the store is not safe. The message names the
///   reason.
/// - Any other error of the store, such as a missing permission. The result is then unknown.
///   Transient errors are retried for 10 s.
///
/// # Cancel safety
/// If it is cancelled, its key can remain.
///
/// # Cost
/// About 20 small writes, and at most as many reads.
///
/// # Examples
/// ```
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// leasehold_coordination::test_conditional_writes(&store).await?;
/// # Ok(()) }
/// ```
pub async fn test_conditional_writes(store: &Store) -> Result<()> {
    check_capabilities(store)?;
    let environment = store.environment();
    let test = || read_with_timeout(&*environment.clock, TEST_WITHIN, Box::pin(races::test_store(store)));
    retry_transient(environment, test).await.map_err(|error| with_context(error, store))
}

/// Checks the capabilities of `store`, and tests its conditional writes. If it has passed the test
/// before at the same place, only one write is tested.
///
/// # Errors
/// `Unsupported` if a capability is missing or the test fails. Otherwise any error of the store;
/// transient errors are retried for 10 s.
///
/// # Cost
/// One read and one rejected write if the store has passed before, and one more read if its
/// versions are unique. Otherwise about 25 small reads and writes, at each start if the saved
/// result was written through another layer, such as `Encrypt`.
pub(crate) fn check_store(store: &Store) -> BoxFuture<'_, Result<()>> {
    Box::pin(check(store, None).map_ok(drop))
}

/// Returns `true` if the store had no saved result.
fn check(store: &Store, mut remaining: Option<RemainingTest>) -> BoxFuture<'_, Result<bool>> {
    // Boxed, so that callers neither store nor compile this large future.
    Box::pin(async move {
        check_capabilities(store)?;
        let environment = store.environment();
        let test = || {
            read_with_timeout(&*environment.clock, TEST_WITHIN, Box::pin(test_once(store, remaining.take())))
        };
        retry_transient(environment, test).await.map_err(|error| with_context(error, store))
    })
}

fn with_context(error: Error, store: &Store) -> Error {
    error.with_operation("check").with_store(store)
}

fn check_capabilities(store: &Store) -> Result<()> {
    let capabilities = store.capabilities();
    if capabilities.supports(Capability::LatestReads) && capabilities.supports(Capability::ConditionalPut) {
        // Locks could use the latest handle, but their holders would then read through this one.
        return store.require(Capability::Linearizable).map_err(|error| with_context(error, store));
    }
    for capability in [Capability::ConditionalPut, Capability::Linearizable] {
        if !capabilities.supports(capability) {
            let message = match capabilities.weakened_by(capability) {
                Some(layer) => format!(
                    "coordination needs a store that is {capability}, and {layer} removes that capability; \
                     use a stack without it, or a separate store"
                ),
                None => format!(
                    "coordination needs a store that is {capability}, and this store does not claim to be; \
                     use another"
                ),
            };
            return Err(with_context(Error::new(ErrorKind::Unsupported(capability), message), store));
        }
    }
    Ok(())
}

/// Reads the saved result, and compares it with the place of the store.
async fn read_remaining_test(store: &Store) -> Result<RemainingTest> {
    let has_marker = store.capabilities().supports(Capability::UniqueVersions);
    let saved = async {
        let marker = async { if has_marker { store.head(MARKER_KEY).await } else { Ok(None) } };
        let (marker, result) = join(marker, store.get(RESULT_KEY).into_future()).await;
        let place = Place { store: store.to_string(), marker: marker?.map(|marker| marker.version) };
        let Some(object) = result? else { return Ok((place, None)) };
        object.json::<SavedResult>().await.map(|saved| (place, Some(saved)))
    };
    let (place, saved) =
        match read_with_timeout(&*store.environment().clock, CALL_WITHIN, Box::pin(saved)).await {
            Err(error) if error.kind() == ErrorKind::Corrupt => (None, None),
            read => read.map(|(place, saved)| (Some(place), saved))?,
        };
    Ok(match saved {
        Some(saved) if place.as_ref().is_some_and(|place| saved.passed.contains(place)) => {
            RemainingTest::OneWrite(saved.replaced)
        }
        saved => RemainingTest::Whole { place, passed: saved.map_or_else(Vec::new, |saved| saved.passed) },
    })
}

/// Tests the store and saves the result, unless a result for this place is saved already.
///
/// Returns `true` if the store had no saved result.
async fn test_once(store: &Store, remaining: Option<RemainingTest>) -> Result<bool> {
    let remaining = match remaining {
        Some(remaining) => remaining,
        None => read_remaining_test(store).await?,
    };
    let (place, passed) = match remaining {
        RemainingTest::OneWrite(replaced) => return test_one_write(store, replaced).await.map(|()| false),
        RemainingTest::Whole { place, passed } => (place, passed),
    };
    races::test_store(store).await?;
    // Other processes that use the store with a layer such as `Encrypt` could not read a new
    // result.
    let Some(place) = place else {
        if !Encoding::of(store).changes_records() {
            tracing::warn!(%store, "programs with other layers use this store, and cannot read the locks of this one");
        }
        return Ok(false);
    };
    let is_first = passed.is_empty();
    match save_result(store, place, passed).await {
        // Some services accept one write per second and key. If many processes start at once, not
        // all of them can save the result in time. The store has passed nevertheless.
        Err(error) if matches!(error.kind(), ErrorKind::Throttled | ErrorKind::Timeout) => Ok(is_first),
        saved => saved.map(|()| is_first),
    }
}

/// Saves that the store has passed at `place`, and at the places in `passed`.
async fn save_result(store: &Store, mut place: Place, mut passed: Vec<Place>) -> Result<()> {
    if store.capabilities().supports(Capability::UniqueVersions) && place.marker.is_none() {
        place.marker = Some(put(store, MARKER_KEY, "", &PutOptions::default()).await?);
    }
    // If this call is interrupted, the next one must be able to read the value and replace it.
    let unique = Version::new(store.environment().random_id());
    let no_result = SavedResult { passed: Vec::new(), replaced: unique };
    let no_result = serde_json::to_string(&no_result).expect("texts are valid JSON");
    let replaced = put(store, RESULT_KEY, &no_result, &PutOptions::default()).await?;
    passed.retain(|other| other.store != place.store);
    passed.insert(0, place);
    passed.truncate(MAX_PLACES);
    let save = store.put(RESULT_KEY, Json(SavedResult { passed, replaced })).into_future();
    write_with_timeout(&*store.environment().clock, CALL_WITHIN, save).await.map(drop)
}

/// Tests one write that the store must reject, because the server may have been replaced since the
/// whole test.
///
/// If the store accepts the write, the saved result is lost. So the whole test runs next time.
async fn test_one_write(store: &Store, replaced: Version) -> Result<()> {
    let no_result = SavedResult { passed: Vec::new(), replaced: replaced.clone() };
    let no_result = serde_json::to_string(&no_result).expect("texts are valid JSON");
    let probe = races::options(Precondition::Matches(replaced), true);
    match put_once(store, RESULT_KEY, &no_result, &probe).await {
        Ok(_) => Err(violation("it accepted a put that must match a version that was replaced")),
        // Only an accepted write proves that the store is unsuitable. For example, the caller may
        // have no permission to write.
        Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_result_format_matches_the_sample() {
        let sample =
            r#"{"passed":[{"store":"fs:a","marker":"1f"},{"store":"s3://b","marker":null}],"replaced":"9a"}"#;
        let place = |store: &str, marker| Place { store: store.to_owned(), marker };
        let passed = vec![place("fs:a", Some(Version::new("1f"))), place("s3://b", None)];
        let saved = SavedResult { passed, replaced: Version::new("9a") };
        assert_eq!(serde_json::to_string(&saved).unwrap(), sample);
        assert_eq!(serde_json::from_str::<SavedResult>(sample).unwrap(), saved);
    }
}
