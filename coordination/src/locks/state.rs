//! The stored state of one lock and its transitions, without input or output.

use std::time::{SystemTime, UNIX_EPOCH};

use leasehold_core::{Error, ErrorKind, Result};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::{Token, cas_record::State};

/// The start of the id of a lock in a table. No plain lock begins with a dot.
pub(crate) const TABLES: &str = ".tables/";

/// The maximum number of holders of a lock, and of requests in its queue.
pub(crate) const MAX_CLAIMS: usize = 1000;

/// The length of the queue from which on [`QueuePolicy::IfShort`] does not extend it.
///
/// The next holder must always be known. More claims than that only cause more writes, and a queue
/// of crashed processes is served slowly.
pub(crate) const SHORT_QUEUE: usize = 16;

/// The number of further places in the queue for [`QueuePolicy::Overdue`].
const OVERDUE_PLACES: usize = 4;

/// One request for a lock. It exists until the lock is released or the request is withdrawn.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Claim {
    /// Unique for each request. If the record contains it, the write that added it was applied.
    pub(crate) id: String,
    /// The owner, for deadlock detection.
    pub(crate) owner: String,
    /// The name of the node, for display.
    pub(crate) node: String,
    /// The session that the claim belongs to. They end together.
    pub(crate) session: String,
    /// `true` if other shared claims may hold the lock at the same time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) shared: bool,
}

/// A claim that holds the lock.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Holder {
    #[serde(flatten)]
    pub(crate) claim: Claim,
    pub(crate) token: Token,
    /// The wall-clock time of the grant in seconds since 1970, for display.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) since: Option<u64>,
    /// The id of the lock that the owner waits for while it holds this one. It may be outdated.
    #[serde(flatten, serialize_with = "StoredWait::write", deserialize_with = "StoredWait::read")]
    pub(crate) waiting: Option<String>,
}

/// The fields of a wait. 0.2.0 follows the first one, and would fail at a lock in a table.
#[derive(Serialize, Deserialize)]
struct StoredWait {
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    waiting_in_table: Option<String>,
}

impl StoredWait {
    fn write<S: Serializer>(id: &Option<String>, serializer: S) -> Result<S::Ok, S::Error> {
        let waiting_in_table = id.as_ref().and_then(|id| id.strip_prefix(TABLES)).map(str::to_owned);
        Self { waiting: id.clone().filter(|_| waiting_in_table.is_none()), waiting_in_table }
            .serialize(serializer)
    }

    fn read<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
        let Self { waiting, waiting_in_table } = Self::deserialize(deserializer)?;
        Ok(waiting.or(waiting_in_table.map(|name| format!("{TABLES}{name}"))))
    }
}

/// The holders and the queue of a lock or semaphore.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct LockState {
    /// The number of permits of a semaphore, or 0 for a lock.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub(crate) permits: u32,
    /// The last fencing token that was granted. It increases with each grant.
    pub(crate) token: Token,
    pub(crate) holders: Vec<Holder>,
    /// The waiting claims in order. The first one can never be granted immediately, because each
    /// change of the state serves the queue.
    pub(crate) queue: Vec<Claim>,
    /// The wall-clock time during a transition.
    #[serde(skip)]
    pub(crate) now: Option<SystemTime>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(number: &u32) -> bool {
    *number == 0
}

/// The status of a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClaimStatus {
    /// The claim holds the lock.
    Held(Token),
    /// The claim is in the queue, behind this number of others.
    Queued(usize),
    /// The claim is not in the record.
    Out,
}

impl ClaimStatus {
    /// Returns the fencing token if the claim holds the lock.
    pub(super) fn token(self) -> Option<Token> {
        match self {
            Self::Held(token) => Some(token),
            Self::Queued(_) | Self::Out => None,
        }
    }
}

