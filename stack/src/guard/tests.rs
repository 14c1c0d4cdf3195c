//! The requests and the delays of a guard, in simulated time.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold::layers::{Encrypt, FaultInjection, KeyRing, Metrics, OperationKind};
use leasehold_core::{Routine, safety::LayerRecord};
use leasehold_memory::Memory;
use leasehold_testkit::TestClock;
use tokio::time::{Instant, sleep};

use super::*;

const LATENCY: Duration = Duration::from_millis(30);
const MINUTE: Duration = Duration::from_secs(60);

/// Returns a store, its faults and its calls, and a handle with a guard that has read its records.
async fn open() -> (Store, FaultInjection, Metrics, Store) {
    let bare = Store::new(Memory::new()).with_environment(TestClock::paused().environment());
    let (faults, calls) = (
        FaultInjection::new().with_environment(TestClock::paused().environment()).latency(LATENCY),
        Metrics::new(),
    );
    let slow = bare.clone().layer(faults.clone()).layer(calls.clone());
    let handle = Handle { roles: Roles::All, frames: Frames::Required, ..Handle::default() };
    let guarded = Guard::new(&slow, None, handle).add_to(slow);
    guarded.put("first", "v").await.unwrap();
    (bare, faults, calls, guarded)
}

async fn replace(store: &Store) {
    let role = r#"{"role":"the old store of an offline migration","settings":"a migration","phase":"ended"}"#;
    store.put("_leasehold/composite", role).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn idle_handle_notices_a_new_role_before_its_next_write() {
    let (bare, _, _, guarded) = open().await;
    replace(&bare).await;
    sleep(MINUTE).await;
    let error = guarded.put("k", "v").await.unwrap_err();
    assert!(error.message().contains("old store"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn busy_handle_reads_its_role_each_minute_without_a_delay() {
    let (_, _, calls, guarded) = open().await;
    let before = calls.snapshot().total();
    for _ in 0..180 {
        sleep(Duration::from_secs(1)).await;
        let start = Instant::now();
        guarded.put("k", "v").await.unwrap();
        assert_eq!(start.elapsed(), LATENCY);
    }
    assert_eq!(calls.snapshot().total() - before, 180 + 3);
}

#[tokio::test(start_paused = true)]
async fn renewal_never_waits_for_the_role() {
    let (bare, faults, _, guarded) = open().await;
    let renew = || Routine::mark(Some(Routine::Renewal(MINUTE)), guarded.put("k", "v").into_future());
    let silence = faults.hold(OperationKind::Get);
    sleep(5 * MINUTE).await;
    let start = Instant::now();
    renew().await.unwrap();
    assert_eq!(start.elapsed(), LATENCY);
    replace(&bare).await;
    silence.open();
    sleep(MINUTE).await;
    renew().await.unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn write_continues_if_the_role_cannot_be_read_again() {
    let (_, faults, _, guarded) = open().await;
    let _silence = faults.hold(OperationKind::Get);
    sleep(MINUTE).await;
    let start = Instant::now();
    tokio::time::timeout(Duration::from_secs(1), guarded.put("dropped", "v").into_future())
        .await
        .unwrap_err();
    for key in ["a", "b"] {
        guarded.put(key, "v").await.unwrap();
    }
    assert_eq!(start.elapsed(), Duration::from_secs(2) + 2 * LATENCY);
}

#[tokio::test(start_paused = true)]
async fn key_for_each_tenant_costs_no_request() {
    for is_above_namespace in [true, false] {
        let (bare, _, calls, guarded) = open().await;
        let (before, guarded) = (calls.snapshot().total(), &guarded);
        let write = |tenant: u16| async move {
            let mut key = [0; 32];
            key[..2].copy_from_slice(&tenant.to_le_bytes());
            let (name, encrypt) = (tenant.to_string(), Encrypt::new(KeyRing::new("1", key)?));
            match is_above_namespace {
                true => guarded.namespace(name)?.layer(encrypt).put("k", "v").await,
                false => guarded.clone().layer(encrypt).namespace(name)?.put("k", "v").await,
            }
        };
        try_join_all((0..10_000).map(write)).await.unwrap();
        // A layer directly on the store is recorded with a read and a put, and without its key.
        let recorded = u64::from(!is_above_namespace);
        assert_eq!(calls.snapshot().total() - before, 10_000 + 2 * recorded);
        let record = LayerRecord::read(&bare).await.unwrap();
        assert_eq!(record.namespaces.values().filter(|it| it.keys.is_empty()).count() as u64, recorded);
    }
}
