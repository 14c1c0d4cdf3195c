//! [`Group`]: reads and writes through the consensus of a Raft cluster.

use std::{
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use leasehold_core::{Backoff, Bytes, Environment, Error, ErrorKind, Result, Store};
use leasehold_grpc::{Calls, ConnectionFailure, Request};
use leasehold_remote::protocol::{
    ClusterAccess, OutcomeResponse, Session, SessionEnded, conditions_unsupported,
};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::watch;
use tonic::Status;

use crate::{
    admission::Admission,
    capacity::Growth,
    compaction::LogLimit,
    engine::{LogStatus, Raft, SharedReplica, SnapshotFiles},
    format,
    incarnations::Incarnations,
    messages::{
        CommandKind, CommandMessage, Member, ReadIndexRequest, ReadIndexResponse, WriteRequest, WriteResponse,
    },
    peers::{MAX_MESSAGE_BYTES, Peers},
    read_barrier::ReadBarrier,
};

/// The delays between two attempts.
pub(crate) const BACKOFF: Backoff = Backoff {
    max_attempts: u32::MAX,
    initial_backoff: Duration::from_millis(5),
    max_backoff: Duration::from_millis(100),
};

/// The size of the largest command. It must fit into a message between members.
const MAX_COMMAND_BYTES: usize = MAX_MESSAGE_BYTES - (1 << 20);

/// This member's view of its cluster.
#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) id: u64,
    /// The id of this member.
    pub(crate) member: u64,
    pub(crate) name: String,
    pub(crate) raft: Raft,
    pub(crate) replica: Arc<SharedReplica>,
    pub(crate) log: Arc<dyn LogStatus>,
    pub(crate) log_limit: LogLimit,
    pub(crate) admission: Admission,
    pub(crate) access: watch::Sender<ClusterAccess>,
    /// The files of this member, except its log.
    pub(crate) state: Store,
    pub(crate) snapshots: SnapshotFiles,
    pub(crate) peers: Peers,
    pub(crate) incarnations: Incarnations,
    pub(crate) max_value_bytes: u64,
    pub(crate) max_state_bytes: u64,
    /// The time during which a call is retried, for example during an election.
    pub(crate) retry_time: Duration,
    pub(crate) environment: Environment,
    /// The session of the writes in this process.
    pub(crate) session: Mutex<Option<Arc<Session>>>,
    pub(crate) reads: ReadBarrier<ReadIndexResponse>,
    /// Locked while this member changes the members.
    pub(crate) change: tokio::sync::Mutex<()>,
    /// Whether a leader has sent a message since the last check for a removal.
    pub(crate) has_leader_contact: AtomicBool,
    /// The last result of the monitor for [`NodeStatus::unreached`](crate::NodeStatus::unreached).
    pub(crate) unreached: Mutex<Vec<String>>,
    /// The error of all calls after this member has stopped itself.
    pub(crate) stop_reason: OnceLock<Error>,
    /// The reason why this member refuses clients, although it runs.
    pub(crate) rival: Mutex<Option<crate::rivals::Rival>>,
}

/// The result of sending a command to the leader once.
enum Attempt {
    /// The outcome, and the number of the log entry.
    Performed(OutcomeResponse, u64),
    /// The leader has not received the command, or has rejected it.
    NotPerformed,
    /// The command may have been performed, or may still be.
    Unknown,
}

