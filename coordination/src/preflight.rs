//! Checks that a store implements conditional writes correctly, before anything depends on them.

use std::{
    future::IntoFuture,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::{BoxFuture, join_all};
use leasehold_core::{
    Backoff, Capability, Error, ErrorKind, Json, Key, Precondition, Result, Store, Version,
};
use serde::{Deserialize, Serialize};

use crate::call::{CALL_WITHIN, read_with_timeout, remove, retry_transient, write_with_timeout};

/// The key prefix of the test records.
const PREFIX: &str = "_locks/.preflight";

/// The key of the saved result. Another test, or another format of the result, needs another name.
const RESULT_KEY: &str = "_locks/.preflight/result-1";

/// The key of an empty value. In a copy of the store, it has another version.
const MARKER_KEY: &str = "_locks/.preflight/marker";

/// The largest number of places in the saved result.
const MAX_PLACES: usize = 16;

/// The number of concurrent writers in a race.
const WRITERS: usize = 8;

/// The number of times that a put is repeated after its response was lost.
const MAX_LOST_RESPONSES: u32 = 2;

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
    /// The version of the marker. `None` if versions are not unique, so that a copy can have the
    /// same.
    marker: Option<Version>,
}

/// The check of a store for a client that may only observe. Clones share the result.
///
/// The test needs permission to write. Without it, the test is postponed until the client writes.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoreCheck(Arc<AtomicBool>);

impl StoreCheck {
    /// Checks `store` like [`check_store`], but also succeeds if the caller may only read it.
    pub(crate) async fn for_reads(store: &Store) -> Result<Self> {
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
    }

    /// Checks `store` unless it has passed already.
    pub(crate) async fn for_writes(&self, store: &Store) -> Result<()> {
        // Concurrent callers do not wait for each other, because a runtime can be idle.
        if !self.0.load(Ordering::Relaxed) {
            check_store(store).await?;
            self.0.store(true, Ordering::Relaxed);
        }
        Ok(())
    }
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
    // Boxed, so that callers neither store nor compile this large future.
    Box::pin(check(store))
}

async fn check(store: &Store) -> Result<()> {
    for capability in [Capability::Linearizable, Capability::ConditionalPut] {
        let capabilities = store.capabilities();
        if !capabilities.supports(capability) {
            let message = match capabilities.weakened_by(capability) {
                Some(layer) => format!(
                    "coordination needs a store that is {capability}, and {layer} removes that capability; \
                     use the store below it"
                ),
                None => format!(
                    "coordination needs a store that is {capability}, and this store does not claim to be; \
                     use another"
                ),
            };
            return Err(Error::new(ErrorKind::Unsupported(capability), message)
                .with_operation("check")
                .with_store(store));
        }
    }
    let environment = store.environment();
    let test = || read_with_timeout(&*environment.clock, TEST_WITHIN, Box::pin(test_once(store)));
    retry_transient(environment, test).await.map_err(|error| error.with_operation("check").with_store(store))
}

/// Tests the store and saves the result, unless a result for this place is saved already.
async fn test_once(store: &Store) -> Result<()> {
    let clock = &*store.environment().clock;
    let has_marker = store.capabilities().supports(Capability::UniqueVersions);
    let saved = async {
        let marker = if has_marker { store.head(MARKER_KEY).await? } else { None };
        let place = Place { store: store.to_string(), marker: marker.map(|marker| marker.version) };
        let Some(object) = store.get(RESULT_KEY).await? else { return Ok((place, None)) };
        object.json::<SavedResult>().await.map(|saved| (place, Some(saved)))
    };
    let (place, saved) = match read_with_timeout(clock, CALL_WITHIN, Box::pin(saved)).await {
        Err(error) if error.kind() == ErrorKind::Corrupt => (None, None),
        read => read.map(|(place, saved)| (Some(place), saved))?,
    };
    let passed = match saved {
        Some(saved) if place.as_ref().is_some_and(|place| saved.passed.contains(place)) => {
            return test_one_write(store, saved.replaced).await;
        }
        saved => saved.map_or_else(Vec::new, |saved| saved.passed),
    };
    // A new key for each run: late writes of an earlier run cannot disturb this one.
    let key = format!("{PREFIX}/probe-{}", store.environment().random_id());
    let result = test_conditional_writes(store, &key).await;
    let deleted = remove(store, &Key::new(&key)?).await;
    result?;
    deleted?;
    // Other processes that use the store with a layer such as `Encrypt` could not read a new
    // result.
    let Some(place) = place else { return Ok(()) };
    match save_result(store, place, passed).await {
        // Some services accept one write per second and key. If many processes start at once, not
        // all of them can save the result in time. The store has passed nevertheless.
        Err(error) if matches!(error.kind(), ErrorKind::Throttled | ErrorKind::Timeout) => Ok(()),
        saved => saved,
    }
}

