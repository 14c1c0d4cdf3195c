//! The cluster members as one observer sees them.

use std::{fmt, time::Duration};

use leasehold_core::{Result, async_trait};

use super::metadata::{NodeMetadata, Role};
use crate::{Node, NodeName, Ttl, Wait};

/// A source of cluster members.
///
/// [`Members`](super::Members) implements it with a store. The crate `leasehold-gossip` implements
/// it with datagrams, for large clusters and for nodes that share no store.
#[async_trait]
pub trait Membership: fmt::Debug + Send + Sync + 'static {
    /// Returns all known members.
    ///
    /// # Errors
    /// Returns the error of the source.
    async fn list(&self) -> Result<MembershipView>;

    /// Waits until the members differ from the view with this generation.
    ///
    /// Returns `None` if nothing changed within `wait`. It never misses the last state, but may
    /// skip states in between.
    ///
    /// # Errors
    /// Returns the error of the source.
    async fn changed(&self, generation: u64, wait: Wait) -> Result<Option<MembershipView>>;

    /// Records whether a call to `node` succeeded, for its
    /// [`unreliability`](MemberView::unreliability).
    fn report(&self, node: &NodeName, answered: bool);
}

/// All cluster members at one moment.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MembershipView {
    /// A number that grows with every change. It is only comparable within one observer.
    pub generation: u64,
    /// The members, sorted by name.
    pub members: Vec<MemberView>,
}

impl MembershipView {
    /// Creates a view, for an implementation of [`Membership`]. Sorts the members by name.
    pub fn new(generation: u64, mut members: Vec<MemberView>) -> Self {
        members.sort_by(|a, b| a.node.name().cmp(b.node.name()));
        Self { generation, members }
    }
}

/// A cluster member as an observer sees it.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct MemberView {
    /// The name and the incarnation of the node.
    pub node: Node,
    /// Its role in the cluster.
    pub role: Role,
    /// The state of the node: alive, draining or dead.
    pub state: MemberState,
    /// The metadata that the node published.
    pub metadata: NodeMetadata,
    /// The time without a heartbeat after which the node is dead.
    pub ttl: Ttl,
    /// The time since the last heartbeat, as far as this observer or the store knows it.
    pub silent: Duration,
    /// The unreliability of the node, from 0 to 1; see [`FailureDetector`](super::FailureDetector).
    ///
    /// Use it to prefer other nodes, never to take something away from this one.
    pub unreliability: f64,
    /// The smoothed time for a message to the node and back.
    ///
    /// It is `None` until it has been measured. Nodes that use a store never measure it.
    pub round_trip: Option<Duration>,
}

impl MemberView {
    /// Creates a reliable follower without metadata, for an implementation of [`Membership`].
    pub fn new(node: Node, state: MemberState, ttl: Ttl) -> Self {
        Self {
            node,
            role: Role::default(),
            state,
            metadata: NodeMetadata::default(),
            ttl,
            silent: Duration::ZERO,
            unreliability: 0.0,
            round_trip: None,
        }
    }

    /// Returns whether the node can receive work: it is alive, not draining, and not an observer.
    pub fn is_available(&self) -> bool {
        self.state == MemberState::Alive && self.role != Role::Observer
    }

    /// Returns the further silence after which the node has certainly missed a heartbeat.
    pub(crate) fn until_overdue(&self) -> Duration {
        (self.ttl.get() / 2).saturating_sub(self.silent)
    }

    /// Returns whether the node has missed a heartbeat, so that its leases may expire soon.
    pub(crate) fn is_overdue(&self) -> bool {
        self.until_overdue().is_zero()
    }
}

/// The state of a cluster member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum MemberState {
    /// The node sends heartbeats, or the observer has not watched it for long enough to know.
    Alive,
    /// The node is alive and releases its work.
    Draining,
    /// The observer saw no heartbeat for the node's time to live, plus an allowance for different
    /// clock rates.
    Dead,
}

impl MemberState {
    /// Returns the name for messages and machine-readable output.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Alive => "alive",
            Self::Draining => "draining",
            Self::Dead => "dead",
        }
    }
}
