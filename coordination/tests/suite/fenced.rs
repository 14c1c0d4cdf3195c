//! The methods of a fenced store other than plain reads and writes.

use futures_util::FutureExt;
use leasehold_coordination::{FencedStore, Lease};
use leasehold_core::{Change, Error, ErrorKind, Json, Store};
use serde::{Deserialize, Serialize};

use crate::{fencing::text, support::*};

async fn fenced_store() -> (Probe, ManualClock, Store, Lease, FencedStore) {
    let (probe, clock, store, leases) = world("a").await;
    let lease = take(&leases, "nightly").await;
    let fenced = lease.fenced(store.clone());
    probe.take();
    (probe, clock, store, lease, fenced)
}

/// Awaits `call` while the clock advances, so that pauses end.
async fn while_time_passes<T>(clock: &ManualClock, call: impl Future<Output = T>) -> T {
    let tick = async {
        loop {
            clock.advance(std::time::Duration::from_millis(5));
            tokio::task::yield_now().await;
        }
    };
    tokio::select! { biased; output = call => output, () = tick => unreachable!("the loop has no end") }
}

#[tokio::test]
async fn put_if_absent_existing_value_conflicts() {
    let (_probe, _clock, _store, _lease, fenced) = fenced_store().await;
    fenced.put("k", "first").if_absent().await.unwrap();
    let error = fenced.put("k", "second").if_absent().await.unwrap_err();
    assert!(error.is_lost_race(), "{error}");
    assert_eq!(text(fenced.get("k").await.unwrap()).as_deref(), Some("first"));
    fenced.delete("k").await.unwrap();
    fenced.put("k", "third").if_absent().await.unwrap();
    assert_eq!(text(fenced.get("k").await.unwrap()).as_deref(), Some("third"));
}

#[tokio::test]
async fn put_if_absent_lost_reply_is_resolved() {
    for fault in [Fault::ReplyLost, Fault::Refused, Fault::Late] {
        let (probe, clock, store, _lease, fenced) = fenced_store().await;
        probe.next_puts([fault]);
        while_time_passes(&clock, fenced.put("k", "v").if_absent().into_future()).await.unwrap();
        assert!(probe.deliver().await.iter().all(Result::is_err), "the late write conflicts");
        let record = FencedStore::read_unfenced(&store, "k").await.unwrap().unwrap();
        assert_eq!((record.sequence, text(record.value).as_deref()), (1, Some("v")), "{fault:?}");
    }
}

#[tokio::test]
async fn update_keep_writes_only_the_seal() {
    let (probe, _clock, store, _lease, fenced) = fenced_store().await;
    for puts in [1, 0] {
        let kept = fenced.update("k", |_| Change::Keep).await.unwrap();
        assert_eq!((kept, probe.take().puts), (None, puts));
    }
    fenced.put("k", "v").await.unwrap();
    let deleted = fenced.update("k", |_| Change::Delete).await.unwrap();
    assert_eq!(deleted, None);
    assert!(store.head("k").await.unwrap().is_some(), "a tombstone stays");
}

