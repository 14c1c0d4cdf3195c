//! Transactions of two clients. `coordination` runs them on every store and through every layer.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold::{
    Bytes, Capability, Error, ErrorKind, Result, Store, Transaction,
    coordination::{Leases, Node},
    layers::Atomic,
};
use tokio::sync::Barrier;

pub(crate) async fn use_transactions(store_a: &Store, store_b: &Store) {
    let (a, b) = (&store_a.namespace("tx").unwrap(), &store_b.namespace("tx").unwrap());
    if !a.capabilities().supports(Capability::AtomicBatch) {
        let error = a.transaction(|tx| async move { tx.put("k", "v") }).await.unwrap_err();
        return assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::AtomicBatch));
    }
    write_skew_is_prevented(a, b, None).await;
    write_skew_is_prevented(a, b, Some("old")).await;
    transfers_keep_the_sum(a, b).await;
    former_holder_is_fenced(a).await;
}

#[tokio::test]
async fn transactions_work_with_the_layer_atomic() {
    let store = leasehold::open("mem:").await.unwrap().layer(Atomic::new());
    use_transactions(&store, &store).await;
}

async fn former_holder_is_fenced(store: &Store) {
    let leases = Leases::connect(store.clone(), Node::new("a").unwrap()).await.unwrap();
    let data = store.namespace("fenced").unwrap();
    let copy = |tx: Transaction| async move { tx.put("copy", tx.get("source").await?.unwrap_or_default()) };
    let lease = leases.acquire("holder").await.unwrap();
    let former = lease.fenced(data.clone()).without_local_expiry_check();
    former.transaction(copy).await.unwrap();
    lease.release().await.unwrap();

    let lease = leases.acquire("holder").await.unwrap();
    let current = lease.fenced(data);
    current.put("source", "new").await.unwrap();
    assert_eq!(former.transaction(copy).await.unwrap_err().kind(), ErrorKind::Fenced, "{store}");
    current.transaction(copy).await.unwrap();
    assert_eq!(current.get("copy").await.unwrap().unwrap(), "new", "{store}");
    lease.release().await.unwrap();
}

/// Each client changes its own key only if the other key still has its initial value. Both read
/// before either commits, so only one of them may write.
async fn write_skew_is_prevented(a: &Store, b: &Store, initial: Option<&'static str>) {
    if let Some(value) = initial {
        a.put("x", value).await.unwrap();
        a.put("y", value).await.unwrap();
    }
    let initial = &initial.map(Bytes::from);
    let both_have_read = &Barrier::new(2);
    let (a_wrote, b_wrote) = tokio::join!(
        write_if_unchanged(a, "x", "y", initial, both_have_read),
        write_if_unchanged(b, "y", "x", initial, both_have_read),
    );
    assert_ne!(a_wrote, b_wrote, "{a}, {initial:?}");
    let stored = a.transaction(|tx| async move { tx.get_many(["x", "y"]).await }).await.unwrap();
    let expected = [a_wrote, b_wrote].map(|wrote| if wrote { Some("new".into()) } else { initial.clone() });
    assert_eq!(stored, expected, "{a}");
}

async fn write_if_unchanged(
    store: &Store,
    own: &str,
    other: &str,
    initial: &Option<Bytes>,
    read: &Barrier,
) -> bool {
    let is_first_attempt = &AtomicBool::new(true);
    let wrote = store.transaction(|tx| async move {
        let is_unchanged = tx.get(other).await? == *initial;
        if is_first_attempt.swap(false, Ordering::Relaxed) {
            read.wait().await;
        }
        if is_unchanged {
            tx.put(own, "new")?;
        }
        Ok::<_, Error>(is_unchanged)
    });
    wrote.await.unwrap()
}

async fn transfers_keep_the_sum(a: &Store, b: &Store) {
    let (first, second) = tokio::join!(transfer(a, "p", "q", 1), transfer(b, "q", "p", 10));
    first.and(second).unwrap();
    assert_eq!(a.get_json("p").await.unwrap(), Some(27), "{a}");
}

/// Transfers `amount` three times, and checks the sum after each transfer.
async fn transfer(store: &Store, from: &str, to: &str, amount: i64) -> Result<()> {
    let add = |amount: i64| {
        store.transaction(move |tx| async move {
            let mut sum = 0;
            for (key, delta) in [(from, -amount), (to, amount)] {
                let balance: i64 = tx.get_json(key).await?.unwrap_or(0);
                sum += balance;
                if delta != 0 {
                    tx.put_json(key, &(balance + delta))?;
                }
            }
            Ok::<_, Error>(sum)
        })
    };
    for _ in 0..3 {
        assert_eq!((add(amount).await?, add(0).await?), (0, 0), "{store}");
    }
    Ok(())
}
