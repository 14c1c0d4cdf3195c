//! Performs each write at most once, and remembers its outcome until the client knows it.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures_util::FutureExt;
use leasehold_core::{Environment, Error, ErrorKind, Result};
use parking_lot::Mutex;
use prost::Message;
use tokio::{sync::watch, task::JoinSet};
use tonic::Status;

use crate::{
    errors,
    messages::{BatchResult, OutcomeResponse, WriteId, WriteResponse},
};

/// The time after which an unused session can be deleted.
const MAX_IDLE_TIME: Duration = Duration::from_secs(10 * 60);
/// The largest number of sessions. If there are more, the one that was unused for the longest time
/// is deleted.
const MAX_SESSIONS: usize = 10_000;
/// The size of all outcomes, in bytes. Before they exceed it, the largest sessions end.
const MAX_OUTCOME_BYTES: usize = 128 << 20;
/// The estimated size of a remembered write without its outcome, in bytes.
const WRITE_BYTES: usize = 512;

/// The sessions of all clients.
///
/// A write continues if the connection is lost. The client then asks for its outcome. If the server
/// has not received the write, it promises never to perform it. So the client can send it again
/// under another number.
pub(super) struct Sessions {
    open: Mutex<HashMap<u64, Session>>,
    writes: Mutex<JoinSet<()>>,
    /// The size of the outcomes that were added since all were last measured, in bytes.
    added_bytes: Arc<AtomicUsize>,
    environment: Environment,
}

struct Session {
    last_used: Duration,
    /// The client knows the outcomes of all writes with a smaller number.
    first_open: u64,
    writes: BTreeMap<u64, Write>,
}

#[derive(Clone)]
enum Write {
    /// Has the outcome as soon as it is known.
    Received(Fingerprint, watch::Receiver<Option<Result<WriteResponse>>>),
    /// The client has asked for the outcome before the write arrived.
    Refused,
}

/// The hash of a request without its id.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Fingerprint {
    pub(super) hash: u64,
    /// Whether further messages of the request follow, which the hash does not cover.
    pub(super) is_partial: bool,
}

impl Fingerprint {
    pub(super) fn of(request: impl Hash) -> Self {
        let mut hasher = DefaultHasher::new();
        request.hash(&mut hasher);
        Self { hash: hasher.finish(), is_partial: false }
    }
}

impl Sessions {
    pub(super) fn new(environment: Environment) -> Self {
        Self { open: Mutex::default(), writes: Mutex::default(), added_bytes: Arc::default(), environment }
    }

    /// Starts a session, and returns its number. No other session ever has the same one.
    pub(super) fn start(&self) -> u64 {
        let mut open = self.open.lock();
        let now = self.environment.clock.monotonic();
        open.retain(|_, session| {
            now.saturating_sub(session.last_used) < MAX_IDLE_TIME || session.has_running_writes()
        });
        if open.len() >= MAX_SESSIONS {
            let oldest = open.iter().min_by_key(|(_, session)| session.last_used).map(|(number, _)| *number);
            oldest.and_then(|number| open.remove(&number));
        }
        // Random, so that other clients cannot guess it, and servers never use the same one.
        let number = self.environment.random.next_u64();
        open.insert(number, Session { last_used: now, first_open: 0, writes: BTreeMap::new() });
        number
    }

    /// Performs a write, and returns its outcome.
    pub(super) async fn write(
        &self,
        id: WriteId,
        fingerprint: Fingerprint,
        write: impl Future<Output = Result<WriteResponse>> + Send + 'static,
    ) -> Result<WriteResponse, Status> {
        let (sender, outcome) = watch::channel(None);
        match self.receive(id, Write::Received(fingerprint, outcome.clone()))? {
            None => {
                let added_bytes = self.added_bytes.clone();
                let mut write = Box::pin(async move {
                    let outcome = write.await;
                    let bytes = WRITE_BYTES + outcome_bytes(&outcome);
                    sender.send_replace(Some(outcome));
                    added_bytes.fetch_add(bytes, Ordering::Relaxed);
                });
                // A write that does not complete immediately needs a task of its own.
                if (&mut write).now_or_never().is_none() {
                    let mut writes = self.writes.lock();
                    while writes.try_join_next().is_some() {}
                    writes.spawn(write);
                }
            }
            Some(Write::Received(first, _)) if first != fingerprint => {
                return Err(errors::to_status(&errors::write_id_reused(id)));
            }
            Some(Write::Received(..)) if fingerprint.is_partial => {
                let message = "the write number was used before, and a put of several messages cannot be \
                               retried; call `GetOutcome`";
                return Err(errors::to_status(&Error::invalid_input(message).indeterminate()));
            }
            // The network has delivered the request twice.
            Some(Write::Received(_, outcome)) => {
                return wait(outcome).await.map_err(|error| errors::to_status(&error));
            }
            Some(Write::Refused) => return Err(errors::session_ended()),
        }
        wait(outcome).await.map_err(|error| errors::to_status(&error))
    }

