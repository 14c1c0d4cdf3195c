//! A store that one process has opened, with its sessions.

use std::{collections::HashMap, mem, sync::Arc};

use futures_util::future::{join, join_all};
use leasehold::{
    Capability, Error, Result, Stack, Store,
    coordination::{Elections, Locks, Node, Ttl},
};
use tokio::sync::{Mutex, OnceCell, watch};

use crate::process::Process;

/// Bounds the threads and renewals of a program that computes a new TTL for each lock.
const MAX_IDLE_SESSIONS: usize = 8;

/// One session for each TTL. Each request and each held lock has a reference to its session.
type Sessions = Arc<Mutex<HashMap<Ttl, Arc<Locks>>>>;

/// A store that opens at its first use. It closes when it is dropped or the interpreter exits.
pub struct Connection {
    process: &'static Process,
    url: String,
    node: Node,
    store: OnceCell<Store>,
    elections: OnceCell<Elections>,
    sessions: Sessions,
    dropped: watch::Sender<()>,
}

impl Connection {
    pub fn new(process: &'static Process, url: String, node: Node) -> Self {
        let (store, elections, sessions, dropped) = Default::default();
        Self { process, url, node, store, elections, sessions, dropped }
    }

    /// Opens the store in the first process. `url` is the caller's spelling, which is checked for
    /// typing mistakes.
    pub async fn open(&self, url: &str, create: bool) -> Result<()> {
        let stack = Stack::from_url(url)?;
        self.store.get_or_try_init(|| self.open_stack(stack, create)).await.map(drop)
    }

    /// Returns the store. After a fork or unpickling, the first call opens it again.
    pub async fn store(&self) -> Result<&Store> {
        let reopen = || async {
            let stack = Stack::from_url(&self.url)?;
            // A new, empty store would have locks of its own, which exclude no other process.
            if stack.stores().contains(&"mem:") {
                return Err(Error::invalid_input("a store in memory cannot be shared; use a directory"));
            }
            Box::pin(self.open_stack(stack, false)).await
        };
        self.store.get_or_try_init(reopen).await
    }

    pub async fn locks(&self, ttl: Ttl) -> Result<Arc<Locks>> {
        let store = self.store().await?;
        if let Some(locks) = self.sessions.lock().await.get(&ttl) {
            return Ok(locks.clone());
        }
        let locks = Locks::connect(store.clone(), self.node.clone()).ttl(ttl).deferred().await?;
        let mut sessions = self.sessions.lock().await;
        if sessions.len() >= MAX_IDLE_SESSIONS {
            sessions.retain(|_, locks| Arc::strong_count(locks) > 1);
        }
        Ok(sessions.entry(ttl).or_insert(Arc::new(locks)).clone())
    }

    pub async fn elections(&self) -> Result<&Elections> {
        let store = self.store().await?;
        self.elections
            .get_or_try_init(|| Box::pin(Elections::connect(store.clone(), self.node.clone())))
            .await
    }

    async fn open_stack(&self, stack: Stack, create: bool) -> Result<Store> {
        let store = if create { stack.open().await? } else { stack.open_existing().await? }.store;
        // Only layers have writes in the background.
        let layered = Stack::is_stack_file(&self.url).then(|| store.clone());
        let (mut dropped, mut exit) = (self.dropped.subscribe(), self.process.exit.subscribe());
        let sessions = self.sessions.clone();
        tokio::spawn(async move {
            tokio::select! {
                _ = dropped.changed() => {}
                _ = exit.changed() => {}
            }
            join(close_idle(sessions), flush(layered)).await;
        });
        Ok(store)
    }
}

/// Closes the sessions that are not in use. A daemon thread can still work under a lock.
async fn close_idle(sessions: Sessions) {
    let sessions = mem::take(&mut *sessions.lock().await);
    let idle: Vec<_> = sessions.into_values().filter_map(Arc::into_inner).collect();
    // A session that cannot be closed expires.
    join_all(idle.iter().map(Locks::close)).await;
}

async fn flush(store: Option<Store>) {
    // A durable store has stored all acknowledged writes. Only its replicas can be behind.
    if let Some(store) = store
        && let Err(error) = store.flush().await
        && !store.capabilities().supports(Capability::Durable)
    {
        eprintln!("pyleasehold: the last writes may not be stored: {error}");
    }
}
