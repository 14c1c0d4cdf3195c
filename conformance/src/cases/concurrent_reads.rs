//! C2: reads while other clients write the same key.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::future::BoxFuture;
use leasehold_core::{ByteRange, Clock, Store, SystemClock};

use crate::{
    Case, CaseContext, CaseResult,
    case::case,
    context::{ensure, read_value},
    list_check::check_list,
    race::try_race,
    values::{check_pattern, pattern},
};

pub(super) const CASES: &[Case] = &[
    case!(C2, get_during_overwrites_returns_complete_values),
    case!(C2, reads_during_overwrites_always_find_the_key),
    case!(C2, get_range_during_overwrites_reads_one_value),
    case!(C2, get_during_puts_and_deletes_returns_complete_values),
];

/// The maximum duration of the writers.
const MAX_DURATION: Duration = Duration::from_secs(4);

/// The minimum number of reads by all readers together.
const MIN_READS: usize = 300;

/// The minimum number of writes by each writer.
const MIN_WRITES: usize = 120;

type Task = BoxFuture<'static, CaseResult>;

/// Runs two writers that overwrite `k` with values of different `sizes`, and three readers.
///
/// The readers call `read` until the writers are done.
async fn read_during_writes(
    context: &CaseContext,
    sizes: &'static [usize],
    with_deletes: bool,
    read: fn(Store) -> BoxFuture<'static, CaseResult>,
) -> CaseResult {
    let handles = context.handles(4).await?;
    let (min_writes, min_reads) = (context.rounds(MIN_WRITES) as u64, context.rounds(MIN_READS) as u64);
    handles[0].put("k", pattern(0, sizes[0])).await?;
    let done = Arc::new(AtomicBool::new(false));
    let reads = Arc::new(AtomicU64::new(0));
    let writers = (0..2_u64).map(|writer| -> Task {
        let (store, done, reads) = (handles[writer as usize].clone(), done.clone(), reads.clone());
        Box::pin(async move {
            let started = SystemClock.monotonic();
            for round in 0.. {
                let enough = round >= min_writes && reads.load(Ordering::SeqCst) >= min_reads;
                if enough || done.load(Ordering::SeqCst) {
                    break;
                }
                // On a busy disk a write can take 100 ms. Fewer writes are enough then.
                if SystemClock.monotonic().saturating_sub(started) > MAX_DURATION {
                    break;
                }
                let id = writer * 1000 + round;
                store.put("k", pattern(id, sizes[id as usize % sizes.len()])).await?;
                if with_deletes && round % 3 == 2 {
                    store.delete("k").await?;
                }
                tokio::task::yield_now().await;
            }
            done.store(true, Ordering::SeqCst);
            Ok(())
        })
    });
    let readers = (0..3).map(|reader| -> Task {
        let (store, done, reads) = (handles[1 + reader % 3].clone(), done.clone(), reads.clone());
        Box::pin(async move {
            while !done.load(Ordering::SeqCst) {
                let result = read(store.clone()).await;
                done.fetch_or(result.is_err(), Ordering::SeqCst);
                result?;
                reads.fetch_add(1, Ordering::SeqCst);
                tokio::task::yield_now().await;
            }
            Ok(())
        })
    });
    try_race(writers.chain(readers)).await?;
    Ok(())
}

async fn expect_complete_value(store: Store) -> CaseResult {
    if let Some(bytes) = read_value(&store, "k").await? {
        let actual = check_pattern(&bytes);
        ensure!(actual.is_ok(), "a read during writes returned an incomplete or mixed value: {actual:?}");
    }
    Ok(())
}

async fn get_during_overwrites_returns_complete_values(context: CaseContext) -> CaseResult {
    read_during_writes(&context, &[16, 60_000, 300, 250_000, 4096], false, |store| {
        Box::pin(expect_complete_value(store))
    })
    .await
}

async fn reads_during_overwrites_always_find_the_key(context: CaseContext) -> CaseResult {
    read_during_writes(&context, &[16, 30_000], false, |store| {
        Box::pin(async move {
            ensure!(store.head("k").await?.is_some(), "head returns nothing while the key is overwritten");
            ensure!(store.get("k").await?.is_some(), "get returns nothing while the key is overwritten");
            check_list! {
                ensure!(store.list("k").await?.len() == 1, "list omits the key while it is overwritten");
            };
            Ok(())
        })
    })
    .await
}

async fn get_range_during_overwrites_reads_one_value(context: CaseContext) -> CaseResult {
    read_during_writes(&context, &[60_000, 100_000], false, |store| {
        Box::pin(async move {
            // Bytes 8..16 of each pattern are its size, which must equal the size in the metadata.
            if let Some(object) = store.get("k").range(ByteRange::Bounded(8, 16)).await? {
                let size = object.metadata.size;
                let bytes = object.bytes().await?;
                ensure!(
                    *bytes == size.to_le_bytes(),
                    "the range {bytes:?} and the size {size} in the metadata come from different values"
                );
            }
            Ok(())
        })
    })
    .await
}

async fn get_during_puts_and_deletes_returns_complete_values(context: CaseContext) -> CaseResult {
    read_during_writes(&context, &[16, 60_000, 5000], true, |store| Box::pin(expect_complete_value(store)))
        .await
}
