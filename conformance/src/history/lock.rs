//! The model of a lock, a read-write lock, a semaphore or an election.

use std::collections::BTreeSet;

use serde::Serialize;

use super::Model;

/// The mode in which a client holds a lock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
pub enum Mode {
    /// No other client holds the lock.
    Exclusive,
    /// Other clients may hold the lock in the same mode, up to the number of permits.
    Shared,
}

/// A call on a lock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum LockAction {
    /// Acquires the lock in this mode. The call may wait for the lock or only try once.
    Acquire(Mode),
    /// Releases the grant with this fencing token.
    Release(u64),
    /// Records that the grant with this fencing token can expire.
    ///
    /// This is not a call. Begin it when the lease can expire for the first time, and then drop it.
    /// From that time on, the grant may end once, at any time, or never.
    Expire(u64),
    /// Renews the grant with this fencing token, or checks that it is still valid.
    Renew(u64),
    /// Reads which grant holds the lock exclusively.
    Observe,
}

/// The reply to a [`LockAction`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub enum LockReply {
    /// The client holds the lock with this fencing token.
    Granted(u64),
    /// The client does not hold the lock, because another client does.
    Refused,
    /// The client held the lock until this release.
    Released,
    /// The client still holds the lock.
    Held,
    /// The client had already lost the lock.
    Lost,
    /// The grant with this fencing token holds the lock exclusively, or `None` if no grant does.
    Leader(Option<u64>),
    /// The outcome is unknown.
    #[default]
    Unknown,
}

/// The model of a lock whose fencing tokens grow with each grant.
///
/// An election is a lock that is only held exclusively, and its terms are the tokens.
///
/// If the outcome of an acquisition is unknown, its grant may hold the lock until another reply
/// shows that it does not. Such acquisitions are cheap to check in any number. A grant ends only
/// with its release, unless [`LockAction::Expire`] allows it to expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Lock {
    permits: u32,
}

impl Lock {
    /// Creates the model of a lock or a read-write lock, which any number of clients can share.
    pub fn new() -> Self {
        Self { permits: u32::MAX }
    }

    /// Creates the model of a semaphore, which at most `permits` clients can share.
    ///
    /// A client can hold it exclusively if no other client holds it.
    pub fn semaphore(permits: u32) -> Self {
        Self { permits }
    }
}

impl Default for Lock {
    fn default() -> Self {
        Self::new()
    }
}

/// The current grants of a lock.
///
/// A grant is *unconfirmed* if the outcome of its acquisition is unknown. It may still hold the
/// lock, or it may have ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct LockState {
    /// The largest fencing token so far. For unconfirmed grants it is the smallest possible one.
    last_token: u64,
    /// The confirmed grants with their fencing tokens.
    confirmed: Vec<(u64, Mode)>,
    /// The number of unconfirmed shared grants.
    unconfirmed_shared: u32,
    /// The unconfirmed exclusive grant, with its fencing token if a client has observed it.
    unconfirmed_exclusive: Option<Option<u64>>,
}

/// A call on a lock with its reply.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct LockStep(LockEvent);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum LockEvent {
    Granted {
        token: u64,
        mode: Mode,
        /// The largest smaller fencing token that a client was granted, or 0.
        previous: u64,
    },
    Refused(Mode),
    Released(u64),
    Held(u64),
    Lost(u64),
    /// The fencing token of the leader, and whether a client was granted this token.
    Leader(Option<u64>, bool),
    PendingAcquire(Mode),
    PendingRelease(u64),
    /// A pending call that changes nothing.
    PendingRead,
    /// A reply that does not match its action.
    Invalid,
}

impl LockState {
    fn is_held(&self, token: u64) -> bool {
        self.confirmed.iter().any(|(confirmed, _)| *confirmed == token)
            || self.unconfirmed_exclusive == Some(Some(token))
    }

    /// Ends the unconfirmed grants that prevent another grant in `mode`.
    ///
    /// Returns `None` if confirmed grants prevent it.
    fn make_room(&self, mode: Mode, permits: u32) -> Option<Self> {
        let mut after = self.clone();
        after.unconfirmed_exclusive = None;
        let holders = u32::try_from(self.confirmed.len()).unwrap_or(u32::MAX);
        match mode {
            Mode::Exclusive => {
                after.unconfirmed_shared = 0;
                self.confirmed.is_empty().then_some(after)
            }
            Mode::Shared => {
                let is_exclusive = self.confirmed.iter().any(|(_, mode)| *mode == Mode::Exclusive);
                let free = permits.checked_sub(holders)?.checked_sub(1)?;
                after.unconfirmed_shared = self.unconfirmed_shared.min(free);
                (!is_exclusive).then_some(after)
            }
        }
    }