impl LockState {
    /// Returns the status of the claim `id`.
    pub(crate) fn status(&self, id: &str) -> ClaimStatus {
        if let Some(holder) = self.holders.iter().find(|holder| holder.claim.id == id) {
            return ClaimStatus::Held(holder.token);
        }
        match self.queue.iter().position(|claim| claim.id == id) {
            Some(ahead) => ClaimStatus::Queued(ahead),
            None => ClaimStatus::Out,
        }
    }

    /// Returns the claims whose sessions the claim `id` must check while it waits: the holders, and
    /// the claim directly ahead of it in the queue.
    ///
    /// So each claim in the queue is checked by the next one. A crashed process is then usually
    /// removed before it is granted the lock.
    pub(crate) fn awaited_by(&self, id: &str) -> impl Iterator<Item = &Claim> {
        let ahead = self.queue.windows(2).find(|pair| pair[1].id == id).map(|pair| &pair[0]);
        self.holders.iter().map(|holder| &holder.claim).chain(ahead)
    }

    /// Returns the claims of the holders, and then the queue.
    pub(super) fn claims(&self) -> impl Iterator<Item = &Claim> {
        self.holders.iter().map(|holder| &holder.claim).chain(&self.queue)
    }

    /// Returns whether only `session` holds the lock, so that no other process can release it.
    pub(super) fn is_held_by(&self, session: &str) -> bool {
        self.holders.iter().all(|holder| holder.claim.session == session)
    }

    /// Returns whether the lock is in use with another number of permits.
    pub(super) fn has_other_kind(&self, permits: u32) -> bool {
        self.permits != permits && self.claims().next().is_some()
    }

    /// Returns the number of releases that a waiting claim needs at least.
    pub(super) fn releases_before(&self, claim: &Claim) -> usize {
        let ClaimStatus::Queued(ahead) = self.status(&claim.id) else { return 1 };
        // Shared claims can be granted together.
        1 + self.queue[..ahead].iter().filter(|other| !(claim.shared && other.shared)).count()
    }

    /// Returns whether a new claim with this number of permits would have to wait.
    pub(super) fn blocks(&self, permits: u32, shared: bool) -> bool {
        self.permits == permits && !(self.queue.is_empty() && self.fits(shared))
    }

    /// Grants the lock to `claim` if it is free and the queue is empty. Otherwise `queue_policy`
    /// decides whether the claim enters the queue. Returns the status of the claim, also if it was
    /// in the record before.
    ///
    /// # Errors
    /// `InvalidInput` if the lock is in use with another number of permits, and `Unavailable` if
    /// the queue is full.
    pub(crate) fn enter(
        &mut self,
        claim: &Claim,
        permits: u32,
        queue_policy: QueuePolicy,
    ) -> Result<ClaimStatus> {
        let status = self.status(&claim.id);
        if status != ClaimStatus::Out {
            return Ok(status);
        }
        if self.has_other_kind(permits) {
            return Err(self.wrong_kind(permits));
        }
        self.permits = permits;
        if self.queue.is_empty() && self.fits(claim.shared) {
            return Ok(ClaimStatus::Held(self.grant(claim.clone())));
        }
        let enters_queue = match queue_policy {
            QueuePolicy::Never => false,
            QueuePolicy::Always => true,
            QueuePolicy::IfShort => self.queue.len() < SHORT_QUEUE,
            QueuePolicy::Overdue => self.queue.len() < SHORT_QUEUE + OVERDUE_PLACES,
        };
        if enters_queue {
            if self.queue.len() >= MAX_CLAIMS {
                let message =
                    format!("{MAX_CLAIMS} requests are in the queue of this lock already; try again later");
                return Err(Error::new(ErrorKind::Unavailable, message));
            }
            self.queue.push(claim.clone());
        }
        Ok(self.status(&claim.id))
    }

    /// Removes the claim `id` and serves the queue. Returns its previous status.
    pub(crate) fn leave(&mut self, id: &str) -> ClaimStatus {
        let status = self.status(id);
        self.holders.retain(|holder| holder.claim.id != id);
        self.queue.retain(|claim| claim.id != id);
        self.serve_queue();
        status
    }

