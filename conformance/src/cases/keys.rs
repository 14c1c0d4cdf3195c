//! C8: every valid key can be stored, and different keys have separate values.

use std::collections::BTreeSet;

use leasehold_core::{Capability, Change, ErrorKind, Key, Operation, Store};

use super::unusual_keys::UNUSUAL_KEYS;
use crate::{
    Case, CaseContext, CaseError, CaseResult,
    case::case,
    context::{ensure, ensure_eq, expect_error, expect_number, expect_value, read_value},
    list_check::{check_list, expect_keys},
};

pub(super) const CASES: &[Case] = &[
    case!(C8, unusual_keys_store_separate_values),
    case!(C8, similar_keys_store_separate_values),
    case!(C8, parent_and_child_keys_coexist_in_any_order),
    case!(C8, empty_and_dot_segments_are_kept_exactly, [AllKeys]),
    case!(C8, list_from_key_with_empty_segment_is_exact, [AllKeys]),
    case!(C8, empty_and_dot_segments_without_capability_are_rejected),
    case!(C8, long_keys_and_segments_are_stored),
    case!(C8, deeply_nested_keys_are_stored),
    case!(C8, keys_that_sort_around_a_slash_coexist),
    case!(C8, invalid_keys_are_rejected_by_every_operation),
    case!(C8, key_over_maximum_length_is_rejected),
    case!(C8, namespaces_are_isolated_from_each_other),
    case!(C8, namespace_stores_keys_up_to_its_maximum_length),
    case!(C8, namespace_and_neighbouring_keys_coexist),
];

/// Checks that `store` lists exactly the `expected` keys.
async fn expect_list(store: &Store, expected: &[&str], list: &str) -> CaseResult {
    check_list! {
        let listed = store.list("").await?;
        expect_keys(&Vec::from_iter(listed.iter().map(|entry| entry.key.as_str())), expected, list)?;
    };
    Ok(())
}

async fn unusual_keys_store_separate_values(context: CaseContext) -> CaseResult {
    let (store, other) = (context.store(), context.open_handle().await?);
    let keys = context.put_keys(UNUSUAL_KEYS.to_vec(), |key| format!("the value of {key}")).await?;
    for key in &keys {
        let actual = read_value(&other, key).await?;
        ensure_eq!(actual, Some(format!("the value of {key}").into()), "the value of {key:?}");
        let head = other.head(*key).await?;
        ensure!(head.is_some(), "head does not find {key:?}");
    }
    let sorted = Vec::from_iter(BTreeSet::from_iter(keys.iter().copied()));
    expect_list(&other, &sorted, "the list of unusual keys").await?;
    let list_interval = keys.len() / context.rounds(keys.len());
    for (number, key) in keys.iter().enumerate() {
        other.delete(*key).await?;
        ensure!(store.head(*key).await?.is_none(), "{key:?} still exists after its delete");
        let left = keys.len() - number - 1;
        if left.is_multiple_of(list_interval) {
            let expected = Vec::from_iter(BTreeSet::from_iter(keys[number + 1..].iter().copied()));
            expect_list(store, &expected, &format!("the list after the delete of {key:?}")).await?;
        }
    }
    Ok(())
}

async fn similar_keys_store_separate_values(context: CaseContext) -> CaseResult {
    let store = context.store();
    for pair in [
        ["a", "A"],
        ["dir/k", "DIR/k"],
        ["%41", "A"],
        ["a%2Fb", "a/b"],
        ["%2e", "."],
        ["ı", "i"],
        ["ẞ", "ß"],
        ["a", "a "],
        ["a.", "a"],
        ["x+y", "x y"],
        ["x%20y", "x y"],
        ["a\\b", "a/b"],
        ["\u{fb01}", "fi"],
        // R2 merges these, which must not hide another pair.
        ["é", "e\u{301}"],
    ] {
        let mut keys = Vec::new();
        for key in pair.into_iter().filter(|key| *key != ".") {
            let Some(existing) = context.unless_refused(key, store.head(key).await)? else { continue };
            ensure!(existing.is_none(), "{key:?} exists before it is written; the store confuses {pair:?}");
            expect_value(store, key, None).await?;
            keys.extend(context.put_keys(vec![key], |key| format!("of {key}")).await?);
        }
        for key in &keys {
            expect_value(store, key, Some(format!("of {key}").as_bytes())).await?;
        }
        for key in &keys {
            store.delete(*key).await?;
        }
    }
    Ok(())
}

/// Returns all permutations of the numbers below `count`.
fn permutations(count: usize) -> Vec<Vec<usize>> {
    if count == 0 {
        return vec![vec![]];
    }
    let shorter = permutations(count - 1);
    let inserted = shorter.iter().flat_map(|order| {
        (0..=order.len()).map(|index| [&order[..index], &[count - 1], &order[index..]].concat())
    });
    inserted.collect()
}

