//! Opens and checks a repository, and describes its snapshots.

use leasehold_composites::TierPassOptions;
use leasehold_core::{Result, safety::Membership};
use leasehold_log::backup::LOGS;
use leasehold_snapshots::{AffectedKeys, Snapshot, SnapshotProgress, SnapshotRepository};
use leasehold_stack::{Job, Stack, check_job};
use serde_json::{Value, json};

use crate::{
    Context, Progress,
    error::failed,
    stores::{open::open_existing, standing::is_replaced},
    text::{first_keys, rfc3339, shell_word},
};

/// Opens the repository at `url`.
pub async fn open_repository(cx: &Context, url: &str) -> Result<SnapshotRepository> {
    let repository = SnapshotRepository::new(open_existing(cx, url).await?)?;
    // After the loss of the new store, the old one is the only backup, so it stays readable.
    if is_replaced(&Stack::from_url(url)?).await.if_unknown(false) {
        cx.warn("the repository was migrated, so it lacks later snapshots; use the new store if it exists");
    }
    Ok(repository)
}

/// Refuses an underlying store of a combined repository, in which intact snapshots look damaged.
pub(super) async fn check_may_write(url: &str) -> Result<()> {
    check_job(&Stack::from_url(url)?, Job::Snapshots).await
}

/// Returns `true` unless each stub in a tiered repository is known to have its cold value.
///
/// Lists show such data as present, so only a read finds that it is lost.
pub(crate) async fn may_lack_cold_data(repository: &Stack) -> Result<bool> {
    if repository.members().is_empty() {
        return Ok(false);
    }
    for tiered in repository.clone().without_writes().open_existing().await?.tiered {
        let report = tiered.run_with(TierPassOptions::default().dry_run(true)).await;
        if !report.is_ok_and(|report| report.stats.missing == 0) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Fails if a snapshot lacks values.
pub(super) fn require_complete(snapshot: &Snapshot) -> Result<()> {
    if snapshot.is_complete() {
        return Ok(());
    }
    let Snapshot { id, missing, .. } = snapshot;
    let next_step: &str = match &missing.first_unreadable {
        Some(key) if key.contains(LOGS) => {
            "check the encryption keys and layers of the store, and its logs with `leasehold check --read`"
        }
        Some(key) if let Some(prefix) = Membership::namespace_of(key) => &format!(
            "the prefix {prefix:?} is only a part of a combined store, so save that store and each other \
             prefix separately"
        ),
        Some(key) => &format!(
            "use the stack file of the programs, and check its encryption keys and layers with \
             `leasehold get {}` (if that key is of another store, move that store out of this one)",
            shell_word(key)
        ),
        None if missing.encryption_key.is_some() => {
            "add this key at the end of `keys` in the stack file of the repository"
        }
        None if missing.foreign > 0 => {
            "copy such files into a store with `leasehold import`, or leave them out with \
             `create --skip-foreign`"
        }
        None if missing.is_truncated => {
            "if the store was moved, emptied or being restored, run `leasehold check`, and create another one"
        }
        None if let Some(error) = &missing.identity => {
            &format!("remove the cause of that ({error}), and create another one")
        }
        None => "create another one",
    };
    Err(failed(format!("snapshot {id} is incomplete, because it lacks {missing}; {next_step}")))
}

/// Runs `work` until it ends or is interrupted. `bytes` is its size, if that is known.
pub(super) async fn run_with_progress<T>(
    cx: &Context,
    work: impl Future<Output = Result<T>>,
    progress: &SnapshotProgress,
    bytes: Option<u64>,
) -> Result<T> {
    cx.until_interrupted(cx.track(work, || Progress::Bytes(progress.bytes(), bytes))).await
}

/// Returns the first of `keys` as text.
pub(super) fn name_keys(keys: &AffectedKeys) -> String {
    first_keys(keys.first(), keys.count())
}

/// Returns the JSON with which all commands describe a snapshot.
pub fn snapshot_json(snapshot: &Snapshot) -> Value {
    json!({
        "id": snapshot.id,
        "store": snapshot.source,
        "started": rfc3339(snapshot.started),
        "store_id": snapshot.source_id(),
        "series": snapshot.series(),
        "point_in_time": snapshot.is_point_in_time,
        "is_of_a_copy": snapshot.is_of_a_copy(),
        "undecoded_layers": snapshot.undecoded_layers(),
        "complete": snapshot.is_complete(),
        "missing": snapshot.missing,
        "omitted": snapshot.omitted,
        "values": snapshot.values,
        "bytes": snapshot.bytes,
        "new_bytes": snapshot.new_bytes,
    })
}
