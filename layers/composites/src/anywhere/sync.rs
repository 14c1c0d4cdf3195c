//! Compares the records of all keys in all regions, and merges those that differ.

use leasehold_core::{ErrorKind, Result};
use parking_lot::Mutex;

use super::{regions::Regions, replicas::Replicas};
use crate::mirror::{MirrorCheck, MirrorStats};

impl Regions {
    /// Merges the records of all keys. Keys that fail are counted.
    ///
    /// No deletion guard is needed: a merge removes only what a write has replaced, whichever store
    /// is old.
    ///
    /// # Errors
    /// The error of a region that cannot be listed. The others are merged with each other.
    pub(crate) async fn run_sync(&self, is_dry_run: bool, stats: &Mutex<MirrorStats>) -> Result<()> {
        let merge = |mut replicas: Replicas| async move {
            let outdated = replicas.outdated();
            if !is_dry_run {
                replicas.merge().await;
            }
            let mut stats = stats.lock();
            stats.compared += self.all.len() as u64 - 1;
            match replicas.check() {
                Ok(()) => stats.copied += outdated,
                Err(error) => {
                    tracing::warn!(%error, "a key was not merged");
                    stats.failed += 1;
                }
            }
            Ok(())
        };
        self.visit(&|_| true, merge).await
    }

    /// Adds the keys whose records differ or are damaged to `check`.
    ///
    /// With `heals`, it repairs them. With `is_dry_run`, it only counts the repairs.
    ///
    /// # Errors
    /// The error of a region that cannot be read or written.
    pub(crate) async fn check(
        &self,
        heals: bool,
        is_dry_run: bool,
        check: &Mutex<MirrorCheck>,
    ) -> Result<()> {
        let compare = |mut replicas: Replicas| async move {
            let is_same = is_intact(&replicas)? && replicas.outdated() == 0;
            if heals && !is_same {
                replicas.include_damaged().await?;
                if !is_dry_run {
                    replicas.merge().await;
                }
            }
            let is_healed = heals && !is_same && is_intact(&replicas)?;
            let mut check = check.lock();
            check.compared += self.all.len() as u64 - 1;
            check.different += u64::from(!is_same);
            check.healed += u64::from(is_healed);
            if !is_same && !is_healed {
                check.report(replicas.key);
            }
            Ok(())
        };
        self.visit(&|_| true, compare).await
    }
}

/// Returns `false` if a record is damaged, and any other failure as an error.
fn is_intact(replicas: &Replicas) -> Result<bool> {
    match replicas.check() {
        Err(error) if error.kind() == ErrorKind::Corrupt => Ok(false),
        result => result.map(|()| true),
    }
}
