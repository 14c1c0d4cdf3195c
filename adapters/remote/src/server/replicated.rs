//! [`ReplicatedStore`]: what a server needs to know of a store that runs on several servers.

use std::{fmt, sync::Arc};

use leasehold_core::{BoxFuture, Result, StorageAdapter, async_trait};
use leasehold_grpc::{Answer, IncomingCall};
use tokio::sync::watch;

use super::role::Role;
use crate::messages::{OutcomeResponse, WriteId};

/// The rules for callers that belong to a cluster, and not to the settings of one member.
#[derive(Clone, Copy, Debug)]
pub struct ClusterAccess {
    /// The role of a caller whose only credential is a certificate without a role.
    pub default_role: Role,
    /// `false` while another member has no access token yet.
    pub requires_token: bool,
}

impl Default for ClusterAccess {
    fn default() -> Self {
        Self { default_role: Role::Member, requires_token: true }
    }
}

/// A store that several servers replicate, and that knows the sessions of all clients.
///
/// So a client can ask any server for the outcome of a write.
#[async_trait]
pub trait ReplicatedStore: fmt::Debug + Send + Sync + 'static {
    /// Returns the id of the Raft cluster.
    fn group(&self) -> u64;

    /// Returns the rules of the cluster for its callers, and their changes.
    fn access(&self) -> watch::Receiver<ClusterAccess>;

    /// Starts a session, and returns its number.
    async fn start_session(&self) -> Result<u64>;

    /// Returns a handle whose only write has this id, so that it is performed at most once.
    ///
    /// An error has the source [`SessionEnded`](crate::protocol::SessionEnded) if the session does
    /// not exist.
    fn with_write_id(&self, id: WriteId) -> Arc<dyn StorageAdapter>;

    /// Returns a handle that reads the values of this server, once it has applied `min_index`.
    fn with_local_reads(&self, min_index: u64) -> Arc<dyn StorageAdapter>;

    /// Returns the index of a log entry that is not before any completed write through this server.
    fn last_written(&self) -> u64;

    /// Returns the outcome of a write, or promises that it is never performed.
    async fn outcome(&self, id: WriteId) -> Result<OutcomeResponse>;

    /// Returns whether this server performs the writes of all servers.
    fn is_leader(&self) -> bool;

    /// Answers a call of another server.
    fn answer(&self, call: IncomingCall) -> BoxFuture<'static, Answer>;

    /// Answers a call of an administrator. Returns the call if only other servers can make it.
    fn answer_administrator(
        &self,
        call: IncomingCall,
    ) -> Result<BoxFuture<'static, Answer>, Box<IncomingCall>> {
        Err(Box::new(call))
    }
}
