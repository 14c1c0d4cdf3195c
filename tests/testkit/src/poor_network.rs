//! [`PoorNetwork`]: checks of large transfers over a link that is slow or breaks.

use futures_util::{
    future::try_join_all,
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_core::{Body, Bytes, ErrorKind, Store};
use leasehold_fault_proxy::SlowLink;

use crate::wait_until;

const MIB: u64 = 1 << 20;

/// A store behind a [`SlowLink`].
#[derive(Debug)]
pub struct PoorNetwork<S> {
    /// The store through the link.
    pub store: Store,
    /// The same store without the link.
    pub direct: Store,
    /// The link.
    pub link: SlowLink,
    /// The server, which ends when it is dropped.
    pub server: S,
}

/// Returns random bytes, so that a misplaced range changes the value.
pub fn random_value(size: u64, seed: u64) -> Bytes {
    let mut value = vec![0; size as usize];
    fastrand::Rng::with_seed(seed).fill(&mut value);
    value.into()
}

/// Returns `value` as a stream of unknown size that can be read once, like a pipe.
pub fn piped(value: &Bytes) -> Body {
    let chunks: Vec<_> = value.chunks(64 << 10).map(|chunk| Ok(value.slice_ref(chunk))).collect();
    Body::from_stream(stream::iter(chunks).boxed(), None)
}

async fn assert_has(store: &Store, key: &str, value: &Bytes) {
    assert!(store.get(key).await.unwrap().unwrap().bytes().await.unwrap() == value, "{key} differs");
}

impl<S> PoorNetwork<S> {
    /// Checks that 16 uploads that share the link for more than five seconds are each sent once.
    pub async fn check_shared_link_causes_no_timeout(&self) {
        let value = random_value(MIB / 2, 1);
        self.link.limit_all(3 * MIB / 2);
        try_join_all((0..16).map(|key| self.store.put(key.to_string(), &value).into_future())).await.unwrap();
        assert!(self.link.bytes() < 9 * MIB, "{} bytes were sent", self.link.bytes());
        assert_has(&self.direct, "15", &value).await;
    }

    /// Checks that a download continues after cuts, in a short value, a long one and a range.
    pub async fn check_download_continues(&self) {
        for size in [3 * MIB, 24 * MIB] {
            let value = random_value(size, size);
            self.direct.put("k", &value).await.unwrap();
            self.link.cut_after([MIB / 2, size / 2, size - MIB / 2]);
            assert_has(&self.store, "k", &value).await;
            self.link.cut_after([MIB]);
            let range = self.store.get("k").range(7..size - 9).await.unwrap().unwrap();
            assert!(range.bytes().await.unwrap() == value[7..size as usize - 9]);
        }
        assert_eq!(self.link.failures(), 8);
    }

    /// Checks that a broken download of a value that has changed fails, and says so.
    pub async fn check_download_mixes_no_versions(&self) {
        for new_size in [16 * MIB, 1] {
            let old = random_value(16 * MIB, 1);
            self.direct.put("k", &old).await.unwrap();
            self.link.limit_all(MIB);
            let mut chunks = self.store.get("k").await.unwrap().unwrap().body.into_stream();
            self.link.fail_after(0);
            self.direct.put("k", random_value(new_size, 2)).await.unwrap();
            let failures = self.link.failures();
            let repair = async {
                wait_until("the link has failed", || self.link.failures() > failures).await;
                self.link.repair();
            };
            let read = async {
                let mut received = Vec::new();
                loop {
                    match chunks.try_next().await {
                        Ok(chunk) => received.extend_from_slice(&chunk.expect("the value is cut off")),
                        Err(error) => return (received, error),
                    }
                }
            };
            let ((), (received, error)) = tokio::join!(repair, read);
            assert!(old.starts_with(&received));
            // The error of a body has the key with its namespace.
            let name = error.key().and_then(|key| key.rsplit('/').next());
            assert_eq!((error.kind(), name), (ErrorKind::Unavailable, Some("k")));
            assert!(error.message().contains("changed"), "{error}");
        }
    }

    /// Checks that a download whose connection stays open returns the value with which it started.
    pub async fn check_download_outlasts_a_write(&self) {
        let old = random_value(40 * MIB, 1);
        self.direct.put("k", &old).await.unwrap();
        let mut chunks = self.store.get("k").await.unwrap().unwrap().body.into_stream();
        let mut received = Vec::new();
        while (received.len() as u64) < 6 * MIB {
            received.extend_from_slice(&chunks.try_next().await.unwrap().unwrap());
        }
        self.direct.put("k", "new").await.unwrap();
        while let Some(chunk) = chunks.try_next().await.unwrap() {
            received.extend_from_slice(&chunk);
        }
        assert!(received == old);
    }

    /// Checks that an upload from a pipe outlasts more failures than a small request may have.
    pub async fn check_upload_outlasts_an_outage(&self) {
        let value = random_value(9 * MIB, 1);
        self.link.fail_after(2 * MIB);
        let repair = async {
            // The two parts have five attempts each.
            wait_until("the outage has lasted", || self.link.failures() > 11).await;
            self.link.repair();
        };
        tokio::join!(async { self.store.put("k", piped(&value)).await.unwrap() }, repair);
        assert_has(&self.direct, "k", &value).await;
    }
}
