//! [`Node`]: a running member of a Raft cluster.

use std::{fmt, pin::pin, sync::Arc, time::Duration};

use leasehold_core::{Error, ErrorKind, Store};
use leasehold_remote::StoreServerHandle;
use tokio::{runtime::Handle, task::JoinSet};

use crate::{
    NodeStatus, ReadConsistency, adapter::GroupStore, engine::Raft, group::Group, log_end::LogEnd,
    peers::SharedCredentials,
};

/// The longest time that a stopping leader waits for the next one.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);
/// The time in which the calls of clients can complete at a stopping member.
const DRAIN_TIMEOUT: Duration = Duration::from_millis(100);

/// A member of a Raft cluster, whose hosts store the same values.
///
/// A write is stored when a majority of the voters has it on disk. So a cluster of three members
/// works while one of them is down, and no acknowledged write is lost while a majority keeps its
/// disks.
///
/// ```
/// # #[tokio::main] async fn main() -> leasehold_core::Result<()> {
/// # let directory = tempfile::tempdir().unwrap();
/// # let directory = directory.path();
/// use leasehold_raft::Node;
///
/// let builder = Node::builder("a", directory).listen("127.0.0.1:0").token("a-long-random-text");
/// builder.create_group().await?;
/// let node = builder.start().await?;
/// node.store().put("greeting", "hello").await?;
/// node.stop().await;
/// # Ok(()) }
/// ```
#[doc(alias = "cluster")]
#[must_use = "dropping it stops the member"]
pub struct Node {
    pub(crate) group: Arc<Group>,
    pub(crate) url: String,
    pub(crate) server: StoreServerHandle,
    pub(crate) credentials: SharedCredentials,
    pub(crate) log_end: Arc<LogEnd>,
    pub(crate) _tasks: JoinSet<()>,
    pub(crate) _consensus: Consensus,
}

/// Ends the part of a member in the consensus when it is dropped.
///
/// Open connections can keep everything else alive. The member would remain the leader, although it
/// accepts no connections any more.
pub(crate) struct Consensus {
    pub(crate) raft: Raft,
    pub(crate) runtime: Handle,
}

impl Drop for Consensus {
    fn drop(&mut self) {
        let raft = self.raft.clone();
        self.runtime.spawn(async move { raft.stop().await });
    }
}

impl Node {
    /// Returns the store of the cluster. It has all capabilities.
    ///
    /// Reads and writes wait for a majority of the members.
    pub fn store(&self) -> Store {
        self.store_with(ReadConsistency::Latest)
    }

    /// Returns the store of the cluster, with reads that can be faster and return old values.
    ///
    /// Writes are the same as with [`store`](Self::store). Coordinators refuse the store unless
    /// `consistency` is [`Latest`](ReadConsistency::Latest).
    pub fn store_with(&self, consistency: ReadConsistency) -> Store {
        Store::new(GroupStore::new(self.group.clone(), consistency))
            .with_environment(self.group.environment.clone())
    }

    /// Returns the state of this member.
    pub fn status(&self) -> NodeStatus {
        self.group.status()
    }

    /// Returns the URL with which clients open the store of the cluster at this member.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns the address on which the member listens for other members and for clients.
    pub fn address(&self) -> std::net::SocketAddr {
        self.server.address()
    }

    /// Waits until the member fails, for example because its disk is full, or until the cluster has
    /// removed it. It does nothing after that. The error says how to continue.
    pub async fn failure(&self) -> Error {
        let failure = self.group.raft.failure().await;
        self.group.check_running().err().unwrap_or(failure)
    }

    /// Stops the member. A leader first lets another member take over, for up to a second.
    ///
    /// Calls that are still waiting shortly afterwards fail with
    /// [`Unavailable`](ErrorKind::Unavailable). Clients that know another member continue there.
    pub async fn stop(self) {
        let Self { group, server, log_end, .. } = self;
        group.transfer_leadership().await;
        let mut server = pin!(server.stop());
        let is_idle = tokio::time::timeout(DRAIN_TIMEOUT, &mut server).await.is_ok();
        // A stopping server receives no log entries, so a call that waits for one would never end.
        // With this kind of error, its client changes to another member.
        let message = "the member has stopped; use another member, or start it again";
        group.stop_with(Error::new(ErrorKind::Unavailable, message)).await;
        if !is_idle {
            server.await;
        }
        if let Err(error) = log_end.update().await {
            tracing::warn!(%error, "the end of the log was not stored");
        }
    }
}

impl Group {
    /// Lets the running member with the longest log take over if this one is the leader.
    pub(crate) async fn transfer_leadership(&self) {
        let (voters, running) = (self.voters(), self.responding(self.max_silence()));
        let replication = self.raft.progress().stored.into_iter().flatten();
        let successor = replication
            .filter(|(id, _)| voters.contains(id) && running.contains(id) && *id != self.member)
            .max_by_key(|(_, stored)| *stored);
        if let Some((successor, _)) = successor {
            self.raft.transfer_leadership(successor, TRANSFER_TIMEOUT).await;
        }
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Node({} on {})", self.group.name, self.address())
    }
}
