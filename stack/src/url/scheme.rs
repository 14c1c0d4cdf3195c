//! [`Scheme`]: a kind of store, and the function that opens its URLs.

use std::{fmt, sync::Arc};

use leasehold_core::{BoxFuture, Capabilities, Capability, Limits, Result, Store};

use super::{IfMissing, Variables, without_secrets};

type Open = dyn Fn(OpenRequest) -> BoxFuture<'static, Result<Store>> + Send + Sync;

/// A kind of store that URLs can name, for [`Registry::scheme`](crate::Registry::scheme).
#[derive(Clone)]
pub struct Scheme {
    name: &'static str,
    /// The rest of a URL, for the list of known schemes.
    address: &'static str,
    open: Arc<Open>,
    #[cfg_attr(not(feature = "stack"), expect(dead_code, reason = "only stack files combine stores"))]
    pub(crate) expected: Capabilities,
}

impl Scheme {
    /// Creates the scheme for the URLs that start with `name` and a colon.
    ///
    /// `open` returns the store without layers. It should fail with
    /// [`StoreNotFound`](leasehold_core::ErrorKind::StoreNotFound) for a missing store, unless it
    /// [may create](OpenRequest::may_create) one. If the server is down, it should fail with
    /// [`Unavailable`](leasehold_core::ErrorKind::Unavailable). A combined store then starts
    /// without this store, and calls `open` again later.
    pub fn new<F>(name: &'static str, open: impl Fn(OpenRequest) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Store>> + Send + 'static,
    {
        let required = [Capability::Linearizable, Capability::ConditionalPut, Capability::Attributes];
        let expected = required.into_iter().fold(Capabilities::none(Limits::default()), Capabilities::with);
        Self { name, address: "", open: Arc::new(move |request| Box::pin(open(request))), expected }
    }

    /// Sets the capabilities that a combined store assumes if it starts while this store is down.
    ///
    /// The default is `Linearizable`, `ConditionalPut` and `Attributes`, which most combined stores
    /// need. Calls fail if the store turns out to lack one of them.
    #[must_use]
    pub fn expecting(self, expected: Capabilities) -> Self {
        Self { expected, ..self }
    }

    pub(super) fn with_example(self, address: &'static str) -> Self {
        Self { address, ..self }
    }

    pub(crate) fn name(&self) -> &'static str {
        self.name
    }

    pub(crate) fn example(&self) -> String {
        format!("{}:{}", self.name, self.address)
    }

    pub(crate) fn open(&self, request: OpenRequest) -> BoxFuture<'static, Result<Store>> {
        (self.open)(request)
    }
}

impl fmt::Debug for Scheme {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name)
    }
}

/// The argument of the function that opens the stores of a [`Scheme`].
pub struct OpenRequest {
    pub(crate) url: String,
    pub(crate) if_missing: IfMissing,
    pub(crate) variables: Variables,
}

impl OpenRequest {
    /// Returns the whole URL. It can contain secrets, so keep it out of the name of the store.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Returns `true` if a missing store is to be created.
    pub fn may_create(&self) -> bool {
        self.if_missing == IfMissing::Create
    }
}

impl fmt::Debug for OpenRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OpenRequest")
            .field("url", &without_secrets(&self.url))
            .field("if_missing", &self.if_missing)
            .field("variables", &self.variables)
            .finish()
    }
}
