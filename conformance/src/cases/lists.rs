//! C9: lists are sorted by the bytes of the keys and can start after any key.
//!
//! They are exact for keys that do not change during the list.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use futures_util::stream::StreamExt;
use leasehold_core::{ErrorKind, Key, ListItem, ListOptions, Prefix, Result, Store};

use super::unusual_keys::UNUSUAL_KEYS;
use crate::{
    Case, CaseContext, CaseError, CaseResult,
    case::case,
    context::{ensure, ensure_eq, expect_error},
    list_check::expect_keys,
    race::try_race,
};

pub(super) const CASES: &[Case] = &[
    case!(C9, list_without_matching_keys_is_empty),
    case!(C9, list_returns_keys_in_byte_order),
    case!(C9, list_returns_the_version_of_each_value),
    case!(C9, list_returns_the_size_of_each_value, [ExactListSizes]),
    case!(C9, list_prefix_may_end_inside_a_segment),
    case!(C9, list_start_after_any_key_returns_the_rest),
    case!(C9, list_start_after_excludes_the_key),
    case!(C9, list_of_thousands_of_keys_returns_each_key_once),
    case!(C9, list_during_writes_returns_unchanged_keys_once),
    case!(C9, list_dropped_midway_leaves_the_store_usable),
    case!(C9, list_in_pages_returns_every_key),
    case!(C9, list_level_has_the_items_of_the_exact_list),
];

async fn list_keys(store: &Store, prefix: &str, after: Option<&str>) -> Result<Vec<String>> {
    let list = store.list(prefix);
    let list = match after {
        Some(key) => list.start_after(key),
        None => list,
    };
    Ok(list.await?.into_iter().map(|entry| entry.key.to_string()).collect())
}

/// Returns at least `count` random keys that are difficult to sort and to nest, with a value size
/// for each.
fn random_keys(random: &mut fastrand::Rng, count: usize) -> BTreeMap<String, usize> {
    let names = [
        "a", "b", "ab", "a!", "a-", "a.", "a0", "~", "A", "ä", "日", "😀", "\u{ffff}", "%", "%2F", " ", ".a",
        "zz",
    ];
    let mut keys = BTreeMap::new();
    while keys.len() < count {
        let depth = random.usize(1..5);
        let segments: Vec<&str> = (0..depth).map(|_| names[random.usize(..names.len())]).collect();
        keys.insert(segments.join("/"), random.usize(..50));
        if random.bool() {
            keys.insert(UNUSUAL_KEYS[random.usize(..UNUSUAL_KEYS.len())].to_owned(), random.usize(..50));
        }
    }
    keys
}

/// Writes random keys in random order and returns them with the size of each value.
async fn put_random_keys(context: &CaseContext, count: usize) -> CaseResult<BTreeMap<String, usize>> {
    let mut random = context.random();
    let mut order = Vec::from_iter(random_keys(&mut random, count));
    random.shuffle(&mut order);
    let mut keys = BTreeMap::new();
    for (key, size) in order {
        if context.unless_refused(&key, context.store().put(&key, vec![b'x'; size]).await)?.is_some() {
            keys.insert(key, size);
        }
    }
    Ok(keys)
}

async fn list_level_has_the_items_of_the_exact_list(context: CaseContext) -> CaseResult {
    let store = context.store();
    if store.adapter().list_level(ListOptions::default()).is_none() {
        return Err(CaseError::Skipped("the store has no list of one level".to_owned()));
    }
    let names = ["a/", "b", "c d/", "cd", "ä/"];
    for key in ["l/a/1", "l/a/2/3", "l/b", "l/c d/1", "l/cd", "l/ä/1", "m/1"] {
        store.put(key, "value").await?;
    }
    for (prefix, after) in [("", "!"), ("c", "!"), ("", "a/"), ("", "a/1"), ("", "b"), ("", "ä/")] {
        let list = store.list(format!("l/{prefix}")).start_after(format!("l/{after}"));
        let items = list.delimiter('/').allow_empty_prefixes().await?;
        let expected = names.iter().filter(|name| name.starts_with(prefix) && **name > after);
        let expected = Vec::from_iter(expected.map(|name| format!("l/{name}")));
        let listed = Vec::from_iter(items.iter().map(ListItem::name));
        expect_keys(&listed, &expected, &format!("the level \"l/{prefix}\" after \"l/{after}\""))?;
    }
    Ok(())
}

