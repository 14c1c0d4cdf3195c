//! The leader admits commands to its log, so that the limits also hold for commands in flight.

use leasehold_core::{Bytes, Error, ErrorKind, Result};
use leasehold_remote::protocol::BatchRequest;
use prost::Message;
use tokio::sync::{Mutex, watch};

use crate::{
    capacity::Growth,
    format,
    group::Group,
    messages::{CommandKind, CommandMessage, LimitedCommand, LogIdMessage, WriteRequest, WriteResponse},
    sessions::{MAX_OUTCOME_BYTES, max_outcome_bytes},
};

/// The commands that a leader has admitted, but not applied yet.
#[derive(Debug)]
pub(crate) struct Admission {
    /// Locked while a command is checked. Later commands could otherwise delay it without end.
    turn: Mutex<()>,
    in_flight: watch::Sender<InFlight>,
}

/// The most that commands can add to the state.
#[derive(Clone, Copy, Debug, Default)]
struct InFlight {
    growth: Growth,
    outcome_bytes: u64,
    /// Whether the log may have further commands, whose callers have stopped waiting.
    has_abandoned: bool,
}

/// The share of one command. Dropping it releases the share.
struct Reservation<'a> {
    admission: &'a Admission,
    share: InFlight,
}

impl Group {
    /// Performs a command if this member is the leader. `kind` and `format` are those in `request`.
    ///
    /// Refuses the command unless all members support its `format`, because the others would stop
    /// at it. Also refuses it if the cluster has no capacity for it. A refusal has the index 0.
    pub(crate) async fn perform_as_leader(
        &self,
        request: WriteRequest,
        kind: &CommandKind,
        format: u32,
    ) -> WriteResponse {
        let WriteRequest { command, max_state_bytes: Some(max_state_bytes) } = request else {
            return WriteResponse::default();
        };
        if !self.is_leader() {
            return WriteResponse::default();
        }
        if format > format::FIRST
            && let Err(error) = self.check_format(format)
        {
            return WriteResponse::refusal(&error);
        }
        let _space = self.reserve_log_space(command.len()).await;
        // The member that has forwarded a command cannot cancel it.
        let reservation = match tokio::time::timeout(self.retry_time, self.admit(kind, max_state_bytes)).await
        {
            Ok(Ok(Some(reservation))) => reservation,
            Ok(Err(error)) => return WriteResponse::refusal(&error),
            Ok(Ok(None)) | Err(_) => return WriteResponse::default(),
        };
        let command = self.limit_outcomes(command);
        self.propose_command(command, reservation).await
    }

    /// Waits until a command fits beside those in flight. Returns `None` if the leadership is lost.
    ///
    /// # Errors
    /// Returns [`StorageFull`](ErrorKind::StorageFull) if the command does not fit alone.
    async fn admit(&self, kind: &CommandKind, max_bytes: u64) -> Result<Option<Reservation<'_>>> {
        let outcome_bytes = max_outcome_bytes(kind);
        if outcome_bytes.is_none() {
            self.check_outcomes_can_grow()?;
        }
        let _turn = self.admission.turn.lock().await;
        let mut changes = self.admission.in_flight.subscribe();
        loop {
            // The state is read afterwards, so a command that ends in between is not missed.
            let in_flight = *changes.borrow_and_update();
            if in_flight.has_abandoned || !self.has_applied_earlier_terms() {
                if !self.apply_whole_log().await {
                    return Ok(None);
                }
                continue;
            }
            if self.check_capacity(kind, in_flight.growth, max_bytes).is_ok() {
                break;
            }
            // Commands in flight can fail or replace each other, so they are no reason to refuse.
            self.check_capacity(kind, Growth::default(), max_bytes)?;
            if in_flight.growth.bytes > 0 {
                changes.changed().await.expect("the cluster has the sender");
            }
        }
        Ok(Some(self.admission.reserve(Growth::at_most(kind), outcome_bytes.unwrap_or(MAX_OUTCOME_BYTES))))
    }

    /// Checks that the outcomes are within their limit, or that all members can evict them.
    fn check_outcomes_can_grow(&self) -> Result<()> {
        if self.replica.current.read().sessions.bytes() <= MAX_OUTCOME_BYTES {
            return Ok(());
        }
        self.check_format(format::OUTCOME_LIMIT).map_err(|error| {
            let message = format!(
                "the cluster cannot remember the outcome of another batch with reads: {}",
                error.message()
            );
            Error::new(ErrorKind::StorageFull, message)
        })
    }

    /// Adds the limit for outcomes to a command, if they can exceed it and all members support it.
    ///
    /// Other commands keep their format, so that members can return to an earlier release.
    fn limit_outcomes(&self, command: Bytes) -> Bytes {
        let in_flight = self.admission.in_flight.borrow().outcome_bytes;
        let kept = self.replica.current.read().sessions.bytes();
        if kept + in_flight <= MAX_OUTCOME_BYTES || self.check_format(format::OUTCOME_LIMIT).is_err() {
            return command;
        }
        let kind = CommandKind::Limited(LimitedCommand { command, max_outcome_bytes: MAX_OUTCOME_BYTES });
        CommandMessage::new(kind).encode_to_vec().into()
    }

    /// Returns whether the state contains the commands of all earlier leaders.
    fn has_applied_earlier_terms(&self) -> bool {
        let applied = self.replica.current.read().applied;
        applied.is_some_and(|applied| LogIdMessage::from(applied).term >= self.raft.view().term)
    }

    /// Waits for a command without effect, and so for all before it. Returns `false` if it fails.
    async fn apply_whole_log(&self) -> bool {
        self.admission.in_flight.send_modify(|in_flight| in_flight.has_abandoned = false);
        let command = CommandMessage::new(CommandKind::Batch(BatchRequest::default())).encode_to_vec();
        let reservation = self.admission.reserve(Growth::default(), 0);
        self.propose_command(command.into(), reservation).await.outcome.is_some()
    }

    /// Appends a command to the log. Adds the time, so that all commands have that of one clock.
    async fn propose_command(&self, command: Bytes, mut reservation: Reservation<'_>) -> WriteResponse {
        // In protobuf, the last value of a field is valid.
        let time = CommandMessage { time: self.time(), ..CommandMessage::default() }.encode_to_vec();
        let response = self.raft.write(Bytes::from([&*command, &time].concat())).await;
        reservation.share.has_abandoned = response.is_unknown;
        response
    }
}

impl Default for Admission {
    fn default() -> Self {
        Self { turn: Mutex::default(), in_flight: watch::Sender::new(InFlight::default()) }
    }
}

impl Admission {
    fn reserve(&self, growth: Growth, outcome_bytes: u64) -> Reservation<'_> {
        self.in_flight.send_modify(|all| {
            all.growth.bytes += growth.bytes;
            all.growth.record_bytes += growth.record_bytes;
            all.outcome_bytes += outcome_bytes;
        });
        Reservation { admission: self, share: InFlight { growth, outcome_bytes, has_abandoned: true } }
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.admission.in_flight.send_modify(|all| {
            all.growth.bytes -= self.share.growth.bytes;
            all.growth.record_bytes -= self.share.growth.record_bytes;
            all.outcome_bytes -= self.share.outcome_bytes;
            all.has_abandoned |= self.share.has_abandoned;
        });
    }
}
