//! Functions that several tests share, most of them for a [`FlakyStore`].

use std::{sync::Arc, time::Duration};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{Backoff, Body, Bytes, Error, ErrorKind, Store};
use leasehold_object_store::{ObjectStoreAdapter, StoreProfile};
use object_store::{ObjectStoreExt, path::Path};

use crate::flaky_store::FlakyStore;

pub(crate) const MAX_ATTEMPTS: u32 = 4;

/// Opens an adapter that waits only briefly between attempts.
pub(crate) fn open(flaky: &Arc<FlakyStore>, profile: StoreProfile, max_attempts: u32) -> Store {
    let backoff = Backoff {
        max_attempts,
        initial_backoff: Duration::from_micros(10),
        max_backoff: Duration::from_micros(200),
    };
    Store::new(ObjectStoreAdapter::new(flaky.clone(), profile).resolve_backoff(backoff))
}

pub(crate) fn open_with(flaky: &Arc<FlakyStore>, profile: StoreProfile) -> Store {
    open(flaky, profile, MAX_ATTEMPTS)
}

/// Returns an empty flaky store, and an adapter on it that has all capabilities of `InMemory`.
pub(crate) fn new_flaky() -> (Arc<FlakyStore>, Store) {
    let flaky = Arc::new(FlakyStore::new());
    let store = open_with(&flaky, StoreProfile::in_memory());
    (flaky, store)
}

/// Returns the profile of a store without any claims that sends each request once.
pub(crate) fn minimal_profile() -> StoreProfile {
    StoreProfile::unknown().without_internal_retries()
}

/// Reads a text directly from the underlying store.
pub(crate) async fn read(flaky: &FlakyStore, key: &str) -> String {
    let object = flaky.inner().get(&Path::from(key)).await.expect("the key exists");
    let bytes = object.bytes().await.expect("the underlying store has no faults");
    String::from_utf8(bytes.to_vec()).expect("the value is text")
}

#[track_caller]
pub(crate) fn assert_not_applied(error: &Error, kind: ErrorKind) {
    assert_eq!(error.kind(), kind, "{error}");
    assert!(!error.is_indeterminate(), "{error}");
}

#[track_caller]
pub(crate) fn assert_indeterminate(error: &Error, kind: ErrorKind) {
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.is_indeterminate() && !error.is_retryable(), "{error}");
}

/// Returns a stream of `count` MiB in chunks of half a MiB.
pub(crate) fn mebibytes(count: usize) -> Body {
    let chunks = stream::repeat_with(|| Ok(Bytes::from(vec![7; 1 << 19]))).take(2 * count);
    Body::from_stream(chunks.boxed(), None)
}

/// Installs the provider of cryptography that the HTTP client of `object_store` needs.
pub(crate) fn install_tls_provider() {
    #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
    let _ = rustls::crypto::ring::default_provider().install_default();
}
