//! [`Replica`]: the state of a cluster, which is the same on all members.

use std::time::{Duration, SystemTime};

use futures_util::FutureExt;
use leasehold_core::{BatchStep, Body, Bytes, Error, ErrorKind, Key, Operation, Outcome, Result};
use leasehold_memory::State;
use leasehold_remote::protocol::{
    BatchOperation, BatchRequest, BatchResult, ErrorMessage, IncrementRequest, OutcomeResponse, SessionEnded,
    WriteId, WriteResponse, to_batch_result,
};
use prost::Message;

use crate::{
    capacity::{Usage, written_keys},
    checksums,
    engine::{LogId, StoredMembership},
    format,
    messages::{CommandKind, CommandMessage, LimitedCommand, OperationRequest},
    sessions::Sessions,
};

/// The size of the values that an atomic batch returns. It must be the same on all members.
const MAX_RESULT_BYTES: usize = 16 << 20;

/// The values and sessions after a certain log entry.
///
/// Each member applies the same commands in the same order. So the results must not depend on
/// anything else: not on the clock of the member, random numbers, or its configuration.
#[derive(Clone, Debug)]
pub(crate) struct Replica {
    pub(crate) values: State,
    pub(crate) usage: Usage,
    pub(crate) sessions: Sessions,
    /// The last applied log entry.
    pub(crate) applied: Option<LogId>,
    pub(crate) membership: StoredMembership,
    /// The time of the last command, in milliseconds since 1970.
    pub(crate) time: u64,
}

impl Default for Replica {
    fn default() -> Self {
        Self::new(0)
    }
}

impl Replica {
    /// Creates the state of a new cluster. Its first leader has the random id `first_leader`.
    ///
    /// The versions of the values start at a number that depends on it. So a client does not
    /// confuse them with the versions of an earlier cluster at the same addresses.
    pub(crate) fn new(first_leader: u64) -> Self {
        Self {
            // Members reject writes above the limit before they are in the log.
            values: State::restore([], first_leader >> 16, u64::MAX).with_checksum(checksums::hash),
            usage: Usage::default(),
            sessions: Sessions::default(),
            applied: None,
            membership: StoredMembership::default(),
            time: 0,
        }
    }

    /// Applies a command. Returns its outcome, and the keys that were changed.
    ///
    /// # Errors
    /// Fails if this version does not know the command. The member must then stop.
    pub(crate) fn apply(&mut self, command: CommandMessage) -> Result<(OutcomeResponse, Vec<Key>)> {
        format::check("a log entry", command.format)?;
        // It can go back after a change of the leader. The largest time would be worse: one clock
        // that was wrong for a moment would determine the time of all later writes.
        self.time = command.time;
        let Some(CommandKind::Limited(LimitedCommand { command, max_outcome_bytes })) = command.kind else {
            return self.perform(command);
        };
        let command = CommandMessage::decode(command).map_err(|_| unknown_command())?;
        format::check("a log entry", command.format)?;
        let result = self.perform(command)?;
        self.sessions.limit(max_outcome_bytes);
        Ok(result)
    }

    /// Performs a batch that changes nothing, and so needs no log entry.
    pub(crate) fn read_batch(&mut self, operations: Vec<BatchOperation>) -> OutcomeResponse {
        assert!(operations.iter().all(BatchOperation::is_read), "only the log changes values");
        self.perform_batch(operations, true, &mut Vec::new())
    }

    fn perform(&mut self, command: CommandMessage) -> Result<(OutcomeResponse, Vec<Key>)> {
        let mut kind = command.kind.ok_or_else(unknown_command)?;
        let keys = written_keys(&kind);
        let before = Usage::of(&self.values, &keys);
        let write = take_identity(&mut kind);
        let mut changed = Vec::new();
        let outcome = match kind {
            CommandKind::StartSession(number) => {
                self.sessions.start(number, self.time);
                Ok(applied(WriteResponse::default()))
            }
            CommandKind::Outcome(request) => self.sessions.outcome(request.id.unwrap_or_default(), self.time),
            CommandKind::Write(OperationRequest { operation, .. }) => {
                self.perform_once(write, |replica| replica.write(operation.unwrap_or_default(), &mut changed))
            }
            // It can be retried, so its results need no memory in a session.
            CommandKind::Batch(batch) | CommandKind::ConditionalBatch(batch)
                if batch.operations.iter().all(BatchOperation::is_read) =>
            {
                Ok(self.perform_batch(batch.operations, batch.atomic, &mut changed))
            }
            CommandKind::Batch(batch) | CommandKind::ConditionalBatch(batch) => {
                let BatchRequest { atomic, operations, .. } = batch;
                self.perform_once(write, |replica| replica.perform_batch(operations, atomic, &mut changed))
            }
            CommandKind::Increment(IncrementRequest { key, delta, .. }) => {
                self.perform_once(write, |replica| replica.increment(key, delta, &mut changed))
            }
            CommandKind::Limited(_) => return Err(unknown_command()),
        };
        self.usage.update(before, Usage::of(&self.values, &keys), command.counts_keys);
        Ok((outcome.unwrap_or_else(session_ended), changed))
    }

