//! Sends the messages of openraft to the other members.

use std::{future::Future, time::Duration};

use futures_util::{StreamExt, future, stream};
use leasehold_core::ErrorKind;
use leasehold_grpc::{Calls, ConnectionFailure, Request};
use leasehold_remote::protocol;
use openraft::{
    errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable},
    network::{RPCOption, RaftNetworkFactory, v2::RaftNetworkV2},
    raft::{
        AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
        TransferLeaderResponse, VoteRequest, VoteResponse,
    },
};
use tonic::{Code, Status};

use super::{
    snapshot_files::{Snapshot, SnapshotFile},
    types::{Types, Vote},
};
use crate::{
    format,
    messages::{
        self, AppendRequest, AppendResponse, Member, OffsetRequest, SnapshotRequest, TransferRequest,
    },
    peers::Peers,
};

/// The time before a snapshot is sent again to a member that has refused it, for example because
/// its disk is full.
const PAUSE_AFTER_REFUSAL: Duration = Duration::from_secs(5);

/// Creates the connections to other members.
#[derive(Clone, Debug)]
pub(crate) struct Network(pub(crate) Peers);

impl RaftNetworkFactory<Types> for Network {
    type Network = Connection;

    async fn new_client(&mut self, target: u64, member: &Member) -> Connection {
        Connection { peers: self.0.clone(), id: target, member: member.clone() }
    }
}

/// A connection to a member. openraft keeps it when the address of the member changes.
#[derive(Debug)]
pub(crate) struct Connection {
    peers: Peers,
    id: u64,
    member: Member,
}

impl Connection {
    async fn unary<R: Request>(&self, request: R) -> Result<R::Response, RPCError<Types>> {
        self.calls()?.unary(request).await.map_err(|status| to_error(&status))
    }

    /// Sends a request whose response is useless after the time limit in `option`.
    async fn unary_within<R: Request>(
        &self,
        request: R,
        option: RPCOption,
    ) -> Result<R::Response, RPCError<Types>> {
        let response = tokio::time::timeout(option.hard_ttl(), self.unary(request)).await;
        response.map_err(|elapsed| RPCError::Network(NetworkError::new(&elapsed)))?
    }

    /// Reports a snapshot that the member has refused, and finds out whether the file is the cause.
    async fn snapshot_failure(&self, file: &SnapshotFile, status: Status) -> RPCError<Types> {
        // Only the errors of a member have details.
        if status.details().is_empty() {
            return to_error(&status);
        }
        let error = protocol::to_error(status);
        tracing::warn!(member = self.member.name, %error, "the member has refused a snapshot");
        if error.kind() == ErrorKind::Corrupt && file.check().await.is_err() {
            file.set_damaged();
        } else {
            tokio::time::sleep(PAUSE_AFTER_REFUSAL).await;
        }
        RPCError::Unreachable(Unreachable::new(&error))
    }

    fn calls(&self) -> Result<Calls, RPCError<Types>> {
        let calls = self.peers.last_calls(self.id, &self.member);
        calls.map_err(|error| RPCError::Unreachable(Unreachable::from_string(error)))
    }
}

impl RaftNetworkV2<Types> for Connection {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<Types>,
        _: RPCOption,
    ) -> Result<AppendResult<Types>, RPCError<Types>> {
        let (previous, last) = (request.prev_log_id, request.last_log_id());
        let has_entries = !request.entries.is_empty();
        let response = tokio::select! {
            biased;
            response = self.unary(AppendRequest::from(request)) => response?,
            () = self.peers.appends_cancelled(), if has_entries => {
                return Err(RPCError::Network(NetworkError::from_string("the member is too slow")));
            }
        };
        self.peers.formats().set(self.id, response.format);
        match (response, previous) {
            (AppendResponse { higher_vote: Some(vote), .. }, _) => {
                Ok(Err(AppendError::HigherVote(vote.into())))
            }
            // A member stores all entries or none.
            (AppendResponse { is_conflict: false, .. }, _) => Ok(Ok(last)),
            (_, Some(log_id)) => Ok(Err(AppendError::Conflict { log_id, hint: None })),
            (_, None) => Err(RPCError::Network(NetworkError::from_string("the first entry cannot conflict"))),
        }
    }

    async fn vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        self.unary_within(messages::VoteRequest::from(request), option).await.map(Into::into)
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<Types>,
        option: RPCOption,
    ) -> Result<VoteResponse<Types>, RPCError<Types>> {
        let request = messages::VoteRequest { is_pre_vote: true, ..request.into() };
        self.unary_within(request, option).await.map(Into::into)
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _: RPCOption,
    ) -> Result<SnapshotResponse<Types>, StreamingError<Types>> {
        let file = snapshot.snapshot;
        let name = file.name().to_owned();
        let offset = match self.calls()?.unary(OffsetRequest { name: name.clone() }).await {
            Ok(response) => response.offset,
            Err(status) if status.code() == Code::Unimplemented => 0,
            Err(status) => return Err(to_error(&status).into()),
        };
        let content = file.open_at(offset).await.map_err(|error| {
            file.set_damaged();
            StreamingError::Network(NetworkError::new(&error))
        })?;
        let (vote, size) = (Some(vote.into()), content.metadata.size);
        let first = SnapshotRequest { vote, name, offset, size, ..SnapshotRequest::default() };
        // If reading fails, the stream ends too early, and the receiver rejects the snapshot.
        let rest = content
            .body
            .into_stream()
            .take_while(|content| future::ready(content.is_ok()))
            .filter_map(|content| future::ready(content.ok()))
            .map(|content| SnapshotRequest { content, ..SnapshotRequest::default() });
        let requests = stream::iter([first]).chain(rest);
        let call = self.calls()?.requests(requests);
        let transfers = self.peers.transfers();
        transfers.start_sending(self.id, snapshot.meta.last_log_id.map_or(0, |id| id.index));
        let send = async {
            match call.await {
                Ok(response) => Ok(SnapshotResponse::new(response.vote.unwrap_or_default().into())),
                Err(status) => {
                    transfers.fail_sending(self.id);
                    Err(self.snapshot_failure(&file, status).await.into())
                }
            }
        };
        match future::select(Box::pin(send), Box::pin(cancel)).await {
            future::Either::Left((result, _)) => result,
            future::Either::Right((closed, _)) => Err(closed.into()),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<Types>,
        option: RPCOption,
    ) -> Result<TransferLeaderResponse<Types>, RPCError<Types>> {
        let request = TransferRequest {
            from: Some((*request.from_leader()).into()),
            to: *request.to_node_id(),
            last: request.last_log_id().map(|id| (*id).into()),
        };
        // If the member rejects it, the next election decides.
        self.unary_within(request, option).await.map(|_| Ok(()))
    }
}

