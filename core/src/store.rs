//! [`Store`]: the handle that applications use to read and write.

mod batch;
mod delimited_list;
mod hot_key;
mod latest;
mod levels;
mod moment;
mod request;
mod transaction;
mod update;

use std::{fmt, sync::Arc};

use serde::{Serialize, de::DeserializeOwned};

pub use delimited_list::{DelimitedList, ListItem};
pub use levels::{Level, MemberStore};
pub use request::{ConditionalGet, Delete, Get, List, Put};
pub use update::{Change, Value};

use crate::{
    Backend, Capabilities, Capability, Clock, Environment, Error, ErrorKind, IntoBody, IntoKey, Json, Layer,
    Limits, MAX_KEY_BYTES, Metadata, Namespace, Prefix, Result, StorageAdapter, turns::Turns,
};

/// A key-value store with compare-and-swap, on any adapter.
///
/// This is the type that applications use. `leasehold::open` returns one for a URL, and
/// [`Store::new`] creates one for an adapter. Cloning is cheap, and all clones share the store.
///
/// [`get`](Store::get), [`put`](Store::put), [`delete`](Store::delete) and [`list`](Store::list)
/// return a request. Its methods set options, and `.await` sends it.
///
/// | to | use |
/// |---|---|
/// | read and write a value | [`get`](Store::get), [`put`](Store::put), [`delete`](Store::delete) |
/// | read and write JSON | [`get_json`](Store::get_json), [`put_json`](Store::put_json) |
/// | create a value only once | [`put`](Store::put) with [`if_absent`](Put::if_absent) |
/// | change a value that others change too | [`update`](Store::update), [`compare_and_swap`](Store::compare_and_swap) |
/// | change several keys together | [`transaction`](Store::transaction) |
/// | count | [`increment`](Store::increment) |
/// | find keys | [`list`](Store::list) |
/// | access many keys at once | [`get_many`](Store::get_many), [`put_many`](Store::put_many), [`batch`](Store::batch) |
///
/// # Cancel safety
/// Each call can be dropped, for example at a deadline. A write that was dropped is applied once or
/// not at all, and can still be applied later. So treat it like an
/// [indeterminate](Error::is_indeterminate) error: retry it only with a precondition.
///
/// # Examples
/// ```
/// # use leasehold_core::{Json, Store};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let users = Store::new(leasehold_memory::Memory::new());
/// let first = users.put("42", "ada").if_absent().await?;
/// users.put("42", "grace").if_match(first).await?; // Conflict if another writer was faster
/// assert!(users.compare_and_swap("42", "grace", "linus").await?);
/// assert_eq!(users.increment("visits", 2).await?, 2);
///
/// let tenant = users.namespace("acme")?; // a store for the keys under "acme/"
/// tenant.put("config", Json(["a", "b"])).await?;
/// assert_eq!(users.get("acme/config").await?.unwrap().text().await?, r#"["a","b"]"#);
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Store {
    adapter: Arc<dyn StorageAdapter>,
    environment: Environment,
    open_moment: Option<moment::OpenMoment>,
    namespaces: Option<Arc<Namespaces>>,
    /// `None` for a store without layers.
    parts: Option<Arc<levels::Parts>>,
    allows_plain_text: bool,
    /// Clones and namespaces share them. A layer can change values, so it starts new ones.
    turns: Arc<Turns<hot_key::HotKey>>,
}

/// The namespaces that [`Store::namespace`] has added.
struct Namespaces {
    /// Their names, each with a final slash.
    prefix: String,
    /// The adapter of the outermost other layer.
    base: Arc<dyn StorageAdapter>,
}

impl Store {
    /// Creates a store that uses `adapter`.
    pub fn new(adapter: impl StorageAdapter) -> Self {
        Self::from_adapter(Arc::new(adapter))
    }

    /// Creates a store that uses a shared adapter.
    pub fn from_adapter(adapter: Arc<dyn StorageAdapter>) -> Self {
        Self {
            adapter,
            environment: Environment::default(),
            open_moment: None,
            namespaces: None,
            parts: None,
            allows_plain_text: false,
            turns: Arc::default(),
        }
    }

    /// Replaces the clock and the random number generator, for tests and simulations.
    #[must_use]
    pub fn with_environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Replaces the clock, for tests. Leases and locks on the returned store use it, too.
    ///
    /// Layers and adapters keep their own clocks.
    #[must_use]
    pub fn with_clock(mut self, clock: impl Clock) -> Self {
        self.environment.clock = Arc::new(clock);
        self
    }