async fn parent_and_child_keys_coexist_in_any_order(context: CaseContext) -> CaseResult {
    let store = context.store();
    let keys = ["a", "a/b", "a/b/c", "a/d"];
    let orders = permutations(keys.len());
    let step = orders.len() / context.rounds(orders.len());
    for (number, created) in orders.iter().enumerate().step_by(step) {
        let deleted = &orders[(number * 7) % orders.len()];
        let mut existing = BTreeSet::new();
        for (is_put, key) in created
            .iter()
            .map(|index| (true, keys[*index]))
            .chain(deleted.iter().map(|index| (false, keys[*index])))
        {
            if is_put {
                store.put(key, key).await?;
                existing.insert(key);
            } else {
                store.delete(key).await?;
                existing.remove(key);
            }
            let list = format!("the list after a write or delete of {key:?}");
            expect_list(store, &Vec::from_iter(existing.iter().copied()), &list).await?;
            for key in keys {
                let actual = read_value(store, key).await?;
                let expected = existing.contains(key).then(|| key.into());
                ensure_eq!(
                    actual,
                    expected,
                    "the value of {key:?} (order of puts {created:?}, deletes {deleted:?})"
                );
            }
        }
    }
    Ok(())
}

/// Keys with empty, `.` and `..` segments, and keys into which a store could change them.
const IRREGULAR_KEYS: &[&str] = &[
    "..", ".", "../a", "../b/", "./a", "/", "//", "///", "/a", "/a/", "a", "a/", "a/.", "a/..", "a/../b",
    "a/./b", "a//", "a//b", "a///b", "a/b", "a/b/", "a/b/..", "b", "b/../a",
];

async fn empty_and_dot_segments_are_kept_exactly(context: CaseContext) -> CaseResult {
    let (store, other) = (context.store(), context.open_handle().await?);
    let mut shuffled = IRREGULAR_KEYS.to_vec();
    context.random().shuffle(&mut shuffled);
    let mut keys = Vec::new();
    for key in shuffled {
        keys.extend(context.unless_refused(key, store.put(key, key).if_absent().await)?.map(|_| key));
    }
    while let Some(deleted) = keys.pop() {
        expect_value(&other, deleted, Some(deleted.as_bytes())).await?;
        other.delete(deleted).await?;
        expect_value(store, deleted, None).await?;
        let mut expected = keys.clone();
        expected.sort_unstable();
        expect_list(store, &expected, &format!("the list after the delete of {deleted:?}")).await?;
    }
    Ok(())
}

async fn list_from_key_with_empty_segment_is_exact(context: CaseContext) -> CaseResult {
    let store = context.store();
    let mut keys = context.put_keys(IRREGULAR_KEYS.to_vec(), |_| "v".to_owned()).await?;
    keys.sort_unstable();
    for prefix in ["", "/", "//", "a", "a/", "a//", "a/.", "a/b/", ".", "..", "../", "b//"] {
        for start_after in &keys {
            let listed = store.list(prefix).start_after(*start_after).await;
            let Some(listed) = context.unless_refused(prefix, listed)? else { break };
            let listed: Vec<&str> = listed.iter().map(|entry| entry.key.as_str()).collect();
            let is_listed = |key: &&&str| key.starts_with(prefix) && key > &start_after;
            let expected: Vec<&str> = keys.iter().filter(is_listed).copied().collect();
            expect_keys(&listed, &expected, &format!("the list of {prefix:?} after {start_after:?}"))?;
        }
    }
    Ok(())
}

async fn empty_and_dot_segments_without_capability_are_rejected(context: CaseContext) -> CaseResult {
    let (store, capability) = (context.store(), Capability::AllKeys);
    if context.claims(capability) {
        return Err(CaseError::Skipped("the store accepts all keys".into()));
    }
    store.put("a", "v").await?;
    for key in IRREGULAR_KEYS.iter().filter(|key| key.starts_with(['.', '/']) || key.ends_with('/')) {
        let (call, unsupported) = (format!("a call with {key:?}"), ErrorKind::Unsupported(capability));
        expect_error(store.put(*key, "v").await, unsupported, &call)?;
        expect_error(store.get(*key).await, unsupported, &call)?;
        expect_error(store.head(*key).await, unsupported, &call)?;
        expect_error(store.delete(*key).await, unsupported, &call)?;
    }
    expect_list(store, &["a"], "the list after the rejected calls").await
}

