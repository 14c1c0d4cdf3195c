//! The messages between members, and the form of log entries and snapshots.
//!
//! They are part of the [format](crate::format) of a cluster. Numbers and types never change,
//! because the members of a cluster can have different versions.

mod consensus;
mod entries;
mod members;
mod snapshot;

use leasehold_grpc::Request;

pub(crate) use self::{
    consensus::{
        AppendRequest, AppendResponse, OffsetRequest, OffsetResponse, ReadIndexRequest, ReadIndexResponse,
        SnapshotRequest, SnapshotResponse, TransferRequest, TransferResponse, VoteRequest, VoteResponse,
        WriteRequest, WriteResponse,
    },
    entries::{
        CommandKind, CommandMessage, EntryMessage, LimitedCommand, LogIdMessage, Member, MembershipMessage,
        OperationRequest, PayloadMessage, VoteMessage, VoterSet,
    },
    members::{
        AnnounceRequest, AnnounceResponse, Change, ChangeRequest, ChangeResponse, CheckMemberRequest,
        CheckMemberResponse, ChecksumRequest, ChecksumResponse, Greeting, Incarnation, NewMember,
        Replacement, StatusRequest, StatusResponse,
    },
    snapshot::{Session, SnapshotHeader, SnapshotPart, ValueMessage},
};

macro_rules! calls {
    ($($name:literal: $request:ty => $response:ty;)*) => {$(
        impl Request for $request {
            const PATH: &'static str = concat!("/leasehold.v1.Member/", $name);
            type Response = $response;
        }
    )*};
}

calls! {
    "Append": AppendRequest => AppendResponse;
    "Vote": VoteRequest => VoteResponse;
    "InstallSnapshot": SnapshotRequest => SnapshotResponse; // a stream of requests
    "GetSnapshotOffset": OffsetRequest => OffsetResponse;
    "TransferLeader": TransferRequest => TransferResponse;
    "Write": WriteRequest => WriteResponse;
    "GetReadIndex": ReadIndexRequest => ReadIndexResponse;
    "ChangeMembers": ChangeRequest => ChangeResponse;
    "CheckMember": CheckMemberRequest => CheckMemberResponse;
    "GetChecksum": ChecksumRequest => ChecksumResponse;
    "GetStatus": StatusRequest => StatusResponse;
    "Announce": AnnounceRequest => AnnounceResponse;
    "Greet": Greeting => Greeting;
}
