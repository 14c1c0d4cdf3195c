//! The adapter under test: how the suite creates stores and opens handles on them.

use std::{any::Any, fmt, future::Future, net::SocketAddr, sync::Arc, time::Duration};

use leasehold_core::{BoxFuture, Environment, Error, ErrorKind, IntoKey, Limits, Result, Store};
use leasehold_fault_proxy::{Cut, TcpRelay, Until};
use leasehold_memory::Memory;
use parking_lot::Mutex;
use tokio::sync::OnceCell;

use crate::{cases::lost_responses::KINDS, cleanup::CleanupMethod};

type OpenFn = Arc<dyn Fn() -> BoxFuture<'static, Result<Store>> + Send + Sync>;
type OpenLimitedFn = Arc<dyn Fn(u64) -> BoxFuture<'static, Result<Store>> + Send + Sync>;
type PrepareFn = Arc<dyn Fn() -> BoxFuture<'static, Result<Fixture>> + Send + Sync>;
type WrapFn = Arc<dyn Fn(Store) -> Result<Store> + Send + Sync>;

/// The key prefix of all cases in a store that also has other values.
const SHARED_PREFIX: &str = "_conformance";
/// The most bytes that a server adds to each key: the longest name of a bucket, and a slash.
const MAX_BUCKET_PREFIX_BYTES: usize = 64;
/// The most messages of a new handle up to its first write, including those of a handshake.
const MAX_MESSAGES: usize = 16;
/// The time for which the server can apply a write before its client loses the connection.
const APPLY_TIME: Duration = Duration::from_millis(20);

/// An adapter, or an adapter with layers, that the suite runs against.
///
/// Each case gets its own empty store from [`prepare`](Self::prepare). Cloning is cheap.
///
/// # Examples
///
/// ```
/// # use leasehold_conformance::{Fixture, Subject};
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// let subject = Subject::new("memory", || async {
///     let store = Store::new(Memory::new());
///     Ok(Fixture::new(move || std::future::ready(Ok(store.clone()))))
/// });
/// ```
#[derive(Clone)]
pub struct Subject {
    name: String,
    prepare: PrepareFn,
}

/// An empty store for one case, with the function that opens handles on it.
///
/// Cases open several handles to test that a write through one handle is visible through the
/// others. Where possible, each handle should have its own connection and its own caches, like the
/// handles of different processes.
pub struct Fixture {
    open: OpenFn,
    open_limited: Option<OpenLimitedFn>,
    open_lossy: Option<OpenFn>,
    pub(crate) min_lossy_rounds: usize,
    /// `true` if a verdict needs no test with lost responses.
    trusts_outcomes: bool,
    reserved_key_bytes: usize,
    moves_values: bool,
    cleanup: Option<CleanupMethod>,
    guard: Option<Box<dyn Any + Send + Sync>>,
}

