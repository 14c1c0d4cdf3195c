//! C11: two transactions cannot each change a key that the other one has only read.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use leasehold_core::{BatchOptions, Bytes, ErrorKind, GetOptions, Key, Operation, Result, Store};
use tokio::sync::Barrier;

use super::batches::put;
use crate::{
    Case, CaseContext, CaseError, CaseResult,
    case::case,
    context::{ensure, ensure_eq, expect_error, expect_value},
    race::race,
};

pub(super) const CASES: &[Case] = &[
    case!(C11, transactions_on_existing_keys_have_no_write_skew, [AtomicBatch, ConditionalPut, Linearizable]),
    case!(C11, transactions_on_missing_keys_have_no_write_skew, [AtomicBatch, ConditionalPut, Linearizable]),
    case!(C11, atomic_batch_condition_only_compares, [AtomicBatch, Linearizable]),
];

async fn transactions_on_existing_keys_have_no_write_skew(context: CaseContext) -> CaseResult {
    check_one_writer(&context, Some("old")).await
}

async fn transactions_on_missing_keys_have_no_write_skew(context: CaseContext) -> CaseResult {
    check_one_writer(&context, None).await
}

async fn atomic_batch_condition_only_compares(context: CaseContext) -> CaseResult {
    let store = context.store();
    let old = store.put("read", "1").await?;
    let current = store.put("read", "2").await?;
    if !store.adapter().accepts_conditions() {
        return Err(CaseError::Skipped("the store does not accept conditions".into()));
    }
    for (key, version, holds) in [
        ("read", Some(&old), false),
        ("read", None, false),
        ("missing", Some(&current), false),
        ("read", Some(&current), true),
        ("missing", None, true),
    ] {
        let condition = Operation::Get(Key::new(key)?, GetOptions::expecting(version.cloned()));
        let results = store.batch(vec![put("written", key)?, condition], BatchOptions::atomic()).await;
        ensure_eq!(results.len(), 2, "the number of results of a batch");
        for result in results {
            match result {
                Err(error) if matches!(error.kind(), ErrorKind::Unsupported(_)) => {
                    return Err(CaseError::Skipped("the store cannot check conditions at the moment".into()));
                }
                result if holds => drop(result?),
                result => expect_error(result, ErrorKind::Conflict, "a batch with a false condition")?,
            }
        }
        expect_value(store, "written", holds.then_some(key.as_bytes())).await?;
    }
    let version = store.head("read").await?.map(|metadata| metadata.version);
    ensure_eq!(version, Some(current), "the version of a key after its condition");
    expect_value(store, "missing", None).await
}

/// Each of two clients writes its own key if the other key still has the `initial` value. Both read
/// before either commits, so exactly one of them must write.
async fn check_one_writer(context: &CaseContext, initial: Option<&'static str>) -> CaseResult {
    let handles = context.handles(2).await?;
    for round in context.repeat(20) {
        let keys = [format!("{round}/x"), format!("{round}/y")];
        if let Some(value) = initial {
            for key in &keys {
                context.store().put(key, value).await?;
            }
        }
        let both_have_read = Arc::new(Barrier::new(2));
        let clients = [0, 1].map(|client| {
            let keys = [keys[client].clone(), keys[1 - client].clone()];
            write_if_unchanged(
                handles[client].clone(),
                keys,
                initial.map(Bytes::from),
                both_have_read.clone(),
            )
        });
        let wrote = race(clients).await?.into_iter().collect::<Result<Vec<bool>>>()?;
        ensure!(
            wrote[0] != wrote[1],
            "two transactions each write a key if the other's key is unchanged: expected one write, got {wrote:?}"
        );
        for (key, wrote) in keys.iter().zip(wrote) {
            let expected = if wrote { Some("new") } else { initial };
            expect_value(context.store(), key, expected.map(str::as_bytes)).await?;
        }
    }
    Ok(())
}

async fn write_if_unchanged(
    store: Store,
    [own, other]: [String; 2],
    initial: Option<Bytes>,
    both_have_read: Arc<Barrier>,
) -> Result<bool> {
    let (own, other, initial, both_have_read) = (&own, &other, &initial, &both_have_read);
    let is_first_attempt = &AtomicBool::new(true);
    let transaction = store.transaction(|tx| async move {
        let value = tx.get(other).await;
        if is_first_attempt.swap(false, Ordering::Relaxed) {
            both_have_read.wait().await;
        }
        let is_unchanged = value? == *initial;
        if is_unchanged {
            tx.put(own, "new")?;
        }
        Ok(is_unchanged)
    });
    transaction.await
}
