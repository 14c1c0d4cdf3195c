//! C3: exactly one of several concurrent writers satisfies a precondition.

use std::{sync::OnceLock, time::Duration};

use leasehold_core::{Clock, Error, Precondition, Result, Store, SystemClock, Version};

use crate::{
    Case, CaseContext, CaseError, CaseResult, Measure, Violation,
    call::describe,
    case::case,
    context::{ensure, ensure_eq, read_value},
    race::{race, try_race},
};

pub(super) const CASES: &[Case] = &[
    case!(C3, concurrent_put_if_absent_has_one_winner, [ConditionalPut]),
    case!(C3, concurrent_put_if_match_has_one_winner, [ConditionalPut]),
    case!(C3, concurrent_delete_if_match_has_one_winner, [ConditionalDelete]),
    case!(C3, concurrent_put_and_delete_if_match_have_one_winner, [ConditionalPut, ConditionalDelete]),
    case!(C3, unconditional_put_during_conditional_puts_is_kept, [ConditionalPut]),
    case!(C3, concurrent_put_if_absent_on_many_keys_has_one_winner_each, [ConditionalPut]),
    case!(C3, put_if_absent_as_a_lock_has_one_holder_at_a_time, [ConditionalPut, ConditionalDelete]),
];

const HANDLES: usize = 4;
/// The number of writers in a race on a slow store.
const FEW_WRITERS: usize = 4;
/// The time between two checks whether the other cases have ended.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Returns the folder of the key for `round`. Most are named like those of the records of locks.
fn folder(round: usize) -> &'static str {
    ["", ".runs/", ".sessions/"][round % 3]
}

/// Returns the numbers of the writers that succeeded. Every other writer must have a conflict.
fn winners<T>(results: &[Result<T>]) -> CaseResult<Vec<usize>> {
    let mut winners = Vec::new();
    for (writer, result) in results.iter().enumerate() {
        match result {
            Ok(_) => winners.push(writer),
            Err(error) if error.is_lost_race() => {}
            Err(error) => {
                return Err(CaseError::failed(format!(
                    "a conditional write: expected success or a conflict, got the error {}",
                    describe(error)
                )));
            }
        }
    }
    Ok(winners)
}

/// Checks that one of several puts with the same precondition succeeded, and returns its number.
pub(super) fn one_winner(context: &CaseContext, results: &[Result<Version>]) -> CaseResult<usize> {
    let succeeded = results.iter().filter(|result| result.is_ok()).count();
    let finding = format!("of {} writers with the same condition, {succeeded} succeeded", results.len());
    // Two winners are too many, regardless of the other writers.
    if succeeded > 1 {
        return Err(context.journal().prove(finding, Some(Violation::SecondWinner), Vec::new()));
    }
    winners(results)?.pop().ok_or(CaseError::Failed(finding))
}

/// The state of a key before a race.
#[derive(Clone, Copy)]
enum Start {
    New,
    Deleted,
    Written,
}

/// Runs rounds of concurrent puts with the same precondition, for each state of the key in turn.
async fn check_races(context: &CaseContext, series: &[(Start, usize)]) -> CaseResult {
    let (handles, mut writers) = (context.handles(HANDLES).await?, context.clients());
    for &(start, rounds) in series {
        for round in context.repeat(rounds) {
            if round > 0 && context.is_over_budget() {
                writers = writers.min(FEW_WRITERS);
            }
            let (mut key, mut results) = race_puts(&handles, start, writers, round).await?;
            // Some servers let each writer of a key wait for a second, so the last ones time out.
            let is_lost = |error: &Error| error.is_transient();
            let is_overloaded = results.iter().any(|result| result.as_ref().is_err_and(is_lost))
                && results.iter().flatten().count() <= 1;
            if is_overloaded && context.has_time_budget() && writers > FEW_WRITERS {
                writers = FEW_WRITERS;
                (key, results) = race_puts(&handles, start, writers, round).await?;
            }
            expect_winner_stored(context, &handles, &key, &results).await?;
            let measure = match start {
                Start::New | Start::Deleted => Measure::RacingCreates,
                Start::Written => Measure::RacingUpdates,
            };
            context.journal().count(measure, results.len());
        }
    }
    Ok(())
}

