//! A store that one process has opened.

use std::{collections::HashMap, sync::Arc, time::Duration};

use futures_util::future::join;
use leasehold::{
    Body, Bytes, Capability, Error, Result, Stack, Store,
    adapter::MAX_COUNTER_BYTES,
    coordination::{Elections, Locks, Node, Ttl},
    safety::Frame,
    store_url::StoreUrl,
};
use leasehold_stack::{Frames, checking_frames};
use tokio::sync::{OnceCell, SetOnce, watch};

use crate::{download::Content, process::Process, sessions::Sessions};

const SCHEMES: [&str; 6] = ["fs", "mem", "postgres", "postgresql", "r2", "s3"];
/// The time between two searches for idle sessions.
const IDLE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A store that opens at its first use. It closes when it is dropped or the interpreter exits.
///
/// Its [latest](Self::latest) handle shares all state with it.
#[derive(Clone)]
pub struct Connection {
    process: &'static Process,
    url: String,
    node: Node,
    /// The environment variables that are replaced for this store.
    variables: HashMap<String, Option<String>>,
    is_latest: bool,
    opened: Arc<OnceCell<Opened>>,
    elections: Arc<OnceCell<Elections>>,
    sessions: Arc<Sessions>,
    closed: Arc<SetOnce<()>>,
    dropped: watch::Sender<()>,
}

struct Opened {
    store: Store,
    latest: Store,
    stack: Stack,
}

impl Connection {
    pub fn new(
        process: &'static Process,
        url: String,
        node: Node,
        variables: HashMap<String, Option<String>>,
    ) -> Self {
        let (is_latest, opened, elections, sessions, closed, dropped) = Default::default();
        Self { process, url, node, variables, is_latest, opened, elections, sessions, closed, dropped }
    }

    /// Returns the connection that uses [`Store::latest`].
    pub fn latest(&self) -> Self {
        Self { is_latest: true, ..self.clone() }
    }

    /// Opens the store in the first process. `url` is the caller's spelling, which is checked for
    /// typing mistakes.
    pub async fn open(&self, url: &str, create: bool) -> Result<()> {
        let stack = Stack::from_url(url)?;
        // The errors of the library advise Cargo features, and stores that the wheel lacks.
        let mut schemes = stack.stores().into_iter().filter_map(|url| StoreUrl(url).scheme());
        if let Some(scheme) = schemes.find(|scheme| !SCHEMES.contains(scheme)) {
            return Err(Error::invalid_input(format!(
                "\"{scheme}:\" is not a known kind of store in Python; use a path, \"s3://BUCKET\", \
                 \"r2://ACCOUNT/BUCKET\", \"postgres://HOST/DATABASE\" or \"mem:\""
            )));
        }
        self.opened.get_or_try_init(|| self.open_stack(stack, create)).await.map(drop)
    }

    /// Returns the store. After a fork or unpickling, the first call opens it again.
    pub async fn store(&self) -> Result<&Store> {
        Ok(self.opened().await?.0)
    }

    /// Returns `value`, unless it has the header of a fenced store or the frame of a missing layer.
    pub async fn checked(&self, key: &str, value: Option<Bytes>) -> Result<Option<Vec<u8>>> {
        self.opened().await?.1.check_value(key, value.as_deref().unwrap_or_default())?;
        Ok(value.map(Vec::from))
    }

    /// Reads a value and its version, with the check of [`checked`](Self::checked).
    pub async fn get(&self, key: &str) -> Result<Option<(Content, String)>> {
        let (store, stack) = self.opened().await?;
        let Some(object) = store.get(key).await? else { return Ok(None) };
        let (version, (start, body)) = (object.version().to_string(), Frame::start(object.body).await?);
        stack.check_value(key, &start)?;
        let body = match body.size() {
            Some(size) if size > MAX_COUNTER_BYTES as u64 => body,
            _ => leasehold::trim_counter(body.receive(Body::MAX_COLLECT_BYTES).await?).into(),
        };
        Ok(Some((Content::new(self.process, body).await?, version)))
    }

    async fn opened(&self) -> Result<(&Store, &Stack)> {
        let reopen = || async {
            let stack = Stack::from_url(&self.url)?;
            // A new, empty store would have locks of its own, which exclude no other process.
            if stack.stores().contains(&"mem:") {
                return Err(Error::invalid_input("a store in memory cannot be shared; use a directory"));
            }
            Box::pin(self.open_stack(stack, false)).await
        };
        let Opened { store, latest, stack } = self.opened.get_or_try_init(reopen).await?;
        Ok((if self.is_latest { latest } else { store }, stack))
    }

    /// Returns the store for locks. The session of the latest handle must not serve the fast one.
    async fn linearizable_store(&self) -> Result<&Store> {
        let store = self.store().await?;
        store.require(Capability::Linearizable).map(|()| store)
    }

    pub async fn locks(&self, ttl: Ttl) -> Result<Arc<Locks>> {
        let store = self.linearizable_store().await?;
        if let Some(locks) = self.sessions.get(ttl) {
            return Ok(locks);
        }
        let connect = Locks::connect(store.clone(), self.node.clone());
        Ok(self.sessions.insert(ttl, connect.ttl(ttl).deferred().await?))
    }

    pub async fn elections(&self) -> Result<&Elections> {
        let store = self.linearizable_store().await?;
        self.elections
            .get_or_try_init(|| Box::pin(Elections::connect(store.clone(), self.node.clone())))
            .await
    }

    /// Ends the waiting acquisitions, closes the unused sessions, and flushes pending writes.
    pub async fn close(&self) -> Result<()> {
        // Fails if it was closed before.
        let _ = self.closed.set(());
        close(&self.sessions, self.opened.get().map(|it| &it.store).filter(|_| self.has_layers())).await
    }

    /// Waits until `close` is called.
    pub async fn closed(&self) {
        self.closed.wait().await;
    }

    /// Only layers have writes in the background.
    fn has_layers(&self) -> bool {
        Stack::is_stack_file(&self.url)
    }

    async fn open_stack(&self, mut stack: Stack, create: bool) -> Result<Opened> {
        for (name, value) in &self.variables {
            stack = stack.with_variable(name, value.as_deref());
        }
        let stack = checking_frames(stack, Frames::Protected);
        let store = if create { stack.create().await? } else { stack.open().await? }.store;
        let layered = self.has_layers().then(|| store.clone());
        let (mut dropped, mut exit) = (self.dropped.subscribe(), self.process.exit.subscribe());
        let sessions = self.sessions.clone();
        tokio::spawn(async move {
            loop {
                tokio::select! {
                    _ = dropped.changed() => break,
                    _ = exit.changed() => break,
                    () = tokio::time::sleep(IDLE_CHECK_INTERVAL) => drop(sessions.close_idle().await),
                }
            }
            if let Err(error) = close(&sessions, layered.as_ref()).await {
                eprintln!("pyleasehold: the last writes may not be stored: {error}");
            }
        });
        Ok(Opened { latest: store.latest(), store, stack })
    }
}

async fn close(sessions: &Sessions, layered: Option<&Store>) -> Result<()> {
    let flush = async {
        let Some(store) = layered else { return Ok(()) };
        // A durable store has stored all acknowledged writes. Only its replicas can be behind.
        let is_durable = store.capabilities().supports(Capability::Durable);
        store.flush().await.or_else(|error| if is_durable { Ok(()) } else { Err(error) })
    };
    // A session that cannot be closed expires.
    join(sessions.close_unused(), flush).await.1
}
