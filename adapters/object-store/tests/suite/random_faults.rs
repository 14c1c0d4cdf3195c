//! Many clients change the same key while requests and responses are lost at random.

use std::sync::Arc;

use leasehold_core::{Bytes, Change, Key, Result, Store};
use leasehold_object_store::StoreProfile;
use tokio::task::JoinSet;

use crate::{
    flaky_store::{Fault, FaultProbabilities, FlakyStore},
    support::{minimal_profile, open, read},
};

const CLIENTS: usize = 8;
const CALLS_PER_CLIENT: usize = 60;

/// The ids of all calls, sorted by their outcome.
#[derive(Default)]
struct CallOutcomes {
    applied: Vec<String>,
    not_applied: Vec<String>,
    indeterminate: Vec<String>,
}

impl CallOutcomes {
    fn record<T>(&mut self, id: String, result: Result<T>) {
        match result {
            Ok(_) => self.applied.push(id),
            Err(error) if error.is_indeterminate() => self.indeterminate.push(id),
            Err(_) => self.not_applied.push(id),
        }
    }
}

/// Runs all clients at the same time. Each makes its calls one after the other.
async fn run_clients<F>(call: impl Fn(String) -> F) -> CallOutcomes
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    let mut tasks = JoinSet::new();
    for client in 0..CLIENTS {
        let ids = (0..CALLS_PER_CLIENT).map(|number| format!("{client}-{number}"));
        let calls: Vec<_> = ids.map(|id| (id.clone(), call(id))).collect();
        tasks.spawn(async move {
            let mut outcomes = CallOutcomes::default();
            for (id, call) in calls {
                outcomes.record(id, call.await);
            }
            outcomes
        });
    }
    let mut all = CallOutcomes::default();
    while let Some(outcomes) = tasks.join_next().await {
        let CallOutcomes { applied, not_applied, indeterminate } = outcomes.expect("a client does not panic");
        all.applied.extend(applied);
        all.not_applied.extend(not_applied);
        all.indeterminate.extend(indeterminate);
    }
    all
}

fn network_faults() -> FaultProbabilities {
    vec![
        (0.06, Fault::RequestLost),
        (0.10, Fault::ResponseLost),
        (0.05, Fault::RequestDelayed),
        (0.05, Fault::FalseConflict),
        (0.03, Fault::Throttled),
        (0.02, Fault::VersionMissing),
        (0.01, Fault::PermissionDenied),
    ]
}

fn network_faults_with_client_retries() -> FaultProbabilities {
    [network_faults(), vec![(0.15, Fault::SentTwice)]].concat()
}

/// Returns the seeds, faults and profiles that each test runs with.
fn scenarios(first_seed: u64) -> [(u64, FaultProbabilities, StoreProfile); 4] {
    [
        (first_seed, network_faults(), StoreProfile::in_memory()),
        (first_seed + 1, network_faults(), StoreProfile::in_memory()),
        (
            first_seed + 2,
            network_faults_with_client_retries(),
            StoreProfile::in_memory().with_internal_retries(),
        ),
        (first_seed + 3, network_faults(), minimal_profile().conditional_puts().unique_versions()),
    ]
}

fn open_scenario(seed: u64, faults: FaultProbabilities, profile: StoreProfile) -> (Arc<FlakyStore>, Store) {
    let flaky = Arc::new(FlakyStore::with_random_faults(seed, faults, 0.05));
    let store = open(&flaky, profile, 5);
    (flaky, store)
}

/// Ends all faults, and returns the final value.
async fn final_value(flaky: &FlakyStore, key: &str) -> String {
    flaky.stop_faults().await;
    read(flaky, key).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counter_equals_number_of_applied_increments() {
    let mut total_applied = 0;
    for (seed, faults, profile) in scenarios(1) {
        let (flaky, store) = open_scenario(seed, faults, profile);
        let outcomes = run_clients(|_| {
            let store = store.clone();
            // Through the store, the increments would share their writes.
            async move { store.adapter().increment(&Key::new("n")?, 1).await.map(drop) }
        })
        .await;
        let count: usize = final_value(&flaky, "n").await.parse().unwrap();
        let writes = flaky.applied_writes();
        let (applied, indeterminate) = (outcomes.applied.len(), outcomes.indeterminate.len());
        assert_eq!(count, writes.values().sum::<usize>(), "seed {seed}: writes and count differ");
        assert!(
            (applied..=applied + indeterminate).contains(&count),
            "seed {seed}: {applied}, {indeterminate}: {count}"
        );
        // Without attributes the writes have no ids, so repeated writes cannot be detected.
        assert!(
            writes.keys().any(String::is_empty) || writes.values().all(|times| *times == 1),
            "seed {seed}: a write was applied twice"
        );
        assert!(indeterminate > 0 && applied > 0, "seed {seed}: {applied}, {indeterminate}");
        total_applied += applied;
    }
    assert!(total_applied > 1000, "only {total_applied} increments were acknowledged");
}

/// Returns a change that appends a line to the value.
fn append(line: &str) -> impl FnMut(Option<Bytes>) -> Change + Send + use<> {
    let line = format!("{line}\n");
    move |current| {
        let mut text = current.map(Vec::from).unwrap_or_default();
        text.extend_from_slice(line.as_bytes());
        Change::Put(text.into())
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn update_outcome_matches_final_value() {
    let (mut indeterminate_applied, mut not_applied) = (0, 0);
    for (seed, faults, profile) in scenarios(11) {
        let (flaky, store) = open_scenario(seed, faults, profile);
        let outcomes = run_clients(|id| {
            let store = store.clone();
            async move { store.update("log", append(&id)).await.map(drop) }
        })
        .await;
        let log = final_value(&flaky, "log").await;
        let occurrences = |id: &String| log.lines().filter(|line| *line == id.as_str()).count();
        for id in &outcomes.applied {
            assert_eq!(occurrences(id), 1, "seed {seed}: {id} was acknowledged");
        }
        for id in &outcomes.not_applied {
            assert_eq!(occurrences(id), 0, "seed {seed}: {id} was reported as not applied");
        }
        let applied: usize =
            outcomes.indeterminate.iter().map(occurrences).inspect(|times| assert!(*times <= 1)).sum();
        assert_eq!(log.lines().count(), outcomes.applied.len() + applied, "seed {seed}");
        indeterminate_applied += applied;
        not_applied += outcomes.not_applied.len();
    }
    // The counts for one seed depend on the order in which the clients run, so only the sums are
    // checked.
    assert!(
        indeterminate_applied > 0 && not_applied > 0,
        "too few faults: {indeterminate_applied}, {not_applied}"
    );
}
