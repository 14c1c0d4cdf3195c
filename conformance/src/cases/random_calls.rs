//! C1 to C10: random calls have the same results as on a sorted map.

use std::collections::BTreeMap;

use leasehold_core::{Bytes, Capability, ErrorKind, Store, Version};

use crate::{
    Case, CaseContext, CaseError, CaseResult,
    case::case,
    context::{ensure_eq, expect_error, expect_number, read_value},
    list_check::check_list,
};

pub(super) const CASES: &[Case] = &[case!(C1, random_calls_match_a_sorted_map)];

const KEYS: [&str; 9] = ["a", "a/b", "a/b/c", "a!", "a.", "a0", "b", "B", "ä/x"];

/// The expected content of the store.
#[derive(Default)]
struct ExpectedContent {
    values: BTreeMap<&'static str, (Vec<u8>, Version)>,
    /// A version that a key had earlier.
    old_version: Option<Version>,
}

async fn random_calls_match_a_sorted_map(context: CaseContext) -> CaseResult {
    let handles = context.handles(3).await?;
    let (mut random, mut content, mut calls) = (context.random(), ExpectedContent::default(), Vec::new());
    // The calls use only keys that the store does not refuse.
    let keys = context.put_keys(KEYS.to_vec(), |_| String::new()).await?;
    for key in &keys {
        handles[0].delete(*key).await?;
    }
    for _ in context.repeat(600) {
        let store = &handles[random.usize(..3)];
        let key = keys[random.usize(..keys.len())];
        let call = random.u8(..12);
        calls.push(format!("{call}:{key}"));
        let result = run_call(&context, &mut content, store, key, call, &mut random).await;
        result.map_err(|error| match error {
            CaseError::Failed(why) => {
                let last = calls[calls.len().saturating_sub(8)..].join(" ");
                CaseError::Failed(format!(
                    "{why}; after {} random calls, seed {}; the last calls (number:key): {last}",
                    calls.len(),
                    context.seed()
                ))
            }
            skipped => skipped,
        })?;
    }
    Ok(())
}

async fn run_call(
    context: &CaseContext,
    content: &mut ExpectedContent,
    store: &Store,
    key: &'static str,
    call: u8,
    random: &mut fastrand::Rng,
) -> CaseResult {
    let text = random.i64(-1000..1000).to_string();
    let version = content.values.get(key).map(|(_, version)| version.clone());
    let conditional = context.claims(Capability::ConditionalPut);
    match call {
        0 | 1 => {
            let written = store.put(key, text.as_str()).await?;
            content.old_version = version.or(content.old_version.take());
            content.values.insert(key, (text.into_bytes(), written));
        }
        2 if conditional => {
            let result = store.put(key, text.as_str()).if_absent().await;
            match version {
                Some(_) => {
                    expect_error(result, ErrorKind::Conflict, "put with if_absent on an existing key")?
                }
                None => drop(content.values.insert(key, (text.into_bytes(), result?))),
            }
        }
        // If versions are not unique, the old one can equal the current one, and the put succeeds.
        3 if conditional => {
            let expected = if random.bool() { content.old_version.clone() } else { version.clone() };
            let Some(expected) = expected else { return Ok(()) };
            let result = store.put(key, text.as_str()).if_match(expected.clone()).await;
            if version.as_ref() == Some(&expected) {
                content.values.insert(key, (text.into_bytes(), result?));
                content.old_version = version;
            } else {
                expect_error(result, ErrorKind::Conflict, "put with if_match of an old version")?;
            }
        }
        4 => {
            store.delete(key).await?;
            content.values.remove(key);
        }
        5 if context.claims(Capability::ConditionalDelete) => {
            let expected = if random.bool() { content.old_version.clone() } else { version.clone() };
            let Some(expected) = expected else { return Ok(()) };
            let result = store.delete(key).if_match(expected.clone()).await;
            if version == Some(expected) {
                result?;
                content.values.remove(key);
            } else {
                expect_error(result, ErrorKind::Conflict, "delete with if_match of an old version")?;
            }
        }
        6 | 7 => increment(content, store, key, random.i64(-50..50)).await?,
        8 => {
            let prefix = ["", "a", "a/", "a/b", "b", "ä"][random.usize(..6)];
            let after = KEYS[random.usize(..KEYS.len())];
            check_list! { compare_list(context, content, store, prefix, after).await? };
        }
        9 => {
            let puts = [(key, "7"), ("a/b", "8"), (key, "9")];
            for ((key, text), result) in puts.into_iter().zip(store.put_many(puts).await) {
                content.values.insert(key, (text.into(), result?));
            }
        }
        _ => {
            let actual = store.head(key).await?.map(|metadata| metadata.version);
            ensure_eq!(actual, version, "the version of {key:?}");
        }
    }
    let expected = content.values.get(key).map(|(bytes, _)| Bytes::copy_from_slice(bytes));
    ensure_eq!(read_value(store, key).await?, expected, "the value of {key:?}");
    Ok(())
}

async fn increment(
    content: &mut ExpectedContent,
    store: &Store,
    key: &'static str,
    delta: i64,
) -> CaseResult {
    let expected = leasehold_core::apply_delta(content.values.get(key).map(|(bytes, _)| &bytes[..]), delta)?;
    ensure_eq!(
        store.increment(key, delta).await?,
        expected,
        "the result of an increment of {key:?} by {delta}"
    );
    expect_number(store, key, expected).await?;
    let number =
        store.get(key).await?.ok_or_else(|| CaseError::failed("get returns nothing after an increment"))?;
    let version = number.version().clone();
    content.values.insert(key, (number.bytes().await?.to_vec(), version));
    Ok(())
}

async fn compare_list(
    context: &CaseContext,
    content: &ExpectedContent,
    store: &Store,
    prefix: &str,
    after: &str,
) -> CaseResult {
    let actual = store.list(prefix).start_after(after).await?;
    let expected = content.values.iter().filter(|(key, _)| key.starts_with(prefix) && **key > after);
    let known = |version: Version| (!context.moves_values()).then_some(version);
    let expected: Vec<_> =
        expected.map(|(key, (_, version))| (key.to_string(), known(version.clone()))).collect();
    let actual: Vec<_> =
        actual.into_iter().map(|entry| (entry.key.to_string(), known(entry.metadata.version))).collect();
    ensure_eq!(actual, expected, "the list of {prefix:?} after {after:?}");
    Ok(())
}
