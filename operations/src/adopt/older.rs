//! The steps of an adoption for a clone that can lack later writes of its original.

use futures_util::future::join_all;
use leasehold_composites::{MirrorOptions, MoveOptions};
use leasehold_core::{Error, Result, safety::Refusal};
use leasehold_log::Log;
use leasehold_stack::{OpenStack, Stack, check_ages};

use crate::{
    Context,
    error::failed,
    ids::SkipIds,
    mirror::sync::{note_trash, sync, sync_problems},
};

/// Returns `true` if a shared store has seen a later state. Fails then, unless `accepts_older`.
pub(super) async fn check_is_older(opened: &OpenStack, logs: &[Log], accepts_older: bool) -> Result<bool> {
    let mut ages = check_ages(opened).await;
    ages.extend(join_all(logs.iter().map(|log| log.check_age_of_blocks())).await);
    for partitioned in opened.partitioned.iter().filter(|_| accepts_older) {
        // This fails if the table hides a key, which no option can accept.
        partitioned.run_moves(MoveOptions::default().dry_run(true).accept_table(true)).await?;
    }
    let is_accepted = |error: &&Error| accepts_older && Refusal::of(error) == Some(Refusal::OldCopy);
    match ages.iter().filter_map(|age| age.as_ref().err()).find(|error| !is_accepted(error)) {
        Some(error) => Err(error.clone()),
        None => Ok(ages.iter().any(Result::is_err)),
    }
}

/// Makes the replicas follow older primaries, which an ordinary sync refuses. Then raises the ids.
pub(super) async fn sync_older(cx: &Context, stack: &Stack, skip_ids: SkipIds) -> Result<()> {
    let (opened, mut synced) = (cx.register(stack.open_as_member().await?), Ok(()));
    for mirror in &opened.mirrors {
        match sync(cx, mirror, MirrorOptions::default().keep_trash().accept_older_home()).await {
            Ok(stats) => {
                note_trash(cx, stats.kept);
                let problems = sync_problems(&stats);
                if !problems.is_empty() {
                    synced = Err(failed(format!("the store was adopted, but {}", problems.join("; "))));
                }
            }
            Err(error) => synced = Err(error),
        }
    }
    skip_ids.raise_above_trash(cx, stack, &opened).await.and(synced)
}