    /// Returns the outcome of a write. Performs it if its session does not know it.
    fn perform_once(
        &mut self,
        (id, fingerprint): (WriteId, u32),
        perform: impl FnOnce(&mut Self) -> OutcomeResponse,
    ) -> Result<OutcomeResponse, SessionEnded> {
        if let Some(known) = self.sessions.begin(id, fingerprint, self.time)? {
            return Ok(known);
        }
        let outcome = perform(self);
        self.sessions.finish(id, fingerprint, &outcome);
        Ok(outcome)
    }

    fn write(&mut self, operation: BatchOperation, changed: &mut Vec<Key>) -> OutcomeResponse {
        let now = self.now();
        let outcome = to_step(operation).and_then(|(key, step)| {
            let outcome = self.values.perform(&key, step, now)?;
            changed.push(key);
            Ok(outcome)
        });
        match outcome {
            Ok(Outcome::Put(version)) => {
                applied(WriteResponse { version: version.as_str().to_owned(), ..WriteResponse::default() })
            }
            Ok(_) => applied(WriteResponse::default()),
            Err(error) => (&error).into(),
        }
    }

    fn perform_batch(
        &mut self,
        operations: Vec<BatchOperation>,
        atomic: bool,
        changed: &mut Vec<Key>,
    ) -> OutcomeResponse {
        let steps = operations.into_iter().map(to_step).collect();
        let (results, keys) = self.values.perform_batch(steps, atomic, self.now());
        changed.extend(keys);
        let mut remaining_bytes = MAX_RESULT_BYTES;
        let results = results.into_iter().map(|result| {
            result.and_then(|outcome| to_message(outcome, &mut remaining_bytes)).unwrap_or_else(|error| {
                BatchResult { error: Some((&error).into()), ..BatchResult::default() }
            })
        });
        applied(WriteResponse { results: results.collect(), ..WriteResponse::default() })
    }

    fn increment(&mut self, key: String, delta: i64, changed: &mut Vec<Key>) -> OutcomeResponse {
        let now = self.now();
        let sum = Key::from_stored(key).and_then(|key| {
            let sum = self.values.increment(&key, delta, now)?;
            changed.push(key);
            Ok(sum)
        });
        match sum {
            Ok(sum) => applied(WriteResponse { sum, ..WriteResponse::default() }),
            Err(error) => (&error).into(),
        }
    }

    fn now(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_millis(self.time)
    }
}

/// Removes the id from a write. Returns it, and the fingerprint of the rest.
///
/// The id is not part of the fingerprint, because a retry can have a later `first_open`.
fn take_identity(command: &mut CommandKind) -> (WriteId, u32) {
    let id = match command {
        CommandKind::Write(OperationRequest { id, .. })
        | CommandKind::Batch(BatchRequest { id, .. })
        | CommandKind::ConditionalBatch(BatchRequest { id, .. })
        | CommandKind::Increment(IncrementRequest { id, .. }) => id.take(),
        CommandKind::StartSession(_) | CommandKind::Outcome(_) | CommandKind::Limited(_) => None,
    };
    let mut encoded = Vec::with_capacity(command.encoded_len());
    command.encode(&mut encoded);
    (id.unwrap_or_default(), crc32fast::hash(&encoded))
}

fn unknown_command() -> Error {
    Error::new(ErrorKind::Unexpected, "this member does not know a command of a newer version; update it")
}

fn applied(response: WriteResponse) -> OutcomeResponse {
    OutcomeResponse { applied: Some(response), error: None }
}

