//! Converts a store that preview 1 wrote.
//!
//! `records.rs` knows the old formats, `value.rs` reads and writes a value through its layers, and
//! `conversion.rs` visits all values. The other crates only recognize old data and refuse it.

mod conversion;
mod holders;
mod records;
mod value;

use std::{fmt, future::IntoFuture};

use leasehold_core::{BoxFuture, Error, Key, Result, Store};
use leasehold_layers::Encrypt;

use self::{conversion::Conversion, holders::Holders};
use crate::{Stack, url::IfMissing};

/// Converts the store at a URL, a path or a stack file from the formats of preview 1.
///
/// Stop all programs of that commit first. `.await` on the returned builder converts the records in
/// all namespaces, and encrypts the attributes of encrypted values. It needs their keys, from a
/// stack file or from [`encrypt`](Upgrade::encrypt). Programs of that commit refuse a directory
/// afterwards.
///
/// If a stack file has a `namespace`, only that namespace of a bucket is converted. A directory is
/// always converted as a whole.
///
/// # Errors
/// - [`Unavailable`](leasehold_core::ErrorKind::Unavailable) if another process writes to an old
///   directory.
/// - [`Conflict`](leasehold_core::ErrorKind::Conflict) if another process changes a value that is
///   being converted.
/// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a stack file combines several
///   stores.
/// - The errors of [`open_existing`](crate::open_existing) and of the store.
///
/// A value that cannot be read is not an error. It is [skipped](UpgradeReport::skipped).
///
/// # Cancel safety
/// The upgrade can end at any point, and a second one completes it. Until then, all programs refuse
/// a directory.
///
/// # Cost
/// Two lists of all keys, and one read of 4 KiB for each value and each of its layers. An old value
/// needs one more read and one write.
///
/// # Examples
/// ```
/// # #[tokio::main] async fn main() -> leasehold::Result<()> {
/// # let url = "mem:";
/// let report = leasehold::upgrade(url).await?;
/// assert_eq!(report.skipped, 0, "some values may still have an old format");
/// # Ok(()) }
/// ```
pub fn upgrade(url: &str) -> Upgrade {
    Upgrade::new(Target::Url(url.to_owned()))
}

/// A request to convert a store, created by [`upgrade`]. Await it to run it.
#[must_use = "nothing is converted unless this is awaited"]
pub struct Upgrade {
    target: Target,
    dry_run: bool,
    encrypt: Option<Encrypt>,
    holders: Holders,
    on_event: OnEvent,
}

/// The result of an [`upgrade`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "values may have been skipped"]
#[non_exhaustive]
pub struct UpgradeReport {
    /// Whether the store was a directory that only programs of preview 1 could open.
    pub old_directory: bool,
    /// The number of values that were converted, or that a dry run would convert.
    pub converted: u64,
    /// The number of values that were left unchanged, although they may have an old format. The
    /// upgrade is complete only if it is 0.
    pub skipped: u64,
}

/// The result of an [`upgrade`] for one value.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum UpgradeEvent<'a> {
    /// The value was converted, or a dry run would convert it.
    Converted(&'a Key),
    /// The value was left unchanged, for this reason.
    Skipped(&'a Key, &'a Error),
}

type OnEvent = Box<dyn Fn(UpgradeEvent<'_>) + Send + Sync>;

enum Target {
    Url(String),
    Store(Store),
}

impl Upgrade {
    /// Converts an open store, such as a bucket with options that a URL cannot express.
    ///
    /// Pass the store without `Compress`, `Encrypt` and `Verify`. The upgrade finds out which of
    /// them each value has.
    pub fn of_store(store: Store) -> Self {
        Self::new(Target::Store(store))
    }

    fn new(target: Target) -> Self {
        Self {
            target,
            dry_run: false,
            encrypt: None,
            holders: Holders::default(),
            on_event: Box::new(|_| {}),
        }
    }

    /// Sets whether the upgrade only reports what it would convert. The default is `false`.
    pub fn dry_run(mut self, dry_run: bool) -> Self {
        self.dry_run = dry_run;
        self
    }

    /// Sets the layer with the keys of the encrypted values, instead of that of a stack file.
    pub fn encrypt(mut self, encrypt: Encrypt) -> Self {
        self.encrypt = Some(encrypt);
        self
    }

    /// Also converts the fenced values of the lease or lock `name`, which is in another store.
    ///
    /// Otherwise a fenced value is converted only if this store has its lease. Without that
    /// evidence it could be a value of an application that looks the same.
    pub fn lease(mut self, name: impl Into<String>) -> Self {
        self.holders.trust(name.into());
        self
    }

    /// Calls `on_event` for each value that is converted or skipped.
    pub fn on_event(mut self, on_event: impl Fn(UpgradeEvent<'_>) + Send + Sync + 'static) -> Self {
        self.on_event = Box::new(on_event);
        self
    }

    async fn run(self) -> Result<UpgradeReport> {
        let Self { target, dry_run, encrypt, holders, on_event } = self;
        let conversion = |store, encrypt| Conversion::new(store, encrypt, dry_run, on_event);
        let stack = match target {
            Target::Store(store) => return conversion(store, encrypt).run("", holders).await,
            Target::Url(url) => Stack::from_url(&url)?,
        };
        let url = stack.single_url()?;
        let encrypt = if encrypt.is_some() { encrypt } else { stack.encrypt_layer()? };
        #[cfg(unix)]
        if crate::url::directory(url).is_some() {
            let builder = crate::url::schemes::directory_builder(leasehold_core::store_url::StoreUrl(url))?;
            let directory = builder.for_upgrade().await?;
            let old_directory = directory.needs_upgrade();
            if !dry_run {
                directory.begin_upgrade().await?;
            }
            let report = conversion(Store::new(directory.clone()), encrypt).run("", holders).await?;
            // A skipped value does not keep the directory closed. Reading it fails as in a bucket.
            if !dry_run {
                directory.finish_upgrade().await?;
            }
            return Ok(UpgradeReport { old_directory, ..report });
        }
        let store = stack.open_url(IfMissing::Fail).await?;
        conversion(store, encrypt).run(&stack.key_prefix(), holders).await
    }
}

impl IntoFuture for Upgrade {
    type Output = Result<UpgradeReport>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl fmt::Debug for Upgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Upgrade").field("dry_run", &self.dry_run).finish_non_exhaustive()
    }
}
