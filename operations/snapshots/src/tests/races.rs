//! Snapshots beside writers and other operations on the repository.

use std::{
    collections::HashMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use leasehold_core::{Key, Store};

use super::{Values, repository, restored, stores};
use crate::SnapshotRepository;

const ROUNDS: u64 = 100;
const KEYS: usize = 8;
const WRITES: usize = 200;

/// Orders events of all tasks.
#[derive(Default)]
struct Ticket(AtomicUsize);

impl Ticket {
    fn next(&self) -> usize {
        self.0.fetch_add(1, Ordering::SeqCst)
    }
}

/// The states of each key, with the first and the last moment at which a reader could see each.
type History = HashMap<Key, Vec<(Option<Vec<u8>>, Range<usize>)>>;

/// Writes and deletes values, as the only writer of the store.
async fn write(store: Store, ticket: Arc<Ticket>, seed: u64) -> History {
    let mut random = fastrand::Rng::with_seed(seed);
    let keys = (0..KEYS).map(|index| Key::new(format!("key/{index}")).unwrap());
    let mut history: History = keys.map(|key| (key, vec![(None, 0..usize::MAX)])).collect();
    for number in 0..WRITES {
        let key = Key::new(format!("key/{}", random.usize(..KEYS))).unwrap();
        let size = random.usize(1..30);
        let value = (random.u8(..4) > 0).then(|| format!("{number:size$}").into_bytes());
        let start = ticket.next();
        match value.clone() {
            Some(value) => store.put(&key, value).await.map(drop).unwrap(),
            None => store.delete(&key).await.unwrap(),
        }
        let states = history.get_mut(&key).unwrap();
        states.last_mut().unwrap().1.end = ticket.next();
        states.push((value, start..usize::MAX));
        tokio::task::yield_now().await;
    }
    history
}

fn check(history: &History, values: &Values, time: &Range<usize>) {
    for (key, states) in history {
        let value = values.get(key).map(|(value, _)| value);
        let is_possible = states
            .iter()
            .any(|(state, seen)| state.as_ref() == value && seen.start < time.end && time.start < seen.end);
        assert!(is_possible, "{key} had not the value {value:?} during {time:?}: {states:?}");
    }
}

/// Creates snapshots. Returns each with the time in which it was created.
async fn create(
    repository: SnapshotRepository,
    source: Store,
    ticket: Arc<Ticket>,
) -> Vec<(String, Range<usize>)> {
    let mut created = Vec::new();
    for _ in 0..4 {
        let start = ticket.next();
        let snapshot = repository.create(&source).await.unwrap();
        created.push((snapshot.id, start..ticket.next()));
    }
    created
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn values_are_from_the_time_of_the_snapshot() {
    let mut checked = 0;
    for seed in 0..ROUNDS {
        let [source, target, _] = stores();
        let (ticket, repository) = (Arc::new(Ticket::default()), repository(&target));
        let writer = tokio::spawn(write(source.clone(), ticket.clone(), seed));
        let creators =
            [(); 2].map(|()| tokio::spawn(create(repository.clone(), source.clone(), ticket.clone())));
        let pruner = tokio::spawn({
            let repository = repository.clone();
            async move {
                for _ in 0..8 {
                    repository.pruning().keep_last(3).await.unwrap();
                }
            }
        });
        pruner.await.unwrap();
        let history = writer.await.unwrap();
        let mut times = HashMap::new();
        for creator in creators {
            times.extend(creator.await.unwrap());
        }
        for snapshot in repository.complete().await.unwrap() {
            check(&history, &restored(&repository, &snapshot).await, &times[&snapshot.id]);
            checked += 1;
        }
    }
    assert!(checked >= 3 * ROUNDS, "{checked} snapshots");
}
