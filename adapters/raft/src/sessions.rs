//! [`Sessions`]: the outcomes of the latest writes of all clients, so that each is performed once.

mod outcome;

use std::{cmp::Reverse, collections::BTreeMap};

use leasehold_remote::protocol::{
    OutcomeResponse, SessionEnded, WriteId, outcome_forgotten, write_id_reused,
};

pub(crate) use self::outcome::max_outcome_bytes;
use self::outcome::{KeptOutcome, without_large_values};
use crate::messages::Session;

/// The size that all sessions with their outcomes can have, in bytes.
///
/// A member can have three snapshots at once, and each contains them. The documented bound for
/// its directory leaves 12 MiB for that.
pub(crate) const MAX_OUTCOME_BYTES: u64 = 4 << 20;
/// The size of a session without its outcomes, in bytes.
const SESSION_BYTES: u64 = 48;
/// The size above which an outcome is evicted alone. Smaller ones would free too little.
const LARGE_OUTCOME_BYTES: u64 = 1 << 10;
/// The time after which an unused session can be deleted, in milliseconds.
const MAX_IDLE_MILLIS: u64 = 10 * 60 * 1_000;
/// The largest number of sessions. If there are more, the one that was unused for the longest time
/// is deleted.
const MAX_SESSIONS: usize = 10_000;

/// The sessions of all clients of a cluster.
///
/// All members have the same ones, because the time is that of the commands.
#[derive(Clone, Debug, Default)]
pub(crate) struct Sessions {
    open: BTreeMap<u64, OpenSession>,
    /// The size of all of them, in bytes.
    bytes: u64,
}

/// The writes of a client whose outcomes it may not know yet.
#[derive(Clone, Debug, Default)]
struct OpenSession {
    /// The time of the last command, in milliseconds since 1970.
    last_used: u64,
    /// The client knows the outcomes of all writes with a smaller number.
    first_open: u64,
    /// The outcomes by the numbers of the writes.
    outcomes: BTreeMap<u64, KeptOutcome>,
}

/// The commands of clients.
impl Sessions {
    /// Starts a session. Does nothing if it exists.
    pub(crate) fn start(&mut self, number: u64, now: u64) {
        for session in self.open.values_mut() {
            // Another leader can have had a clock that was ahead.
            session.last_used = session.last_used.min(now);
        }
        let idle = self.open.extract_if(.., |_, session| now - session.last_used >= MAX_IDLE_MILLIS);
        self.bytes -= idle.map(|(_, session)| session.bytes()).sum::<u64>();
        if self.open.len() >= MAX_SESSIONS
            && let Some((&oldest, _)) = self.open.iter().min_by_key(|(_, session)| session.last_used)
        {
            self.end(oldest);
        }
        if !self.open.contains_key(&number) {
            self.bytes += SESSION_BYTES;
        }
        self.open.entry(number).or_default().last_used = now;
    }

    /// Returns the response to a write, or `None` if it must be performed now.
    ///
    /// The response is an error if an earlier write with this id had another `fingerprint`.
    ///
    /// # Errors
    /// Fails if the session does not exist, or if the write must not be performed.
    pub(crate) fn begin(
        &mut self,
        id: WriteId,
        fingerprint: u32,
        now: u64,
    ) -> Result<Option<OutcomeResponse>, SessionEnded> {
        let session = self.open.get_mut(&id.session).ok_or(SessionEnded)?;
        session.last_used = now;
        if id.first_open > session.first_open {
            session.first_open = id.first_open;
            let confirmed = session.outcomes.extract_if(..id.first_open, |_, _| true);
            self.bytes -= confirmed.map(|(_, kept)| kept.bytes()).sum::<u64>();
        }
        match session.outcomes.get(&id.number) {
            Some(kept) if kept.is_prevented() => Err(SessionEnded),
            Some(kept) if kept.fingerprint.is_some_and(|first| first != fingerprint) => {
                Ok(Some((&write_id_reused(id)).into()))
            }
            Some(kept) => Ok(Some(kept.response())),
            // The request was delayed, and its client does not wait for it any more.
            None if id.number < session.first_open => Err(SessionEnded),
            None => Ok(None),
        }
    }

    /// Stores the outcome of a write that [`begin`](Self::begin) has allowed.
    pub(crate) fn finish(&mut self, id: WriteId, fingerprint: u32, outcome: &OutcomeResponse) {
        self.keep(id.session, id.number, KeptOutcome::new(without_large_values(outcome), Some(fingerprint)));
    }

