//! The steps of `adopt` for a clone that can lack later writes of its original.

use futures_util::future::join_all;
use leasehold::{
    Error, OpenStack, Stack,
    layers::{MirrorOptions, MoveOptions},
    log::Log,
    safety::Refusal,
};

use crate::{
    exit::{CliError, EXIT_FAILED},
    ids::SkipIds,
    mirror::copy_keys,
    opened_stores, output,
};

/// Returns `true` if a shared store has seen a later state. Fails then, unless `accepts_older`.
pub(super) async fn check_ages(
    opened: &OpenStack,
    logs: &[Log],
    accepts_older: bool,
) -> Result<bool, CliError> {
    let mut ages = opened.check_ages().await;
    ages.extend(join_all(logs.iter().map(|log| log.check_age_of_blocks())).await);
    for partitioned in opened.partitioned.iter().filter(|_| accepts_older) {
        // This fails if the table hides a key, which no option can accept.
        Box::pin(partitioned.run_moves(MoveOptions::default().dry_run(true).accept_table(true))).await?;
    }
    let is_accepted = |error: &&Error| accepts_older && Refusal::of(error) == Some(Refusal::OldCopy);
    match ages.iter().filter_map(|age| age.as_ref().err()).find(|error| !is_accepted(error)) {
        Some(error) => Err(error.clone().into()),
        None => Ok(ages.iter().any(Result::is_err)),
    }
}

/// Makes the replicas follow older primaries, which an ordinary sync refuses. Then raises the ids.
pub(super) async fn sync_older(stack: &Stack, skip_ids: SkipIds) -> Result<(), CliError> {
    let opened = opened_stores::add(stack.open_as_member().await?);
    let options = MirrorOptions::default().keep_trash().accept_older_home();
    let mut synced = Ok(());
    for mirror in &opened.mirrors {
        match copy_keys(mirror, options, false).await {
            Ok(report) => {
                report.warnings.iter().for_each(|warning| output::print_note(warning));
                if !report.problems.is_empty() {
                    let message = format!("the store was adopted, but {}", report.problems.join("; "));
                    synced = Err(CliError::new(EXIT_FAILED, message));
                }
            }
            Err(error) => synced = Err(error),
        }
    }
    Box::pin(skip_ids.raise_above_kept(stack, &opened)).await.and(synced)
}