    /// Removes all claims of an ended session and serves the queue.
    pub(crate) fn evict(&mut self, session: &str) {
        self.holders.retain(|holder| holder.claim.session != session);
        self.queue.retain(|claim| claim.session != session);
        self.serve_queue();
    }

    /// Sets the lock that the owner of the claim `id` waits for.
    pub(crate) fn set_waiting(&mut self, id: &str, lock: &str) {
        for holder in self.holders.iter_mut().filter(|holder| holder.claim.id == id) {
            holder.waiting = Some(lock.to_owned());
        }
    }

    /// Sets the lock that a child process of the owner waits for, unless there is an entry already.
    ///
    /// An owner can have several child processes. Only the first one that waits is stored.
    pub(crate) fn add_child_wait(&mut self, id: &str, lock: &str) {
        for holder in self.holders.iter_mut().filter(|holder| holder.claim.id == id) {
            holder.waiting.get_or_insert_with(|| lock.to_owned());
        }
    }

    /// Removes the entry of an owner or its child process that waited for `lock`.
    pub(crate) fn remove_wait(&mut self, id: &str, lock: &str) {
        for holder in self.holders.iter_mut().filter(|holder| holder.claim.id == id) {
            holder.waiting = holder.waiting.take().filter(|waiting| waiting != lock);
        }
    }

    /// Grants the lock to the first claims in the queue for as long as it is free for them.
    fn serve_queue(&mut self) {
        while self.queue.first().is_some_and(|next| self.fits(next.shared)) {
            let next = self.queue.remove(0);
            self.grant(next);
        }
    }

    /// Returns whether the lock is free for a claim, without regard to the queue.
    fn fits(&self, shared: bool) -> bool {
        match (self.permits, shared) {
            _ if self.holders.len() >= MAX_CLAIMS => false,
            (0, true) => self.holders.iter().all(|holder| holder.claim.shared),
            (0, false) => self.holders.is_empty(),
            (permits, _) => self.holders.len() < permits as usize,
        }
    }

    fn grant(&mut self, claim: Claim) -> Token {
        let now = self.now.unwrap_or(UNIX_EPOCH);
        self.token = self.token.next(now);
        let since = self.now.and_then(|now| Some(now.duration_since(UNIX_EPOCH).ok()?.as_secs()));
        self.holders.push(Holder { claim, token: self.token, since, waiting: None });
        self.token
    }

    pub(super) fn wrong_kind(&self, permits: u32) -> Error {
        let kind = |permits| match permits {
            0 => "a lock".to_owned(),
            permits => format!("a semaphore of {permits}"),
        };
        Error::invalid_input(format!(
            "it is in use as {}, but was requested as {}; use one of them, or another name",
            kind(self.permits),
            kind(permits)
        ))
    }
}

/// The rule for a claim that cannot be granted immediately: it enters the queue or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum QueuePolicy {
    Never,
    Always,
    /// Only if the queue has fewer than [`SHORT_QUEUE`] claims.
    IfShort,
    /// Also if the queue is a little longer. So new requests cannot keep an old one out of it.
    Overdue,
}

impl State for LockState {
    const KIND: &'static str = "lock";

    fn check(&self) -> Result<(), &'static str> {
        let mut previous = Token::new(0);
        for holder in &self.holders {
            if holder.token <= previous || holder.token > self.token {
                return Err("its fencing tokens are not in ascending order");
            }
            previous = holder.token;
        }
        let exclusive = self.holders.iter().any(|holder| !holder.claim.shared);
        if self.permits == 0 && exclusive && self.holders.len() > 1
            || self.permits > 0 && self.holders.len() > self.permits as usize
        {
            return Err("it has too many holders");
        }
        if self.token.get() == u64::MAX {
            return Err("no fencing token is left");
        }
        if self.queue.first().is_some_and(|next| self.fits(next.shared)) {
            return Err("a request in the queue waits for a free lock");
        }
        Ok(())
    }

    fn set_time(&mut self, now: Option<SystemTime>) {
        self.now = now;
    }
}

#[cfg(test)]
mod tests;
