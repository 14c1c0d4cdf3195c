//! One shared key that a node writes after it has joined, left or released a shard.
//!
//! A get of this key is much cheaper than a list, so nodes can poll it often. No decision depends
//! on it: a node that misses a signal finds the change with its next list.

use std::future::IntoFuture;

use leasehold_core::{Key, Result, Routine, Store, WatchScope};
use tokio::sync::{mpsc, watch};

use crate::{
    Leases, Ttl,
    call::{CALL_WITHIN, read_with_timeout, write_with_timeout},
    watch::ChangeWaiter,
};

/// The key is in the folder of the members, which the snapshots of all releases leave out.
const KEY: &str = "_cluster/members/signal";

/// The connection of one node to the shared key. Its task ends when it is dropped.
pub(super) struct Signal {
    key: SharedKey,
    pending: mpsc::Sender<()>,
    received: watch::Sender<()>,
}

impl Signal {
    /// Starts the task that writes and polls the key.
    pub(super) fn start(leases: &Leases, ttl: Ttl) -> Result<Self> {
        let (signal, mut pending) = Self::new(leases, ttl);
        let (key, received) = (signal.key.clone(), signal.received.clone());
        leases.in_background(Box::pin(async move {
            let send = async {
                while pending.recv().await.is_some() {
                    key.write().await;
                    // The releases of many shards share one write.
                    key.store.environment().clock.sleep(ttl.poll() / 4).await;
                }
            };
            tokio::select! {
                biased;
                () = Routine::mark(Some(Routine::Renewal(ttl.get())), send) => {}
                () = Routine::mark(Some(Routine::Poll), key.poll(&received)) => {}
            }
        }))?;
        Ok(signal)
    }

    /// Creates a signal that sends no request, for nodes that prefer a low cost.
    pub(super) fn disabled(leases: &Leases, ttl: Ttl) -> Self {
        Self::new(leases, ttl).0
    }

    fn new(leases: &Leases, ttl: Ttl) -> (Self, mpsc::Receiver<()>) {
        let key = Key::new(KEY).expect("the key is a valid constant");
        let key = SharedKey { store: leases.store().clone(), key, ttl };
        let (pending, receiver) = mpsc::channel(1);
        (Self { key, pending, received: watch::Sender::new(()) }, receiver)
    }

    /// Writes the key in the background.
    pub(super) fn notify(&self) {
        // If the channel is full, a write follows anyway.
        let _ = self.pending.try_send(());
    }

    /// Writes the key now, for a process that is about to exit.
    pub(super) async fn send(&self) {
        if !self.pending.is_closed() {
            self.key.write().await;
        }
    }

    /// Returns a receiver of the signals of all nodes. The key is only polled while there is one.
    pub(super) fn subscribe(&self) -> watch::Receiver<()> {
        self.received.subscribe()
    }
}

#[derive(Clone)]
struct SharedKey {
    store: Store,
    key: Key,
    ttl: Ttl,
}

impl SharedKey {
    async fn write(&self) {
        let environment = self.store.environment();
        // On some stores, equal values have equal versions.
        let put = self.store.put(&self.key, environment.random_id()).into_future();
        let limit = CALL_WITHIN.min(self.ttl.renewal());
        if let Err(error) = write_with_timeout(&*environment.clock, limit, put).await {
            tracing::debug!(%error, "other nodes notice the change with their next list");
        }
    }

    /// Notifies the receivers of each new version. Never returns.
    async fn poll(&self, received: &watch::Sender<()>) {
        let mut changes = ChangeWaiter::new(self.store.clone(), WatchScope::Key(self.key.clone()));
        let mut known = None;
        loop {
            if !received.is_closed() {
                let head = self.store.head(&self.key).into_future();
                let read = read_with_timeout(&*self.store.environment().clock, CALL_WITHIN, Box::pin(head));
                if let Ok(Some(metadata)) = read.await
                    && known.replace(metadata.version.clone()) != Some(metadata.version)
                {
                    received.send_replace(());
                }
            }
            changes.pause(self.ttl.poll() * if changes.is_subscribed() { 10 } else { 1 }).await;
        }
    }
}
