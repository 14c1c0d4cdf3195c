//! The nodes to which the requests for each shard are sent.

use std::{collections::BTreeMap, sync::Arc};

use super::shard::ShardId;
use crate::membership::MemberView;

/// The owner of each shard that has a known one.
pub type Routes = BTreeMap<ShardId, Peer>;

/// A node that receives requests. Cloning is cheap.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    name: Arc<str>,
    address: Option<Arc<str>>,
}

impl Peer {
    /// Creates a peer, for an implementation of [`ShardCoordinator`](super::ShardCoordinator).
    pub fn new(name: &str, address: Option<&str>) -> Self {
        Self { name: name.into(), address: address.map(Arc::from) }
    }

    pub(super) fn of(member: &MemberView) -> Self {
        Self::new(member.node.name(), member.metadata.address.as_deref())
    }

    /// Returns the name of the node.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the [address](crate::membership::NodeMetadata::address) in the metadata of the node.
    ///
    /// Returns `None` if the node has joined without one.
    pub fn address(&self) -> Option<&str> {
        self.address.as_deref()
    }
}
