//! The lock sessions of a store: one for each TTL, until it is idle.

use std::{collections::HashMap, sync::Arc};

use futures_util::future::join_all;
use leasehold::{
    Result,
    coordination::{Locks, Ttl},
};
use parking_lot::Mutex;
use tokio::time::Instant;

/// Bounds the threads and renewals of a program that computes a new TTL for each lock.
const MAX_IDLE_SESSIONS: usize = 8;
/// The time after which an unused session is closed, in times to live.
const MAX_IDLE_TTLS: u32 = 3;

#[derive(Default)]
pub struct Sessions(Mutex<HashMap<Ttl, Session>>);

struct Session {
    /// Each request and each held lock has a reference.
    locks: Arc<Locks>,
    requested_at: Instant,
}

impl Sessions {
    pub fn get(&self, ttl: Ttl) -> Option<Arc<Locks>> {
        let mut sessions = self.0.lock();
        let session = sessions.get_mut(&ttl)?;
        session.requested_at = Instant::now();
        Some(session.locks.clone())
    }

    /// Returns the session for `ttl`, which is `locks` unless another request was first.
    pub fn insert(&self, ttl: Ttl, locks: Locks) -> Arc<Locks> {
        let mut sessions = self.0.lock();
        if sessions.len() >= MAX_IDLE_SESSIONS {
            sessions.retain(|_, session| session.is_used());
        }
        let session = Session { locks: Arc::new(locks), requested_at: Instant::now() };
        sessions.entry(ttl).or_insert(session).locks.clone()
    }

    /// Closes the sessions that have not been used for some time, and so ends their renewals.
    pub async fn close_idle(&self) -> Result<()> {
        self.close_if(|ttl, session| session.requested_at.elapsed() > ttl.get() * MAX_IDLE_TTLS).await
    }

    /// Closes the sessions that are not in use. Another thread can still work under a lock.
    pub async fn close_unused(&self) -> Result<()> {
        self.close_if(|_, _| true).await
    }

    async fn close_if(&self, condition: impl Fn(Ttl, &Session) -> bool) -> Result<()> {
        let is_closed = |ttl: &Ttl, session: &mut Session| !session.is_used() && condition(*ttl, session);
        let closed: Vec<_> = self.0.lock().extract_if(is_closed).map(|(_, session)| session.locks).collect();
        join_all(closed.iter().map(|locks| locks.close())).await.into_iter().collect()
    }
}

impl Session {
    fn is_used(&self) -> bool {
        Arc::strong_count(&self.locks) > 1
    }
}
