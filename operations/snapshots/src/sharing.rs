//! Keeps a restore out of its repository, and tells a missing layer from damage.

use leasehold_core::{
    Error, ErrorKind, Result, Store,
    safety::{Encoding, Frame},
};

use crate::{Snapshot, index::part_key, source::if_readable};

/// Refuses to restore `snapshot` into its own repository, or into a clone or a replica of that.
pub(crate) async fn check_is_not_repository(destination: &Store, snapshot: &Snapshot) -> Result<()> {
    // Unlike a read, a list does not need the layers of the repository.
    if destination.list(part_key(&snapshot.id, 0)).await?.is_empty() {
        return Ok(());
    }
    let message = format!(
        "the store is the repository of snapshot {}, so nothing was written; use a new store",
        snapshot.id
    );
    Err(Error::invalid_input(message).with_store(destination))
}

/// Checks that `repository` has the key and the layers of the index of `snapshot`.
pub(crate) async fn check_is_readable(repository: &Store, snapshot: &Snapshot) -> Result<()> {
    // A repaired catalog does not name the key of each index, so only a read finds a missing key.
    let own = Encoding::of(repository);
    if !own.encrypts() && snapshot.encodings().is_none_or(|saved| saved.repository == own) {
        return Ok(());
    }
    let key = part_key(&snapshot.id, 0);
    repository.head(&key).await?;
    check_has_layers(repository, &key).await
}

/// Fails if the catalog or index at `key` only looks damaged, because `repository` lacks a layer.
pub(crate) async fn check_has_layers(repository: &Store, key: &str) -> Result<()> {
    let start = if_readable(repository.get(key).range(0..Frame::START_BYTES).await)?.flatten();
    let Some(start) = start else { return Ok(()) };
    let Some(frame) = Frame::of(&if_readable(start.bytes().await)?.unwrap_or_default()) else {
        return Ok(());
    };
    let message = format!(
        "{key:?} was stored through the layer {frame}, so nothing was changed; name a stack file of the \
         repository that has this layer"
    );
    Err(Error::new(ErrorKind::Corrupt, message).with_store(repository))
}
