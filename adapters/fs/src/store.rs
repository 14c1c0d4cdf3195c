//! The store handle and the state that all its clones share.

use std::{fmt, sync::Arc, time::SystemTime};

use leasehold_core::{Capability, Environment, Error, Key, Limits, PutOptions, Result};
use parking_lot::Mutex;

use crate::{
    dir_sync::DirSyncer, io_limits::IoPermits, layout::Layout, location::Location, locks::Locks,
    name_cache::NameCache, obsolete_files::ObsoleteFiles, records::Reserve, root::Root, staging::StagingDir,
    system::Watches,
};

/// A directory as a store.
///
/// [`Fs::open`] creates it. Cloning is cheap, and all clones share the open directory.
#[derive(Clone)]
pub struct Fs(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) location: Location,
    pub(crate) root: Arc<Root>,
    pub(crate) layout: Layout,
    /// The birth time of the internal directory. On overlayfs, that of the root changes with the
    /// first write.
    pub(crate) born: Option<SystemTime>,
    pub(crate) locks: Locks,
    pub(crate) dir_syncer: DirSyncer,
    pub(crate) obsolete_files: ObsoleteFiles,
    /// Created by the first write.
    pub(crate) staging_dir: Mutex<Option<Arc<StagingDir>>>,
    /// The setting of [`FsBuilder::durable`](crate::FsBuilder::durable). See
    /// [`is_durable`](Self::is_durable).
    pub(crate) durable: bool,
    pub(crate) limits: Limits,
    pub(crate) environment: Environment,
    pub(crate) io_permits: IoPermits,
    pub(crate) reserve: Reserve,
    pub(crate) watches: Watches,
    pub(crate) name_cache: NameCache,
}

impl Inner {
    /// Returns whether an acknowledged write survives a power loss. On an in-memory filesystem it
    /// never does.
    pub(crate) fn is_durable(&self) -> bool {
        self.durable && !self.root.in_memory
    }

    /// Returns an error if another directory has taken the place of this store.
    pub(crate) fn check_location(&self) -> Result<()> {
        self.location.check(&self.root, self.environment.clock.monotonic())
    }

    /// Returns an error if `options` has attributes and the filesystem cannot store them.
    pub(crate) fn check_attributes(&self, options: &PutOptions) -> Result<()> {
        if options.attributes.is_empty() || self.root.supports_attributes {
            return Ok(());
        }
        Err(Error::unsupported(Capability::Attributes))
    }

    /// Returns an error if a value of at least `size` bytes is too large.
    pub(crate) fn check_size(&self, size: u64) -> Result<()> {
        let limit = self.limits.max_value_bytes;
        if size > limit {
            return Err(Error::invalid_input(format!(
                "a value of {size} bytes or more is over the limit of {limit} bytes"
            )));
        }
        Ok(())
    }
}

impl Fs {
    /// Returns a function that adds the operation, the key and this store to an error.
    pub(crate) fn annotate<'a>(
        &'a self,
        operation: &'static str,
        key: &'a Key,
    ) -> impl Fn(Error) -> Error + 'a {
        move |error| error.with_context(operation, key).with_store(self)
    }
}

impl fmt::Debug for Fs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Fs({:?}, durable: {})", self.0.location.path, self.0.durable)
    }
}

impl fmt::Display for Fs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "fs:{}", self.0.location.path.display())
    }
}
