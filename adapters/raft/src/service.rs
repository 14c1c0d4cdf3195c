//! Answers the calls of other members.

use std::{
    future::ready,
    sync::{Arc, atomic::Ordering},
};

use futures_util::stream::{self, StreamExt};
use leasehold_core::{BoxFuture, Error, ErrorKind};
use leasehold_grpc::{Answer, IncomingCall, Request, Requests};
use prost::Message;
use tonic::Status;

use crate::{
    format,
    group::Group,
    messages::{
        AnnounceRequest, AppendRequest, AppendResponse, Change, ChangeRequest, ChangeResponse,
        CheckMemberRequest, ChecksumRequest, CommandKind, CommandMessage, Greeting, OffsetRequest,
        OffsetResponse, ReadIndexRequest, ReadIndexResponse, SnapshotRequest, SnapshotResponse,
        StatusRequest, StatusResponse, TransferRequest, TransferResponse, VoteRequest, VoteResponse,
        WriteRequest, WriteResponse,
    },
    peers::check_receiver,
};

impl Group {
    /// Returns the response to a call of another member.
    pub(crate) fn answer(self: Arc<Self>, call: IncomingCall) -> BoxFuture<'static, Answer> {
        // A member of a cluster that was recovered must receive the response, too.
        if call.path() != Greeting::PATH
            && let Err(error) = check_receiver(call.headers(), self.id, self.member)
        {
            return Box::pin(ready(call.reject(to_status(&error))));
        }
        match call.path() {
            AppendRequest::PATH => Box::pin(call.unary(move |request| self.append(request))),
            VoteRequest::PATH => Box::pin(call.unary(move |request| self.vote(request))),
            SnapshotRequest::PATH => Box::pin(call.requests(move |requests| self.install_snapshot(requests))),
            OffsetRequest::PATH => Box::pin(call.unary(move |request| self.snapshot_offset(request))),
            TransferRequest::PATH => Box::pin(call.unary(move |request| self.transfer_leader(request))),
            WriteRequest::PATH => Box::pin(call.unary(move |request| self.write(request))),
            ReadIndexRequest::PATH => Box::pin(call.unary(move |request| self.read_index(request))),
            ChangeRequest::PATH => Box::pin(call.unary(move |request| self.change(request))),
            CheckMemberRequest::PATH => Box::pin(call.unary(move |request| self.check_member(request))),
            ChecksumRequest::PATH => Box::pin(call.unary(move |request| self.report_checksum(request))),
            StatusRequest::PATH => Box::pin(call.unary(move |request| self.report_status(request))),
            AnnounceRequest::PATH => Box::pin(call.unary(move |request| self.receive_address(request))),
            Greeting::PATH => Box::pin(call.unary(move |greeting| self.answer_greeting(greeting))),
            path => {
                let message = format!("this member does not know the call {path}; update it");
                Box::pin(ready(call.reject(Status::unimplemented(message))))
            }
        }
    }

    /// Returns the response to a call of an administrator, or the call if only members can make it.
    pub(crate) fn answer_administrator(
        self: Arc<Self>,
        call: IncomingCall,
    ) -> Result<BoxFuture<'static, Answer>, Box<IncomingCall>> {
        match call.path() {
            StatusRequest::PATH => Ok(self.answer(call)),
            ChangeRequest::PATH => Ok(Box::pin(call.unary(move |request| self.remove_or_replace(request)))),
            _ => Err(Box::new(call)),
        }
    }

    async fn remove_or_replace(self: Arc<Self>, request: ChangeRequest) -> Result<ChangeResponse, Status> {
        if let Some(Change::Remove(_) | Change::Replace(_)) = request.change {
            return self.change(request).await;
        }
        let message =
            "only members can join the cluster; use the certificate and the access token of a member";
        Err(to_status(&Error::new(ErrorKind::PermissionDenied, message)))
    }

    async fn write(self: Arc<Self>, request: WriteRequest) -> Result<WriteResponse, Status> {
        let CommandMessage { kind, format, .. } =
            CommandMessage::decode(request.command.clone()).unwrap_or_default();
        if let Err(error) = format::check("the command", format) {
            return Ok(WriteResponse::refusal(&error));
        }
        match kind {
            // A member stops at a log entry that it does not know, so such a command would stop
            // all.
            None | Some(CommandKind::Limited(_)) => Ok(WriteResponse::default()),
            Some(kind) => Ok(self.perform_as_leader(request, &kind, format).await),
        }
    }

    async fn read_index(self: Arc<Self>, _: ReadIndexRequest) -> Result<ReadIndexResponse, Status> {
        self.raft.read_index().await.map_err(|error| to_status(&error))
    }

    async fn change(self: Arc<Self>, request: ChangeRequest) -> Result<ChangeResponse, Status> {
        self.change_members(request).await.map_err(|error| to_status(&error))
    }

    async fn report_status(self: Arc<Self>, request: StatusRequest) -> Result<StatusResponse, Status> {
        let status = if request.is_forwarded { self.status() } else { self.group_status().await };
        Ok(StatusResponse { json: serde_json::to_string(&status).expect("a status is valid JSON") })
    }

    async fn append(self: Arc<Self>, request: AppendRequest) -> Result<AppendResponse, Status> {
        self.has_leader_contact.store(true, Ordering::Relaxed);
        if !request.entries.is_empty() {
            self.wait_for_log_space().await;
        }
        self.raft.answer_append(request).await
    }

    async fn vote(self: Arc<Self>, request: VoteRequest) -> Result<VoteResponse, Status> {
        self.raft.answer_vote(request).await
    }

    async fn snapshot_offset(self: Arc<Self>, request: OffsetRequest) -> Result<OffsetResponse, Status> {
        Ok(OffsetResponse { offset: self.peers.transfers().snapshot.offset(&request.name).await })
    }

    async fn install_snapshot(
        self: Arc<Self>,
        mut requests: Requests<SnapshotRequest>,
    ) -> Result<SnapshotResponse, Status> {
        let _receiving = self.peers.transfers().start_receiving();
        let first = requests.message().await?.unwrap_or_default();
        let vote = first.vote.unwrap_or_default();
        let rest = requests.map(|request| {
            let interrupted = |status: Status| Error::new(ErrorKind::Unavailable, status.message());
            request.map(|request| request.content).map_err(interrupted)
        });
        let content = stream::iter([Ok(first.content.clone())]).chain(rest).boxed();
        let file = self.peers.transfers().snapshot.receive(&self.snapshots, first, content).await;
        let file = file.map_err(|error| to_status(&error))?;
        // An incomplete file must not reach openraft: a failed installation stops the member.
        let snapshot = match file.check().await {
            Ok(snapshot) => snapshot,
            Err(error) => {
                _ = file.delete().await;
                return Err(to_status(&error));
            }
        };
        self.raft.answer_snapshot(vote, snapshot).await
    }

    async fn transfer_leader(self: Arc<Self>, request: TransferRequest) -> Result<TransferResponse, Status> {
        self.raft.answer_transfer(request).await
    }
}

fn to_status(error: &Error) -> Status {
    leasehold_remote::protocol::to_status(error)
}
