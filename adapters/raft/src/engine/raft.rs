//! [`Raft`]: the part of a member in the consensus.

use std::{collections::BTreeMap, error, io, sync::Arc, time::Duration};

use leasehold_core::{Bytes, Error, ErrorKind, Result};
use leasehold_remote::protocol::to_status;
use openraft::{
    ReadPolicy,
    async_runtime::WatchReceiver,
    errors::{ChangeMembershipError, ClientWriteError, RaftError},
    raft::{TransferLeaderRequest, linearizable_read::Linearizer},
    storage::RaftLogStorage,
};
use tonic::Status;

use super::{
    Machine, Network, cannot_open,
    cause::describe,
    config::config,
    snapshot_files::Snapshot,
    types::{Command, MemberChange, Types},
};
use crate::{
    NodeBuilder,
    messages::{
        AppendRequest, AppendResponse, Member, ReadIndexResponse, SnapshotResponse, TransferRequest,
        TransferResponse, VoteMessage, VoteRequest, VoteResponse, WriteResponse,
    },
};

/// The part of a member in the consensus. Clones share it.
///
/// Methods without a result do nothing after the member has stopped.
#[derive(Clone, Debug)]
pub(crate) struct Raft(pub(super) openraft::Raft<Types, Machine>);

/// A change of the members that has failed.
pub(crate) struct FailedChange {
    pub(crate) error: Error,
    /// Whether another change is running.
    pub(crate) is_busy: bool,
}

/// Start and end.
impl Raft {
    /// Starts the member `id`. It does not campaign until its elections are enabled.
    pub(crate) async fn start(
        id: u64,
        settings: &NodeBuilder,
        network: Network,
        log: impl RaftLogStorage<Types>,
        machine: Machine,
    ) -> Result<Self> {
        let failed = |error: &(dyn error::Error + 'static)| cannot_open(io::Error::other(describe(error)));
        let raft = openraft::Raft::new(id, Arc::new(config(settings)), network, log, machine).await;
        let raft = raft.map_err(|error| failed(&error))?;
        // The metrics have the members after the first call.
        raft.is_initialized().await.map_err(|error| failed(&error))?;
        Ok(Self(raft))
    }

    /// Writes the first entry of a new cluster.
    pub(crate) async fn create_group(&self, members: BTreeMap<u64, Member>) -> Result<()> {
        self.0.initialize(members).await.map_err(|error| {
            let cause = match error {
                RaftError::APIError(_) => "the directory has a log".to_owned(),
                RaftError::Fatal(error) => describe(&error),
            };
            Error::invalid_input(format!("the cluster cannot be created: {cause}; use an empty directory"))
        })
    }

    pub(crate) fn enable_elections(&self) {
        self.0.runtime_config().elect(true);
    }

    pub(crate) async fn stop(&self) {
        _ = self.0.shutdown().await;
    }

    /// Waits until the member has stopped, and returns the reason.
    pub(crate) async fn failure(&self) -> Error {
        let mut metrics = self.0.metrics();
        let message = loop {
            if let Err(error) = &metrics.borrow_watched().running_state {
                break format!(
                    "the member has stopped: {}; check its disk, and start it again",
                    describe(error)
                );
            }
            if metrics.changed().await.is_err() {
                break "the member has stopped; start it again".to_owned();
            }
        };
        Error::new(ErrorKind::Unexpected, message)
    }

    /// Returns the handle of openraft, with which tests interrupt its operations.
    #[cfg(test)]
    pub(crate) fn inner(&self) -> &openraft::Raft<Types, Machine> {
        &self.0
    }
}

/// The operations of this member.
impl Raft {
    /// Performs an encoded command if this member is the leader.
    pub(crate) async fn write(&self, command: Bytes) -> WriteResponse {
        match self.0.client_write(Command(command)).await {
            Ok(response) => WriteResponse {
                index: response.log_id.index,
                outcome: Some(response.data),
                is_unknown: false,
            },
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(_))) => WriteResponse::default(),
            Err(_) => WriteResponse { is_unknown: true, ..WriteResponse::default() },
        }
    }

    /// Asks a majority whether this member is still the leader. Returns what a read must wait for.
    pub(crate) async fn read_index(&self) -> Result<ReadIndexResponse> {
        let linearizer = self.0.get_read_linearizer(ReadPolicy::ReadIndex).await;
        let linearizer = linearizer.map_err(|_| {
            Error::new(ErrorKind::Unavailable, "this member does not lead a majority; try again")
        })?;
        Ok(ReadIndexResponse {
            leader: *self.0.node_id(),
            index: Some((*linearizer.read_log_id().log_id()).into()),
        })
    }

    /// Waits until this member has applied a read index. Returns `false` if it has stopped.
    pub(crate) async fn wait_for_read_index(&self, index: ReadIndexResponse) -> bool {
        // The read index is the later one of the two entries that a linearizer waits for.
        let id = index.index.unwrap_or_default().into();
        Linearizer::new(index.leader, id, Some(id), None).await_ready(&self.0).await.is_ok()
    }

    /// Waits until this member has applied an entry. Returns `false` after `timeout`.
    pub(crate) async fn wait_for_entry(&self, index: u64, timeout: Duration) -> bool {
        self.0.wait(Some(timeout)).applied_index_at_least(Some(index), "a read").await.is_ok()
    }

    /// Changes the members. Voters that the change removes leave the cluster.
    pub(crate) async fn change_members(&self, change: MemberChange) -> Result<(), FailedChange> {
        self.0.change_membership(change, false).await.map(drop).map_err(|error| {
            let is_busy = matches!(
                &error,
                RaftError::APIError(ClientWriteError::ChangeMembershipError(
                    ChangeMembershipError::InProgress(_)
                ))
            );
            let cause = match error {
                RaftError::APIError(ClientWriteError::ChangeMembershipError(_)) => {
                    "another change interferes".to_owned()
                }
                RaftError::APIError(_) => "the leader has changed".to_owned(),
                RaftError::Fatal(error) => describe(&error),
            };
            let message = format!("the members cannot be changed now: {cause}; try again");
            FailedChange { error: Error::new(ErrorKind::Unavailable, message), is_busy }
        })
    }

    /// Asks `successor` to take over, and waits up to `timeout` until this member no longer leads.
    pub(crate) async fn transfer_leadership(&self, successor: u64, timeout: Duration) {
        if self.0.trigger().transfer_leader(successor).await.is_ok() {
            let own = Some(*self.0.node_id());
            // Otherwise the others elect a leader after their election timeout.
            _ = self
                .0
                .wait(Some(timeout))
                .metrics(|metrics| metrics.current_leader != own, "next leader")
                .await;
        }
    }

    /// Starts to write a snapshot, unless one is being written.
    pub(crate) async fn start_snapshot(&self) {
        _ = self.0.trigger().snapshot().await;
    }

    /// Writes a snapshot if the current one cannot be read.
    pub(crate) async fn repair_snapshot(&self) {
        _ = self.0.get_snapshot().await;
    }

    /// Deletes the entries up to `index` as soon as they are not being sent to another member.
    pub(crate) async fn purge_log(&self, index: u64) {
        _ = self.0.trigger().purge_log(index).await;
    }
}

