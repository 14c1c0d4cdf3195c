//! C3: increments are exact for any number of concurrent clients.

use leasehold_core::{Bytes, ErrorKind};

use crate::{
    Case, CaseContext, CaseError, CaseResult,
    case::case,
    context::{ensure_eq, ensure_sum, expect_error, expect_number, expect_value, read_value},
    race::try_race,
};

pub(super) const CASES: &[Case] = &[
    case!(C3, increment_missing_key_starts_at_zero),
    case!(C3, increment_after_put_adds_to_the_stored_number),
    case!(C3, concurrent_increments_are_all_applied),
    case!(C3, concurrent_increments_return_distinct_sums),
    case!(C3, increment_during_conditional_puts_loses_no_update, [ConditionalPut]),
    case!(C3, increment_of_non_integer_value_is_rejected),
    case!(C3, increment_overflow_is_rejected),
];

async fn increment_missing_key_starts_at_zero(context: CaseContext) -> CaseResult {
    let store = context.store();
    for (key, deltas) in [("up", [5, 1, 0]), ("down", [-3, -4, 7]), ("still", [0, 0, 0])] {
        let mut sum = 0;
        for delta in deltas {
            sum += delta;
            ensure_sum!(store.increment(key, delta).await?, sum, "the result of an increment by {delta}");
            expect_number(store, key, sum).await?;
        }
    }
    store.delete("up").await?;
    ensure_sum!(store.increment("up", 2).await?, 2, "the result of an increment by 2 after a delete");
    Ok(())
}

async fn increment_after_put_adds_to_the_stored_number(context: CaseContext) -> CaseResult {
    let (store, other) = (context.store(), context.open_handle().await?);
    for (text, delta, sum) in
        [("41", 1, 42), ("-7", 2, -5), ("0", -1, -1), ("9223372036854775806", 1, i64::MAX)]
    {
        store.put("n", text).await?;
        ensure_sum!(
            other.increment("n", delta).await?,
            sum,
            "the result of an increment of {text} by {delta}"
        );
        expect_number(store, "n", sum).await?;
    }
    store.put("n", "5").await?;
    other.increment("n", 1).await?;
    store.put("n", "10").await?;
    ensure_sum!(other.increment("n", 1).await?, 11, "the result of an increment after a put");
    Ok(())
}

async fn concurrent_increments_are_all_applied(context: CaseContext) -> CaseResult {
    let handles = context.handles(4).await?;
    let steps = context.rounds(25) as i64;
    try_race((0..16_i64).map(|client| {
        let store = handles[client as usize % 4].clone();
        async move {
            for step in 0..steps {
                store.increment(if step % 5 == 0 { "rare" } else { "often" }, client - 7).await?;
            }
            Ok(())
        }
    }))
    .await?;
    let total: i64 = (0..16).map(|client| client - 7).sum();
    let rare = (steps + 4) / 5;
    expect_number(&handles[1], "often", total * (steps - rare)).await?;
    expect_number(&handles[1], "rare", total * rare).await
}

async fn concurrent_increments_return_distinct_sums(context: CaseContext) -> CaseResult {
    let handles = context.handles(4).await?;
    let steps = context.rounds(25);
    let sums = try_race((0..8_usize).map(|client| {
        let store = handles[client % 4].clone();
        async move {
            let mut sums = Vec::new();
            for _ in 0..steps {
                sums.push(store.increment("ticket", 1).await?);
            }
            ensure_sum!(
                sums.is_sorted(),
                true,
                "whether the results of successive increments grow, {sums:?}"
            );
            Ok(sums)
        }
    }))
    .await?;
    let mut sums = sums.concat();
    sums.sort_unstable();
    ensure_sum!(
        sums,
        Vec::from_iter(1..=8 * steps as i64),
        "the results of all concurrent increments, sorted"
    );
    Ok(())
}

async fn increment_during_conditional_puts_loses_no_update(context: CaseContext) -> CaseResult {
    let handles = context.handles(4).await?;
    handles[0].put("n", "0").await?;
    let steps = context.rounds(25);
    try_race((0..6_usize).map(|client| {
        let store = handles[client % 4].clone();
        async move {
            for _ in 0..steps {
                if client % 2 == 0 {
                    store.increment("n", 1).await?;
                    continue;
                }
                loop {
                    let object = store
                        .get("n")
                        .await?
                        .ok_or_else(|| CaseError::failed("the key does not exist during increments"))?;
                    let version = object.version().clone();
                    let number: i64 = object.text().await?.trim_ascii().parse().map_err(CaseError::failed)?;
                    match store.put("n", (number + 1).to_string()).if_match(version).await {
                        Ok(_) => break,
                        Err(error) if error.is_conflict() => tokio::task::yield_now().await,
                        Err(error) => return Err(error.into()),
                    }
                }
            }
            Ok(())
        }
    }))
    .await?;
    expect_number(&handles[1], "n", 6 * steps as i64).await
}

async fn increment_of_non_integer_value_is_rejected(context: CaseContext) -> CaseResult {
    let store = context.store();
    for bytes in [
        &b""[..],
        b"x",
        b"1.5",
        b"1e3",
        b"0x10",
        b"1 2",
        b"--1",
        b"\xff",
        b"9223372036854775808",
        b"1_000",
        b"one",
    ] {
        store.put("n", bytes).await?;
        let version = store.head("n").await?.map(|metadata| metadata.version);
        let call = format!("an increment of the value {:?}", String::from_utf8_lossy(bytes));
        expect_error(store.increment("n", 1).await, ErrorKind::InvalidInput, &call)?;
        ensure_eq!(read_value(store, "n").await?, Some(Bytes::from_static(bytes)), "the value after {call}");
        let after = store.head("n").await?.map(|metadata| metadata.version);
        ensure_eq!(after, version, "the version after {call}");
    }
    Ok(())
}

async fn increment_overflow_is_rejected(context: CaseContext) -> CaseResult {
    let store = context.store();
    for (start, delta) in [(i64::MAX, 1), (i64::MIN, -1), (i64::MAX - 1, i64::MAX), (-2, i64::MIN)] {
        store.put("n", start.to_string()).await?;
        expect_error(
            store.increment("n", delta).await,
            ErrorKind::InvalidInput,
            &format!("an increment of {start} by {delta}, which overflows"),
        )?;
        expect_value(store, "n", Some(start.to_string().as_bytes())).await?;
    }
    store.delete("n").await?;
    ensure_eq!(
        store.increment("n", i64::MIN).await?,
        i64::MIN,
        "the result of an increment of a missing key by the minimum"
    );
    ensure_eq!(
        store.increment("n", i64::MAX).await?,
        -1,
        "the result of an increment of the minimum by the maximum"
    );
    Ok(())
}