    /// Adds a layer. Every call passes through the layer that was added last first.
    ///
    /// Clones that were created before are not affected.
    #[must_use]
    pub fn layer(self, layer: impl Layer) -> Self {
        let parts = match layer.describe() {
            "" => self.parts.clone(),
            name => Some(Arc::new(levels::Parts::Layer(name, self.clone()))),
        };
        let adapter = layer.layer(self.adapter);
        let namespaces = self
            .namespaces
            .map(|it| Arc::new(Namespaces { prefix: it.prefix.clone(), base: adapter.clone() }));
        // The layer can be used only once, so a view of one moment would lack it.
        Self { adapter, open_moment: None, namespaces, parts, turns: Arc::default(), ..self }
    }

    /// Returns a store for the keys under `name`.
    ///
    /// The key `k` of the returned store is the key `name/k` of this store. No key of the returned
    /// store refers to a value outside the namespace.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if `name` is not a
    /// [valid name](crate::Key::from_name).
    pub fn namespace(&self, name: impl IntoKey) -> Result<Self> {
        let (name, (base, prefix)) = (name.into_key()?, self.base_and_prefix());
        let namespaces =
            Some(Arc::new(Namespaces { prefix: format!("{prefix}{name}/"), base: base.clone() }));
        let namespace = Namespace::new(name)?;
        let store = Self { namespaces: None, ..self.clone() };
        Ok(Self {
            namespaces,
            turns: self.turns.clone(),
            ..store.wrap(move |store| store.layer(namespace.clone()))
        })
    }

    /// Returns the adapter below the outermost namespaces, and the prefix of all namespaces.
    ///
    /// Two handles with the same adapter reach the same value if the prefix and the key form the
    /// same text.
    #[doc(hidden)]
    pub fn base_and_prefix(&self) -> (&Arc<dyn StorageAdapter>, &str) {
        self.namespaces.as_ref().map_or((&self.adapter, ""), |it| (&it.base, &it.prefix))
    }

    /// Returns the adapter, including all layers. For code that needs the [`StorageAdapter`]
    /// interface.
    pub fn adapter(&self) -> &Arc<dyn StorageAdapter> {
        &self.adapter
    }

    /// Returns the clock and the random number generator that the store uses.
    pub fn environment(&self) -> &Environment {
        &self.environment
    }

    /// Returns the optional features that the store supports, and its limits.
    pub fn capabilities(&self) -> Capabilities {
        let capabilities = self.adapter.capabilities();
        let limits = capabilities.limits();
        let max_key_bytes = limits.max_key_bytes.min(MAX_KEY_BYTES);
        capabilities.with_limits(Limits { max_key_bytes, ..limits })
    }

    /// Checks that the store supports `capability`.
    ///
    /// # Errors
    /// Returns [`Unsupported`](ErrorKind::Unsupported). The message contains the store, and the
    /// layer that removed the capability, if one did.
    pub fn require(&self, capability: Capability) -> Result<()> {
        let capabilities = self.capabilities();
        if capabilities.supports(capability) {
            return Ok(());
        }
        let message = match capabilities.weakened_by(capability) {
            layer if capabilities.of_latest().supports(capability) => format!(
                "{} removes {capability}, which is needed here; use `store.latest()` (in the command: \
                 --latest), or a stack without it",
                layer.unwrap_or("a layer")
            ),
            Some(layer) => {
                format!(
                    "{layer} removes {capability}, which is needed here; use a stack without it, or a separate store"
                )
            }
            None => {
                format!("the store does not offer {capability}, which is needed here; use another store")
            }
        };
        Err(Error::new(ErrorKind::Unsupported(capability), message).with_store(self))
    }

    /// Returns the version, size and attributes of a value without reading its content.
    ///
    /// Returns `None` if the key does not exist.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if `key` is not valid, or the error
    /// of the adapter.
    pub async fn head(&self, key: impl IntoKey + Send) -> Result<Option<Metadata>> {
        self.adapter.head(&key.into_key()?).await
    }

