//! The steps with which `leasehold::upgrade` changes the format file of preview 1.

use leasehold_core::{Error, ErrorKind, Result};

use crate::{
    blocking::run_blocking,
    internal_files::repair_permissions,
    layout::Generation,
    locks::create_lock_files,
    staging::has_running_writer,
    store::{Fs, Inner},
};

#[doc(hidden)]
impl Fs {
    /// Returns whether the directory needed an upgrade when it was opened.
    pub fn needs_upgrade(&self) -> bool {
        self.0.layout.generation != Generation::Current
    }

    /// Makes all other programs refuse an old directory, until the upgrade is finished.
    pub async fn begin_upgrade(&self) -> Result<()> {
        self.upgrade_step(|inner| {
            // Old programs lock other files, so they would not notice the writes of the upgrade.
            if has_running_writer(&inner.root)? {
                return Err(Error::new(
                    ErrorKind::Unavailable,
                    "another process is writing to the directory; stop it, and run `leasehold upgrade` again",
                ));
            }
            inner.layout.replace(&inner.root, Generation::Upgrading, &inner.environment)
        })
        .await
    }

    /// Makes current programs accept the directory. Old programs continue to refuse it.
    pub async fn finish_upgrade(&self) -> Result<()> {
        self.upgrade_step(|inner| {
            repair_permissions(&inner.root);
            create_lock_files(&inner.root, inner.layout.stripes)?;
            inner.layout.replace(&inner.root, Generation::Current, &inner.environment)
        })
        .await
    }

    async fn upgrade_step(&self, step: fn(&Inner) -> Result<()>) -> Result<()> {
        if !self.needs_upgrade() {
            return Ok(());
        }
        let inner = self.0.clone();
        let result = run_blocking(move || step(&inner)).await;
        result.map_err(|error| error.with_operation("upgrade").with_store(self))
    }
}
