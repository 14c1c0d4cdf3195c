//! Compares the underlying stores of routed, tiered, mirrored and partitioned stores.

use std::{collections::BTreeMap, slice, time::Duration};

use leasehold_composites::{
    MirrorCheck, MirrorStore, MoveOptions, PartitionedStore, TierPassOptions, TieredStore,
};
use leasehold_core::{Key, Result};
use leasehold_stack::{Stack, keys_hidden_by_routes};
use tokio::time;

use super::report::CheckedPart;
use crate::{
    Context, Progress, explain, health,
    stores::roles::check_has_all_replicas,
    text::{count, first_keys},
};

/// The time in which a running program has copied its write.
const REPLICATION_DELAY: Duration = Duration::from_secs(2);

/// Checks that the stack file leaves out no replica, and hides no keys.
pub(super) async fn divided(part: &mut CheckedPart, stack: &Stack) -> Result<()> {
    omitted_replicas(part, stack).await;
    for (store, key) in keys_hidden_by_routes(stack).await? {
        part.warning(
            format!("The route hides keys of {store}, such as {key:?}"),
            "check that all programs use the stack file, and read these keys by the URL of that store",
        );
    }
    Ok(())
}

/// Checks that the stack file names all replicas.
pub(super) async fn omitted_replicas(part: &mut CheckedPart, stack: &Stack) {
    if let Err(error) = check_has_all_replicas(stack).await {
        part.warning("A replica was not checked".to_owned(), explain(&error));
    }
}

/// Checks that each stub has its cold value, and that the hot store is not an old clone.
pub(super) async fn tiers(part: &mut CheckedPart, tiered: &TieredStore, max_age: Duration) -> Result<()> {
    part.add(health::composites::tiers(slice::from_ref(tiered), max_age).await?);
    let run = tiered.run_with(TierPassOptions::default().dry_run(true)).await?;
    if let Some(first) = run.problems.first() {
        let fact = match run.stats.damaged + run.stats.missing {
            0 => "Some cold values could not be checked".to_owned(),
            lost => format!("{} missing", count(lost, "cold value is", "cold values are")),
        };
        part.problem(fact, first.as_str());
    }
    let usage = tiered.usage().await?;
    part.checked(count(usage.cold_values + usage.damaged, "cold value", "cold values"));
    Ok(())
}

/// Checks that each replica has the current value of each key.
pub(super) async fn mirror(
    cx: &Context,
    part: &mut CheckedPart,
    mirror: &MirrorStore,
    max_age: Duration,
    reads_all: bool,
) -> Result<()> {
    part.add(health::composites::mirrors(slice::from_ref(mirror), max_age).await?);
    let MirrorCheck { compared, different, mut keys, omitted, .. } = compare(cx, mirror, reads_all).await?;
    let what = if reads_all { "contents" } else { "versions" };
    part.checked(format!(
        "compared the {what} of {}",
        count(compared, "key or internal record", "keys and internal records")
    ));
    if omitted > 0 {
        let fact = format!("{} no valid key, and so no replica", count(omitted, "name has", "names have"));
        part.problem(fact, "see leasehold mirror verify");
    }
    let mut lasting = different;
    // A few keys can differ because they were just written. More than the result can name cannot.
    if different > 0 && different == keys.len() as u64 {
        let written;
        (keys, written) = lasting_differences(cx, mirror, keys, reads_all).await?;
        lasting = keys.len() as u64;
        if written > 0 {
            part.skip(format!("the replicas of {} written during the check", count(written, "key", "keys")));
        }
    }
    if lasting > 0 {
        let fact =
            format!("A replica differs in {}: {}", count(lasting, "key", "keys"), first_keys(&keys, lasting));
        part.problem(
            fact,
            "if the primary has lost them, get them from the replica; otherwise run leasehold maintain; if it remains, \
             see leasehold mirror verify --help",
        );
    }
    Ok(())
}

async fn compare(cx: &Context, mirror: &MirrorStore, reads_all: bool) -> Result<MirrorCheck> {
    let check = async { if reads_all { mirror.verify_contents().await } else { mirror.verify().await } };
    cx.track(check, || Progress::Keys(mirror.check_progress().compared, "keys compared")).await
}

/// Compares again, because replicas follow a moment later.
///
/// Returns those of `keys` that still differ although they were not written. Also returns the
/// number of keys that differ because they were.
async fn lasting_differences(
    cx: &Context,
    mirror: &MirrorStore,
    keys: Vec<Key>,
    reads_all: bool,
) -> Result<(Vec<Key>, u64)> {
    let mut versions = BTreeMap::new();
    for key in keys {
        let before = mirror.versions(&key).await;
        versions.insert(key, before);
    }
    time::sleep(REPLICATION_DELAY).await;
    let second = compare(cx, mirror, reads_all).await?;
    let names_all = second.different == second.keys.len() as u64;
    let (mut lasting, mut written) = (Vec::new(), 0);
    for (key, before) in versions.into_iter().filter(|(key, _)| !names_all || second.keys.contains(key)) {
        match mirror.versions(&key).await == before {
            true => lasting.push(key),
            false => written += 1,
        }
    }
    Ok((lasting, written))
}

/// Checks that all stores can be listed, and accept the table of the partitions.
pub(super) async fn partitions(part: &mut CheckedPart, partitioned: &PartitionedStore) -> Result<()> {
    part.add(health::composites::partitions(slice::from_ref(partitioned)).await?);
    // With `accept_table`, the run looks for hidden keys. Without it, it refuses an old table.
    for accepts_table in [false, true] {
        partitioned.run_moves(MoveOptions::default().dry_run(true).accept_table(accepts_table)).await?;
    }
    let stores = count(partitioned.stores().len() as u64, "store", "stores");
    part.checked(format!("the table, and the place of each key in {stores}"));
    Ok(())
}