    /// Reads a value. `.await` returns an [`Object`](crate::Object), or `None` if the key does not
    /// exist.
    ///
    /// See [`Get`] for options and errors.
    ///
    /// ```
    /// # use leasehold_core::{Result, Store};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
    /// # let store = Store::new(leasehold_memory::Memory::new());
    /// # store.put("config", "workers = 4").await?;
    /// if let Some(config) = store.get("config").await? {
    ///     println!("{} has version {}", "config", config.version());
    ///     assert_eq!(config.text().await?, "workers = 4");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn get(&self, key: impl IntoKey) -> Get<'_> {
        Get::new(&*self.adapter, key.into_key())
    }

    /// Reads a value that is stored as JSON. Returns `None` if the key does not exist.
    ///
    /// Write such a value with [`put_json`](Store::put_json).
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if the value is not JSON that fits `T`, or an error
    /// of [`get`](Store::get).
    pub async fn get_json<T: DeserializeOwned>(&self, key: impl IntoKey + Send) -> Result<Option<T>> {
        let key = key.into_key()?;
        let Some(object) = self.get(&key).await? else { return Ok(None) };
        object.json().await.map(Some).map_err(|error| error.with_context("get", &key).with_store(self))
    }

    /// Writes a value. `.await` returns its new [`Version`](crate::Version).
    ///
    /// Without a precondition, the write replaces any existing value. See [`Put`] for options and
    /// errors.
    pub fn put(&self, key: impl IntoKey, body: impl IntoBody) -> Put<'_> {
        Put::new(&*self.adapter, key.into_written_key(), body.into_body())
    }

    /// Writes a value as JSON. It is short for `put(key, `[`Json`]`(value))`.
    ///
    /// ```
    /// # use leasehold_core::{Result, Store};
    /// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
    /// # let store = Store::new(leasehold_memory::Memory::new());
    /// store.put_json("ports", &[80, 443]).if_absent().await?;
    /// assert_eq!(store.get_json("ports").await?, Some([80, 443]));
    /// # Ok(()) }
    /// ```
    pub fn put_json<T: Serialize + ?Sized>(&self, key: impl IntoKey, value: &T) -> Put<'_> {
        self.put(key, Json(value))
    }

    /// Deletes a value. Succeeds if the key does not exist.
    ///
    /// See [`Delete`] for options and errors.
    pub fn delete(&self, key: impl IntoKey) -> Delete<'_> {
        Delete::new(&*self.adapter, key.into_key())
    }

    /// Lists all keys that start with `prefix`, in ascending byte order. The prefix `""` lists all
    /// keys.
    ///
    /// `.await` returns all entries at once, and [`stream`](List::stream) returns them one by one.
    /// See [`List`] for options and errors.
    ///
    /// The list leaves out the records of Leasehold, such as `_locks/` in any namespace, unless
    /// `prefix` names their folder, or you call [`all`](List::all).
    pub fn list(&self, prefix: impl AsRef<str>) -> List<'_> {
        List::new(&self.adapter, Prefix::new(prefix.as_ref()))
    }

    /// Adds `delta` to a counter and returns the sum. A missing key counts as 0.
    ///
    /// No addition is lost, however many clients count at the same time. The counter is stored as a
    /// decimal integer in text, which is also valid JSON. Some stores, such as S3, add white space
    /// after the number. [`Object::text`](crate::Object::text), compare-and-swap, updates and
    /// transactions omit it, but the size and the body of the value include it.
    ///
    /// # Errors
    /// - [`InvalidInput`](crate::ErrorKind::InvalidInput) if the value is not an integer, or if the
    ///   sum does not fit into 64 bits. Nothing was changed.
    /// - The error of the adapter. If [`is_indeterminate`](crate::Error::is_indeterminate) returns
    ///   `true`, `delta` may have been added.
    ///
    /// # Cost
    /// One request, or a read and a conditional write on a store that cannot add. There, and on a
    /// directory or PostgreSQL, concurrent increments of one sign through this store, its clones
    /// and its namespaces share them.
    pub async fn increment(&self, key: impl IntoKey + Send, delta: i64) -> Result<i64> {
        let key = key.into_written_key()?;
        let capabilities = self.adapter.capabilities();
        let swaps = capabilities.adds_by_swap() || self.adapter.backend_of(&key) == Backend::Bucket;
        match swaps || capabilities.adds_serially() {
            true => Box::pin(self.increment_in_turn(&key, delta, swaps)).await,
            false => self.adapter.increment(&key, delta).await,
        }
    }

    /// Waits until all previously acknowledged writes are stored.
    ///
    /// Only a layer that delays writes, such as a write-behind batch, has work to do. With such a
    /// layer, call this method before the program ends. Without one, it returns immediately.
    ///
    /// # Errors
    /// Returns an error if a delayed write has failed since the last flush.
    pub async fn flush(&self) -> Result<()> {
        self.adapter.flush().await
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Store({:?})", self.adapter)
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.adapter, f)
    }
}