    /// Returns `true` if the grants can prevent another one in `mode`.
    fn may_refuse(&self, mode: Mode, permits: u32) -> bool {
        let holders = self.confirmed.len() as u64 + u64::from(self.unconfirmed_shared);
        let is_exclusive = self.unconfirmed_exclusive.is_some()
            || self.confirmed.iter().any(|(_, mode)| *mode == Mode::Exclusive);
        match mode {
            Mode::Exclusive => is_exclusive || holders > 0,
            Mode::Shared => is_exclusive || holders >= u64::from(permits),
        }
    }

    fn without(&self, token: u64) -> Self {
        let mut after = self.clone();
        after.confirmed.retain(|(confirmed, _)| *confirmed != token);
        after.unconfirmed_exclusive =
            after.unconfirmed_exclusive.filter(|unconfirmed| *unconfirmed != Some(token));
        after
    }

    /// Returns the state after a client has observed `leader`, or `None` if this is not possible.
    fn observe(&self, leader: Option<u64>) -> Option<Self> {
        let confirmed =
            self.confirmed.iter().find(|(_, mode)| *mode == Mode::Exclusive).map(|(token, _)| *token);
        let mut after = self.clone();
        match (leader, self.unconfirmed_exclusive) {
            _ if confirmed.is_some() => (confirmed == leader).then_some(after),
            (None, _) => {
                after.unconfirmed_exclusive = None;
                Some(after)
            }
            (Some(token), Some(None)) if token >= self.last_token => {
                (after.last_token, after.unconfirmed_exclusive) = (token, Some(leader));
                Some(after)
            }
            (Some(_), Some(unconfirmed)) => (unconfirmed == leader).then_some(after),
            (Some(_), None) => None,
        }
    }
}

impl Model for Lock {
    type Action = LockAction;
    type Reply = LockReply;
    type Step = LockStep;
    type State = LockState;
    /// The fencing token of a current grant.
    type Fact = u64;

    fn steps(&self, calls: &[(&LockAction, &LockReply)]) -> Vec<LockStep> {
        use {LockAction as A, LockReply as R};
        let granted: BTreeSet<u64> = calls
            .iter()
            .filter_map(|(_, reply)| if let R::Granted(token) = reply { Some(*token) } else { None })
            .collect();
        let event = |(action, reply): &(&LockAction, &LockReply)| match (action, reply) {
            (A::Acquire(mode), R::Granted(token)) => LockEvent::Granted {
                token: *token,
                mode: *mode,
                previous: granted.range(..token).next_back().copied().unwrap_or(0),
            },
            (A::Acquire(mode), R::Refused) => LockEvent::Refused(*mode),
            (A::Acquire(mode), R::Unknown) => LockEvent::PendingAcquire(*mode),
            (A::Release(token) | A::Expire(token), R::Released) => LockEvent::Released(*token),
            (A::Release(token) | A::Expire(token), R::Unknown) => LockEvent::PendingRelease(*token),
            (A::Release(token) | A::Renew(token), R::Lost) => LockEvent::Lost(*token),
            (A::Renew(token), R::Held) => LockEvent::Held(*token),
            (A::Observe, R::Leader(token)) => {
                LockEvent::Leader(*token, token.is_some_and(|token| granted.contains(&token)))
            }
            (A::Renew(_) | A::Observe, R::Unknown) => LockEvent::PendingRead,
            _ => LockEvent::Invalid,
        };
        calls.iter().map(event).map(LockStep).collect()
    }