    /// Registers a write. Returns what is known about it already.
    fn receive(&self, id: WriteId, write: Write) -> Result<Option<Write>, Status> {
        let mut open = self.open.lock();
        self.limit(&mut open);
        let session = open.get_mut(&id.session).ok_or_else(errors::session_ended)?;
        session.last_used = self.environment.clock.monotonic();
        if id.first_open > session.first_open {
            session.first_open = id.first_open;
            session.writes = session.writes.split_off(&id.first_open);
        }
        if id.number < session.first_open {
            // The request was delayed, and its client does not wait for it any more.
            return Err(errors::session_ended());
        }
        let known = session.writes.get(&id.number).cloned();
        if known.is_none() {
            session.writes.insert(id.number, write);
        }
        Ok(known)
    }

    /// Returns the outcome of a write, or promises that it is never performed.
    pub(super) async fn outcome(&self, id: WriteId) -> Result<OutcomeResponse, Status> {
        let write = {
            let mut open = self.open.lock();
            self.limit(&mut open);
            // An empty response would say that the write was not applied.
            let session = open.get_mut(&id.session).filter(|session| id.number >= session.first_open);
            let session = session.ok_or_else(|| errors::to_status(&errors::outcome_forgotten()))?;
            session.last_used = self.environment.clock.monotonic();
            self.added_bytes.fetch_add(WRITE_BYTES, Ordering::Relaxed);
            session.writes.entry(id.number).or_insert(Write::Refused).clone()
        };
        let Write::Received(_, outcome) = write else { return Ok(OutcomeResponse::default()) };
        Ok(match wait(outcome).await {
            Ok(applied) => OutcomeResponse { applied: Some(applied), error: None },
            Err(error) => (&error).into(),
        })
    }

    /// Ends the largest sessions if their outcomes approach the limit.
    fn limit(&self, open: &mut HashMap<u64, Session>) {
        // Measuring all sessions is slow, so they can grow by this much in between.
        const MARGIN_BYTES: usize = MAX_OUTCOME_BYTES / 4;
        if self.added_bytes.load(Ordering::Relaxed) < MARGIN_BYTES {
            return;
        }
        self.added_bytes.store(0, Ordering::Relaxed);
        let sessions =
            open.iter().map(|(number, session)| (Reverse(session.bytes()), session.last_used, *number));
        let mut sessions: Vec<_> = sessions.collect();
        sessions.sort_unstable();
        let mut total: usize = sessions.iter().map(|(Reverse(bytes), ..)| bytes).sum();
        for (Reverse(bytes), _, number) in sessions {
            if total <= MAX_OUTCOME_BYTES - MARGIN_BYTES {
                return;
            }
            open.remove(&number);
            total -= bytes;
        }
    }

    /// Waits for all writes that were received.
    pub(super) async fn finish_writes(&self) {
        let mut writes = std::mem::take(&mut *self.writes.lock());
        while writes.join_next().await.is_some() {}
    }
}

impl Session {
    fn has_running_writes(&self) -> bool {
        let is_running =
            |write: &Write| matches!(write, Write::Received(_, outcome) if outcome.borrow().is_none());
        self.writes.values().any(is_running)
    }

    fn bytes(&self) -> usize {
        let bytes = |write: &Write| match write {
            Write::Received(_, outcome) => outcome.borrow().as_ref().map_or(0, outcome_bytes),
            Write::Refused => 0,
        };
        self.writes.values().map(|write| WRITE_BYTES + bytes(write)).sum()
    }
}

/// Returns the estimated size of an outcome in memory, in bytes.
fn outcome_bytes(outcome: &Result<WriteResponse>) -> usize {
    match outcome {
        Ok(response) => response.encoded_len() + response.results.len() * size_of::<BatchResult>(),
        Err(error) => error.message().len(),
    }
}

async fn wait(mut outcome: watch::Receiver<Option<Result<WriteResponse>>>) -> Result<WriteResponse> {
    match outcome.wait_for(Option::is_some).await {
        Ok(outcome) => outcome.clone().expect("the condition was checked"),
        Err(_) => {
            let message = "the server was stopped during the write; read the value to find out";
            Err(Error::new(ErrorKind::Unavailable, message).indeterminate())
        }
    }
}

impl fmt::Debug for Sessions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Sessions({} open)", self.open.lock().len())
    }
}

#[cfg(test)]
mod tests;