impl Group {
    /// Performs a command. Returns its outcome, and the number of its log entry.
    ///
    /// It is sent again until there is an outcome. Its session ensures that it is performed once.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the command is too large.
    /// - [`StorageFull`](ErrorKind::StorageFull) if the cluster has no capacity for it. The outcome
    ///   is unknown if an earlier attempt may have been accepted.
    /// - [`Unavailable`](ErrorKind::Unavailable) if no majority of the members responds in time.
    ///   The outcome is unknown if the command may have been performed.
    /// - [`Unsupported`](ErrorKind::Unsupported) if a member may not support the command. The
    ///   outcome is unknown if an earlier leader may have accepted it.
    /// - An error with the source [`SessionEnded`] if the session does not exist.
    pub(crate) async fn perform(&self, kind: CommandKind) -> Result<(OutcomeResponse, u64)> {
        self.check_serving()?;
        // The leader checks it again, with the commands in flight.
        self.check_capacity(&kind, Growth::default(), self.max_state_bytes)?;
        let format = kind.format();
        // A leader of the first release would not say why it ignores the command.
        if format > format::FIRST && self.check_format(format).is_err() {
            return Err(conditions_unsupported());
        }
        let message = CommandMessage::new(kind);
        let command = Bytes::from(message.encode_to_vec());
        let kind = message.kind.expect("a new command has a kind");
        if command.len() > MAX_COMMAND_BYTES {
            let message = "the operations are too large for one log entry; perform fewer in one batch";
            return Err(Error::invalid_input(message));
        }
        let mut may_be_performed = false;
        let attempts = async {
            let mut retry = BACKOFF.timer(self.retry_time, &self.environment);
            loop {
                // Until there is a result, the command may have been performed.
                let was_unknown = std::mem::replace(&mut may_be_performed, true);
                match self.send_to_leader(command.clone(), &kind).await {
                    Attempt::Performed(outcome, index) => {
                        may_be_performed = was_unknown;
                        return Some((outcome, index));
                    }
                    Attempt::NotPerformed => may_be_performed = was_unknown,
                    Attempt::Unknown => {}
                }
                if self.check_running().is_err() || !retry.wait().await {
                    return None;
                }
            }
        };
        // A leader without a majority does not respond.
        let outcome = tokio::time::timeout(self.retry_time, attempts).await.ok().flatten();
        let Some((outcome, index)) = outcome else {
            let error = self.no_result();
            return Err(if may_be_performed { error.indeterminate() } else { error });
        };
        // The leader has refused the size or the format, so there is no log entry.
        if index == 0 {
            let full = outcome.error.map(Error::from).filter(|error| error.kind() == ErrorKind::StorageFull);
            let error = full.unwrap_or_else(conditions_unsupported);
            return Err(if may_be_performed { error.indeterminate() } else { error });
        }
        if outcome.error.as_ref().is_some_and(|error| error.has_session_ended) {
            let message = "the session of the write has ended; read the value, and try again";
            let error = Error::new(ErrorKind::Unavailable, message).with_source(SessionEnded);
            return Err(if may_be_performed { error.indeterminate() } else { error });
        }
        Ok((outcome, index))
    }

    /// Checks a command against the state of this member, and the commands `in_flight`.
    pub(crate) fn check_capacity(
        &self,
        command: &CommandKind,
        in_flight: Growth,
        max_bytes: u64,
    ) -> Result<()> {
        let replica = self.replica.current.read();
        replica.usage.check(&replica.values, command, in_flight, max_bytes)
    }

    /// Checks that all members support `format`, as far as this one knows.
    pub(crate) fn check_format(&self, format: u32) -> Result<()> {
        format::check("the command", format)?;
        let mut others = self.members();
        others.retain(|(id, _)| *id != self.member);
        self.peers.formats().check_all(&others, format)
    }

    async fn send_to_leader(&self, command: Bytes, kind: &CommandKind) -> Attempt {
        let request = WriteRequest { command, max_state_bytes: Some(self.max_state_bytes) };
        let response = match self.leader() {
            None => return Attempt::NotPerformed,
            Some(None) => Ok(self.perform_as_leader(request, kind, kind.format()).await),
            Some(Some(calls)) => calls.unary(request).await,
        };
        match response {
            Ok(WriteResponse { outcome: Some(outcome), index, .. }) => Attempt::Performed(outcome, index),
            Ok(WriteResponse { is_unknown: false, .. }) => Attempt::NotPerformed,
            Ok(_) => Attempt::Unknown,
            Err(status) => match ConnectionFailure::new(&status, "the leader") {
                ConnectionFailure::NotSent(_) => Attempt::NotPerformed,
                ConnectionFailure::NoResponse(_) => Attempt::Unknown,
            },
        }
    }