/// Saves that the store has passed at `place`, and at the places in `passed`.
async fn save_result(store: &Store, mut place: Place, mut passed: Vec<Place>) -> Result<()> {
    if store.capabilities().supports(Capability::UniqueVersions) && place.marker.is_none() {
        place.marker = Some(put(store, MARKER_KEY, "", &Precondition::None).await?);
    }
    // If this call is interrupted, the next one must be able to read the value and replace it.
    let unique = Version::new(store.environment().random_id());
    let no_result = SavedResult { passed: Vec::new(), replaced: unique };
    let no_result = serde_json::to_string(&no_result).expect("texts are valid JSON");
    let replaced = put(store, RESULT_KEY, &no_result, &Precondition::None).await?;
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
    let put = store.put(RESULT_KEY, Json(no_result)).if_match(replaced);
    match write_with_timeout(&*store.environment().clock, CALL_WITHIN, put.into_future()).await {
        Ok(_) => Err(violation("it accepted a put that must match a version that was replaced")),
        // Only an accepted write proves that the store is unsuitable. For example, the caller may
        // have no permission to write.
        Err(_) => Ok(()),
    }
}

async fn test_conditional_writes(store: &Store, key: &str) -> Result<()> {
    let created = race(store, key, &Precondition::Absent).await?;
    let updated = race(store, key, &Precondition::Matches(created.clone())).await?;
    for (precondition, problem) in [
        (Precondition::Absent, "it accepted a create-only put on a key that exists"),
        (Precondition::Matches(created), "it accepted a put that must match a version that was replaced"),
    ] {
        match put(store, key, "must be rejected", &precondition).await {
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error),
            Ok(_) => return Err(violation(problem)),
        }
    }
    // The rejected puts must not have changed the value.
    let head = || read_with_timeout(&*store.environment().clock, CALL_WITHIN, Box::pin(store.head(key)));
    match retry_transient(store.environment(), head).await? {
        Some(metadata) if metadata.version == updated => Ok(()),
        _ => Err(violation("a read after an acknowledged write did not return it")),
    }
}

/// Sends concurrent writes with the same precondition. Exactly one must succeed, and the next read
/// must return it.
async fn race(store: &Store, key: &str, precondition: &Precondition) -> Result<Version> {
    let bodies: Vec<_> = (0..WRITERS).map(|_| store.environment().random_id()).collect();
    let results = join_all(bodies.iter().map(|body| put(store, key, body, precondition))).await;
    let (mut winner, mut unknown) = (None, 0);
    for (body, result) in bodies.iter().zip(results) {
        match result {
            Ok(version) if winner.is_none() => winner = Some((body, version)),
            Ok(_) => {
                return Err(violation(&format!("it accepted more than one of {WRITERS} concurrent puts")));
            }
            Err(error) if error.is_conflict() => unknown += usize::from(error.is_indeterminate()),
            Err(error) => return Err(error),
        }
    }
    // Such a race proves nothing: its winner is not known, or no put has certainly lost.
    if (winner.is_none() && unknown > 0) || unknown >= WRITERS - 1 {
        return Err(Error::new(ErrorKind::Timeout, "the outcomes of puts are unknown; check the network"));
    }
    let Some((body, version)) = winner else {
        return Err(violation(&format!("it accepted none of {WRITERS} concurrent puts")));
    };
    let stored = || async {
        let Some(object) = store.get(key).await? else { return Ok(None) };
        Ok(Some((object.version().clone(), object.bytes().await?)))
    };
    let read = || read_with_timeout(&*store.environment().clock, CALL_WITHIN, Box::pin(stored()));
    match retry_transient(store.environment(), read).await? {
        Some((read, bytes)) if read == version && bytes == body.as_bytes() => Ok(version),
        _ => Err(violation("a read after an acknowledged write did not return it")),
    }
}

/// Sends one put, and repeats it if the store rejects it without applying it, for example because
/// of a rate limit.
///
/// It also repeats a put whose response was lost, because few runs of the whole test would pass on
/// a bad network. A conflict after that is indeterminate.
async fn put(store: &Store, key: &str, body: &str, precondition: &Precondition) -> Result<Version> {
    let environment = store.environment();
    let clock = &*environment.clock;
    let send = || {
        let put = store.put(key, body).precondition(precondition.clone());
        write_with_timeout(clock, CALL_WITHIN, put.into_future())
    };
    let backoff = Backoff::new(Duration::from_millis(100), Duration::MAX);
    let (mut rejected, mut lost) = (0, 0);
    loop {
        match send().await {
            Err(error) if error.is_retryable() && rejected < 6 => {
                backoff.wait(rejected, environment).await;
                rejected += 1;
            }
            Err(error) if error.is_indeterminate() && lost < MAX_LOST_RESPONSES => lost += 1,
            Err(error) if lost > 0 => return Err(error.indeterminate()),
            result => return result,
        }
    }
}

fn violation(problem: &str) -> Error {
    Error::new(
        ErrorKind::Unsupported(Capability::ConditionalPut),
        format!(
            "this store does not keep conditional writes ({problem}), so two processes could hold one lease; \
             use another store"
        ),
    )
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
