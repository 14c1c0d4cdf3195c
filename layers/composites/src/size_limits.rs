//! Finds the values that another store does not accept, before a move to it starts.

use leasehold_core::{Entry, Error, Result, Store};

/// Checks that `target` accepts the size of a value that `source` has listed.
///
/// A move would otherwise stop the writes to `source`, and could never end.
pub(crate) async fn check_fits(source: &Store, entry: &Entry, target: &Store) -> Result<()> {
    let (key, limit) = (&entry.key, target.capabilities().limits().max_value_bytes);
    if entry.metadata.size <= limit {
        return Ok(());
    }
    // A list can report the size of the stored form.
    match source.head(key).await?.map(|metadata| metadata.size).filter(|size| *size > limit) {
        None => Ok(()),
        Some(size) => Err(Error::invalid_input(format!(
            "{key:?} has {size} bytes, and {target} accepts at most {limit}, so nothing was copied; use a store with a \
             higher limit, such as a directory or a bucket"
        ))),
    }
}
