//! Deletes data that no shard uses any more.

use futures_util::{future::ready, stream::TryStreamExt};
use leasehold_coordination::shards::ShardId;
use leasehold_core::{
    DeleteOptions, Entry, Key, Result, Store,
    safety::{Evidence, Gate, GateOptions, Identity},
};

use crate::{
    cluster_id::{check_cluster, last_restore},
    data::{MAX_CONCURRENT_KEYS, NAMESPACE, OWNER, VALUES, location_folder},
    hosts::Hosts,
    inventory::{Found, find_locations},
    record::{Location, read_record},
};

/// The namespace with the records of the deletion guards in the store of the cluster. Unlike
/// `_leasehold/`, a migration of that store copies it.
const GATES: &str = "_cluster/shard-data-gates";

/// Deletes the locations on this host that are no longer used: copies that were interrupted, and
/// data that has moved to another host. `shard` limits this to one shard.
pub(crate) async fn delete_unused(cluster: &Store, hosts: &Hosts, shard: Option<ShardId>) -> Result<()> {
    check_cluster(cluster, &hosts.local, &hosts.name).await?;
    for found in find_locations(&hosts.local, &hosts.name, shard).await? {
        if is_unused(cluster, &found).await? {
            let (shard, location) = (found.shard, &found.location);
            tracing::info!(%shard, location = location.id, "deleting data that the shard does not use any more");
            delete_location(cluster, &hosts.local, shard, location).await?;
        }
    }
    Ok(())
}

/// Returns whether this host has values of a shard.
pub(crate) async fn has_values(local: &Store, shard: ShardId) -> Result<bool> {
    let keys = local.list(format!("{NAMESPACE}/{shard}/")).stream();
    // An owner that failed before it wrote the record has left only its fencing token.
    let is_value = |entry: Entry| ready(entry.key.segments().nth(3) == Some(VALUES));
    keys.try_any(is_value).await
}

/// Returns whether a shard will never use a location again.
async fn is_unused(cluster: &Store, found: &Found) -> Result<bool> {
    // Without a record, the store of the cluster may have been lost. The data may be needed then.
    let Some((record, owner)) = read_record(cluster, found.shard).await? else { return Ok(false) };
    // Old data is better than none, so it stays until the owner has read the current data.
    if record.outage.is_some() || record.restore != last_restore(cluster).await? {
        return Ok(false);
    }
    let location = &found.location;
    let is_used = record.location == *location
        || record.copy.as_ref() == Some(location)
        || record.lost.contains(location);
    // The current owner may be copying the data to a location with its own fencing token.
    if is_used || location.token >= owner {
        return Ok(false);
    }
    Ok(found.number.is_none_or(|number| record.has_replaced(number)))
}

/// Deletes a location in the store of `host`. The record must name a newer one.
pub(crate) async fn delete_location(
    cluster: &Store,
    host: &Store,
    shard: ShardId,
    location: &Location,
) -> Result<()> {
    // After a restore, the hosts have confirmed the record in place of the old deletion guard.
    let name = last_restore(cluster).await?.unwrap_or_else(|| "shards".to_owned());
    let (decider, target) = (cluster.namespace(GATES)?, host.namespace(NAMESPACE)?);
    // Its original may still use the location.
    if Identity::is_clone(&decider).await? {
        return Err(Identity::refuse_clone(cluster));
    }
    let gate = Gate::open(&decider, &target, &name, GateOptions::default()).await?;
    let delete = async |key: Key| gate.delete(&key, DeleteOptions::default(), Evidence::Superseded).await;
    let folder = location_folder(shard, location);
    // Without this key, no owner takes over the values that an interrupted deletion leaves.
    delete(Key::new(format!("{folder}/{OWNER}"))?).await?;
    let keys = target.list(format!("{folder}/")).all().stream().map_ok(|entry| entry.key);
    keys.try_for_each_concurrent(MAX_CONCURRENT_KEYS, delete).await
}