impl Subject {
    /// Creates a subject. Reports print `name`.
    ///
    /// `prepare` is called for each case. It must return an empty store that nothing else uses.
    pub fn new<F>(name: impl Into<String>, prepare: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Fixture>> + Send + 'static,
    {
        Self { name: name.into(), prepare: Arc::new(move || Box::pin(prepare())) }
    }

    /// Creates a subject for the in-memory store, which is the reference implementation.
    pub fn memory() -> Self {
        Self::new("memory", || async {
            let memory = Memory::new();
            let limited = memory.clone();
            let store = Store::new(memory);
            Ok(Fixture::new(move || std::future::ready(Ok(store.clone()))).limited(move |max_value_bytes| {
                let limits = Limits { max_value_bytes, ..Limits::default() };
                std::future::ready(Ok(Store::new(limited.clone().limits(limits))))
            }))
        })
        .trusting_outcomes()
    }

    /// Creates a subject for an existing store, which may have other values.
    ///
    /// Each case uses its own namespace below `_conformance/` and deletes its values afterwards.
    /// All clients of a case share one handle.
    ///
    /// Some servers add the name of the bucket to each key, so that the longest keys are too long
    /// for them. The cases then use shorter keys.
    pub fn shared(store: Store) -> Self {
        Self::shared_by(store.to_string(), move || std::future::ready(Ok(store.clone())))
    }

    /// Creates a subject for an existing store like [`shared`](Self::shared), with separate
    /// handles.
    ///
    /// `open` is called for each handle.
    pub fn shared_by<F>(name: impl Into<String>, open: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        let (open, reserved) = (Arc::new(open), Arc::new(OnceCell::new()));
        Self::new(name, move || {
            let (open, reserved) = (open.clone(), reserved.clone());
            async move {
                let namespace = format!("{SHARED_PREFIX}/{}", Environment::default().random_id());
                let store = open().await?;
                let reserved = *reserved.get_or_init(|| reserved_key_bytes(&store)).await;
                let store = store.namespace(namespace.as_str())?;
                let cleanup = Some(CleanupMethod::Namespace { name: namespace.clone(), store });
                let fixture =
                    Fixture { cleanup, ..Fixture::new(move || open()) }.reserved_key_bytes(reserved);
                Ok(fixture.wrapped(Arc::new(move |store| store.namespace(namespace.as_str()))))
            }
        })
    }

    /// Sets the function that opens a handle on a [shared](Self::shared) store, whose connection
    /// loses some responses to writes.
    ///
    /// Call this before [`layered`](Self::layered). Other subjects use [`Fixture::lossy`], which
    /// explains the purpose.
    #[must_use]
    pub fn lossy<F>(self, open: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        let (prepare, open): (_, OpenFn) = (self.prepare, Arc::new(move || Box::pin(open())));
        Self::new(self.name, move || {
            let (prepared, open) = (prepare(), open.clone());
            async move {
                let fixture = prepared.await?;
                let Some(CleanupMethod::Namespace { name, .. }) = fixture.cleanup() else {
                    return Ok(fixture);
                };
                let wrap: WrapFn = Arc::new(move |store| store.namespace(name.as_str()));
                Ok(Fixture { open_lossy: Some(wrap_open(open, wrap)), ..fixture })
            }
        })
    }

    /// Allows a safe verdict without a test with lost responses.
    ///
    /// Use it if the store [has no network](Fixture::without_network), or for an adapter of
    /// Leasehold, whose own tests lose responses.
    #[must_use]
    pub fn trusting_outcomes(self) -> Self {
        let prepare = self.prepare;
        Self::new(self.name, move || {
            let prepared = prepare();
            async move { Ok(Fixture { trusts_outcomes: true, ..prepared.await? }) }
        })
    }

    /// Adds a layer to every handle. `wrap` returns the store with the layer.
    ///
    /// Reports call the result `{name} over {subject}`.
    #[must_use]
    pub fn layered(
        self,
        name: impl fmt::Display,
        wrap: impl Fn(Store) -> Result<Store> + Send + Sync + 'static,
    ) -> Self {
        let (prepare, wrap): (_, WrapFn) = (self.prepare, Arc::new(wrap));
        Self::new(format!("{name} over {}", self.name), move || {
            let (prepared, wrap) = (prepare(), wrap.clone());
            async move { Ok(prepared.await?.wrapped(wrap)) }
        })
    }

    /// Makes all clients of a case share one handle.
    ///
    /// Some layers, such as a cache, keep the contract only for clients that share them.
    #[must_use]
    pub fn with_one_handle(self) -> Self {
        let prepare = self.prepare;
        Self::new(format!("{}, one handle", self.name), move || {
            let prepared = prepare();
            async move {
                let fixture = prepared.await?;
                let store = fixture.open().await?;
                let open: OpenFn = Arc::new(move || Box::pin(std::future::ready(Ok(store.clone()))));
                Ok(Fixture { open, ..fixture })
            }
        })
    }

    /// Runs the cases in the namespace `name` of each store.
    ///
    /// # Errors
    ///
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `name` is not a valid
    /// key.
    pub fn namespaced(self, name: &str) -> Result<Self> {
        let name = name.into_key()?;
        Ok(self.layered("namespace", move |store| store.namespace(name.clone())))
    }

    /// Returns the name that reports print.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Creates an empty store for one case.
    ///
    /// # Errors
    ///
    /// Returns the error of the function that creates the store.
    pub async fn prepare(&self) -> Result<Fixture> {
        (self.prepare)().await
    }
}

/// Returns the number of bytes that the server behind `store` adds to each key.
async fn reserved_key_bytes(store: &Store) -> usize {
    let max_key_bytes = store.capabilities().limits().max_key_bytes;
    let is_enough = async |reserved: usize| {
        let head = store.head("k".repeat(max_key_bytes.saturating_sub(reserved))).await;
        !matches!(head, Err(error) if error.kind() == ErrorKind::InvalidInput)
    };
    // If the server rejects much shorter keys too, it has another reason, and the cases must report
    // it.
    if is_enough(0).await || !is_enough(MAX_BUCKET_PREFIX_BYTES).await {
        return 0;
    }
    let (mut too_few, mut enough) = (0, MAX_BUCKET_PREFIX_BYTES);
    while enough - too_few > 1 {
        let middle = (too_few + enough) / 2;
        if is_enough(middle).await { enough = middle } else { too_few = middle }
    }
    enough
}

impl fmt::Debug for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Subject({})", self.name)
    }
}

impl Fixture {
    /// Creates a fixture. Each call of `open` must return a handle on the same store.
    pub fn new<F>(open: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        Self {
            open: Arc::new(move || Box::pin(open())),
            open_limited: None,
            open_lossy: None,
            min_lossy_rounds: 3 * KINDS,
            trusts_outcomes: false,
            reserved_key_bytes: 0,
            moves_values: false,
            cleanup: None,
            guard: None,
        }
    }

