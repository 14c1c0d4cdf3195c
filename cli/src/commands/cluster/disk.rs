//! Keeps the capacity and the free space in the metadata of a node up to date.

use std::{
    convert::Infallible,
    future, io,
    path::{Path, PathBuf},
};

use leasehold::coordination::{Ttl, membership::NodeMetadata};
use tokio::time;

use crate::exit::CliError;

/// A path in the file system whose space the node publishes, if there is one.
pub(super) struct Disk(Option<PathBuf>);

impl Disk {
    /// Measures the file system of `path` for the first time.
    pub(super) fn new(path: Option<PathBuf>, metadata: &mut NodeMetadata) -> Result<Self, CliError> {
        if let Some(path) = &path {
            *metadata = measure(path, metadata).map_err(|error| {
                CliError::usage(format!(
                    "cannot measure {}: {error}; give --disk a path that exists",
                    path.display()
                ))
            })?;
        }
        Ok(Self(path))
    }

    /// Measures once in each `ttl`, and calls `set` if the result differs from `published`.
    pub(super) async fn publish(
        &self,
        mut published: NodeMetadata,
        ttl: Ttl,
        set: impl AsyncFn(NodeMetadata) -> leasehold::Result<()>,
    ) -> Infallible {
        let Some(path) = &self.0 else { return future::pending().await };
        loop {
            time::sleep(ttl.get()).await;
            // A disk that has failed has no space to offer.
            let measured = measure(path, &published).unwrap_or_else(|_| published.clone().capacity(0, 0));
            // After an error, the next measurement is published.
            if differs(&published, &measured) && set(measured.clone()).await.is_ok() {
                published = measured;
            }
        }
    }
}

fn measure(path: &Path, metadata: &NodeMetadata) -> io::Result<NodeMetadata> {
    let space = rustix::fs::statvfs(path)?;
    let bytes = |blocks: u64| blocks.saturating_mul(space.f_frsize);
    Ok(metadata.clone().capacity(bytes(space.f_blocks), bytes(space.f_bavail)))
}

/// Returns whether the free space has changed by more than 1 % of the capacity, or the capacity by
/// as much. Each published change causes work in all nodes.
fn differs(old: &NodeMetadata, new: &NodeMetadata) -> bool {
    let limit = old.capacity_bytes.unwrap_or(0) / 100;
    let exceeds = |old: Option<u64>, new: Option<u64>| old.unwrap_or(0).abs_diff(new.unwrap_or(0)) > limit;
    exceeds(old.capacity_bytes, new.capacity_bytes) || exceeds(old.free_bytes, new.free_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_change_of_free_space_is_not_published() {
        let space = |capacity, free| NodeMetadata::default().capacity(capacity, free);
        assert!(!differs(&space(1000, 500), &space(1000, 490)));
        assert!(differs(&space(1000, 500), &space(1000, 489)));
        assert!(differs(&space(1000, 0), &space(0, 0)) && differs(&space(0, 0), &space(1000, 0)));
    }
}