    /// Returns the outcome of a write, or an empty one. The write is then never performed.
    pub(crate) fn outcome(&mut self, id: WriteId, now: u64) -> Result<OutcomeResponse, SessionEnded> {
        let session = self.open.get_mut(&id.session).ok_or(SessionEnded)?;
        session.last_used = now;
        let is_confirmed = id.number < session.first_open;
        let known = session.outcomes.get(&id.number).map(KeptOutcome::response);
        if known.is_none() {
            // Also for a confirmed write, because all releases must have the same state.
            self.keep(id.session, id.number, KeptOutcome::new(OutcomeResponse::default(), None));
        }
        Ok(if is_confirmed { (&outcome_forgotten()).into() } else { known.unwrap_or_default() })
    }

    fn keep(&mut self, session: u64, number: u64, kept: KeptOutcome) {
        let Some(session) = self.open.get_mut(&session) else { return };
        self.bytes += kept.bytes();
        self.bytes -= session.outcomes.insert(number, kept).map_or(0, |replaced| replaced.bytes());
    }

    fn end(&mut self, number: u64) {
        self.bytes -= self.open.remove(&number).map_or(0, |session| session.bytes());
    }
}

/// The limit.
impl Sessions {
    /// Returns the size of all sessions with their outcomes, in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Evicts outcomes if they have more than `max_bytes`. Their writes are never performed again.
    ///
    /// An error replaces large outcomes, the oldest first. If that is not enough, the largest
    /// sessions end. Earlier releases understand both, so snapshots need no new format.
    pub(crate) fn limit(&mut self, max_bytes: u64) {
        if self.bytes <= max_bytes {
            return;
        }
        // Without a margin, each further write would search all sessions.
        let margin = max_bytes / 4;
        let target = max_bytes - margin;
        let mut large = Vec::new();
        for (id, session) in &self.open {
            for (number, kept) in
                session.outcomes.iter().filter(|(_, kept)| kept.bytes() > LARGE_OUTCOME_BYTES)
            {
                // One huge outcome goes first, so that it does not displace all others.
                large.push((kept.bytes() <= margin, session.last_used, *id, *number, kept.fingerprint));
            }
        }
        large.sort_unstable();
        let forgotten = OutcomeResponse::from(&outcome_forgotten());
        for (_, _, session, number, fingerprint) in large {
            if self.bytes <= target {
                return;
            }
            self.keep(session, number, KeptOutcome::new(forgotten.clone(), fingerprint));
        }
        let sessions =
            self.open.iter().map(|(id, session)| (Reverse(session.bytes()), session.last_used, *id));
        let mut sessions: Vec<_> = sessions.collect();
        sessions.sort_unstable();
        for (_, _, session) in sessions {
            if self.bytes <= target {
                return;
            }
            self.end(session);
        }
    }
}

/// Snapshots.
impl Sessions {
    /// Returns all sessions with their numbers.
    pub(crate) fn to_messages(&self) -> impl Iterator<Item = (u64, Session)> {
        self.open.iter().map(|(number, session)| {
            let kept = || session.outcomes.iter();
            let message = Session {
                last_used: session.last_used,
                first_open: session.first_open,
                outcomes: kept().map(|(number, kept)| (*number, kept.response())).collect(),
                fingerprints: kept()
                    .filter_map(|(number, kept)| Some((*number, kept.fingerprint?)))
                    .collect(),
            };
            (*number, message)
        })
    }

    /// Adds a session of a snapshot.
    pub(crate) fn restore(&mut self, number: u64, message: Session) {
        let Session { last_used, first_open, outcomes, fingerprints } = message;
        let keep = |(number, outcome): (u64, _)| {
            (number, KeptOutcome::new(outcome, fingerprints.get(&number).copied()))
        };
        let session =
            OpenSession { last_used, first_open, outcomes: outcomes.into_iter().map(keep).collect() };
        self.end(number);
        self.bytes += session.bytes();
        self.open.insert(number, session);
    }
}

impl OpenSession {
    fn bytes(&self) -> u64 {
        SESSION_BYTES + self.outcomes.values().map(KeptOutcome::bytes).sum::<u64>()
    }
}

#[cfg(test)]
mod tests;