    /// Creates a fixture for an adapter that reaches `server` over TCP, and tests lost responses.
    ///
    /// `open` must connect to the address that it receives. For the case of
    /// [`C5`](crate::Promise::C5), that is a relay on the loopback interface. It loses the response
    /// to the first message of one handle, to the second message of the next one, and so on.
    pub fn over_tcp<F>(server: SocketAddr, open: impl Fn(SocketAddr) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        let (open, relays) = (Arc::new(open), Arc::new(Mutex::new(Vec::<TcpRelay>::new())));
        let open_direct = open.clone();
        let fixture = Self::new(move || open_direct(server)).lossy(move || {
            let (relay, relays) = (TcpRelay::start(server), relays.clone());
            let opened = open(relay.address());
            async move {
                let (store, mut relays) = (opened.await?, relays.lock());
                if relays.first().is_some_and(|first| first.cuts() == 0) {
                    let advice = "connect to the address that `over_tcp` passes";
                    return Err(Error::invalid_input(format!("a write has bypassed the relay; {advice}")));
                }
                relay.cut_after(relays.len() / KINDS, Cut::LoseResponse(Until::After(APPLY_TIME)));
                relays.push(relay);
                Ok(store)
            }
        });
        Self { min_lossy_rounds: MAX_MESSAGES * KINDS, ..fixture }
    }

    /// Declares that the store is in this process or on its disk, so that no response can be lost.
    #[must_use]
    pub fn without_network(self) -> Self {
        Self { trusts_outcomes: true, ..self }
    }

    /// Sets the function that opens a handle with a size limit for values.
    ///
    /// Its argument is the limit in bytes. Cases about size limits are skipped without it.
    #[must_use]
    pub fn limited<F>(mut self, open: impl Fn(u64) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        self.open_limited = Some(Arc::new(move |max_value_bytes| Box::pin(open(max_value_bytes))));
        self
    }

    /// Sets the function that opens a handle whose connection loses some responses to writes.
    ///
    /// Without it, the case of [`C5`](crate::Promise::C5) is skipped, and the store is not called
    /// safe for locks or counters unless it [has no network](Self::without_network).
    /// [`over_tcp`](Self::over_tcp) provides such handles.
    #[must_use]
    pub fn lossy<F>(mut self, open: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        self.open_lossy = Some(Arc::new(move || Box::pin(open())));
        self
    }

    /// Sets the number of bytes that the storage service adds to each key, such as a bucket name.
    ///
    /// The cases then use shorter keys. Set it only if the adapter cannot subtract these bytes from
    /// its own limit.
    #[must_use]
    pub fn reserved_key_bytes(mut self, bytes: usize) -> Self {
        self.reserved_key_bytes = bytes;
        self
    }

    /// Declares that lists can contain a second version of a value, because the store moves values.
    ///
    /// The cases then do not compare the versions in lists.
    #[must_use]
    pub fn moves_values(mut self) -> Self {
        self.moves_values = true;
        self
    }

    /// Sets a value that is dropped together with the fixture, such as a temporary directory.
    #[must_use]
    pub fn guarded_by(mut self, guard: impl Any + Send + Sync) -> Self {
        self.guard = Some(Box::new(guard));
        self
    }

    /// Sets the function that deletes the values of the case.
    ///
    /// It runs after the case. It runs again at the end of the run if the case dropped calls,
    /// because the adapter may finish such a call after the first cleanup.
    #[must_use]
    pub fn on_cleanup<F>(mut self, cleanup: impl Fn() -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<()>> + Send + 'static,
    {
        self.cleanup = Some(CleanupMethod::Function(Arc::new(move || Box::pin(cleanup()))));
        self
    }

    fn wrapped(mut self, wrap: WrapFn) -> Self {
        self.open = wrap_open(self.open, wrap.clone());
        self.open_lossy = self.open_lossy.map(|open| wrap_open(open, wrap.clone()));
        self.open_limited = self.open_limited.map(|open| -> OpenLimitedFn {
            Arc::new(move |max_value_bytes| {
                let (opened, wrap) = (open(max_value_bytes), wrap.clone());
                Box::pin(async move { wrap(opened.await?) })
            })
        });
        self
    }

    pub(crate) async fn open(&self) -> Result<Store> {
        (self.open)().await
    }

    pub(crate) async fn open_limited(&self, max_value_bytes: u64) -> Result<Option<Store>> {
        match &self.open_limited {
            Some(open) => open(max_value_bytes).await.map(Some),
            None => Ok(None),
        }
    }

    pub(crate) async fn open_lossy(&self) -> Result<Option<Store>> {
        match &self.open_lossy {
            Some(open) => open().await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns `true` if responses can be lost in production, but not in this test.
    pub(crate) fn lacks_lossy_handles(&self) -> bool {
        self.open_lossy.is_none() && !self.trusts_outcomes
    }

    pub(crate) fn key_overhead(&self) -> usize {
        self.reserved_key_bytes
    }

    pub(crate) fn can_move_values(&self) -> bool {
        self.moves_values
    }

    pub(crate) fn cleanup(&self) -> Option<CleanupMethod> {
        self.cleanup.clone()
    }
}

fn wrap_open(open: OpenFn, wrap: WrapFn) -> OpenFn {
    Arc::new(move || {
        let (opened, wrap) = (open(), wrap.clone());
        Box::pin(async move { wrap(opened.await?) })
    })
}

impl fmt::Debug for Fixture {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fixture(guarded: {})", self.guard.is_some())
    }
}