/// Writes keys, leaves them idle until the monotonic time `end`, and then runs one race on each.
async fn check_idle_races(context: &CaseContext, end: &OnceLock<Duration>) -> CaseResult {
    let (handles, updates) = (context.handles(HANDLES).await?, context.rounds(20));
    let keys = try_race((0..context.rounds(50)).map(|round| {
        let (store, key) = (handles[0].clone(), format!("{}idle{round}", folder(round)));
        async move {
            // A server can lose an update later, or apply one again after its client has timed out.
            let mut version = store.put(&key, "old").await?;
            for value in (1..updates).map(|update| format!("old {update}")).chain(["last".to_owned()]) {
                version = store.put(&key, value).if_match(version).await?;
            }
            Ok((version, SystemClock.monotonic(), key))
        }
    }));
    let keys = keys.await?;
    while !context.journal().is_closed() && end.get().is_none_or(|end| SystemClock.monotonic() < *end) {
        SystemClock.sleep(IDLE_CHECK_INTERVAL).await;
    }
    let start = SystemClock.monotonic();
    for (round, (version, written, key)) in keys.into_iter().enumerate() {
        let now = SystemClock.monotonic();
        let is_late = round > 1
            && context.options().time_budget.is_some_and(|budget| now.saturating_sub(start) > budget);
        // Locks read a key first. Other writers do not, and a read can fill a server's cache.
        if (is_late || round % 2 == 0)
            && read_value(&handles[0], &key).await?.is_none_or(|value| value != "last")
        {
            let finding = format!("{key:?} lost its last acknowledged write while it was idle");
            return Err(context.journal().prove(finding, Some(Violation::MissedWrite), Vec::new()));
        }
        if is_late {
            continue;
        }
        let results = race_on(&handles, &key, &Precondition::Matches(version), FEW_WRITERS).await?;
        expect_winner_stored(context, &handles, &key, &results).await?;
        context.journal().count(Measure::RacingUpdates, results.len());
        context.journal().count(Measure::IdleSeconds, now.saturating_sub(written).as_secs() as usize);
    }
    Ok(())
}

/// Runs one race. Returns its key and the result of each writer.
async fn race_puts(
    handles: &[Store],
    start: Start,
    writers: usize,
    round: usize,
) -> CaseResult<(String, Vec<Result<Version>>)> {
    // The late writes of a race with more writers must not reach this key.
    let key = match start {
        Start::New => format!("{}new{writers}/{round}", folder(round)),
        Start::Deleted | Start::Written => format!("{}k{writers}", folder(round)),
    };
    let precondition = match start {
        Start::New => Precondition::Absent,
        Start::Deleted => {
            handles[0].put(&key, "before").await?;
            handles[0].delete(&key).await?;
            Precondition::Absent
        }
        Start::Written => Precondition::Matches(handles[0].put(&key, "before").await?),
    };
    let results = race_on(handles, &key, &precondition, writers).await?;
    Ok((key, results))
}

/// Sends concurrent puts of `key` with the same precondition. Returns the result of each writer.
async fn race_on(
    handles: &[Store],
    key: &str,
    precondition: &Precondition,
    writers: usize,
) -> CaseResult<Vec<Result<Version>>> {
    let results = race((0..writers).map(|writer| {
        let (store, key) = (handles[writer % handles.len()].clone(), key.to_owned());
        let precondition = precondition.clone();
        async move { store.put(&key, value_of(writer)).precondition(precondition).await }
    }));
    results.await
}

/// Returns the value of a racing writer. Most have the size of a lock's record, because a server
/// can handle very small values in another way.
fn value_of(writer: usize) -> String {
    let size = [0, 200, 500, 2000][writer % 4];
    format!("{:size$}", format!("writer {writer}"))
}

/// Checks that one of the puts succeeded and that its value is stored.
async fn expect_winner_stored(
    context: &CaseContext,
    handles: &[Store],
    key: &str,
    results: &[Result<Version>],
) -> CaseResult {
    if results.iter().all(|result| result.as_ref().is_err_and(Error::is_conflict)) {
        // This shows the journal whether the write before the race was lost.
        handles[0].head(key).await?;
    }
    let winner = one_winner(context, results)?;
    for handle in handles {
        let actual = read_value(handle, key).await?;
        ensure_eq!(actual, Some(value_of(winner).into()), "the value after concurrent conditional puts");
        let version = handle.head(key).await?.map(|metadata| metadata.version);
        ensure_eq!(
            version.as_ref(),
            results[winner].as_ref().ok(),
            "the version after concurrent conditional puts, compared with the one that put returned"
        );
    }
    Ok(())
}

async fn concurrent_put_if_absent_has_one_winner(context: CaseContext) -> CaseResult {
    check_races(&context, &[(Start::New, 25), (Start::Deleted, 10)]).await
}

async fn concurrent_put_if_match_has_one_winner(context: CaseContext) -> CaseResult {
    match &context.options().age_watch_end {
        Some(end) => check_idle_races(&context, end).await,
        None => check_races(&context, &[(Start::Written, 35)]).await,
    }
}

async fn concurrent_delete_if_match_has_one_winner(context: CaseContext) -> CaseResult {
    let handles = context.handles(HANDLES).await?;
    for _ in context.repeat(25) {
        let version = handles[0].put("k", "v").await?;
        let results = race((0..context.clients()).map(|writer| {
            let (store, version) = (handles[writer % HANDLES].clone(), version.clone());
            async move { store.delete("k").if_match(version).await }
        }))
        .await?;
        let winners = winners(&results)?;
        ensure!(
            winners.len() == 1,
            "of {} deletes with the same condition, {} succeeded",
            results.len(),
            winners.len()
        );
        ensure!(
            read_value(&handles[1], "k").await?.is_none(),
            "the key still exists after a successful delete"
        );
        context.journal().count(Measure::RacingDeletes, results.len());
    }
    Ok(())
}