async fn list_without_matching_keys_is_empty(context: CaseContext) -> CaseResult {
    let store = context.store();
    for prefix in ["", "a", "a/", "a/b/", "."] {
        let Some(keys) = context.unless_refused(prefix, list_keys(store, prefix, None).await)? else {
            continue;
        };
        ensure!(keys.is_empty(), "the list of {prefix:?} in an empty store is not empty");
        ensure!(
            list_keys(store, prefix, Some("a/b")).await?.is_empty(),
            "the list of {prefix:?} after \"a/b\" in an empty store is not empty"
        );
    }
    store.put("k/l", "v").await?;
    for prefix in ["a", "k/l/", "k/m", "l", "K", "/", "k//", "k/../"] {
        let keys = context.unless_refused(prefix, list_keys(store, prefix, None).await)?;
        ensure!(
            keys.is_none_or(|keys| keys.is_empty()),
            "the list of {prefix:?} is not empty, but no key starts with it"
        );
    }
    let invalid = store.list("a\n").await;
    expect_error(invalid, ErrorKind::InvalidInput, "a list with a control character in its prefix")
}

async fn list_returns_keys_in_byte_order(context: CaseContext) -> CaseResult {
    for _ in 0..3 {
        let keys = put_random_keys(&context, context.rounds(60).max(20)).await?;
        let actual = list_keys(&context.open_handle().await?, "", None).await?;
        let expected: Vec<String> = keys.keys().cloned().collect();
        expect_keys(&actual, &expected, "the list of all keys")?;
        for key in expected {
            context.store().delete(key).await?;
        }
    }
    Ok(())
}

async fn list_returns_the_version_of_each_value(context: CaseContext) -> CaseResult {
    if context.moves_values() {
        return Err(CaseError::Skipped("lists of this store can contain a second version".into()));
    }
    let store = context.store();
    put_random_keys(&context, 40).await?;
    for entry in context.open_handle().await?.list("").await? {
        let key = entry.key.as_str();
        let head = store.head(key).await?;
        ensure_eq!(
            head.map(|head| head.version),
            Some(entry.metadata.version),
            "the version of {key:?} in the list, compared with head"
        );
    }
    Ok(())
}

async fn list_returns_the_size_of_each_value(context: CaseContext) -> CaseResult {
    let keys = put_random_keys(&context, 40).await?;
    for entry in context.open_handle().await?.list("").await? {
        let key = entry.key.as_str();
        ensure_eq!(
            Some(entry.metadata.size as usize),
            keys.get(key).copied(),
            "the size of {key:?} in the list"
        );
    }
    Ok(())
}

async fn list_prefix_may_end_inside_a_segment(context: CaseContext) -> CaseResult {
    let keys = put_random_keys(&context, context.rounds(50).max(15)).await?;
    for key in keys.keys() {
        for (end, _) in key.char_indices().skip(1).chain([(key.len(), ' ')]) {
            let prefix = &key[..end];
            if Prefix::new(prefix).is_err() {
                continue;
            }
            let expected: Vec<String> = keys.keys().filter(|key| key.starts_with(prefix)).cloned().collect();
            let actual = list_keys(context.store(), prefix, None).await;
            let Some(actual) = context.unless_refused(prefix, actual)? else { continue };
            expect_keys(&actual, &expected, &format!("the list of {prefix:?}"))?;
        }
    }
    Ok(())
}

async fn list_start_after_any_key_returns_the_rest(context: CaseContext) -> CaseResult {
    let count = context.rounds(40).max(15);
    let keys = put_random_keys(&context, count).await?;
    let mut random = context.random();
    let missing_keys = random_keys(&mut random, count);
    for after in keys.keys().chain(missing_keys.keys()) {
        for prefix in ["", "a", "a/", "ä", "~"] {
            let expected: Vec<String> =
                keys.keys().filter(|key| key.starts_with(prefix) && *key > after).cloned().collect();
            let actual = list_keys(context.store(), prefix, Some(after)).await;
            let Some(actual) = context.unless_refused(after, actual)? else { break };
            expect_keys(&actual, &expected, &format!("the list of {prefix:?} after {after:?}"))?;
        }
    }
    Ok(())
}

async fn list_start_after_excludes_the_key(context: CaseContext) -> CaseResult {
    let store = context.store();
    for key in ["a", "b/1", "b/2", "b/2/x", "b/3", "c"] {
        store.put(key, "v").await?;
    }
    for (prefix, after, expected) in [
        ("", "a", &["b/1", "b/2", "b/2/x", "b/3", "c"][..]),
        ("", "b", &["b/1", "b/2", "b/2/x", "b/3", "c"]),
        ("", "b/2", &["b/2/x", "b/3", "c"]),
        ("", "b/2/x/y", &["b/3", "c"]),
        ("", "c", &[]),
        ("", "zzz", &[]),
        ("b/", "a", &["b/1", "b/2", "b/2/x", "b/3"]),
        ("b/", "b/1", &["b/2", "b/2/x", "b/3"]),
        ("b/", "b/20", &["b/3"]),
        ("b/2", "b/2", &["b/2/x"]),
        ("b/", "c", &[]),
        ("c", "b/9", &["c"]),
        ("b/3", "b/3", &[]),
    ] {
        let actual = list_keys(store, prefix, Some(after)).await?;
        expect_keys(&actual, expected, &format!("the list of {prefix:?} after {after:?}"))?;
    }
    Ok(())
}

