//! Compares the list of one level that a server makes with the exact one, through random layers.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use fastrand::Rng;
use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold::{
    BoxStream, Entry, Error, ErrorKind, ListItem, ListOptions, Result, StorageAdapter, Store,
    layers::{
        Atomic, Batch, Cache, Compress, Encrypt, FaultInjection, KeyRing, Limit, Metrics, Namespace, Retry,
        Timeout, Trace, Verify,
    },
    memory::Memory,
};
use leasehold_testkit::{Hooked, Hooks};

/// A store that lists levels itself, and counts these lists.
struct Server {
    store: Store,
    levels: Arc<AtomicUsize>,
    /// Whether each list fails after two items.
    interrupts: bool,
}

impl Hooks for Server {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.store.adapter()
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        self.levels.fetch_add(1, Ordering::Relaxed);
        let list = self.store.list(options.prefix).delimiter('/');
        let items = options.start_after.into_iter().fold(list, |list, name| list.start_after(name)).stream();
        let interrupts = self.interrupts;
        let interrupt = move |(number, item)| match interrupts && number == 2 {
            true => Err(Error::new(ErrorKind::Unavailable, "the page is lost")),
            false => item,
        };
        Some(items.enumerate().map(interrupt).boxed())
    }
}

/// A layer that hides some keys, but passes the list of a level on.
struct Wrong(Store);

impl Hooks for Wrong {
    fn inner(&self) -> &dyn StorageAdapter {
        &**self.0.adapter()
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.inner().list(options).try_filter(|entry| std::future::ready(!entry.key.ends_with('b'))).boxed()
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        self.inner().list_level(options)
    }
}

/// Returns a server with random layers, and whether all of them must pass the list of a level on.
fn random_stack(random: &mut Rng, levels: &Arc<AtomicUsize>) -> (Store, bool) {
    let (levels, interrupts) = (levels.clone(), random.bool());
    let mut store = Store::new(Hooked(Server { store: Store::new(Memory::new()), levels, interrupts }));
    if interrupts {
        store = store.layer(Retry::new().backoff(Duration::from_micros(1), Duration::from_micros(1)));
    }
    for _ in 0..random.usize(..5) {
        store = match random.usize(..10) {
            0 => store.layer(Limit::new().max_concurrent(2)),
            1 => store.layer(Timeout::after(Duration::from_secs(300))),
            2 => store.layer(Namespace::new("n/1").unwrap()),
            3 => store.layer(Metrics::new()),
            4 => store.layer(Trace::new()),
            5 => store.layer(Batch::group_commit()),
            6 => store.layer(Verify::new()),
            7 => store.layer(Encrypt::new(KeyRing::new("k", [7; 32]).unwrap())),
            8 => store.layer(Compress::default()),
            _ => store.layer(Cache::revalidate(1 << 20)),
        };
    }
    match random.usize(..9) {
        0 => (store.layer(Atomic::new()), false),
        1 => (store.layer(Batch::write_behind()), false),
        2 => (store.layer(FaultInjection::new()), false),
        _ => (store, true),
    }
}

fn random_name(random: &mut Rng) -> String {
    let pieces = ["a", "b", "a.", "/", "/", "é", "_locks/"];
    (0..random.usize(1..5)).map(|_| pieces[random.usize(..pieces.len())]).collect()
}

/// Writes random keys. Returns the first of some random lists whose two forms differ.
async fn find_difference(store: &Store, random: &mut Rng) -> Option<String> {
    let keys = BTreeSet::from_iter((0..30).map(|_| random_name(random)));
    let written = stream::iter(keys)
        .then(|key| store.put(leasehold::Key::new(key.clone()).unwrap(), key).into_future());
    written.try_collect::<Vec<_>>().await.unwrap();
    for _ in 0..10 {
        let prefix = ["", "a", "a/", "/", "a./"][random.usize(..5)];
        let (after, limit) = (random.bool().then(|| random_name(random)), random.usize(1..30));
        let (has_sizes, hides_internal) = (random.bool(), random.bool());
        let list = || {
            let list =
                after.iter().fold(store.list(prefix).limit(limit), |list, name| list.start_after(name));
            let list = if has_sizes { list.with_sizes() } else { list };
            if hides_internal { list.without_internal() } else { list }.delimiter('/')
        };
        let [mut exact, mut fast] = [list().await.unwrap(), list().allow_empty_prefixes().await.unwrap()];
        for item in exact.iter_mut().chain(&mut fast) {
            if let ListItem::Entry(entry) = item {
                entry.metadata.age = None;
            }
        }
        if exact != fast {
            return Some(format!("{prefix:?} after {after:?} in {store:?}: {exact:?} and {fast:?}"));
        }
    }
    None
}

#[tokio::test]
async fn level_of_the_server_equals_the_exact_list() {
    for seed in 0..200 {
        let (mut random, levels) = (Rng::with_seed(seed), Arc::default());
        let (store, is_passed_on) = random_stack(&mut random, &levels);
        assert_eq!(find_difference(&store, &mut random).await, None, "seed {seed}");
        assert_eq!(levels.load(Ordering::Relaxed) >= 10, is_passed_on, "seed {seed}: {store:?}");
    }
}

#[tokio::test]
async fn layer_that_passes_the_level_on_wrongly_is_found() {
    let server = Server { store: Store::new(Memory::new()), levels: Arc::default(), interrupts: false };
    let store = Store::new(Hooked(Wrong(Store::new(Hooked(server)))));
    assert!(find_difference(&store, &mut Rng::with_seed(1)).await.is_some());
}