async fn long_keys_and_segments_are_stored(context: CaseContext) -> CaseResult {
    let (store, other) = (context.store(), context.open_handle().await?);
    let max_bytes = context.max_key_bytes();
    let mut keys = BTreeSet::new();
    for length in [100, 127, 128, 200, 240, 250, 254, 255, 256, 257, 300, 512, 600, 1000, max_bytes] {
        for last in ["y", "z"] {
            keys.insert(format!("{}{last}", "x".repeat(length.min(max_bytes) - 1)));
        }
    }
    // Keys with multi-byte characters, and keys with several long segments.
    keys.insert("ä".repeat(max_bytes / 2));
    keys.insert("日".repeat(max_bytes / 3));
    keys.insert("😀".repeat(100));
    keys.insert("A".repeat(255));
    keys.insert("%".repeat(300));
    keys.insert(format!("{}/{}", "p".repeat(300), "q".repeat(600)));
    keys.insert(format!("{}/{}/r", "p".repeat(300), "q".repeat(600)));
    keys.retain(|key| key.len() <= max_bytes);
    let keys = context.put_keys(Vec::from_iter(keys), |key| format!("{} bytes", key.len())).await?;
    for key in &keys {
        let actual = read_value(&other, key).await?;
        ensure_eq!(
            actual,
            Some(format!("{} bytes", key.len()).into()),
            "the value of the key {:.20}… with {} bytes",
            key,
            key.len()
        );
    }
    expect_list(&other, &Vec::from_iter(keys.iter().map(String::as_str)), "the list of long keys").await?;
    for key in &keys {
        store.delete(key).await?;
    }
    expect_list(store, &[], "the list after long keys were deleted").await
}

async fn deeply_nested_keys_are_stored(context: CaseContext) -> CaseResult {
    let (store, other) = (context.store(), context.open_handle().await?);
    let depth = (context.max_key_bytes() / 2).min(500);
    let deep = vec!["d"; depth].join("/");
    if context.unless_refused(&deep, store.put(&deep, "deepest").await)?.is_none() {
        return Ok(());
    }
    let middle = vec!["d"; depth / 2].join("/");
    store.put(&middle, "middle").await?;
    store.put("d", "top").await?;
    for (key, expected) in [(deep.as_str(), "deepest"), (&middle, "middle"), ("d", "top")] {
        let actual = read_value(&other, key).await?;
        ensure_eq!(
            actual,
            Some(expected.into()),
            "the value of a key with {} segments",
            key.split('/').count()
        );
    }
    check_list! {
        let listed = other.list("d").await?;
        let listed: Vec<usize> = listed.iter().map(|entry| entry.key.segments().count()).collect();
        ensure_eq!(listed, vec![1, depth / 2, depth], "the number of segments of each listed key");
    };
    store.delete(&deep).await?;
    check_list! {
        ensure_eq!(other.list("d").await?.len(), 2, "the number of keys after the nested one was deleted");
    };
    Ok(())
}

async fn keys_that_sort_around_a_slash_coexist(context: CaseContext) -> CaseResult {
    let store = context.store();
    let mut keys = vec!["a", "a!", "a-", "a.", "a/-", "a/0", "a/a", "a/a/b", "a/~", "a0", "aa", "a~"];
    context.random().shuffle(&mut keys);
    let mut keys = context.put_keys(keys, str::to_owned).await?;
    keys.sort_unstable();
    expect_list(store, &keys, "the list of keys that sort around a slash").await?;
    for (number, key) in keys.iter().enumerate() {
        check_list! {
            let after = store.list("").start_after(*key).await?;
            let after: Vec<&str> = after.iter().map(|entry| entry.key.as_str()).collect();
            expect_keys(&after, &keys[number + 1..], &format!("the list after {key:?}"))?;
        };
    }
    Ok(())
}

async fn invalid_keys_are_rejected_by_every_operation(context: CaseContext) -> CaseResult {
    let store = context.store();
    let long = "k".repeat(1025);
    for key in ["", "a\0b", "a\nb", "\u{7f}", "\u{85}", &long] {
        let call = format!("a call with the invalid key {key:?}");
        expect_error(store.put(key, "v").await, ErrorKind::InvalidInput, &call)?;
        expect_error(store.get(key).await, ErrorKind::InvalidInput, &call)?;
        expect_error(store.head(key).await, ErrorKind::InvalidInput, &call)?;
        expect_error(store.delete(key).await, ErrorKind::InvalidInput, &call)?;
        expect_error(store.increment(key, 1).await, ErrorKind::InvalidInput, &call)?;
        expect_error(store.list("").start_after(key).await, ErrorKind::InvalidInput, &call)?;
        expect_error(store.update(key, |_| Change::Keep).await, ErrorKind::InvalidInput, &call)?;
    }
    expect_list(store, &[], "the list after calls with invalid keys").await
}