async fn list_of_thousands_of_keys_returns_each_key_once(context: CaseContext) -> CaseResult {
    let store = context.store();
    // More keys than any storage service returns in one page, also with light effort.
    let count = context.rounds(3000).max(1200);
    let mut keys: Vec<String> =
        (0..count).map(|number| format!("d{}/{:04}", number % 7, number * 7919 % 10_000)).collect();
    for chunk in keys.chunks(500) {
        for result in store.put_many(chunk.iter().map(|key| (key, "v"))).await {
            result?;
        }
    }
    keys.sort_unstable();
    let actual = list_keys(&context.open_handle().await?, "", None).await?;
    expect_keys(&actual, &keys, &format!("a list of {count} keys"))?;
    let tail = list_keys(store, "", Some(&keys[count / 2 - 1])).await?;
    expect_keys(&tail, &keys[count / 2..], &format!("the second half of a list of {count} keys"))?;
    Ok(())
}

async fn list_during_writes_returns_unchanged_keys_once(context: CaseContext) -> CaseResult {
    let handles = context.handles(3).await?;
    let mut unchanged: Vec<String> =
        (0..150).map(|number| format!("d/{}/unchanged-{number:03}", number % 5)).collect();
    unchanged.sort_unstable();
    for result in handles[0].put_many(unchanged.iter().map(|key| (key, "v"))).await {
        result?;
    }
    let (done, rounds) = (Arc::new(AtomicBool::new(false)), context.rounds(15));
    try_race((0..3).map(|client| {
        let (store, done, unchanged) = (handles[client].clone(), done.clone(), unchanged.clone());
        async move {
            if client > 0 {
                for round in 0.. {
                    if done.load(Ordering::SeqCst) {
                        break;
                    }
                    let key = format!("d/{}/changing-{client}-{:02}", round % 5, round % 20);
                    store.put(&key, "v").await?;
                    store
                        .delete(format!("d/{}/changing-{client}-{:02}", (round + 2) % 5, (round + 7) % 20))
                        .await?;
                    store.put(format!("d/{}", round % 7), "v").await?;
                    tokio::task::yield_now().await;
                }
                return Ok(());
            }
            let result = check_lists(&store, &unchanged, rounds).await;
            done.store(true, Ordering::SeqCst);
            result
        }
    }))
    .await?;
    Ok(())
}

/// Lists repeatedly and checks that each list has every unchanged key exactly once.
async fn check_lists(store: &Store, unchanged: &[String], rounds: usize) -> CaseResult {
    for _ in 0..rounds {
        let actual = list_keys(store, "d/", None).await?;
        ensure!(
            actual.is_sorted_by(|one, next| one < next),
            "a list during writes is not sorted or has duplicates"
        );
        let listed: Vec<&String> = actual.iter().filter(|key| key.contains("unchanged")).collect();
        ensure!(
            listed.len() == unchanged.len(),
            "a list during writes returned {} of {} unchanged keys",
            listed.len(),
            unchanged.len()
        );
        ensure!(listed.into_iter().eq(unchanged), "a list during writes returned wrong keys");
    }
    Ok(())
}

async fn list_dropped_midway_leaves_the_store_usable(context: CaseContext) -> CaseResult {
    let store = context.store();
    for number in 0..30 {
        store.put(format!("d/{number:02}"), "v").await?;
    }
    for taken in [0, 1, 15] {
        let mut entries = store.list("").stream();
        for _ in 0..taken {
            entries.next().await.transpose()?;
        }
        drop(entries);
        store.put("d/00", "w").await?;
        store.delete(format!("d/{:02}", 29 - taken)).await?;
    }
    ensure_eq!(list_keys(store, "", None).await?.len(), 27, "the number of keys after deletes");
    Ok(())
}

async fn list_in_pages_returns_every_key(context: CaseContext) -> CaseResult {
    let keys = put_random_keys(&context, 60).await?;
    let mut actual: Vec<String> = Vec::new();
    loop {
        let mut list = context.store().list("");
        if let Some(last) = actual.last() {
            list = list.start_after(Key::new(last.as_str())?);
        }
        let page: Vec<_> = list.stream().take(7).collect().await;
        if page.is_empty() {
            break;
        }
        for entry in page {
            actual.push(entry?.key.to_string());
        }
        ensure!(
            actual.len() <= keys.len(),
            "a list in pages returned more keys than exist; the last one is {:?}",
            actual.last()
        );
    }
    let expected: Vec<String> = keys.into_keys().collect();
    expect_keys(&actual, &expected, "the pages of a list")?;
    Ok(())
}
