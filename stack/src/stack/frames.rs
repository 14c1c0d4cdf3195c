//! Compares the layers of a stack with those that its store has recorded.

use std::sync::Arc;

use leasehold_core::{
    Error, Result,
    safety::{FENCED_PREFIX, Frame, KeyId},
};

use super::{OpenStack, Stack, settings::LayerSettings};
use crate::guard::OwnLayers;

impl Stack {
    /// Checks that the value of `key`, as this stack has returned it, is fit for a user.
    ///
    /// `start` is the value, or at least its first 512 bytes.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the value has the
    /// header of a fenced store, or the frame of a layer that this stack lacks.
    pub fn check_value(&self, key: &str, start: &[u8]) -> Result<()> {
        if start.starts_with(FENCED_PREFIX.as_bytes()) {
            return Err(Error::invalid_input(format!(
                "{key:?} is a fenced value, which only the holder of its lock may change; read it with `leasehold \
                 get --unfenced`, or with read_unfenced in a program (--raw keeps its header)"
            )));
        }
        let is_missing = |layer: &&str| !self.layers.iter().any(|(_, own)| own.name() == *layer);
        let Some(layer) =
            Frame::of(start).filter(|it| *it != Frame::Atomic).map(Frame::name).filter(is_missing)
        else {
            return Ok(());
        };
        Err(Error::invalid_input(format!(
            "{key:?} was written through the layer {layer}; use the stack file that has it (`leasehold get --raw` \
             prints the stored bytes)"
        )))
    }

    /// Returns the layers that give values a frame.
    pub(super) fn own_layers(&self) -> Result<OwnLayers> {
        let mut own = OwnLayers { prefix: self.key_prefix(), ..OwnLayers::default() };
        // The guard sees only the frames that no layer below them has changed.
        let mut is_visible = true;
        for (_, layer) in &self.layers {
            let name = layer.name();
            if matches!(name, "compress" | "encrypt" | "verify") {
                own.frames.layers.insert(name.to_owned());
            }
            if is_visible && matches!(name, "encrypt" | "verify") {
                own.frames.required.insert(name.to_owned());
            }
            is_visible &= !matches!(name, "atomic" | "compress" | "encrypt");
            if let LayerSettings::Encrypt(settings) = layer {
                let ring = settings.key_ring()?;
                let check = |id| Some((KeyId::new(id)?, ring.fingerprint(id)?));
                own.keys = ring.ids().filter_map(check).collect();
                own.frames.keys.extend(own.keys.first().cloned());
                if let Some((prefix, add)) = self.decoder() {
                    own.decoder = Some(Arc::new(move |store| Ok((add(store)?, prefix.len()))));
                }
            }
        }
        Ok(own)
    }
}

/// Records the layers of `opened` in its stores. With `force`, they replace the recorded ones.
///
/// # Errors
/// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a store was written with
/// another key under the same id, and the errors of the stores.
pub async fn record_layers(opened: &OpenStack, force: bool) -> Result<()> {
    for guard in &opened.guards {
        match if force { guard.rewrite().await } else { guard.record_own().await } {
            // An underlying store that is down receives its record with its first value.
            Err(error) if error.is_outage() && !force && opened.guards.len() > 1 => {}
            result => result?,
        }
    }
    Ok(())
}
