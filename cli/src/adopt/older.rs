//! The steps of `adopt` for a clone that can lack later writes of its original.

use futures_util::future::join_all;
use leasehold::{
    Error, OpenStack, Stack,
    layers::{MirrorOptions, MoveOptions, TierPassOptions, TieredStore},
    log::Log,
    safety::Refusal,
};

use crate::{
    exit::{CliError, EXIT_FAILED},
    ids::SkipIds,
    mirror::copy_keys,
    old_copy, opened_stores, output,
};

/// Returns `true` if a shared store has seen a later state. Fails then, unless `accepts_older`.
pub(super) async fn check_ages(
    opened: &OpenStack,
    logs: &[Log],
    accepts_older: bool,
) -> Result<bool, CliError> {
    let mut ages = old_copy::ages_of_leaders(opened).await;
    ages.extend(join_all(logs.iter().map(|log| log.check_age_of_blocks())).await);
    for partitioned in &opened.partitioned {
        // This fails if the table hides a key, which no option can accept.
        let options = MoveOptions::default().dry_run(true).accept_table(true);
        ages.push(match accepts_older {
            true => Box::pin(partitioned.run_moves(options)).await.map(drop),
            false => partitioned.check_age().await,
        });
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

/// Refuses a clone that lacks values, before a takeover locks out the store that has them.
pub(super) async fn refuse_outdated_clone(stack: &Stack, opened: &OpenStack) -> Result<(), CliError> {
    if let Some((original, key)) = Box::pin(stack.find_later_write_of_original()).await? {
        return Err(CliError::usage(format!(
            "the clone of {original} lacks later writes, such as one of {key:?}, so nothing was changed; stop the \
             programs, and copy the original to a new place (to give up these writes, use --accept-older)"
        )));
    }
    for tiered in &opened.tiered {
        let pass = match tiered.run_with(TierPassOptions::default().dry_run(true)).await {
            // A cloned hot store can be compared only after its adoption.
            Err(error) if Refusal::of(&error).is_some() => continue,
            pass => pass?,
        };
        if pass.stats.missing > 0 {
            return Err(CliError::usage(format!(
                "the cold store lacks {}, so nothing was changed; keep the previous one, stop its timers, and copy \
                 it again (if it is lost, use --accept-older)",
                output::values(pass.stats.missing)
            )));
        }
    }
    Ok(())
}

/// Warns of cold values that the adopted hot store lacks, as an incomplete copy does.
///
/// Fails if it refers to missing ones, because one of the two stores is older than the other.
pub(super) async fn check_cold_values(tiered: &TieredStore) -> Result<(), CliError> {
    let stats = tiered.run_with(TierPassOptions::default().dry_run(true)).await?.stats;
    if stats.kept + stats.swept > 0 {
        output::print_error(&format!(
            "warning: no key refers to {} in the cold store, which a tier run deletes after the grace period; if the \
             hot store may lack keys, see `leasehold tier recover --help` before that",
            output::values(stats.kept + stats.swept)
        ));
    }
    match stats.missing {
        0 => Ok(()),
        missing => Err(CliError::new(
            EXIT_FAILED,
            format!(
                "the store was adopted, but the cold store lacks {}; if that store is a clone, stop all timers, \
                 and add the missing files of its original, without replacing any; otherwise run `leasehold tier \
                 recover` for the later values, or restore the keys that `leasehold check` names, and run this command \
                 again",
                output::values(missing)
            ),
        )),
    }
}
