//! Keeps a repository readable for the stores that use it.
//!
//! All of them share the catalog, which has the layers and the key of its last writer. So only a
//! store that has snapshots in the repository may change these, as it does when a key is rotated.

use leasehold_core::{
    Error, ErrorKind, Result, Store,
    safety::{Encoding, Frame},
};

use crate::{Snapshot, catalog::Catalog, index::part_key, source::if_readable};

/// Returns the last snapshot, if its creator may be unable to read what `repository` writes.
pub(crate) fn last_with_other_encoding<'a>(catalog: &'a Catalog, repository: &Store) -> Option<&'a Snapshot> {
    let last = catalog.snapshots.last()?;
    Encoding::of(repository).needs_more_than(last.encodings()?.repository).then_some(last)
}

/// Checks that a snapshot of `source` keeps the encoding of the catalog, or may change it.
pub(crate) async fn check_may_create(
    catalog: &Catalog,
    repository: &Store,
    source: &Store,
    name: &str,
) -> Result<()> {
    let Some(last) = last_with_other_encoding(catalog, repository) else { return Ok(()) };
    if last.encodings().is_some_and(|saved| Encoding::of(repository).rearranges(saved.repository)) {
        let message = "the last snapshot has these layers in another order or underlying store, so nothing was \
                       written; use its stack file (if only underlying stores were added or removed, add \
                       --change-encoding)";
        return Err(Error::invalid_input(message).with_store(repository));
    }
    for snapshot in catalog.snapshots.iter().rev().filter(|snapshot| !snapshot.is_of_a_copy()) {
        // The job of a clone can have the same chosen name, but not the same URL.
        let needs_identity = snapshot.origin.as_ref().is_some_and(|it| it.is_named && it.id.is_some());
        if snapshot.source == name && !needs_identity || snapshot.is_only_of(source).await? {
            return Ok(());
        }
    }
    let message = format!(
        "{} uses this repository with another key or other layers, so nothing was written; use the same ones or \
         another repository (if all its users have these, add --change-encoding)",
        last.source
    );
    Err(Error::invalid_input(message).with_store(repository))
}

/// Checks that the originals can still read the catalog after a clone has pruned its snapshots.
pub(crate) fn check_clone_may_prune(catalog: &Catalog, repository: &Store) -> Result<()> {
    if last_with_other_encoding(catalog, repository).is_none() {
        return Ok(());
    }
    let message = "the store is a clone or was restored, and the last snapshot has another key or other layers, so \
                   nothing was written; use the same ones, or create a snapshot with these first";
    Err(Error::invalid_input(message).with_store(repository))
}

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
    // A repair does not know with which key an index was written.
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
