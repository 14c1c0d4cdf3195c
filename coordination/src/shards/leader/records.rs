//! The records that the leader writes: the shard map and the topology.

use std::collections::BTreeMap;

use leasehold_core::{Bytes, Error, ErrorKind, Key, Result, Store, versioned};
use serde::{Deserialize, Serialize};

use crate::{
    FencedStore, Node, NodeName, Token,
    call::{CALL_WITHIN, read_with_timeout, remove, retry_transient},
    shards::{
        assignments::{Assignments, ShardOwner},
        map::ShardMap,
        shard::Shard,
    },
};

/// The key of the shard map.
pub(super) const MAP: &str = "_cluster/shard-map";

/// The key of the topology.
pub(super) const TOPOLOGY: &str = "_cluster/topology";

/// The format of the topology that this version reads and writes.
const TOPOLOGY_FORMAT: u64 = 1;

/// The nodes that can own shards, as published by the leader.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Topology {
    /// The term of the leader.
    pub term: Token,
    /// The name of the leader.
    pub leader: String,
    /// The weights of all nodes that can own shards, by name. A draining node has weight 0.
    pub nodes: BTreeMap<String, u32>,
}

impl Topology {
    pub(super) fn encode(&self) -> Result<Bytes> {
        versioned::encode(TOPOLOGY_FORMAT, self)
    }

    fn decode(bytes: &[u8]) -> Result<Self> {
        let corrupt = || Error::new(ErrorKind::Corrupt, "the stored value is not a cluster topology");
        versioned::decode_or("the cluster topology", bytes, TOPOLOGY_FORMAT, corrupt)
    }
}

/// Reads the shard map. Returns `None` if no leader has written one yet.
pub(in crate::shards) async fn read_map(store: &Store) -> Result<Option<ShardMap>> {
    let record = FencedStore::read_unfenced(store, MAP).await?;
    record.and_then(|record| record.value).map(|bytes| ShardMap::decode(&bytes)).transpose()
}

/// Deletes the map of a cluster that no longer has a leader. Its owners would still be displayed.
pub(in crate::shards) async fn remove_map(store: &Store) -> Result<()> {
    let environment = store.environment();
    let head = || read_with_timeout(&*environment.clock, CALL_WITHIN, Box::pin(store.head(MAP)));
    if retry_transient(environment, head).await?.is_some() {
        remove(store, &Key::new(TOPOLOGY)?).await?;
        remove(store, &Key::new(MAP)?).await?;
    }
    Ok(())
}

/// Reads the topology. Returns `None` if no leader has written one yet.
pub(super) async fn read_topology(store: &Store) -> Result<Option<Topology>> {
    let record = FencedStore::read_unfenced(store, TOPOLOGY).await?;
    record.and_then(|record| record.value).map(|bytes| Topology::decode(&bytes)).transpose()
}

/// Returns the owners in a shard map, by the names of their nodes.
pub(in crate::shards) fn assignments(map: &ShardMap) -> Assignments {
    let node = |name: &NodeName| split_owner_name(name.as_str()).0.to_owned();
    let owner = |shard: &Shard| {
        Some(ShardOwner {
            shard: shard.id(),
            node: node(shard.owner()?),
            token: Token::new(shard.epoch()),
            moving_to: shard.moving_to().map(node),
            is_released: false,
        })
    };
    Assignments { shards: map.shards().iter().filter_map(owner).collect() }
}

/// Returns the name of a node in the shard map. It contains the session, so a restarted node is
/// another owner.
pub(super) fn owner_name(node: &Node, session: &str) -> Result<NodeName> {
    NodeName::new(format!("{}~{session}", node.name())).map_err(|_| {
        let name = node.name();
        Error::invalid_input(format!(
            "the node name {name:?} is too long to own shards; use at most 95 bytes"
        ))
    })
}

/// Splits a name from the shard map into the name of the node and its session.
pub(super) fn split_owner_name(owner: &str) -> (&str, &str) {
    owner.rsplit_once('~').unwrap_or((owner, ""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn topology_format_matches_the_sample() {
        let nodes = BTreeMap::from([("a".into(), 2), ("b".into(), 0)]);
        let topology = Topology { term: Token::new(3), leader: "a".into(), nodes };
        let sample = r#"{"format":1,"term":3,"leader":"a","nodes":{"a":2,"b":0}}"#;
        assert_eq!(topology.encode().unwrap(), sample);
        assert_eq!(Topology::decode(sample.as_bytes()).unwrap(), topology);
        let error = Topology::decode(br#"{"format":2}"#).unwrap_err();
        assert!(error.message().contains("has format 2"), "{error}");
    }
}
