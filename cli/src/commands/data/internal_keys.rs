//! Protects the keys in which Leasehold stores its own state.

use clap::Args;
use leasehold::{Key, safety::InternalFolder};

use crate::exit::CliError;

/// Returns why a user should not change a key, or `None` if a change does no harm.
fn danger(key: &str) -> Option<&'static str> {
    Some(match InternalFolder::of(key)? {
        InternalFolder::Cluster => "is a record of the cluster, and a change can break its guarantees",
        InternalFolder::Leasehold => "records how stores are combined, and a change can make keys invisible",
        InternalFolder::Locks => "is the record of a lock, and a change can let two processes hold the lock",
        InternalFolder::S3 => "is a record of the S3 endpoint, and a change can lose buckets or uploads",
        InternalFolder::Shards => "belongs to a shard of this host, and a change can lose its data",
        InternalFolder::Snapshots => {
            "belongs to the snapshots of a store, and a change can make them useless"
        }
        InternalFolder::Conformance | InternalFolder::ObjectStore => return None,
    })
}

// Protects the internal records from changes by mistake.
#[derive(Args, Debug)]
pub(super) struct ForceArg {
    /// Allow a change to the internal records below _cluster/, _leasehold/, _locks/, _s3/, _shards/
    /// and _snapshots/, in any namespace
    #[arg(long)]
    force: bool,
}

impl ForceArg {
    /// Returns `true` if `--force` is given.
    pub(super) fn is_set(&self) -> bool {
        self.force
    }

    /// Parses a key that a command changes.
    ///
    /// # Errors
    /// Exit code 2 if the key is not valid, and the error of [`check`](Self::check).
    pub(super) fn parse(&self, key: &str) -> Result<Key, CliError> {
        let key = Key::new(key)?;
        self.check(&key).map(|()| key)
    }

    /// Checks a key, or a prefix of keys, that a command changes.
    ///
    /// # Errors
    /// Exit code 2 if it is an internal record and `--force` is not given.
    pub(super) fn check(&self, key: &str) -> Result<(), CliError> {
        match danger(key).filter(|_| !self.force) {
            Some(danger) => {
                Err(CliError::usage(format!("{key:?} {danger}; use --force to change it anyway")))
            }
            None => Ok(()),
        }
    }
}
