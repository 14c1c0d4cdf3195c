//! A node that takes part in gossip.

use std::{fmt, net::SocketAddr, sync::Arc};

use leasehold_coordination::{
    Node, NodeName, Wait,
    membership::{LeaveReason, Membership, MembershipView, NodeMetadata, Role},
};
use leasehold_core::{Clock, Error, ErrorKind, Result, SystemClock, async_trait};
use parking_lot::MutexGuard;
use tokio_util::task::AbortOnDropHandle;

use crate::{
    driver::Driver,
    identity::encode_metadata,
    machine::{Machine, Status},
};

/// A member of a [`Cluster`](crate::Cluster), with its view of the others.
///
/// A task on the Tokio runtime that has joined responds to probes. While that runtime is idle or
/// blocked, the view does not change, and the node seems dead. If the runtime shuts down, the node
/// no longer takes part. If this is dropped without [`leave`](Gossip::leave), the others declare
/// the node dead.
///
/// The methods of [`Membership`] read the view from memory. It includes this node, and lists a dead
/// node for an hour. They return [`Fenced`](ErrorKind::Fenced) if the node no longer takes part.
pub struct Gossip {
    node: Node,
    address: SocketAddr,
    driver: Arc<Driver>,
    _task: AbortOnDropHandle<()>,
}

impl Gossip {
    pub(crate) fn start(node: Node, address: SocketAddr, driver: Arc<Driver>) -> Self {
        let task = AbortOnDropHandle::new(tokio::spawn(driver.clone().run()));
        Self { node, address, driver, _task: task }
    }

    /// Returns the name and the incarnation of the node.
    pub fn node(&self) -> &Node {
        &self.node
    }

    /// Returns the address at which the node receives datagrams. Others can use it as a seed.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Changes the role of the node.
    ///
    /// The change is published with the next probe, but at most once in five probes.
    ///
    /// # Errors
    /// Returns [`Fenced`](ErrorKind::Fenced) if the node no longer takes part.
    pub fn set_role(&self, role: Role) -> Result<()> {
        self.machine()?.details.role = role;
        Ok(())
    }

    /// Replaces the metadata of the node. It is published like a [role](Gossip::set_role).
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if it has more than 384 bytes as JSON.
    /// - [`Fenced`](ErrorKind::Fenced) if the node no longer takes part.
    ///
    /// # Cost
    /// Each member passes a change on 15 times, so do not publish every small change of free space.
    pub fn set_metadata(&self, metadata: &NodeMetadata) -> Result<()> {
        self.machine()?.details.metadata = encode_metadata(metadata)?;
        Ok(())
    }

    /// Waits until the node no longer takes part, and returns the reason.
    ///
    /// # Cancel safety
    /// The call can be cancelled and retried at any time.
    pub async fn left(&self) -> LeaveReason {
        self.wait_for(|_| false).await.left.expect("nothing else ends the wait")
    }

    /// Notifies several members that the node leaves. They remove it from their views.
    ///
    /// If all of these datagrams are lost, the others declare the node dead.
    ///
    /// # Errors
    /// Returns [`Fenced`](ErrorKind::Fenced) if the node no longer took part.
    pub async fn leave(&self) -> Result<()> {
        drop(self.machine()?);
        self.driver.step(Machine::leave).await;
        Ok(())
    }

    /// Waits until `condition` holds, or the node no longer takes part.
    pub(crate) async fn wait_for(&self, condition: impl Fn(&Status) -> bool) -> Status {
        let mut status = self.driver.status.subscribe();
        let status = status.wait_for(|status| status.left.is_some() || condition(status)).await;
        status.expect("the driver keeps the sender").clone()
    }

    pub(crate) fn machine(&self) -> Result<MutexGuard<'_, Machine>> {
        let machine = self.driver.machine.lock();
        if let Some(reason) = &machine.status.left {
            return Err(Error::new(
                ErrorKind::Fenced,
                format!("{} is no longer a member: {reason}", self.node),
            ));
        }
        Ok(machine)
    }
}

#[async_trait]
impl Membership for Gossip {
    async fn list(&self) -> Result<MembershipView> {
        Ok(self.machine()?.view(SystemClock.monotonic()))
    }

    async fn changed(&self, generation: u64, wait: Wait) -> Result<Option<MembershipView>> {
        let limit = async {
            match wait {
                Wait::Try => {}
                // The timers of Tokio would panic on a thread without a runtime.
                Wait::For(limit) => SystemClock.sleep(limit).await,
                Wait::Forever => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            _ = self.wait_for(|status| status.generation != generation) => self.list().await.map(Some),
            () = limit => Ok(None),
        }
    }

    fn report(&self, node: &NodeName, answered: bool) {
        self.driver.machine.lock().report(node.as_str(), answered, SystemClock.monotonic());
    }
}

impl fmt::Debug for Gossip {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Gossip({} at {})", self.node, self.address)
    }
}
