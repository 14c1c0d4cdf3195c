//! The layers through which programs use a log.
//!
//! A timer with another layer would write segments that these programs cannot read.

use leasehold_core::{
    Error, Result,
    safety::{Encoding, Frame},
};

use super::Log;
use crate::{settings::Settings, tail::Tail};

impl Log {
    /// Checks that the writers can read what [`compact`](Self::compact) would write.
    ///
    /// Call it in a timer whose store may have other layers than that of the programs.
    ///
    /// # Errors
    /// [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if there are messages to compact,
    /// and the store has a layer `Compress` or `Verify` that no writer has used at that place.
    pub async fn check_layers(&self) -> Result<()> {
        let settings = self.settings().await?;
        let Some(layer) = settings.layers.and_then(|layers| self.added_layer(layers)) else { return Ok(()) };
        for partition in self.all_partitions(&settings) {
            if Tail::at_floor(&partition).await?.cursor != Tail::at_end(&partition).await?.cursor {
                return Err(Error::invalid_input(format!(
                    "no program has appended to log {:?} through the layer {layer} at this position, so it was not \
                     compacted or changed; use the stack file of its programs (if they have these layers, retry after \
                     their next append)",
                    self.name()
                )));
            }
        }
        Ok(())
    }

    /// Returns a layer of the store that no writer of the log has used.
    ///
    /// # Errors
    /// The error of the store.
    #[doc(hidden)]
    pub async fn further_layer(&self) -> Result<Option<Frame>> {
        Ok(self.settings().await?.layers.and_then(|layers| self.added_layer(layers)))
    }

    /// Returns settings without an unfinished resize, and records the layers of the caller.
    pub(crate) async fn settings_for_writer(&self) -> Result<Settings> {
        let settings = self.finish_resize().await?;
        if settings.layers.is_none_or(|layers| self.added_layer(layers).is_some()) {
            let record = |settings: &mut Settings| {
                let own = Encoding::of(&self.store).without_keys();
                let all = settings.layers.unwrap_or_default().union(own);
                // A change of the underlying stores can move a layer, so the last writer decides.
                settings.layers = Some(if own.rearranges(all) { own } else { all });
                Ok(())
            };
            self.update_settings(record).await?;
        }
        Ok(settings)
    }

    fn added_layer(&self, recorded: Encoding) -> Option<Frame> {
        [Frame::Compress, Frame::Verify]
            .into_iter()
            .find(|layer| Encoding::of(&self.store).adds_to(recorded, *layer))
    }
}