/// The calls of other members.
impl Raft {
    pub(crate) async fn answer_append(&self, request: AppendRequest) -> Result<AppendResponse, Status> {
        let request = request.into_request().map_err(|error| to_status(&error))?;
        self.0.append_entries(request).await.map(Into::into).map_err(stopped)
    }

    pub(crate) async fn answer_vote(&self, request: VoteRequest) -> Result<VoteResponse, Status> {
        let own = self.0.server_metrics().borrow_watched().vote;
        let response = match request.is_pre_vote {
            true => self.0.pre_vote(request.into_request(own)).await,
            false => self.0.vote(request.into_request(own)).await,
        };
        response.map(Into::into).map_err(stopped)
    }

    /// Installs a snapshot. If it cannot be read, the member stops.
    pub(crate) async fn answer_snapshot(
        &self,
        vote: VoteMessage,
        snapshot: Snapshot,
    ) -> Result<SnapshotResponse, Status> {
        let response = self.0.install_full_snapshot(vote.into(), snapshot).await.map_err(stopped)?;
        Ok(SnapshotResponse { vote: Some(response.vote.into()) })
    }

    pub(crate) async fn answer_transfer(&self, request: TransferRequest) -> Result<TransferResponse, Status> {
        let from = request.from.unwrap_or_default().into();
        let request = TransferLeaderRequest::new(from, request.to, request.last.map(Into::into));
        _ = self.0.handle_transfer_leader(request).await.map_err(stopped)?;
        Ok(TransferResponse {})
    }
}

fn stopped(error: impl error::Error + 'static) -> Status {
    Status::unavailable(format!("the member has stopped: {}", describe(&error)))
}
