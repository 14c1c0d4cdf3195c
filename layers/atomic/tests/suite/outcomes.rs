//! Crashed writers, refused requests and lost responses.

use std::time::Duration;

use leasehold_core::{ErrorKind, Store};
use leasehold_memory::Memory;
use tokio::time::{Instant, sleep};

use crate::network::{Fate, Network, crash_before_commit, intents, is_intent, is_record, put_all, texts};

const SECOND: Duration = Duration::from_secs(1);

/// Lets the first commit of `network` have this fate.
fn disturb_first_commit(network: &Network, fate: Fate) {
    let mut fate = Some(fate);
    network.disturb(move |key, _| fate.take_if(|_| is_record(key)).unwrap_or(Fate::Delivered));
}

#[tokio::test(start_paused = true)]
async fn crashed_batch_is_invisible_and_aborted_after_three_seconds() {
    let memory = Memory::new();
    Store::new(memory.clone()).put("b", "old").await.unwrap();
    let store = Network::to(&memory).open(1);
    let version = store.head("b").await.unwrap().unwrap().version;
    crash_before_commit(&memory, 0).await;

    let start = Instant::now();
    assert_eq!(texts(&store, ["a", "b"]).await, ["-", "old"]);
    assert_eq!(store.list("").all().await.unwrap().len(), 1);
    assert!(start.elapsed() < SECOND, "readers do not wait");
    store.put("a", "new").await.unwrap();
    assert_eq!(start.elapsed().as_secs(), 3);
    // The batch is aborted, so its other key is free, and has kept its version.
    store.put("b", "new").if_match(version).await.unwrap();
    assert_eq!(start.elapsed().as_secs(), 3);
}

#[tokio::test(start_paused = true)]
async fn batch_that_crashed_after_its_commit_is_finished_by_the_next() {
    let memory = Memory::new();
    let network = Network::to(&memory);
    network.disturb(
        |key, bytes| if key.len() == 1 && !is_intent(bytes) { Fate::Stuck } else { Fate::Delivered },
    );
    put_all(&network.open(0), &["a", "b"], "1").await.unwrap();

    let store = Network::to(&memory).open(0);
    assert_eq!((texts(&store, ["a", "b"]).await, intents(&memory).await), (vec!["1".into(); 2], 2));
    put_all(&store, &["c", "d"], "2").await.unwrap();
    store.flush().await.unwrap();
    assert_eq!((texts(&store, ["a", "b"]).await, intents(&memory).await), (vec!["1".into(); 2], 0));
}

#[tokio::test(start_paused = true)]
async fn lost_commit_is_found_in_the_last_eight_ids() {
    for later_decisions in [0, 1, 8, 9] {
        let memory = Memory::new();
        let network = Network::to(&memory);
        disturb_first_commit(&network, Fate::Lost { is_applied: true });
        let (store, other) = (network.open(0), Network::to(&memory).open(0));
        let use_record = async {
            sleep(SECOND).await;
            for _ in 0..later_decisions {
                put_all(&other, &["c", "d"], "2").await.unwrap();
                other.flush().await.unwrap();
            }
        };
        let (result, ()) = tokio::join!(put_all(&store, &["a", "b"], "1"), use_record);
        let expected = if later_decisions <= 8 { Ok(()) } else { Err(true) };
        assert_eq!(result.map_err(|error| error.is_indeterminate()), expected, "{later_decisions}");
        assert_eq!(texts(&other, ["a", "b"]).await, ["1", "1"]);
        // One put creates the marker. A second attempt would need more than the five others.
        store.flush().await.unwrap();
        assert!(network.take_counts().1 <= 6, "the batch was repeated after {later_decisions} decisions");
    }
}

#[tokio::test(start_paused = true)]
async fn lost_commit_is_found_after_an_abort_of_the_next_batch() {
    let memory = Memory::new();
    let network = Network::to(&memory);
    disturb_first_commit(&network, Fate::Lost { is_applied: true });
    let abort_next = async {
        sleep(SECOND).await;
        crash_before_commit(&memory, 0).await;
        Network::to(&memory).open(1).put("a", "new").await.unwrap();
    };
    let store = network.open(0);
    tokio::join!(put_all(&store, &["c", "d"], "1"), abort_next).0.unwrap();
}

#[tokio::test(start_paused = true)]
async fn commit_that_did_not_arrive_is_sent_again() {
    let network = Network::to(&Memory::new());
    disturb_first_commit(&network, Fate::Lost { is_applied: false });
    let store = network.open(0);
    put_all(&store, &["a", "b"], "1").await.unwrap();
    assert_eq!(texts(&store, ["a", "b"]).await, ["1", "1"]);
}

#[tokio::test(start_paused = true)]
async fn commit_that_is_never_confirmed_is_unknown_and_keeps_intents() {
    let memory = Memory::new();
    let network = Network::to(&memory);
    network.disturb_commits(Fate::Lost { is_applied: false });
    let store = network.open(0);
    assert!(put_all(&store, &["a", "b"], "1").await.unwrap_err().is_indeterminate());
    store.flush().await.unwrap();
    assert_eq!(intents(&memory).await, 2);
}

#[tokio::test(start_paused = true)]
async fn batch_with_a_failing_put_is_rejected_and_leaves_no_intent() {
    let denied = (Fate::Refused(ErrorKind::PermissionDenied), ErrorKind::PermissionDenied);
    let throttled = (Fate::Refused(ErrorKind::Throttled), ErrorKind::Throttled);
    let lost = (Fate::Lost { is_applied: false }, ErrorKind::Unavailable);
    let cases = [("b", denied), ("b", throttled), ("b", lost), ("_cluster/atomic/", lost)];
    for (failing, (fate, kind)) in cases.into_iter().chain([("_cluster/commits/", denied)]) {
        let memory = Memory::new();
        let network = Network::to(&memory);
        network.disturb(move |key, _| if key.starts_with(failing) { fate } else { Fate::Delivered });
        let store = network.open(0);
        let error = put_all(&store, &["a", "b"], "1").await.unwrap_err();
        assert_eq!((error.kind(), error.is_indeterminate()), (kind, false), "{error}");
        assert_eq!((texts(&store, ["a", "b"]).await.concat(), intents(&memory).await), ("--".into(), 0));
    }
}
