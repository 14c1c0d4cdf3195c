//! The whole test of a store: concurrent conditional writes of one key, and writes that must fail.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_core::{
    Backoff, Body, Bytes, Capability, Error, ErrorKind, Key, Precondition, PutOptions, Result, Store, Version,
};
use leasehold_formats::locks::PROBES;

use crate::call::{CALL_WITHIN, read_with_timeout, remove, retry_transient, write_with_timeout};

/// The key prefix of the test records.
pub(crate) const PREFIX: &str = "_locks/.preflight";

/// The number of concurrent writers in a race.
const WRITERS: usize = 8;

/// The number of times that a put is retried after its response was lost.
const MAX_LOST_RESPONSES: u32 = 2;

/// Tests the conditional writes of `store`, and deletes the test record.
pub(super) async fn test_store(store: &Store) -> Result<()> {
    // A probe costs one request less. But a proxy that sends it twice hides the winner of a race.
    for is_probe in [true, false] {
        // A new key for each run: late writes of an earlier run cannot disturb this one.
        let key = format!("{PROBES}{}", store.environment().random_id());
        let result = test_key(store, &key, is_probe).await;
        let deleted = remove(store, &Key::new(&key)?).await;
        let had_winners = result?;
        deleted?;
        if had_winners {
            return Ok(());
        }
    }
    Err(violation(&format!("it accepted none of {WRITERS} concurrent puts")))
}

/// Returns `false` if the store has rejected all puts of a race.
async fn test_key(store: &Store, key: &str, is_probe: bool) -> Result<bool> {
    let absent = options(Precondition::Absent, is_probe);
    let Some((_, created)) = race(store, key, &absent).await? else { return Ok(false) };
    let matches = options(Precondition::Matches(created), is_probe);
    let Some((body, updated)) = race(store, key, &matches).await? else { return Ok(false) };
    let (environment, stale) = (store.environment(), "a read after an acknowledged write did not return it");
    let stored = || async {
        let Some(object) = store.get(key).await? else { return Ok(None) };
        Ok(Some((object.version().clone(), object.bytes().await?)))
    };
    let read = || read_with_timeout(&*environment.clock, CALL_WITHIN, Box::pin(stored()));
    match retry_transient(environment, read).await? {
        Some((version, bytes)) if version == updated && bytes == body.as_bytes() => {}
        _ => return Err(violation(stale)),
    }
    for (options, problem) in [
        (absent, "it accepted a create-only put on a key that exists"),
        (matches, "it accepted a put that must match a version that was replaced"),
    ] {
        match put(store, key, "must be rejected", &options).await {
            Err(error) if error.is_conflict() => {}
            Err(error) => return Err(error),
            Ok(_) => return Err(violation(problem)),
        }
    }
    // The rejected puts must not have changed the value.
    let head = || read_with_timeout(&*environment.clock, CALL_WITHIN, Box::pin(store.head(key)));
    match retry_transient(environment, head).await? {
        Some(metadata) if metadata.version == updated => Ok(true),
        _ => Err(violation(stale)),
    }
}

/// Sends concurrent writes with the same precondition, of which at most one may succeed. Returns
/// its value and its version, or `None` if the store has rejected all.
async fn race(store: &Store, key: &str, options: &PutOptions) -> Result<Option<(String, Version)>> {
    let bodies: Vec<_> = (0..WRITERS).map(|_| store.environment().random_id()).collect();
    let results = join_all(bodies.iter().map(|body| put(store, key, body, options))).await;
    let (mut winner, mut unknown) = (None, 0);
    for (body, result) in bodies.into_iter().zip(results) {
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
    Ok(winner)
}

pub(super) fn options(precondition: Precondition, is_probe: bool) -> PutOptions {
    let mut options = PutOptions::from(precondition);
    options.is_probe = is_probe;
    options
}

/// Sends one put, and retries it if the store rejects it without applying it, for example because
/// of a rate limit.
///
/// It also retries a put whose response was lost, because few runs of the whole test would pass on
/// a bad network. A conflict after that is indeterminate.
pub(super) async fn put(store: &Store, key: &str, body: &str, options: &PutOptions) -> Result<Version> {
    let environment = store.environment();
    let backoff = Backoff::new(Duration::from_millis(100), Duration::MAX);
    let (mut rejected, mut lost) = (0, 0);
    loop {
        match put_once(store, key, body, options).await {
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

pub(super) async fn put_once(store: &Store, key: &str, body: &str, options: &PutOptions) -> Result<Version> {
    let key = Key::new(key)?;
    let put = store.adapter().put(&key, Body::from_bytes(Bytes::from(body.to_owned())), options.clone());
    write_with_timeout(&*store.environment().clock, CALL_WITHIN, put).await
}

pub(super) fn violation(problem: &str) -> Error {
    Error::new(
        ErrorKind::Unsupported(Capability::ConditionalPut),
        format!(
            "this store does not keep conditional writes ({problem}), so two processes could hold one lease; \
             use another store"
        ),
    )
}