async fn key_over_maximum_length_is_rejected(context: CaseContext) -> CaseResult {
    let store = context.store();
    let too_long = "k".repeat(context.max_key_bytes() + 1);
    expect_error(
        store.put(&too_long, "v").await,
        ErrorKind::InvalidInput,
        "a put with a key over the maximum length",
    )?;
    expect_error(
        store.get(&too_long).await,
        ErrorKind::InvalidInput,
        "a get with a key over the maximum length",
    )?;
    if let Ok(key) = Key::new(too_long) {
        let good = Operation::Put(Key::new("good")?, "v".into(), Default::default());
        let bad = Operation::Put(key, "v".into(), Default::default());
        let results = store.batch(vec![bad, good], Default::default()).await;
        ensure_eq!(results.len(), 2, "the number of results of a batch with one key over the maximum length");
        ensure!(
            results[0].is_err() && results[1].is_ok(),
            "only the put with the key over the maximum length should fail: {results:?}"
        );
        expect_value(store, "good", Some(b"v")).await?;
    }
    Ok(())
}

async fn namespaces_are_isolated_from_each_other(context: CaseContext) -> CaseResult {
    let store = context.store();
    let names = ["t", "t1", "t/x", "T", "t%2Fx", "t!"];
    for name in names {
        let namespace = store.namespace(name)?;
        namespace.put("k", name).await?;
        namespace.put(format!("only-{}", name.replace('/', "-")), "v").await?;
        namespace.increment("n", 1).await?;
    }
    for name in names {
        let namespace = store.namespace(name)?;
        expect_value(&namespace, "k", Some(name.as_bytes())).await?;
        expect_number(&namespace, "n", 1).await?;
        check_list! {
            let keys: Vec<_> =
                namespace.list("only").await?.into_iter().map(|entry| entry.key.to_string()).collect();
            ensure_eq!(
                keys,
                vec![format!("only-{}", name.replace('/', "-"))],
                "the keys in the namespace {name:?}"
            );
        };
        let outside = namespace.get("../k").await;
        ensure!(!matches!(outside, Ok(Some(_))), "a key with .. must not leave its namespace");
    }
    store.namespace("t1")?.delete("k").await?;
    expect_value(&store.namespace("t")?, "k", Some(b"t")).await
}

async fn namespace_stores_keys_up_to_its_maximum_length(context: CaseContext) -> CaseResult {
    let namespace = context.store().namespace("n".repeat(100))?;
    let overhead = context.store().capabilities().limits().max_key_bytes - context.max_key_bytes();
    let max_bytes = namespace.capabilities().limits().max_key_bytes - overhead;
    let is_slash = |position: usize| position % 100 == 99 && position + 1 < max_bytes;
    let longest: String = (0..max_bytes).map(|position| if is_slash(position) { '/' } else { 'k' }).collect();
    if context.unless_refused(&longest, namespace.put(&longest, "v").await)?.is_none() {
        return Ok(());
    }
    expect_value(&namespace, &longest, Some(b"v")).await?;
    check_list! {
        ensure_eq!(namespace.list("k").await?.len(), 1, "the number of keys with {max_bytes} bytes");
    };
    let too_long = namespace.put(format!("{longest}k"), "v").await;
    expect_error(too_long, ErrorKind::InvalidInput, "a put with a key over the maximum length")
}

async fn namespace_and_neighbouring_keys_coexist(context: CaseContext) -> CaseResult {
    let store = context.store();
    let outside = vec!["s", "tenant", "tenant!", "tenant.", "tenant0", "u"];
    let outside = context.put_keys(outside, |_| "outside".to_owned()).await?;
    let namespace = store.namespace("tenant")?;
    for key in ["b", "a/b", "a", "~"] {
        namespace.put(key, "inside").await?;
    }
    check_list! {
        let keys: Vec<String> =
            namespace.list("").await?.into_iter().map(|entry| entry.key.to_string()).collect();
        ensure_eq!(keys, ["a", "a/b", "b", "~"], "the keys in the namespace");
        let keys: Vec<String> =
            namespace.list("a").start_after("a").await?.into_iter().map(|entry| entry.key.to_string()).collect();
        ensure_eq!(keys, ["a/b"], "the keys in the namespace after \"a\"");
    };
    expect_value(store, "tenant/a/b", Some(b"inside")).await?;
    expect_value(store, "tenant", Some(b"outside")).await?;
    check_list! {
        ensure_eq!(store.list("").await?.len(), outside.len() + 4, "the number of all keys");
    };
    Ok(())
}
