//! The numbers of requests and of sequential round trips, on a paused clock.

use leasehold_core::{Result, Store};
use leasehold_memory::Memory;
use tokio::time::{Instant, sleep};

use crate::network::{Fate, Network, ROUND_TRIP, is_intent, is_record, put_all};

/// Returns a handle that has committed a batch before, so it knows the marker and a record.
async fn used_handle(memory: &Memory) -> (Network, Store) {
    let network = Network::to(memory);
    let store = network.open(0);
    put_all(&store, &["a", "b"], "0").await.unwrap();
    store.flush().await.unwrap();
    network.take_counts();
    (network, store)
}

async fn round_trips<T>(call: impl IntoFuture<Output = Result<T>>) -> u128 {
    let start = Instant::now();
    call.await.unwrap();
    start.elapsed().as_millis().div_ceil(ROUND_TRIP.as_millis())
}

/// Reads all keys at once, and writes each of them.
async fn transfer(store: &Store, keys: &[String]) -> Result<()> {
    let transaction = store.transaction(|tx| async move {
        tx.get_many(keys).await?;
        keys.iter().try_for_each(|key| tx.put(key, "1"))
    });
    transaction.await
}

fn keys(prefix: &str, count: usize) -> Vec<String> {
    (0..count).map(|number| format!("{prefix}{number}")).collect()
}

#[tokio::test(start_paused = true)]
async fn transaction_returns_after_four_round_trips() {
    for n in [2, 10, 100] {
        let (network, store) = used_handle(&Memory::new()).await;
        assert_eq!(round_trips(transfer(&store, &keys("k", n))).await, 4, "{n} keys");
        assert_eq!(round_trips(store.flush()).await, 1, "{n} keys");
        assert_eq!(network.take_counts(), (2 * n, 2 * n + 1), "{n} keys");
    }
}

#[tokio::test(start_paused = true)]
async fn transactions_in_a_row_need_four_round_trips_each() {
    let (network, store) = used_handle(&Memory::new()).await;
    for number in 0..10 {
        assert_eq!(round_trips(transfer(&store, &keys(&format!("{number}/"), 2))).await, 4);
    }
    store.flush().await.unwrap();
    // The handle reads a second record once, while the first one is still in use.
    assert_eq!(network.take_counts(), (10 * 4 + 1, 10 * 5));
}

#[tokio::test(start_paused = true)]
async fn transactions_of_one_handle_on_the_same_keys_do_not_conflict() {
    let (network, store) = used_handle(&Memory::new()).await;
    for _ in 0..10 {
        put_all(&store, &["a", "b"], "1").await.unwrap();
    }
    store.flush().await.unwrap();
    assert_eq!(network.take_counts(), (10 * 2, 10 * 5));
}

#[tokio::test(start_paused = true)]
async fn first_transaction_of_a_handle_needs_two_more_round_trips() {
    let memory = Memory::new();
    used_handle(&memory).await;
    // One for the marker, and one for the keys of the last batch of the record.
    assert_eq!(round_trips(transfer(&Network::to(&memory).open(0), &keys("k", 2))).await, 6);
}

#[tokio::test(start_paused = true)]
async fn calls_on_one_key_need_one_get_and_at_most_one_put() {
    let (network, store) = used_handle(&Memory::new()).await;
    assert_eq!((round_trips(store.get("a")).await, network.take_counts()), (1, (1, 0)));
    assert_eq!((round_trips(store.head("a")).await, network.take_counts()), (1, (1, 0)));
    assert_eq!((round_trips(store.put("a", "1")).await, network.take_counts()), (2, (1, 1)));
    assert_eq!((round_trips(store.delete("a")).await, network.take_counts()), (2, (1, 1)));
    assert_eq!((round_trips(store.delete("never")).await, network.take_counts()), (1, (1, 0)));
    // The list reads the value of `b`, and knows the tombstone of `a`.
    assert_eq!((round_trips(store.list("").all()).await, network.take_counts()), (1, (1, 0)));
}

#[tokio::test(start_paused = true)]
async fn list_reads_a_tombstone_at_most_once() {
    let memory = Memory::new();
    let ((own_network, own), (network, store)) = (used_handle(&memory).await, used_handle(&memory).await);
    for key in &keys("banned/", 200) {
        own.transaction(|tx| async move { tx.get(key).await.and_then(|_| tx.put("a", "1")) }).await.unwrap();
    }
    own.flush().await.unwrap();
    own_network.take_counts();
    for (store, network, reads) in [(&own, &own_network, 0), (&store, &network, 200), (&store, &network, 0)] {
        assert!(store.list("banned/").await.unwrap().is_empty());
        assert_eq!(network.take_counts(), (reads, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn list_finds_a_key_that_a_commit_has_created_over_a_tombstone() {
    let memory = Memory::new();
    let ((_, store), (network, other)) = (used_handle(&memory).await, used_handle(&memory).await);
    store.delete("a").await.unwrap();
    // The commit arrives a minute after the intents, and they stay.
    let mut first = Some(Fate::Lost { is_applied: false });
    network.disturb(move |key, bytes| match is_record(key) {
        true => first.take().unwrap_or(Fate::Delivered),
        false if is_intent(bytes) => Fate::Delivered,
        false => Fate::Stuck,
    });
    let before_commit = async {
        sleep(10 * ROUND_TRIP).await;
        store.list("a").await
    };
    let (listed, committed) = tokio::join!(before_commit, put_all(&other, &["a", "b"], "1"));
    committed.unwrap();
    assert_eq!((listed.unwrap().len(), store.list("a").await.unwrap().len()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn get_of_a_key_with_an_intent_also_reads_the_record() {
    let (network, store) = used_handle(&Memory::new()).await;
    network.disturb(
        |key, bytes| if key.len() == 1 && !is_intent(bytes) { Fate::Stuck } else { Fate::Delivered },
    );
    put_all(&store, &["a", "b"], "1").await.unwrap();
    sleep(ROUND_TRIP).await;
    network.take_counts();
    assert_eq!(store.get("a").await.unwrap().unwrap().text().await.unwrap(), "1");
    assert_eq!(network.take_counts(), (2, 0));
}
