use std::collections::BTreeSet;

use leasehold_layers::{Metrics, OperationKind};
use leasehold_memory::Memory;

use super::*;

const BUCKET: &str = "bucket";

/// Computes the expected list from all keys at once.
fn expected_list(keys: &BTreeSet<String>, prefix: &str, delimiter: &str, after: &str) -> Vec<String> {
    let mut list: Vec<String> = Vec::new();
    for key in keys.iter().filter(|key| key.starts_with(prefix) && key.as_str() > after) {
        let rest = &key[prefix.len()..];
        let entry = match rest.find(delimiter).filter(|_| !delimiter.is_empty()) {
            Some(index) => format!("{prefix}{}{delimiter}", &rest[..index]),
            None => key.clone(),
        };
        if list.last() != Some(&entry) && entry != after {
            list.push(entry);
        }
    }
    list
}

async fn store_with(keys: &BTreeSet<String>) -> Store {
    let store = Store::new(Memory::new());
    for key in keys {
        store.put(format!("{BUCKET}/{key}"), "x").await.unwrap();
    }
    // These keys are next to those of the bucket and must never be listed.
    for key in ["bucket-2/a", "bucke/a", "bucket!", "bucket0", "_s3/buckets/bucket"] {
        store.put(key, "x").await.unwrap();
    }
    store
}

fn names(page: &Page) -> Vec<String> {
    let name = |entry: &PageEntry| match entry {
        PageEntry::Object(key, _) => key.clone(),
        PageEntry::CommonPrefix(prefix) => prefix.clone(),
    };
    page.entries.iter().map(name).collect()
}

/// Reads all pages, with the continuation tokens that a client would send.
async fn read_all(
    store: &Store,
    prefix: &str,
    delimiter: &str,
    after: &str,
    max_entries: usize,
) -> Vec<String> {
    let mut list = Vec::new();
    let mut start =
        Some(after).filter(|after| !after.is_empty()).map(|after| Position::After(after.to_owned()));
    loop {
        let request = ListRequest { bucket: BUCKET, prefix, delimiter, start, max_entries };
        let page = read_page(store, &request).await.unwrap();
        assert!(page.entries.len() <= max_entries);
        list.extend(names(&page));
        match page.next {
            Some(next) => start = Some(Position::from_token(&next.to_token()).unwrap()),
            None => return list,
        }
    }
}

#[tokio::test]
async fn list_random_keys_matches_simple_model() {
    let segments = ["a", "b", "-", "a-b", "é", "aa", ".x", "\u{10ffff}", " "];
    for seed in 0..60 {
        let mut random = fastrand::Rng::with_seed(seed);
        let mut keys = BTreeSet::new();
        for _ in 0..random.usize(1..60) {
            let depth = random.usize(1..5);
            let key: Vec<_> = (0..depth).map(|_| *random.choice(&segments).unwrap()).collect();
            keys.insert(key.join("/"));
        }
        let store = store_with(&keys).await;
        for _ in 0..20 {
            let key = random.choice(&keys).unwrap().clone();
            let beginning: String = key.chars().take(random.usize(0..=key.chars().count())).collect();
            let prefix = if random.bool() { "" } else { beginning.as_str() };
            let delimiter = *random.choice(&["", "/", "/", "a", "-", "/a", "é"]).unwrap();
            let after = match random.u8(0..5) {
                0 => format!("{key}/"),
                1 => key.clone(),
                2 => beginning.clone(),
                3 => format!("{key}//\n"),
                _ => String::new(),
            };
            let max_entries = random.usize(1..8);
            assert_eq!(
                read_all(&store, prefix, delimiter, &after, max_entries).await,
                expected_list(&keys, prefix, delimiter, &after),
                "seed {seed}, prefix {prefix:?}, delimiter {delimiter:?}, after {after:?}, \
                 pages of {max_entries}"
            );
        }
    }
}

#[tokio::test]
async fn list_large_common_prefix_is_skipped() {
    let mut keys: BTreeSet<String> = (0..3_000).map(|number| format!("many/{number:04}")).collect();
    keys.extend(["first".into(), "many".into(), "many0".into(), "more/x".into(), "many/\u{10ffff}z".into()]);
    let metrics = Metrics::new();
    let store = store_with(&keys).await.layer(metrics.clone());
    assert_eq!(read_all(&store, "", "/", "", 1_000).await, ["first", "many", "many/", "many0", "more/"]);
    // The second request starts after the prefix.
    assert_eq!(metrics.snapshot().requests(OperationKind::List), 2);
}

#[tokio::test]
async fn list_invalid_prefix_is_empty() {
    let store = store_with(&BTreeSet::from(["a".to_owned()])).await;
    for prefix in ["/", "a//", "\n", "../"] {
        assert!(read_all(&store, prefix, "", "", 10).await.is_empty(), "{prefix:?}");
    }
}

#[test]
fn continuation_token_of_other_server_is_rejected() {
    for token in ["", "!", "aGVsbG8", &URL_SAFE_NO_PAD.encode("x"), &URL_SAFE_NO_PAD.encode([0xff])] {
        assert!(Position::from_token(token).is_err(), "{token:?}");
    }
    for position in [Position::After("a/é".into()), Position::AfterPrefix(String::new())] {
        assert_eq!(Position::from_token(&position.to_token()).unwrap(), position);
    }
}

#[tokio::test]
async fn list_after_common_prefix_skips_its_keys() {
    let after = |text: &str| Position::After(text.into());
    for (text, prefix, delimiter, is_skipped) in [
        ("many/", "", "/", true),
        ("a/many/", "a/", "/", true),
        ("many/", "", "", false),
        ("many/x", "", "/", false),
        ("many/x/", "", "/", false),
        ("a/", "a/", "/", false),
        ("a", "b/", "/", false),
    ] {
        let expected = if is_skipped { Position::AfterPrefix(text.into()) } else { after(text) };
        assert_eq!(
            after(text).skip_common_prefix(prefix, delimiter),
            expected,
            "{text:?} {prefix:?} {delimiter:?}"
        );
    }
    let keys = ["many".into(), "many/1".into(), "many/\u{10ffff}z".into(), "more".into()];
    let store = store_with(&keys.into()).await;
    assert_eq!(read_all(&store, "", "/", "many/", 10).await, ["more"]);
}