    /// Returns the time of this member, in milliseconds since 1970.
    pub(crate) fn time(&self) -> u64 {
        let now = self.environment.clock.wall().duration_since(std::time::SystemTime::UNIX_EPOCH);
        u64::try_from(now.unwrap_or_default().as_millis()).unwrap_or(u64::MAX)
    }

    /// Waits until this member has applied all writes that ended before this call.
    ///
    /// # Errors
    /// Returns [`Unavailable`](ErrorKind::Unavailable) if no majority of the members responds in
    /// time.
    pub(crate) async fn catch_up(&self) -> Result<()> {
        self.check_running()?;
        let attempts = async {
            let mut retry = BACKOFF.timer(self.retry_time, &self.environment);
            loop {
                if let Ok(index) = self.reads.wait(|| self.ask_for_read_index()).await
                    && self.raft.wait_for_read_index(index).await
                {
                    return Some(());
                }
                if self.check_running().is_err() || !retry.wait().await {
                    return None;
                }
            }
        };
        let result = tokio::time::timeout(self.retry_time, attempts).await;
        result.ok().flatten().ok_or_else(|| self.no_result())
    }

    /// Waits until this member has applied the log entry with this number.
    ///
    /// # Errors
    /// Returns [`Unavailable`](ErrorKind::Unavailable) if this takes too long.
    pub(crate) async fn wait_for(&self, index: u64) -> Result<()> {
        if self.replica.current.read().applied.is_some_and(|applied| applied.index >= index) {
            return Ok(());
        }
        self.raft.wait_for_entry(index, self.retry_time).await.then_some(()).ok_or_else(no_majority)
    }

    async fn ask_for_read_index(&self) -> Result<ReadIndexResponse> {
        let response = match self.leader() {
            None => None,
            Some(None) => self.raft.read_index().await.ok(),
            Some(Some(calls)) => calls.unary(ReadIndexRequest {}).await.ok(),
        };
        response.ok_or_else(no_majority)
    }

    /// Returns the connection to the leader, or `Some(None)` if this member is the leader. Returns
    /// `None` if there is no leader.
    pub(crate) fn leader(&self) -> Option<Option<Calls>> {
        let view = self.raft.view();
        let leader = view.leader?;
        if leader == self.member {
            return Some(None);
        }
        let member = view.membership.get_node(&leader)?;
        self.peers.calls(leader, member).ok().map(Some)
    }

    /// Returns whether this member is the leader, as far as it knows.
    pub(crate) fn is_leader(&self) -> bool {
        matches!(self.leader(), Some(None))
    }

    /// Returns an error if this member has stopped itself.
    pub(crate) fn check_running(&self) -> Result<()> {
        self.stop_reason.get().cloned().map_or(Ok(()), Err)
    }

    /// Returns the error of a call that has ended without a result.
    fn no_result(&self) -> Error {
        self.check_running().err().unwrap_or_else(no_majority)
    }

    /// Stops this member's part in the consensus. Later calls fail with `reason`.
    pub(crate) async fn stop_with(&self, reason: Error) {
        // This fails only if the member has stopped already.
        _ = self.stop_reason.set(reason);
        self.raft.stop().await;
    }

    /// Returns all members with their ids.
    pub(crate) fn members(&self) -> Vec<(u64, Member)> {
        self.raft.view().membership.nodes().map(|(id, member)| (*id, member.clone())).collect()
    }

    /// Sends a request to the leader, if it is another member.
    pub(crate) async fn forward<R: Request>(&self, request: R) -> Option<Result<R::Response, Status>> {
        match self.leader()? {
            Some(calls) => Some(calls.unary(request).await),
            None => None,
        }
    }
}

pub(crate) fn no_majority() -> Error {
    let message = "no majority of the members responds; check them with `leasehold node status`";
    Error::new(ErrorKind::Unavailable, message)
}
