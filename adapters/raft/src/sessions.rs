//! [`Sessions`]: the outcomes of the latest writes of all clients, so that each is performed once.

use std::collections::BTreeMap;

use leasehold_remote::protocol::{BatchResult, OutcomeResponse, SessionEnded, WriteId};
use prost::Message;

/// The time after which an unused session can be deleted, in milliseconds.
const MAX_IDLE_MILLIS: u64 = 10 * 60 * 1_000;
/// The size of all values that a session keeps for one write, in bytes. An atomic batch can read
/// more.
const MAX_KEPT_BYTES: usize = 64 << 10;
/// The largest number of sessions. If there are more, the one that was unused for the longest time
/// is deleted.
const MAX_SESSIONS: usize = 10_000;

/// The sessions of all clients of a group.
///
/// All members have the same ones, because the time is that of the commands.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Sessions(pub(crate) BTreeMap<u64, Session>);

/// The writes of a client whose outcomes it may not know yet.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Session {
    /// The time of the last command, in milliseconds since 1970.
    #[prost(uint64, tag = "1")]
    pub last_used: u64,
    /// The client knows the outcomes of all writes with a smaller number.
    #[prost(uint64, tag = "2")]
    pub first_open: u64,
    /// The outcomes by the numbers of the writes. An empty one belongs to a write that must not be
    /// performed any more.
    #[prost(btree_map = "uint64, message", tag = "3")]
    pub outcomes: BTreeMap<u64, OutcomeResponse>,
}

impl Sessions {
    /// Starts a session. Does nothing if it exists.
    pub(crate) fn start(&mut self, number: u64, now: u64) {
        for session in self.0.values_mut() {
            // Another leader can have had a clock that was ahead.
            session.last_used = session.last_used.min(now);
        }
        self.0.retain(|_, session| now - session.last_used < MAX_IDLE_MILLIS);
        if self.0.len() >= MAX_SESSIONS {
            let oldest = self.0.iter().min_by_key(|(_, session)| session.last_used);
            let oldest = oldest.map(|(number, _)| *number);
            oldest.and_then(|number| self.0.remove(&number));
        }
        self.0.entry(number).or_default().last_used = now;
    }

    /// Returns the outcome of a write, or `None` if it must be performed now.
    ///
    /// # Errors
    /// Fails if the session does not exist, or if the write must not be performed.
    pub(crate) fn begin(&mut self, id: WriteId, now: u64) -> Result<Option<OutcomeResponse>, SessionEnded> {
        let session = self.0.get_mut(&id.session).ok_or(SessionEnded)?;
        session.last_used = now;
        if id.first_open > session.first_open {
            session.first_open = id.first_open;
            session.outcomes = session.outcomes.split_off(&id.first_open);
        }
        match session.outcomes.get(&id.number) {
            Some(outcome) if *outcome == OutcomeResponse::default() => Err(SessionEnded),
            Some(outcome) => Ok(Some(outcome.clone())),
            // The request was delayed, and its client does not wait for it any more.
            None if id.number < session.first_open => Err(SessionEnded),
            None => Ok(None),
        }
    }

    /// Stores the outcome of a write that [`begin`](Self::begin) has allowed.
    ///
    /// Leaves out large values that it has read. Otherwise clients could fill the memory of all
    /// members. The response to a repeated request says that the write was applied.
    pub(crate) fn finish(&mut self, id: WriteId, outcome: &OutcomeResponse) {
        let Some(session) = self.0.get_mut(&id.session) else { return };
        let mut kept = outcome.clone();
        let mut remaining_bytes = MAX_KEPT_BYTES;
        for result in kept.applied.iter_mut().flat_map(|applied| &mut applied.results) {
            let size = result.value.as_ref().map_or(0, |value| value.content.len());
            match remaining_bytes.checked_sub(size) {
                Some(remaining) => remaining_bytes = remaining,
                None => *result = BatchResult { is_too_large: true, ..BatchResult::default() },
            }
        }
        session.outcomes.insert(id.number, kept);
    }

    /// Returns the outcome of a write, or an empty one. The write is then never performed.
    pub(crate) fn outcome(&mut self, id: WriteId, now: u64) -> Result<OutcomeResponse, SessionEnded> {
        let session = self.0.get_mut(&id.session).ok_or(SessionEnded)?;
        session.last_used = now;
        Ok(session.outcomes.entry(id.number).or_default().clone())
    }
}

#[cfg(test)]
mod tests {
    use leasehold_remote::protocol::{GetResponse, WriteResponse};

    use super::*;

    fn id(number: u64, first_open: u64) -> WriteId {
        WriteId { session: 1, number, first_open }
    }

    fn outcome(sum: i64) -> OutcomeResponse {
        OutcomeResponse { applied: Some(WriteResponse { sum, ..WriteResponse::default() }), error: None }
    }

    #[test]
    fn write_is_performed_at_most_once() {
        let mut sessions = Sessions::default();
        assert!(sessions.begin(id(0, 0), 0).is_err());
        sessions.start(1, 0);
        assert_eq!(sessions.begin(id(0, 0), 0).unwrap(), None);
        sessions.finish(id(0, 0), &outcome(7));
        sessions.start(1, 0);
        assert_eq!(sessions.begin(id(0, 0), 0).unwrap(), Some(outcome(7)));
        assert_eq!(sessions.outcome(id(0, 0), 0).unwrap(), outcome(7));
        // The client asks for the outcome before the write arrives.
        assert_eq!(sessions.outcome(id(1, 0), 0).unwrap(), OutcomeResponse::default());
        assert!(sessions.begin(id(1, 0), 0).is_err());
        // The client has forgotten the write.
        assert_eq!(sessions.begin(id(3, 3), 0).unwrap(), None);
        assert!(sessions.begin(id(2, 0), 0).is_err());
        assert_eq!(sessions.0[&1].outcomes.len(), 0);
    }

    #[test]
    fn large_values_of_a_batch_are_not_kept() {
        let read = |bytes| BatchResult {
            value: Some(GetResponse { content: vec![0; bytes].into(), ..GetResponse::default() }),
            ..BatchResult::default()
        };
        let results = vec![read(MAX_KEPT_BYTES), read(1), read(0)];
        let outcome = OutcomeResponse {
            applied: Some(WriteResponse { results, ..WriteResponse::default() }),
            error: None,
        };
        let mut sessions = Sessions::default();
        sessions.start(1, 0);
        sessions.finish(id(0, 0), &outcome);
        let kept = sessions.outcome(id(0, 0), 0).unwrap().applied.unwrap().results;
        assert_eq!(kept.iter().map(|result| result.is_too_large).collect::<Vec<_>>(), [false, true, false]);
    }

    #[test]
    fn unused_session_ends_after_its_time() {
        let mut sessions = Sessions::default();
        sessions.start(1, 0);
        sessions.start(2, MAX_IDLE_MILLIS - 1);
        assert!(sessions.begin(id(0, 0), MAX_IDLE_MILLIS - 1).is_ok());
        sessions.start(3, 2 * MAX_IDLE_MILLIS - 1);
        assert_eq!(sessions.0.keys().collect::<Vec<_>>(), [&3]);
    }

    #[test]
    fn number_of_sessions_is_limited() {
        let max = MAX_SESSIONS as u64;
        let session = |number| (number, Session { last_used: number, ..Session::default() });
        let mut sessions = Sessions((0..max - 5).map(session).collect());
        for number in max - 5..max + 5 {
            sessions.start(number, number);
        }
        assert_eq!((sessions.0.len(), *sessions.0.keys().next().unwrap()), (MAX_SESSIONS, 5));
    }
}
