//! Transactions of fenced stores, on stores that accept conditions and on those that do not.

use std::cell::Cell;

use leasehold_coordination::{FencedStore, Lease};
use leasehold_core::{Error, ErrorKind, Result, Store, Transaction};
use leasehold_memory::Memory;

use crate::{fencing::text, support::*};

/// The data of a lease that has changed hands. Its keys `a` and `b` have the value 5.
struct Takeover {
    data: Store,
    stale: FencedStore,
    fresh: FencedStore,
    lease: Lease,
}

/// Returns a takeover on a store that compares conditions, and on one that writes their keys.
async fn takeovers() -> Vec<Takeover> {
    let mut takeovers = Vec::new();
    for accepts_conditions in [true, false] {
        let (_probe, _clock, store, leases) = world("a").await;
        // A transaction waits after a conflict, so its store does not have the manual clock.
        let data =
            if accepts_conditions { Store::new(Memory::new()) } else { Store::new(store.adapter().clone()) };
        assert_eq!(data.adapter().accepts_conditions(), accepts_conditions);
        let old = take(&leases, "nightly").await;
        let stale = old.fenced(data.clone()).without_local_expiry_check();
        stale.transaction(async |tx| tx.put("a", "5").and(tx.put("b", "5"))).await.unwrap();
        old.release().await.unwrap();
        let lease = take(&leases, "nightly").await;
        takeovers.push(Takeover { fresh: lease.fenced(data.clone()), data, stale, lease });
    }
    takeovers
}

async fn transfer(tx: Transaction) -> Result<()> {
    for (key, delta) in [("a", -1), ("b", 1)] {
        let balance: i64 = tx.get_json(key).await?.unwrap_or(0);
        tx.put_json(key, &(balance + delta))?;
    }
    Ok(())
}

async fn value(data: &Store, key: &str) -> Option<String> {
    text(FencedStore::read_unfenced(data, key).await.unwrap()?.value)
}

#[tokio::test]
async fn transaction_and_single_calls_share_their_keys() {
    for Takeover { fresh, lease: _lease, .. } in takeovers().await {
        fresh.put("deleted", "1").await.unwrap();
        fresh.transaction(transfer).await.unwrap();
        let change = fresh.transaction(async |tx| {
            assert_eq!(tx.get_many(["missing", "new"]).await?, [None, None]);
            tx.put("new", tx.get("a").await?.unwrap())?;
            tx.delete("deleted")
        });
        change.await.unwrap();
        fresh.put("a", "3").await.unwrap();
        let keys = ["a", "b", "new", "deleted", "missing"];
        let expected = [Some("3"), Some("6"), Some("4"), None, None].map(|value| value.map(Into::into));
        assert_eq!(fresh.transaction(async |tx| tx.get_many(keys).await).await.unwrap(), expected);
        for (key, expected) in keys.into_iter().zip(expected) {
            assert_eq!(fresh.get(key).await.unwrap(), expected, "{key}");
        }
    }
}

#[tokio::test]
async fn transaction_seals_each_key_that_it_uses() {
    for key in ["a", "missing"] {
        for access in ["get", "get and fail", "put", "delete"] {
            for Takeover { stale, fresh, lease: _lease, .. } in takeovers().await {
                let result = fresh.transaction(async |tx| match access {
                    "get" => tx.get(key).await.map(drop),
                    "get and fail" => tx.get(key).await.and(Err(Error::invalid_input("refused"))),
                    "put" => tx.put(key, "1"),
                    _ => tx.delete(key),
                });
                assert_eq!(result.await.is_ok(), access != "get and fail");
                let late = stale.transaction(async |tx| tx.put(key, "late")).await.unwrap_err();
                assert_eq!(late.kind(), ErrorKind::Fenced, "{access} {key}: {late}");
            }
        }
    }
}

// The new holder uses one key after the former one has read it, and before it commits.
#[tokio::test]
async fn takeover_before_the_commit_prevents_all_writes() {
    for used in ["a", "only read"] {
        for Takeover { data, stale, fresh, lease: _lease } in takeovers().await {
            let late = stale.transaction(async |tx| {
                tx.get("only read").await?;
                transfer(tx).await?;
                fresh.get(used).await
            });
            let error = late.await.unwrap_err();
            assert!(error.kind() == ErrorKind::Fenced && !error.is_indeterminate(), "{error}");
            assert_eq!([value(&data, "a").await.unwrap(), value(&data, "b").await.unwrap()], ["5", "5"]);
        }
    }
}

#[tokio::test]
async fn change_by_the_same_holder_repeats_the_transaction() {
    for (key, writes) in [("a", true), ("a", false), ("missing", true), ("missing", false)] {
        for Takeover { fresh, lease: _lease, .. } in takeovers().await {
            let runs = Cell::new(0);
            let read = fresh.transaction(async |tx| {
                let mut values = tx.get_many(["b", key]).await?;
                if runs.replace(runs.get() + 1) == 0 {
                    fresh.put(key, "changed").await?;
                }
                if writes {
                    tx.put("b", "1")?;
                }
                Ok::<_, Error>(values.pop().flatten())
            });
            assert_eq!((read.await.unwrap(), runs.get()), (Some("changed".into()), 2), "{key} {writes}");
        }
    }
}

#[tokio::test]
async fn transaction_mixes_no_plain_and_fenced_values() {
    for Takeover { data, fresh, lease: _lease, .. } in takeovers().await {
        data.put("plain", "1").await.unwrap();
        let error =
            fresh.transaction(async |tx| tx.put("a", "2").and(tx.put("plain", "2"))).await.unwrap_err();
        assert!(error.message().contains("adopt"), "{error}");
        let error =
            data.transaction(async |tx| tx.put("a", "2").and(tx.put("plain", "2"))).await.unwrap_err();
        assert!(error.message().contains("is fenced"), "{error}");
        assert_eq!(data.get_json("plain").await.unwrap(), Some(1));
        assert_eq!(value(&data, "a").await.unwrap(), "5");
    }
}

#[tokio::test]
async fn lease_that_ends_before_the_commit_prevents_it() {
    for Takeover { data, fresh, lease, .. } in takeovers().await {
        let lease = Cell::new(Some(lease));
        let late = fresh.transaction(async |tx| {
            transfer(tx).await?;
            lease.take().unwrap().release().await
        });
        assert_eq!(late.await.unwrap_err().kind(), ErrorKind::Fenced);
        assert_eq!(value(&data, "a").await.unwrap(), "5");
    }
}

#[tokio::test]
async fn transaction_can_run_in_a_task() {
    let Takeover { data, fresh, lease: _lease, .. } = takeovers().await.remove(0);
    let key = String::from("owned");
    let task = tokio::spawn(async move { fresh.transaction(async |tx| tx.put(&key, "1")).await });
    task.await.unwrap().unwrap();
    assert_eq!(value(&data, "owned").await.unwrap(), "1");
}
