//! C3, C4: `compare_and_swap`, and the read-modify-write methods `update` and `update_json`.

use leasehold_core::{Bytes, Change, Error, ErrorKind};

use crate::{
    Case, CaseContext, CaseError, CaseResult,
    case::case,
    context::{ensure_eq, ensure_sum, expect_error, expect_number, expect_value},
    race::try_race,
};

pub(super) const CASES: &[Case] = &[
    case!(C3, compare_and_swap_compares_values_and_absence, [ConditionalPut, ConditionalDelete]),
    case!(C3, concurrent_compare_and_swap_has_one_winner, [ConditionalPut]),
    case!(C3, concurrent_updates_are_all_applied, [ConditionalPut]),
    case!(C3, update_can_create_replace_and_delete, [ConditionalPut, ConditionalDelete]),
    case!(C3, concurrent_json_updates_are_all_applied, [ConditionalPut]),
    case!(C4, update_that_is_declined_changes_nothing, [ConditionalPut]),
];

async fn compare_and_swap_compares_values_and_absence(context: CaseContext) -> CaseResult {
    let store = context.store();
    let none = None::<&str>;
    for (expected, new, succeeds) in [
        (Some("x"), Some("y"), false),
        (none, none, true),
        (none, Some("a"), true),
        (none, Some("b"), false),
        (Some("b"), Some("c"), false),
        (Some(""), Some("c"), false),
        (Some("a"), Some("a"), true),
        (Some("a"), Some(""), true),
        (none, Some("x"), false),
        (Some(""), Some("d"), true),
        (Some("x"), none, false),
        (Some("d"), none, true),
        (Some("d"), none, false),
    ] {
        let actual = store.compare_and_swap("k", expected, new).await?;
        ensure_eq!(actual, succeeds, "the result of compare_and_swap from {expected:?} to {new:?}");
    }
    expect_value(store, "k", None).await
}

async fn concurrent_compare_and_swap_has_one_winner(context: CaseContext) -> CaseResult {
    let handles = context.handles(4).await?;
    for round in context.repeat(20) {
        let (from, to) = (round.checked_sub(1).map(|last| last.to_string()), round.to_string());
        let results = try_race((0..8_usize).map(|client| {
            let (store, from, to) = (handles[client % 4].clone(), from.clone(), to.clone());
            async move { Ok(store.compare_and_swap("k", from.as_deref(), to).await?) }
        }))
        .await?;
        let succeeded = results.into_iter().filter(|succeeded| *succeeded).count();
        ensure_eq!(succeeded, 1, "the number of concurrent compare_and_swap calls that succeeded");
        expect_value(&handles[1], "k", Some(to.as_bytes())).await?;
    }
    Ok(())
}

/// Adds 1 to a stored number.
fn add_one(current: Option<Bytes>) -> leasehold_core::Result<Change> {
    let number = leasehold_core::apply_delta(current.as_deref(), 1)?;
    Ok(Change::Put(number.to_string().into()))
}

/// An update conflicts if it has lost too many races. That can happen on any busy store.
fn update_failure(context: &CaseContext, error: Error) -> CaseError {
    if error.is_conflict() { context.undecided(&error) } else { error.into() }
}

async fn concurrent_updates_are_all_applied(context: CaseContext) -> CaseResult {
    let handles = context.handles(4).await?;
    let steps = context.rounds(50);
    try_race((0..8_usize).map(|client| {
        let (store, context) = (handles[client % 4].clone(), context.clone());
        async move {
            for _ in 0..steps {
                store.try_update("n", add_one).await.map_err(|error| update_failure(&context, error))?;
            }
            Ok(())
        }
    }))
    .await?;
    expect_number(&handles[1], "n", 8 * steps as i64).await
}

async fn update_can_create_replace_and_delete(context: CaseContext) -> CaseResult {
    let store = context.store();
    for (before, after) in
        [(None, Some("a")), (Some("a"), Some("")), (Some(""), Some("b")), (Some("b"), None), (None, None)]
    {
        let stored = store
            .try_update("k", |current| {
                if current.as_deref() != before.map(str::as_bytes) {
                    return Err(Error::invalid_input(format!(
                        "the update function received {current:?} instead of {before:?}"
                    )));
                }
                Ok(after.map_or(Change::Delete, |text| Change::Put(text.into())))
            })
            .await?;
        ensure_eq!(stored, after.map(Bytes::from), "the stored value returned by the update");
        expect_value(store, "k", after.map(str::as_bytes)).await?;
    }
    Ok(())
}

async fn concurrent_json_updates_are_all_applied(context: CaseContext) -> CaseResult {
    let handles = context.handles(4).await?;
    let steps = context.rounds(20);
    try_race((0..4_usize).map(|client| {
        let (store, context) = (handles[client].clone(), context.clone());
        async move {
            for step in 0..steps {
                store
                    .update_json("entries", |current: Option<Vec<String>>| {
                        let mut entries = current.unwrap_or_default();
                        entries.push(format!("{client}-{step}"));
                        Change::Put(entries)
                    })
                    .await
                    .map_err(|error| update_failure(&context, error))?;
            }
            Ok(())
        }
    }))
    .await?;
    let object = handles[0]
        .get("entries")
        .await?
        .ok_or_else(|| CaseError::failed("the key does not exist after updates"))?;
    let mut entries: Vec<String> = object.json().await?;
    entries.sort_unstable();
    entries.dedup();
    ensure_sum!(entries.len(), 4 * steps, "the number of entries after concurrent updates");
    Ok(())
}

async fn update_that_is_declined_changes_nothing(context: CaseContext) -> CaseResult {
    let store = context.store();
    store.put("k", "not json").await?;
    let version = store.head("k").await?.map(|metadata| metadata.version);
    let decline = |_| Err::<Change, _>(Error::new(ErrorKind::PermissionDenied, "declined"));
    expect_error(
        store.try_update("k", decline).await,
        ErrorKind::PermissionDenied,
        "an update whose function returns an error",
    )?;
    expect_error(
        store.try_update("new", decline).await,
        ErrorKind::PermissionDenied,
        "an update whose function returns an error",
    )?;
    let kept = store.update("k", |_| Change::Keep).await?;
    ensure_eq!(kept, Some("not json".into()), "the result of an update that keeps the value");
    ensure_eq!(
        store.update("new", |_| Change::Keep).await?,
        None,
        "the result of an update that keeps a missing key"
    );
    let result = store.update_json("k", |_: Option<Vec<u8>>| Change::Keep).await;
    expect_error(result, ErrorKind::Corrupt, "a JSON update of a value that is not JSON")?;
    expect_value(store, "k", Some(b"not json")).await?;
    expect_value(store, "new", None).await?;
    let after = store.head("k").await?.map(|metadata| metadata.version);
    ensure_eq!(after, version, "the version after updates that changed nothing");
    Ok(())
}
