//! Lists with a limit and a delimiter.
#![expect(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use futures_util::StreamExt;
use leasehold_core::{
    BoxStream, Entry, Error, ErrorKind, ListItem, ListOptions, MAX_KEY_BYTES, Middleware, Result,
    StorageAdapter, Store,
};
use leasehold_memory::Memory;

async fn store_with(keys: impl IntoIterator<Item = impl AsRef<str>>) -> Store {
    let store = Store::new(Memory::new());
    for key in keys {
        store.put(key.as_ref(), "v").await.unwrap();
    }
    store
}

fn names(items: &[ListItem]) -> Vec<&str> {
    items.iter().map(ListItem::name).collect()
}

/// Counts the entries that are read, and fails after `max` of them.
struct CountEntries {
    read: Arc<AtomicUsize>,
    max: usize,
}

impl Middleware for CountEntries {
    fn list(&self, inner: &dyn StorageAdapter, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let (read, max) = (self.read.clone(), self.max);
        let count = move |entry| match read.fetch_add(1, Ordering::Relaxed) < max {
            true => entry,
            false => Err(Error::new(ErrorKind::Unavailable, "the list broke off")),
        };
        inner.list(options).map(count).boxed()
    }
}

#[tokio::test]
async fn limit_returns_the_first_entries() {
    let store = store_with(["a", "b", "c"]).await;
    let keys = |entries: Vec<Entry>| entries.iter().map(|entry| entry.key.as_str()).collect::<String>();
    for (limit, expected) in [(0, ""), (2, "ab"), (4, "abc")] {
        assert_eq!(keys(store.list("").limit(limit).await.unwrap()), expected);
    }
    assert_eq!(keys(store.list("").limit(1).start_after("a").with_sizes().await.unwrap()), "b");
    assert_eq!(store.list("").limit(1).delimiter('/').await.unwrap().len(), 1);
    assert!(store.list("\n").limit(0).await.is_err());
    assert!(store.list("\n").delimiter('/').limit(0).await.is_err());
}

#[tokio::test]
async fn delimiter_pages_match_a_simple_model() {
    for seed in 0..200 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut text = |length| -> String {
            (0..random.usize(length)).map(|_| random.choice(['a', '/', '0', '.', 'é']).unwrap()).collect()
        };
        let keys: BTreeSet<_> = (0..40).map(|_| text(1..6)).collect();
        let (prefix, delimiter) = (text(0..3), if seed % 2 == 0 { '/' } else { 'é' });
        let first_level = |rest: &str| rest.split_inclusive(delimiter).next().unwrap_or("").to_owned();
        let below = keys.iter().filter_map(|key| key.strip_prefix(&prefix));
        let expected: BTreeSet<_> = below.map(|rest| format!("{prefix}{}", first_level(rest))).collect();

        let store = store_with(&keys).await;
        let page = || store.list(&prefix).delimiter(delimiter).limit(2);
        let mut items = page().await.unwrap();
        while let Some(last) = items.last() {
            let next = page().start_after(last.name()).await.unwrap();
            assert!(next.len() <= 2 && items.len() <= keys.len(), "seed {seed}");
            if next.is_empty() {
                break;
            }
            items.extend(next);
        }
        assert_eq!(names(&items), Vec::from_iter(&expected), "seed {seed}");
        for item in items {
            let is_common = item.name()[prefix.len()..].ends_with(delimiter);
            assert_eq!(matches!(item, ListItem::Prefix(_)), is_common, "seed {seed}");
        }
    }
}

#[tokio::test]
async fn delimiter_skips_the_keys_of_a_large_prefix() {
    let many = (0..3000).map(|number| format!("many/{number}"));
    let store = store_with(many.chain(["many", "many/\u{10ffff}z", "many0"].map(String::from))).await;
    let read = Arc::new(AtomicUsize::new(0));
    let store = store.layer(CountEntries { read: read.clone(), max: usize::MAX }.into_layer());
    assert_eq!(names(&store.list("").delimiter('/').await.unwrap()), ["many", "many/", "many0"]);
    assert!(read.load(Ordering::Relaxed) < 300, "{read:?}");
}

#[tokio::test]
async fn delimiter_prefix_too_long_to_skip_is_listed_once() {
    let long = format!("{}/", "k".repeat(MAX_KEY_BYTES - 4));
    let store = store_with((0..300).map(|number| format!("{long}{number}")).chain(["l".into()])).await;
    assert_eq!(names(&store.list("").delimiter('/').await.unwrap()), [&long, "l"]);
}

#[tokio::test]
async fn delimiter_error_among_skipped_keys_is_returned() {
    let store = store_with(["a/1", "a/2", "a/3"]).await;
    let store = store.layer(CountEntries { read: Arc::default(), max: 2 }.into_layer());
    assert_eq!(store.list("").delimiter('/').await.unwrap_err().kind(), ErrorKind::Unavailable);
}
