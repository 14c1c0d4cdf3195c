//! Finds an underlying store that is named without its own layer `Compress`.
//!
//! The other layers that change values make the record of the store unreadable. This one does not,
//! so compressed bytes would be copied to the other stores as if they were the value.

use leasehold_core::{
    Error, Result, Store,
    safety::{Encoding, Frame},
};

/// The number of values that a process reads at its start to find a compressed one.
pub(crate) const MAX_SAMPLED_VALUES: usize = 1_000;

/// Returns `true` if `store` has the layer `Compress`.
pub(crate) fn compresses(store: &Store) -> bool {
    Encoding::of(store).exceeds(Encoding::PLAIN, Frame::Compress)
}

/// Checks the layers of underlying `stores`. Each comes with whether its record names the layer.
///
/// # Cost
/// No request, unless a store lacks its recorded layer. Then up to `max_values` reads.
pub(crate) async fn check_layers(stores: Vec<(&Store, bool)>, max_values: usize) -> Result<()> {
    let count = stores.len();
    let lacking = stores.into_iter().filter(|(store, is_compressed)| *is_compressed && !compresses(store));
    let lacking: Vec<_> = lacking.map(|(store, _)| store).collect();
    // If all stores lack the layer, their values are copied as they are stored.
    if lacking.len() == count {
        return Ok(());
    }
    for store in lacking {
        // The layer may have moved to a server, or may never have changed a value.
        let found = Frame::find_in_first(max_values, store, |frame| frame == Frame::Compress).await?;
        if let Some((key, _)) = found {
            let message = format!(
                "the store lacks the layer compress, which values such as {key:?} need; name its stack file in \
                 place of its URL"
            );
            return Err(Error::invalid_input(message).with_store(store));
        }
    }
    Ok(())
}
