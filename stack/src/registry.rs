//! [`Registry`]: the URL schemes and the layer names that a program can open.

use std::{
    fmt,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::{Arc, LazyLock},
};

use leasehold_core::{BoxFuture, Error, Result, Store, store_url::StoreUrl};

#[cfg(feature = "stack")]
use crate::stack::{LayerKind, Stack};
use crate::url::{
    IfMissing, Variables,
    scheme::{OpenRequest, Scheme},
    schemes::own_schemes,
    without_secrets,
};

/// The URL schemes and the layer names of Leasehold, together with those of a program.
///
/// The added names work in [`open`](Self::open) and [`create`](Self::create), and with the feature
/// `stack` anywhere in a stack file. A `Stack` keeps its registry, so maintenance and checks know
/// them, too. Cloning is cheap.
///
/// Messages show the URL of an added scheme without its credentials and its parameters.
///
/// # Examples
/// ```
/// use leasehold::{Registry, Scheme, Store, memory::Memory};
///
/// # #[tokio::main] async fn main() -> leasehold::Result<()> {
/// let rows = Scheme::new("rows", |request| async move {
///     assert_eq!(request.url(), "rows://db.internal/app");
///     Ok(Store::new(Memory::new())) // or `MyAdapter::connect(request.url()).await?`
/// });
/// let store = Registry::new().scheme(rows)?.open("rows://db.internal/app").await?;
/// store.put("greeting", "hello").await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
pub struct Registry {
    schemes: Arc<Vec<Scheme>>,
    /// The layers of the program.
    #[cfg(feature = "stack")]
    pub(crate) layers: Arc<Vec<LayerKind>>,
}

/// The registry of [`open`](crate::open), which never changes.
static OWN: LazyLock<Registry> = LazyLock::new(|| Registry {
    schemes: Arc::new(own_schemes()),
    #[cfg(feature = "stack")]
    layers: Arc::default(),
});

impl Registry {
    /// Returns the schemes and the layers of Leasehold.
    pub fn new() -> Self {
        OWN.clone()
    }

    /// Adds a kind of store.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if its name is taken, or
    /// cannot start a URL.
    pub fn scheme(mut self, scheme: Scheme) -> Result<Self> {
        let name = scheme.name();
        if StoreUrl(&format!("{name}:")).scheme() != Some(name) {
            let rule = "use a letter, and then letters, digits or any of \"+-.\"";
            return Err(Error::invalid_input(format!("{name:?} is not the name of a scheme; {rule}")));
        }
        if self.schemes.iter().any(|known| known.name() == name) {
            return Err(Error::invalid_input(format!("the scheme {name:?} is taken; use another name")));
        }
        Arc::make_mut(&mut self.schemes).push(scheme);
        Ok(self)
    }

    /// Works like [`open`](crate::open), with the names of this registry.
    ///
    /// # Errors
    /// The errors of [`open`](crate::open).
    pub async fn open(&self, url: &str) -> Result<Store> {
        self.open_with(url, IfMissing::Fail).await
    }

    /// Works like [`create`](crate::create), with the names of this registry.
    ///
    /// # Errors
    /// The errors of [`create`](crate::create).
    pub async fn create(&self, url: &str) -> Result<Store> {
        self.open_with(url, IfMissing::Create).await
    }

    #[cfg(feature = "stack")]
    fn open_with<'a>(&'a self, url: &'a str, if_missing: IfMissing) -> BoxFuture<'a, Result<Store>> {
        Box::pin(async move { Ok(Stack::open_with(&self.stack(url)?, if_missing).await?.store) })
    }

    #[cfg(not(feature = "stack"))]
    fn open_with<'a>(&'a self, url: &'a str, if_missing: IfMissing) -> BoxFuture<'a, Result<Store>> {
        use crate::guard::{Frames, Guard, Handle, Roles};
        Box::pin(async move {
            crate::url::mistaken_path::check_path(url, "")?;
            if StoreUrl(url).scheme().is_none() && url.ends_with(".toml") {
                return Err(Error::invalid_input(
                    "this build cannot read stack files; build leasehold with the feature \"stack\"",
                ));
            }
            let store = self.open_url(url, if_missing, &Variables::default()).await;
            let store = store.map_err(|error| crate::url::advise_creation(error, &Self::shown(url)))?;
            let handle = Handle { roles: Roles::All, frames: Frames::Required, ..Handle::default() };
            Ok(Guard::new(&store, None, handle).add_to(store))
        })
    }

    /// Opens a store without layers.
    pub(crate) async fn open_url(
        &self,
        url: &str,
        if_missing: IfMissing,
        variables: &Variables,
    ) -> Result<Store> {
        let request = OpenRequest { url: url.to_owned(), if_missing, variables: variables.clone() };
        self.scheme_of(url)?.open(request).await.map_err(|error| {
            // The errors of clients often repeat their URL, also in another spelling.
            let shown = Self::shown(url);
            let hide = |text: &str| Self::hide_secrets(&text.replace(url, &shown));
            let all = format!("{error} {error:?}");
            if shown == url || hide(&all) == all {
                error
            } else {
                Error::new(error.kind(), hide(error.message()))
            }
        })
    }

    pub(crate) fn scheme_of(&self, url: &str) -> Result<&Scheme> {
        let name = StoreUrl(url).scheme().unwrap_or("fs");
        self.schemes.iter().find(|scheme| scheme.name() == name).ok_or_else(|| {
            let known = Vec::from_iter(self.schemes.iter().map(|scheme| format!("{:?}", scheme.example())));
            Error::invalid_input(match name {
                "http" | "https" => "the URL of a server is a parameter of a bucket: \
                                     \"s3://BUCKET?endpoint=http://127.0.0.1:9000\""
                    .to_owned(),
                _ => format!(
                    "\"{name}:\" is not a known kind of store; use a path or one of {} (a path with a colon \
                     needs \"fs:\" in front)",
                    known.join(", ")
                ),
            })
        })
    }

    /// Returns a message in which each URL is [as it may be shown](Self::shown).
    pub(crate) fn hide_secrets(message: &str) -> String {
        let hide = |word: &str| {
            let url = word.trim_start_matches(|it: char| !it.is_alphabetic()).trim_end();
            if url.contains(['@', '?']) { word.replace(url, &Self::shown(url)) } else { word.to_owned() }
        };
        message.split_inclusive([' ', '\n']).map(hide).collect()
    }

    /// Returns `url` as messages may show it. The schemes of Leasehold refuse URLs with secrets.
    pub(crate) fn shown(url: &str) -> String {
        match StoreUrl(url).scheme().is_none_or(|name| OWN.schemes.iter().any(|own| own.name() == name)) {
            true => url.to_owned(),
            false => without_secrets(url),
        }
    }
}

// The functions of a program would take these traits from `Stack`.
impl UnwindSafe for Registry {}
impl RefUnwindSafe for Registry {}

impl Default for Registry {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registry").field("schemes", &self.schemes).finish_non_exhaustive()
    }
}
