//! The conformance suite on routes with random patterns.
//!
//! Each handle opens its own route. The handles share only the stores.

use fastrand::Rng;
use leasehold_composites::Route;
use leasehold_conformance::{Fixture, Options, Subject, conformance_tests};
use leasehold_core::{Limits, Result, Store};
use leasehold_fs::Fs;
use leasehold_memory::Memory;

/// The number of combined stores.
const STORES: usize = 3;

/// Returns random patterns that match many keys of the suite, each with the index of its store.
fn random_patterns(seed: u64) -> Vec<(String, usize)> {
    let mut rng = Rng::with_seed(seed);
    let names = ["a", "b", "k", "k0", "k1", "k2", "key", "counter", "new", "old", "value", "*", "*", "**"];
    let mut patterns: Vec<_> = (0..12)
        .map(|_| {
            let parts: Vec<_> = (0..rng.usize(1..3)).map(|_| *rng.choice(&names).unwrap()).collect();
            (parts.join("/"), rng.usize(0..STORES))
        })
        .filter(|(pattern, _)| pattern != "**" && pattern != "**/**")
        .collect();
    // Patterns with names come first. Otherwise the wildcards would match all of their keys.
    patterns.sort_by_key(|(pattern, _)| pattern.contains('*'));
    patterns
}

async fn open(stores: [Store; STORES], seed: u64) -> Result<Store> {
    let mut route = Route::new(stores[0].clone());
    for (pattern, index) in random_patterns(seed) {
        route = route.keys(&pattern, stores[index].clone())?;
    }
    route.open().await
}

fn over_memory(seed: u64) -> Subject {
    Subject::new(format!("route {seed} over memory"), move || async move {
        let members = [(); STORES].map(|()| Memory::new());
        let limited = members.clone();
        let open_all = move || open(members.clone().map(Store::new), seed);
        Ok(Fixture::new(open_all).limited(move |max_value_bytes| {
            let limits = Limits { max_value_bytes, ..Limits::default() };
            open(limited.clone().map(|memory| Store::new(memory.limits(limits))), seed)
        }))
    })
}

fn over_directories(seed: u64) -> Subject {
    Subject::new(format!("route {seed} over directories"), move || async move {
        let directory = tempfile::tempdir().expect("a temporary directory can be created");
        let path = directory.path().to_owned();
        let open_all = move || {
            let path = path.clone();
            async move {
                let member =
                    |index: usize| Fs::open(path.join(index.to_string())).create(true).durable(false);
                let (one, two, three) = (member(0).await?, member(1).await?, member(2).await?);
                open([Store::new(one), Store::new(two), Store::new(three)], seed).await
            }
        };
        Ok(Fixture::new(open_all).guarded_by(directory))
    })
}

fn options() -> Options {
    Options::default()
}

conformance_tests!(route_1_over_memory, over_memory(1), options());
conformance_tests!(route_2_over_memory, over_memory(2), options());
conformance_tests!(
    #[ignore = "slow"]
    route_3_over_directories,
    over_directories(3),
    options()
);
