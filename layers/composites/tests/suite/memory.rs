//! Jobs keep their bound on memory although a list reports the sizes after compression.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt};
use leasehold_composites::{Migration, Mirror, Route, RouteChange, TierChange, Tiered};
use leasehold_core::{
    Body, BoxStream, Bytes, Entry, Key, ListOptions, Middleware, PutOptions, Result, StorageAdapter, Store,
    Version, async_trait,
};
use leasehold_memory::Memory;

const VALUE_BYTES: u64 = 44 << 20;

/// Lists large values as small ones, and measures the bytes of the puts in flight.
#[derive(Clone, Default)]
struct Meter {
    in_flight: Arc<AtomicU64>,
    peak: Arc<AtomicU64>,
}

#[async_trait]
impl Middleware for Meter {
    fn list(&self, inner: &dyn StorageAdapter, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let shrink = |mut entry: Entry| {
            entry.metadata.size = entry.metadata.size.min(100_000);
            entry
        };
        inner.list(options).map_ok(shrink).boxed()
    }

    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        options: PutOptions,
    ) -> Result<Version> {
        let size = body.size().filter(|size| *size == VALUE_BYTES).unwrap_or(0);
        self.peak.fetch_max(self.in_flight.fetch_add(size, Relaxed) + size, Relaxed);
        tokio::time::sleep(Duration::from_millis(100)).await;
        self.in_flight.fetch_sub(size, Relaxed);
        inner.put(key, body, options).await
    }
}

/// Lets `job` copy three large values from the first of three stores.
async fn assert_bounded(job: impl AsyncFnOnce([Store; 3])) {
    let (meter, value) = (Meter::default(), Bytes::from(vec![0; VALUE_BYTES as usize]));
    let stores = [(); 3].map(|()| Store::new(Memory::new()).layer(meter.clone().into_layer()));
    for key in ["large/a", "large/b", "large/c"] {
        stores[0].put(key, value.clone()).await.unwrap();
    }
    job(stores).await;
    assert_eq!(meter.peak.load(Relaxed), 2 * VALUE_BYTES);
}

#[tokio::test(start_paused = true)]
async fn migration_holds_two_large_values() {
    assert_bounded(async |[old, new, _]| {
        Migration::new(old, new).offline().open().await.unwrap().copy().await.unwrap();
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn change_of_routes_holds_two_large_values() {
    assert_bounded(async |[old, new, _]| {
        let route = Route::new(old.clone()).keys("large/**", new).unwrap();
        RouteChange::plan(Route::new(old), route).await.unwrap().apply().await.unwrap();
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn sync_and_restore_of_a_mirror_hold_two_large_values() {
    assert_bounded(async |[primary, replica, new]| {
        Mirror::new(primary).copy(replica.clone()).open().await.unwrap().run().await.unwrap();
        Mirror::new(new).copy(replica).restore().await.unwrap().run().await.unwrap();
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn move_and_run_of_tiers_hold_two_large_values() {
    assert_bounded(async |[old, cold, new]| {
        Tiered::new(old.clone(), cold.clone()).open().await.unwrap().run().await.unwrap();
        let tiered = || Tiered::new(new.clone(), cold.clone()).min_idle(Duration::ZERO).min_bytes(1);
        TierChange::move_hot(tiered(), old).apply().await.unwrap();
        assert_eq!(tiered().open().await.unwrap().run().await.unwrap().moved, 3);
    })
    .await;
}
