//! The parts of a stack file that `upgrade` needs: its one store, and its keys.

use leasehold_core::{Error, Result};
use leasehold_layers::Encrypt;

use super::{Stack, settings::LayerSettings};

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