fn session_ended(SessionEnded: SessionEnded) -> OutcomeResponse {
    let error = ErrorMessage { has_session_ended: true, ..ErrorMessage::default() };
    OutcomeResponse { applied: None, error: Some(error) }
}

fn to_step(message: BatchOperation) -> Result<(Key, BatchStep)> {
    Ok(match message.into_operation()? {
        Operation::Get(key, options) => (key, BatchStep::Get(options)),
        Operation::Put(key, body, options) => {
            let content = body.try_into_bytes().map_err(|_: Body| unexpected_stream())?;
            // The command shares the memory of a large network message. A copy lets it be freed.
            (key, BatchStep::Put(Bytes::copy_from_slice(&content), options))
        }
        Operation::Delete(key, options) => (key, BatchStep::Delete(options)),
        _ => return Err(Error::invalid_input("the group does not support this operation")),
    })
}

fn to_message(outcome: Outcome, remaining_bytes: &mut usize) -> Result<BatchResult> {
    // The value is in memory, so this does not wait.
    to_batch_result(outcome, remaining_bytes).now_or_never().unwrap_or_else(|| Err(unexpected_stream()))
}

fn unexpected_stream() -> Error {
    Error::invalid_input("the value is not in memory")
}

#[cfg(test)]
mod tests {
    use leasehold_core::PutOptions;
    use leasehold_remote::protocol::to_message;

    use super::*;
    use crate::capacity::Growth;

    fn start(time: u64, number: u64) -> CommandMessage {
        CommandMessage { time, kind: Some(CommandKind::StartSession(number)), ..CommandMessage::default() }
    }

    fn put(number: u64, key: &str, time: u64) -> CommandMessage {
        let key = Key::new(key).unwrap();
        let put = Operation::Put(key, Body::from("value"), PutOptions::default());
        let put = to_message(put, 100).now_or_never().unwrap().unwrap();
        let id = Some(WriteId { session: 1, number, first_open: 0 });
        CommandMessage {
            time,
            format: 0,
            counts_keys: true,
            kind: Some(CommandKind::Write(OperationRequest { id, operation: Some(put) })),
        }
    }

    #[test]
    fn repeated_command_returns_the_first_outcome() {
        let mut replica = Replica::default();
        replica.apply(start(5, 1)).unwrap();
        let (first, changed) = replica.apply(put(0, "a", 6)).unwrap();
        assert_eq!(changed.len(), 1);
        let (second, changed) = replica.apply(put(0, "a", 7)).unwrap();
        assert_eq!((second, changed.len()), (first, 0));
        assert_eq!(replica.values.writes(), 1);
    }

    #[test]
    fn wrong_time_has_no_effect_on_later_commands() {
        let mut replica = Replica::default();
        replica.apply(start(10_000_000_000_000, 1)).unwrap();
        replica.apply(start(5, 2)).unwrap();
        replica.apply(put(0, "a", 6)).unwrap();
        let modified = replica.values.head(&Key::new("a").unwrap()).unwrap().modified;
        assert_eq!(modified, Some(SystemTime::UNIX_EPOCH + Duration::from_millis(6)));
    }

    #[test]
    fn keys_of_the_first_release_use_no_capacity() {
        let mut replica = Replica::default();
        replica.apply(start(1, 1)).unwrap();
        for number in 0..10 {
            let old = CommandMessage { counts_keys: false, ..put(number, &number.to_string(), 1) };
            replica.apply(old).unwrap();
        }
        // The ten values have 50 bytes. A new one needs 70 with its key.
        let fits = |replica: &Replica, key| {
            replica
                .usage
                .check(&replica.values, &put(0, key, 1).kind.unwrap(), Growth::default(), 150)
                .is_ok()
        };
        replica.apply(put(10, "0", 1)).unwrap();
        assert!(fits(&replica, "a"));
        replica.apply(put(11, "a", 1)).unwrap();
        assert!(!fits(&replica, "b"));
    }

    #[test]
    fn unknown_command_is_an_error() {
        assert!(Replica::default().apply(CommandMessage::default()).is_err());
    }

    #[test]
    fn known_command_of_a_newer_format_is_an_error() {
        let error = Replica::default().apply(CommandMessage { format: 99, ..put(0, "a", 1) }).unwrap_err();
        assert!(error.message().contains("format 99"), "{error}");
    }
}