fn to_error(status: &Status) -> RPCError<Types> {
    match ConnectionFailure::new(status, "the member") {
        // openraft waits before it tries again.
        ConnectionFailure::NotSent(error) => RPCError::Unreachable(Unreachable::new(&error)),
        ConnectionFailure::NoResponse(error) => RPCError::Network(NetworkError::new(&error)),
    }
}

impl From<AppendEntriesRequest<Types>> for AppendRequest {
    fn from(request: AppendEntriesRequest<Types>) -> Self {
        Self {
            vote: Some(request.vote.into()),
            previous: request.prev_log_id.map(Into::into),
            entries: request.entries.iter().map(Into::into).collect(),
            committed: request.leader_commit.map(Into::into),
        }
    }
}

impl AppendRequest {
    pub(super) fn into_request(self) -> leasehold_core::Result<AppendEntriesRequest<Types>> {
        Ok(AppendEntriesRequest {
            vote: self.vote.unwrap_or_default().into(),
            prev_log_id: self.previous.map(Into::into),
            entries: self.entries.into_iter().map(|entry| entry.into_entry()).collect::<Result<_, _>>()?,
            leader_commit: self.committed.map(Into::into),
        })
    }
}

impl From<AppendResult<Types>> for AppendResponse {
    fn from(result: AppendResult<Types>) -> Self {
        let success = Self { higher_vote: None, is_conflict: false, format: format::SUPPORTED };
        match result {
            Ok(_) => success,
            Err(AppendError::HigherVote(vote)) => Self { higher_vote: Some(vote.into()), ..success },
            Err(AppendError::Conflict { .. }) => Self { is_conflict: true, ..success },
        }
    }
}

impl From<VoteRequest<Types>> for messages::VoteRequest {
    fn from(request: VoteRequest<Types>) -> Self {
        Self {
            vote: Some(request.vote.into()),
            last: request.last_log_id.map(Into::into),
            is_transfer: request.leadership_transfer_from.is_some(),
            is_pre_vote: false,
        }
    }
}

impl messages::VoteRequest {
    /// Converts a request for a member whose current vote is `own`.
    pub(super) fn into_request(self, own: Vote) -> VoteRequest<Types> {
        let vote = Vote::from(self.vote.unwrap_or_default());
        // The message does not name the leader that has asked for a transfer. It has led in the
        // term before that of the candidate.
        let is_from_own_leader =
            self.is_transfer && vote.leader_id.term.checked_sub(1) == Some(own.leader_id.term);
        VoteRequest {
            vote,
            last_log_id: self.last.map(Into::into),
            leadership_transfer_from: is_from_own_leader.then_some(own),
        }
    }
}

impl From<VoteResponse<Types>> for messages::VoteResponse {
    fn from(response: VoteResponse<Types>) -> Self {
        Self {
            vote: Some(response.vote.into()),
            last: response.last_log_id.map(Into::into),
            is_granted: response.vote_granted,
        }
    }
}

impl From<messages::VoteResponse> for VoteResponse<Types> {
    fn from(response: messages::VoteResponse) -> Self {
        Self::new(
            Vote::from(response.vote.unwrap_or_default()),
            response.last.map(Into::into),
            response.is_granted,
        )
    }
}
