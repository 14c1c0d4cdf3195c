//! The stack files of preview 1: they have one store, whose path started at the working
//! directory.

use leasehold_core::{Error, Result};
use leasehold_layers::Encrypt;

use super::{Place, Stack, settings::LayerSettings};

impl Stack {
    /// Returns the URL of the store. Fails if the stack combines several.
    pub(crate) fn single_url(&self) -> Result<&str> {
        match self.stores()[..] {
            [url] if self.source.members().is_empty() => Ok(url),
            _ => Err(Error::invalid_input(
                "the stack file combines several stores; upgrade the old store by its own URL or stack file",
            )),
        }
    }

    /// Returns the layer `encrypt`, if the stack has one.
    pub(crate) fn encrypt_layer(&self) -> Result<Option<Encrypt>> {
        let layer = self.layers.iter().find_map(|(_, layer)| match layer {
            LayerSettings::Encrypt(settings) => Some(settings.build()),
            _ => None,
        });
        layer.transpose().map_err(|error| Error::invalid_input(super::error::redact_keys(error.message())))
    }
}

impl Place<'_> {
    /// Fails if `url` is a relative path that leads to a store only from the working directory.
    ///
    /// Otherwise a program would continue with an empty store, and its ids and fencing tokens would
    /// restart.
    #[cfg(unix)]
    pub(super) fn check_store_is_beside_file(self, url: &str) -> Result<()> {
        use crate::url::directory;

        let is_store = |path: &std::path::Path| path.join(".leasehold/format").exists();
        let resolved = self.resolve(url);
        match (directory(url), directory(&resolved)) {
            (Some(old), Some(new)) if old != new && is_store(old) && !is_store(new) => {
                Err(Error::invalid_input(format!(
                    "a relative path starts at the directory of the stack file, and {new:?} is not a store; \
                 to use the store in the working directory, write its absolute path {:?}",
                    std::path::absolute(old).as_deref().unwrap_or(old)
                )))
            }
            _ => Ok(()),
        }
    }

    #[cfg(not(unix))]
    pub(super) fn check_store_is_beside_file(self, _url: &str) -> Result<()> {
        Ok(())
    }
}