async fn concurrent_put_and_delete_if_match_have_one_winner(context: CaseContext) -> CaseResult {
    let handles = context.handles(HANDLES).await?;
    for _ in context.repeat(40) {
        let version = handles[0].put("k", "before").await?;
        let results = race((0..8).map(|writer| {
            let (store, version) = (handles[writer % HANDLES].clone(), version.clone());
            async move {
                if writer % 2 == 0 {
                    store.put("k", "after").if_match(version).await.map(|_| "put")
                } else {
                    store.delete("k").if_match(version).await.map(|()| "delete")
                }
            }
        }))
        .await?;
        let succeeded: Vec<&str> =
            results.iter().filter_map(|result| result.as_ref().ok().copied()).collect();
        let winners = winners(&results)?;
        ensure!(
            winners.len() == 1,
            "expected 1 of 8 concurrent conditional puts and deletes to succeed, but {} did: {succeeded:?}",
            winners.len()
        );
        let value = read_value(&handles[1], "k").await?;
        let expected = (succeeded[0] == "put").then(|| "after".into());
        ensure_eq!(value, expected, "the value after the conditional {} succeeded", succeeded[0]);
    }
    Ok(())
}

async fn unconditional_put_during_conditional_puts_is_kept(context: CaseContext) -> CaseResult {
    let handles = context.handles(HANDLES).await?;
    for round in context.repeat(40) {
        let version = handles[0].put("k", "before").await?;
        if round % 2 == 0 {
            handles[0].delete("k").await?;
        }
        let results = race((0..8).map(|writer| {
            let (store, version) = (handles[writer % HANDLES].clone(), version.clone());
            async move {
                match writer {
                    0 => store.put("k", "unconditional").await.map(drop),
                    _ if round % 2 == 0 => store.put("k", "conditional").if_absent().await.map(drop),
                    _ => store.put("k", "conditional").if_match(version).await.map(drop),
                }
            }
        }))
        .await?;
        // The unconditional put must always win: a conditional put either came before it or
        // conflicts.
        ensure!(
            results[0].is_ok(),
            "a put without a precondition failed during conditional puts: {:?}",
            results[0]
        );
        ensure!(winners(&results)?.len() <= 2, "more than one of the concurrent conditional puts succeeded");
        let value = read_value(&handles[2], "k").await?;
        ensure_eq!(
            value,
            Some("unconditional".into()),
            "the value after an unconditional put during conditional puts"
        );
    }
    Ok(())
}

async fn concurrent_put_if_absent_on_many_keys_has_one_winner_each(context: CaseContext) -> CaseResult {
    let handles = context.handles(HANDLES).await?;
    let keys = context.rounds(40);
    let results = race((0..8_usize).map(|writer| {
        let store = handles[writer % HANDLES].clone();
        async move {
            let mut created = Vec::new();
            for step in 0..keys {
                // Each writer uses the keys in a different order.
                let key = (step * (2 * writer + 1)) % keys;
                match store.put(format!("d{}/k{key}", key % 5), format!("{writer}")).if_absent().await {
                    Ok(_) => created.push(key),
                    Err(error) if error.is_conflict() => {}
                    Err(error) => return Err(CaseError::from(error)),
                }
            }
            Ok(created)
        }
    }))
    .await?;
    let mut creator = vec![None; keys];
    for (writer, created) in results.into_iter().enumerate() {
        for key in created? {
            ensure!(
                creator[key].is_none(),
                "put with if_absent of key {key} succeeded for both writer {writer} and writer {}",
                creator[key].unwrap_or_default()
            );
            creator[key] = Some(writer);
        }
    }
    for (key, creator) in creator.into_iter().enumerate() {
        let actual = read_value(&handles[0], &format!("d{}/k{key}", key % 5)).await?;
        ensure_eq!(actual, creator.map(|writer| writer.to_string().into()), "the value of key {key}");
    }
    Ok(())
}

async fn put_if_absent_as_a_lock_has_one_holder_at_a_time(context: CaseContext) -> CaseResult {
    use std::sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    };
    let handles = context.handles(HANDLES).await?;
    let (holders, attempts) = (Arc::new(AtomicUsize::new(0)), context.rounds(25));
    let results = race((0..8_usize).map(|writer| {
        let (store, holders) = (handles[writer % HANDLES].clone(), holders.clone());
        async move {
            for _ in 0..attempts {
                match store.put("lock", format!("{writer}")).if_absent().await {
                    Ok(version) => {
                        let others = holders.fetch_add(1, Ordering::SeqCst);
                        ensure!(others == 0, "{} clients hold the lock at the same time", others + 1);
                        tokio::task::yield_now().await;
                        let actual = read_value(&store, "lock").await?;
                        ensure_eq!(
                            actual,
                            Some(writer.to_string().into()),
                            "the value of the lock, read by its holder"
                        );
                        holders.fetch_sub(1, Ordering::SeqCst);
                        store.delete("lock").if_match(version).await?;
                    }
                    Err(error) if error.is_conflict() => tokio::task::yield_now().await,
                    Err(error) => return Err(error.into()),
                }
            }
            Ok(())
        }
    }))
    .await?;
    results.into_iter().collect()
}
