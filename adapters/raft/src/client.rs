//! [`NodeClient`]: asks a running member for its status, and changes its cluster.

use leasehold_core::{Error, ErrorKind, Result};
use leasehold_grpc::{Calls, Request};
use leasehold_remote::protocol::to_error;

use crate::{
    NodeStatus,
    messages::{Change, ChangeRequest, Replacement, StatusRequest},
};

/// A connection to a running member. [`NodeBuilder::client`](crate::NodeBuilder::client) creates
/// it.
#[derive(Clone, Debug)]
pub struct NodeClient(pub(crate) Calls);

impl NodeClient {
    /// Returns the status of the member, with what the leader knows of the others.
    ///
    /// # Errors
    /// Returns [`Unavailable`](ErrorKind::Unavailable) if the member does not respond.
    pub async fn status(&self) -> Result<NodeStatus> {
        let response = self.call(StatusRequest::default()).await?;
        serde_json::from_str(&response.json).map_err(|error| {
            let message = "the member has another version; use the same one";
            Error::new(ErrorKind::Unexpected, message).with_source(error)
        })
    }

    /// Removes a member from the cluster. It need not be running.
    ///
    /// The others continue with one member less. To keep their number, use
    /// [`replace`](Self::replace).
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if there is no such member, or if it is the only
    ///   voter.
    /// - [`Unavailable`](ErrorKind::Unavailable) if no majority responds.
    pub async fn remove(&self, name: impl Into<String>) -> Result<()> {
        self.change(Change::Remove(name.into())).await
    }

    /// Removes the member `old`, and makes `new` a voter instead, in one step. `new` must have
    /// joined the cluster.
    ///
    /// # Errors
    /// The same as [`remove`](Self::remove).
    pub async fn replace(&self, old: impl Into<String>, new: impl Into<String>) -> Result<()> {
        self.change(Change::Replace(Replacement { old: old.into(), new: new.into() })).await
    }

    async fn change(&self, change: Change) -> Result<()> {
        self.call(ChangeRequest { change: Some(change), is_forwarded: false }).await.map(drop)
    }

    async fn call<R: Request>(&self, request: R) -> Result<R::Response> {
        self.0.clone().unary(request).await.map_err(to_error)
    }
}