    fn apply(&self, step: &LockStep, state: &LockState) -> Option<LockState> {
        match step.0 {
            LockEvent::Granted { token, mode, previous } => {
                // All smaller fencing tokens must have been granted before this one.
                let is_next = token > state.last_token && previous <= state.last_token;
                let mut after = state.make_room(mode, self.permits).filter(|_| is_next)?;
                after.last_token = token;
                after.confirmed.push((token, mode));
                Some(after)
            }
            LockEvent::Refused(mode) => state.may_refuse(mode, self.permits).then(|| state.clone()),
            LockEvent::Released(token) => state.is_held(token).then(|| state.without(token)),
            LockEvent::Held(token) => state.is_held(token).then(|| state.clone()),
            // An unconfirmed grant may have ended without a release.
            LockEvent::Lost(token) if state.unconfirmed_exclusive == Some(Some(token)) => {
                Some(state.without(token))
            }
            LockEvent::Lost(token) => (!state.is_held(token)).then(|| state.clone()),
            LockEvent::Leader(Some(token), true) => {
                state.observe(Some(token)).filter(|_| state.is_held(token))
            }
            LockEvent::Leader(token, _) => state.observe(token),
            LockEvent::PendingAcquire(mode) => {
                let mut after = state.make_room(mode, self.permits)?;
                after.last_token = state.last_token.checked_add(1)?;
                match mode {
                    Mode::Exclusive => after.unconfirmed_exclusive = Some(None),
                    // Without a limit, one unconfirmed grant has the same effect as several.
                    Mode::Shared if self.permits == u32::MAX => after.unconfirmed_shared = 1,
                    Mode::Shared => after.unconfirmed_shared += 1,
                }
                let has_effect = after.unconfirmed_shared > state.unconfirmed_shared
                    || after.unconfirmed_exclusive != state.unconfirmed_exclusive;
                has_effect.then_some(after)
            }
            LockEvent::PendingRelease(token) => state.is_held(token).then(|| state.without(token)),
            LockEvent::PendingRead | LockEvent::Invalid => None,
        }
    }

    fn is_pending(&self, step: &LockStep) -> bool {
        matches!(step.0, LockEvent::PendingAcquire(_) | LockEvent::PendingRelease(_) | LockEvent::PendingRead)
    }

    /// Observing a fencing token that no client was granted assigns it to the unconfirmed grant, so
    /// it is not read-only.
    fn is_read_only(&self, step: &LockStep) -> bool {
        matches!(
            step.0,
            LockEvent::Refused(_)
                | LockEvent::Held(_)
                | LockEvent::Lost(_)
                | LockEvent::Leader(Some(_), true)
        )
    }

    /// Releases are sorted by their fencing tokens.
    fn may_follow(&self, last: &LockStep, next: &LockStep) -> bool {
        match (&last.0, &next.0) {
            (LockEvent::PendingRelease(last), LockEvent::PendingRelease(next)) => last < next,
            _ => true,
        }
    }

    fn may_enable(&self, pending: &LockStep, before: &LockState, after: &LockState, goal: &LockStep) -> bool {
        // If all grants have to end, the one with the smallest fencing token ends first.
        let is_first = |token: &u64| before.confirmed.first().is_none_or(|(first, _)| first == token);
        match (&goal.0, &pending.0) {
            // A release helps only if confirmed grants prevent the new one. A pending grant matters
            // only if it is shared like the new one.
            (LockEvent::Granted { mode, .. }, LockEvent::PendingRelease(token)) => {
                before.make_room(*mode, self.permits).is_none() && (*mode == Mode::Shared || is_first(token))
            }
            (LockEvent::Granted { mode, .. }, LockEvent::PendingAcquire(pending_mode)) => {
                (mode, pending_mode) == (&Mode::Shared, &Mode::Shared)
            }
            // A refusal requires another grant, and that grant may require releases first.
            (LockEvent::Refused(_) | LockEvent::Leader(..), LockEvent::PendingRelease(token)) => {
                is_first(token)
            }
            (LockEvent::Refused(_), _) => true,
            (LockEvent::Leader(..), LockEvent::PendingAcquire(mode)) => *mode == Mode::Exclusive,
            (LockEvent::Lost(token), _) => !after.is_held(*token),
            // In all other cases the pending step can come after the goal instead.
            _ => false,
        }
    }

    fn facts(&self, state: &LockState) -> impl IntoIterator<Item = u64> {
        let unconfirmed = state.unconfirmed_exclusive.flatten();
        state.confirmed.iter().map(|(token, _)| *token).chain(unconfirmed).collect::<Vec<_>>()
    }

    fn required_fact(&self, step: &LockStep) -> Option<u64> {
        match step.0 {
            LockEvent::Released(token) | LockEvent::Held(token) | LockEvent::PendingRelease(token) => {
                Some(token)
            }
            LockEvent::Leader(Some(token), true) => Some(token),
            _ => None,
        }
    }

    fn produced_facts(&self, step: &LockStep) -> impl IntoIterator<Item = u64> {
        match step.0 {
            LockEvent::Granted { token, .. } => Some(token),
            LockEvent::Leader(token, false) => token,
            _ => None,
        }
    }
}