#[derive(Debug)]
enum Refusal {
    Full,
    Store(Error),
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Seats {
    taken: u32,
}

#[tokio::test]
async fn try_update_json_returns_the_error_of_the_caller() {
    let (_probe, _clock, _store, _lease, fenced) = fenced_store().await;
    let take_seat = |seats: Option<Seats>| match seats {
        None => Ok(Change::Put(Seats { taken: 1 })),
        Some(Seats { taken }) if taken < 2 => Ok(Change::Put(Seats { taken: taken + 1 })),
        Some(_) => Err(Refusal::Full),
    };
    assert_eq!(fenced.try_update_json("seats", take_seat).await.unwrap(), Some(Seats { taken: 1 }));
    assert_eq!(fenced.try_update_json("seats", take_seat).await.unwrap(), Some(Seats { taken: 2 }));
    assert!(matches!(fenced.try_update_json("seats", take_seat).await, Err(Refusal::Full)));
    assert_eq!(fenced.get_json("seats").await.unwrap(), Some(Seats { taken: 2 }));
    fenced.put("seats", Json("none")).await.unwrap();
    let refused = fenced.try_update_json("seats", take_seat).await.unwrap_err();
    assert!(matches!(refused, Refusal::Store(error) if error.kind() == ErrorKind::Corrupt));
}

#[tokio::test]
async fn list_skips_tombstones() {
    let (probe, _clock, _store, _lease, fenced) = fenced_store().await;
    for key in ["jobs/1", "jobs/2", "jobs/3", "other"] {
        fenced.put(key, key).await.unwrap();
    }
    fenced.delete("jobs/2").await.unwrap();
    assert_eq!(fenced.get("jobs/4").await.unwrap(), None);
    probe.take();
    let listed = fenced.list("jobs/").await.unwrap();
    assert_eq!(probe.take(), RequestCounts { gets: 4, ..RequestCounts::default() }, "all keys are sealed");
    let keys: Vec<_> = listed.iter().map(|(key, value)| (key.as_str(), value.as_ref())).collect();
    assert_eq!(keys, [("jobs/1", &b"jobs/1"[..]), ("jobs/3", b"jobs/3")]);
}

#[tokio::test]
async fn adopt_converts_a_plain_value_once() {
    for fault in [None, Some(Fault::ReplyLost), Some(Fault::Refused), Some(Fault::Late)] {
        let (probe, clock, store, _lease, fenced) = fenced_store().await;
        store.put("k", "plain").await.unwrap();
        probe.next_puts(fault);
        let adopted = while_time_passes(&clock, fenced.adopt("k")).await.unwrap();
        assert_eq!(text(adopted).as_deref(), Some("plain"));
        assert!(probe.deliver().await.iter().all(Result::is_err), "the late write conflicts");
        assert_eq!(text(fenced.adopt("k").await.unwrap()).as_deref(), Some("plain"), "again");
        let record = FencedStore::read_unfenced(&store, "k").await.unwrap().unwrap();
        assert_eq!((record.sequence, text(record.value).as_deref()), (1, Some("plain")), "{fault:?}");
    }
}

#[tokio::test]
async fn adopt_takes_over_a_record_of_another_lease() {
    let (_probe, _clock, store, leases) = world("a").await;
    let (old, new) = (take(&leases, "old").await, take(&leases, "new").await);
    let (old, new) = (old.fenced(store.clone()), new.fenced(store));
    old.put("k", "value").await.unwrap();
    old.delete("deleted").await.unwrap();
    assert_eq!(new.get("k").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(text(new.adopt("k").await.unwrap()).as_deref(), Some("value"));
    assert_eq!(new.adopt("deleted").await.unwrap(), None);
    assert_eq!(old.put("k", "late").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(text(new.get("k").await.unwrap()).as_deref(), Some("value"));
}

#[tokio::test]
async fn adopt_missing_key_returns_none_and_seals_it() {
    let (_probe, _clock, store, lease, fenced) = fenced_store().await;
    assert_eq!(fenced.adopt("k").await.unwrap(), None);
    let record = FencedStore::read_unfenced(&store, "k").await.unwrap().unwrap();
    assert_eq!((record.token, record.value), (lease.token(), None));
}

#[tokio::test]
async fn adopt_never_overwrites_a_concurrent_write() {
    let (probe, clock, store, _lease, fenced) = fenced_store().await;
    store.put("k", "old").await.unwrap();
    probe.next_puts([Fault::Late]);
    assert!(fenced.adopt("k").now_or_never().is_none(), "its write is in flight");
    store.put("k", "new").await.unwrap();
    assert!(probe.deliver().await.iter().all(|late| late.as_ref().is_err_and(Error::is_conflict)));
    assert_eq!(store.get("k").await.unwrap().unwrap().text().await.unwrap(), "new");
    probe.take();
    probe.next_puts([Fault::Late]);
    // The same while the caller still waits: it converts the value of the other program.
    let adopting = async { fenced.adopt("k").await.unwrap() };
    let writing = async {
        probe.until(|counts| counts.puts > 0).await;
        store.put("k", "newer").await.unwrap();
        probe.deliver().await
    };
    let (adopted, late) = while_time_passes(&clock, async { tokio::join!(adopting, writing) }).await;
    assert!(late.iter().all(Result::is_err));
    assert_eq!(text(adopted).as_deref(), Some("newer"));
}

#[tokio::test]
async fn adopt_record_of_a_lease_is_refused() {
    let (_probe, _clock, store, _lease, fenced) = fenced_store().await;
    store.put(leasehold_core::Key::new("tenant/_locks/job").unwrap(), "record").await.unwrap();
    for key in ["_locks/nightly", "tenant/_locks/job"] {
        let before = store.head(key).await.unwrap().unwrap();
        let error = fenced.get(key).await.unwrap_err();
        assert!(!error.message().contains("adopt"), "{error}");
        assert_eq!(fenced.adopt(key).await.unwrap_err().kind(), ErrorKind::InvalidInput);
        assert_eq!(store.head(key).await.unwrap().unwrap(), before);
    }
}
