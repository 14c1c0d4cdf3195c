//! Opening a directory as a store.

use std::{future::IntoFuture, path::PathBuf, sync::Arc, time::Duration};

use leasehold_core::{BoxFuture, Environment, Limits, Result, check_local_filesystem};
use parking_lot::Mutex;

use crate::{
    blocking::run_blocking,
    dir_sync::DirSyncer,
    internal_files::{INTERNAL_DIR, repair_permissions},
    io_limits::IoPermits,
    layout::{Generation, Layout},
    location::Location,
    locks::Locks,
    name_cache::NameCache,
    obsolete_files::ObsoleteFiles,
    records::Reserve,
    root::Root,
    store::{Fs, Inner},
    system::Watches,
};

/// A builder that opens a directory as a store.
///
/// [`Fs::open`] creates it. `.await` opens the directory.
///
/// # Examples
/// ```
/// # use std::time::Duration;
/// # use leasehold_fs::Fs;
/// # #[tokio::main] async fn main() -> leasehold_core::Result<()> {
/// # let directory = tempfile::tempdir().unwrap();
/// # let path = directory.path();
/// let store = Fs::open(path).create(true).lock_timeout(Duration::from_secs(5)).await?;
/// # drop(store);
/// # Ok(()) }
/// ```
#[must_use = "the directory is opened only by .await"]
#[derive(Clone, Debug)]
pub struct FsBuilder {
    path: PathBuf,
    create: bool,
    durable: bool,
    single_host: bool,
    for_upgrade: bool,
    lock_timeout: Duration,
    limits: Limits,
    environment: Environment,
}

impl Fs {
    /// Opens the directory at `path` as a store. `.await` on the returned builder opens it.
    ///
    /// Many handles and many processes can have the same directory open at the same time. Only
    /// [`create`](FsBuilder::create) makes a store. Opening an existing one writes nothing, but it
    /// can correct the permissions of internal files.
    ///
    /// # Permissions
    /// A new directory is accessible only to its owner. If the group of its parent shares files
    /// there (setgid bit and write permission), the group gets access, too. An empty directory that
    /// all users may access becomes private, unless its group may write in it. Any other directory
    /// keeps its mode.
    ///
    /// Every user that may write in the directory can use the store completely. A user that may
    /// only read can read values, but cannot lock anything. If you change the mode of the
    /// directory, use `chmod -R`, and open the store again.
    ///
    /// # Errors
    /// `.await` returns:
    ///
    /// - [`StoreNotFound`](leasehold_core::ErrorKind::StoreNotFound) if `path` is no store.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `path` is not a directory, if
    ///   its parent does not exist, if several machines can mount its filesystem (see
    ///   [`single_host`](FsBuilder::single_host)), if the store needs `leasehold upgrade`, if it was
    ///   copied to a filesystem that ignores case, or if no Tokio runtime is running.
    /// - [`PermissionDenied`](leasehold_core::ErrorKind::PermissionDenied) if the process may not
    ///   read the directory, or if another user created it in a place like `/tmp`.
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the directory is a store of an unknown
    ///   format.
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if a store must be created and the
    ///   filesystem rounds modification times.
    pub fn open(path: impl Into<PathBuf>) -> FsBuilder {
        FsBuilder {
            path: path.into(),
            create: false,
            durable: true,
            single_host: false,
            for_upgrade: false,
            lock_timeout: Duration::from_secs(30),
            limits: Limits { max_value_bytes: 1 << 40, ..Limits::default() },
            environment: Environment::default(),
        }
    }
}

impl FsBuilder {
    /// Sets whether a write is acknowledged only after it is synced to the device. The default is
    /// `true`.
    ///
    /// With `false`, an acknowledged write survives the death of every process, but perhaps not a
    /// crash of the machine or a power loss.
    pub fn durable(mut self, durable: bool) -> Self {
        self.durable = durable;
        self
    }

    /// Sets whether a missing directory is created, and an existing one becomes a store. The
    /// default is `false`.
    ///
    /// The parent must exist. Leave this out in a service, which would otherwise start with an
    /// empty store if its disk is not mounted.
    pub fn create(mut self, create: bool) -> Self {
        self.create = create;
        self
    }

    /// States that only processes of this machine use the directory. The default is `false`.
    ///
    /// Then the directory may be on a filesystem that several machines can mount, such as NFS, SMB
    /// or FUSE. If another machine uses the store anyway, writes can be lost.
    pub fn single_host(mut self, single_host: bool) -> Self {
        self.single_host = single_host;
        self
    }

    /// Sets how long a write waits for a lock file that another writer has locked. The default is
    /// 30 seconds.
    ///
    /// After that time the write fails with [`Timeout`](leasehold_core::ErrorKind::Timeout) and
    /// changes nothing. A file is locked for microseconds. Only a stopped process locks it for
    /// longer.
    pub fn lock_timeout(mut self, timeout: Duration) -> Self {
        self.lock_timeout = timeout;
        self
    }

    /// Sets the size of the largest accepted value in bytes. The default is 1 TiB.
    ///
    /// A put of a larger value fails with
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput).
    pub fn max_value_bytes(mut self, bytes: u64) -> Self {
        self.limits.max_value_bytes = bytes;
        self
    }

    /// Sets the clock and the random number generator, for tests.
    pub fn environment(mut self, environment: Environment) -> Self {
        self.environment = environment;
        self
    }

    /// Also opens a directory of preview 1. Only `leasehold::upgrade` may use it.
    #[doc(hidden)]
    pub fn for_upgrade(mut self) -> Self {
        self.for_upgrade = true;
        self
    }

    fn open(self) -> Result<Fs> {
        let root = Arc::new(Root::open(&self.path, self.create)?);
        if !self.single_host {
            check_local_filesystem(root.fd())?;
        }
        let layout = Layout::open(&root, self.create, &self.environment)?;
        match layout.generation {
            Generation::Current => repair_permissions(&root),
            _ if self.for_upgrade => {}
            old => return Err(old.needs_upgrade()),
        }
        let clock = self.environment.clock.clone();
        let locks = Locks::new(root.clone(), layout.stripes, self.lock_timeout, clock);
        Ok(Fs(Arc::new(Inner {
            location: Location::new(&self.path),
            layout,
            born: self.path.join(INTERNAL_DIR).metadata().and_then(|stat| stat.created()).ok(),
            dir_syncer: DirSyncer::new(root.clone(), self.durable && !root.in_memory),
            obsolete_files: ObsoleteFiles::default(),
            staging_dir: Mutex::new(None),
            durable: self.durable,
            limits: self.limits,
            environment: self.environment,
            io_permits: IoPermits::new(locks.key_stripes()),
            locks,
            reserve: Reserve::default(),
            watches: Watches::default(),
            name_cache: NameCache::default(),
            root,
        })))
    }
}

impl IntoFuture for FsBuilder {
    type Output = Result<Fs>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        let store = format!("fs:{}", self.path.display());
        Box::pin(run_blocking(move || {
            self.open().map_err(|error| error.with_operation("open").with_store(&store))
        }))
    }
}
