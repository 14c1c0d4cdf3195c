//! Checks and repairs the logs of a store that a recovery has changed.

use std::collections::BTreeSet;

use futures_util::TryStreamExt;
use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_log::{
    Cut, Log,
    backup::{self, LogKey},
};

use super::{addresses::opener, found::FoundLogs};
use crate::{Context, Mode, error::failed, stores::standing::StoredRole};

/// Cuts the logs in all namespaces of a restored primary at their gaps. A mirror copies single
/// keys, so a replica can have a later part of a log without an earlier one.
///
/// `stored` has the keys. `store` is the same store with its layers, which put `prefix` before each
/// key. Returns `false` if a log was cut, or could not be checked.
pub(crate) async fn cut_restored_logs(
    cx: &Context,
    stored: &Store,
    store: &Store,
    prefix: &str,
) -> Result<bool> {
    let (mut entries, mut logs) = (stored.list("").all().stream(), BTreeSet::new());
    while let Some(entry) = entries.try_next().await? {
        logs.extend(LogKey::parse_unless_root(&entry.key).map(|(folder, _)| folder.to_owned()));
    }
    let role = StoredRole::read_outermost(stored).await;
    // The stubs of cold segments, and the keys of other stores, would look like gaps.
    let outer = role.known().filter(|it| !it.has_all_values());
    let mut are_whole = true;
    for folder in &logs {
        let result = match folder.strip_prefix(prefix) {
            _ if let Some(outer) = &outer => {
                Err(Error::invalid_input(format!("the mirror is {outer}, so use the outermost stack file")))
            }
            Some(folder) => backup::cut_copy(&store.latest(), folder, &opener()).await,
            None => Err(Error::invalid_input("it is outside of the namespace of this stack file")),
        };
        are_whole &= result.as_ref().is_ok_and(|cuts| cuts.iter().all(|cut| cut.is_lossless));
        match result {
            Ok(cuts) => cuts.iter().for_each(|cut| cx.notice(&describe_cut(folder, cut, Mode::Write))),
            Err(error) => cx.notice(&format!(
                "log {folder:?} may have gaps; before you use it, run leasehold log repair --cut with the stack \
                 file: {error}"
            )),
        }
    }
    Ok(are_whole)
}

/// Gives the block stores of all logs to `store`, which has replaced their previous store.
pub(crate) async fn adopt_all_blocks(cx: &Context, store: &Store) -> Result<()> {
    if StoredRole::read_outermost(store).await.is(|it| !it.has_all_values()).if_unknown(false) {
        return Ok(());
    }
    for (name, log) in FoundLogs::list(store, "").await?.open(store, &opener()).await {
        let Some(log) = log.ok().filter(|log| log.has_block_stores()) else { continue };
        if let Err(error) = log.adopt_blocks().await {
            cx.warn(&format!("log {name:?} still needs `leasehold log repair --adopt`: {error}"));
        }
    }
    Ok(())
}

/// Returns those of the `logs` that have no gaps, each with its name.
pub(crate) async fn find_whole_logs(store: &Store, logs: &FoundLogs) -> Vec<(String, Log)> {
    let mut whole = Vec::new();
    for (name, log) in logs.open(store, &opener()).await {
        if let Ok(log) = log
            && log.find_gaps().await.is_ok_and(|gaps| gaps.is_empty())
        {
            whole.push((name, log));
        }
    }
    whole
}

/// Repairs `logs` that were whole before they received old keys. Returns `false` if any was cut.
///
/// Writers would otherwise append behind the gap, where no reader arrives.
pub(crate) async fn cut_new_gaps(cx: &Context, logs: &[(String, Log)]) -> Result<bool> {
    let mut is_lossless = true;
    for (name, log) in logs {
        let has_gaps = match log.find_gaps().await {
            // The keys of a lost resize have returned.
            Err(error) if error.kind() == ErrorKind::Corrupt => true,
            gaps => !gaps?.is_empty(),
        };
        if has_gaps {
            for cut in log.cut_at_gaps().await? {
                cx.notice(&describe_cut(name, &cut, Mode::Write));
                is_lossless &= cut.is_lossless;
            }
        }
    }
    Ok(is_lossless)
}

/// Fails if a log of `store` needs a repair, as in a clone that was made while it was in use.
///
/// A group that is ahead of its log would skip new messages.
pub(crate) async fn check_all_logs(cx: &Context, store: &Store) -> Result<()> {
    check_recovered_logs(cx, store, &FoundLogs::list(store, "").await?).await
}

/// Fails if a recovery has mixed old and new keys of one of the `logs`, so that it needs a repair.
pub(crate) async fn check_recovered_logs(cx: &Context, store: &Store, logs: &FoundLogs) -> Result<()> {
    let mut names = Vec::new();
    for (name, log) in logs.open(store, &opener()).await {
        match log {
            Ok(log) if log.find_gaps().await.is_ok_and(|gaps| gaps.is_empty()) => {}
            Ok(_) => names.push(name),
            // Its settings were lost with a hot store, and can only return from a backup.
            Err(error) => cx.warn(&format!("log {name:?} cannot be used: {error}")),
        }
    }
    if names.is_empty() {
        return Ok(());
    }
    let message = format!(
        "the command has finished, but these logs are not whole: {}; see `leasehold log repair NAME --cut --dry-run`",
        names.join(", ")
    );
    Err(failed(message))
}

pub(super) fn describe_cut(log: &str, cut: &Cut, mode: Mode) -> String {
    let (has, were) = mode.pick(("has", "were"), ("would have", "would be"));
    let Cut { first, end, kept, groups, .. } = cut;
    if cut.is_lossless {
        let (generation, partition) = (end.generation, end.partition);
        let step = mode.pick("it was corrected", "--cut would correct it");
        return format!(
            "the root of partition {generation}/{partition} of log {log:?} is older than its segments; \
             {step}, and no message is lost"
        );
    }
    let mut text = format!("log {log:?} lacks messages, and {has} those from {first} up to {end}");
    if let Some(kept) = kept {
        text += &format!("; the values that were cut off {were} moved to {kept}");
    }
    if !groups.is_empty() {
        text += &format!("; groups that {were} moved back: {}", groups.join(", "));
    }
    text
}
