//! Recognises values that were read without a layer through which they were written.
//!
//! A program can store such bytes on purpose, so only commands that do harm refuse them.

use futures_util::stream::StreamExt;
use leasehold::{
    Body, Entry, Error, ErrorKind, Key, Store,
    safety::{Encoding, FOLDER, Frame, InternalFolder, SNAPSHOT_HISTORY},
};

use crate::{exit::CliError, output};

/// The number of values that show the layers of the programs.
const MAX_SAMPLES: usize = 100;

/// Warns if the value of `key` is in the stored form of a layer. Returns the unchanged `body`.
pub(super) async fn warn_of_read(key: &str, body: Body) -> Result<Body, CliError> {
    let (frame, body) = Frame::peek(body).await?;
    if let Some(layer) = frame {
        output::print_error(&format!(
            "warning: {key:?} is returned as the layer {layer} has stored it; to decode it, use the stack file that \
             has this layer"
        ));
    }
    Ok(body)
}

/// Refuses to let a command change a `value` that is in the stored form of a layer.
pub(super) fn refuse_edit(key: &str, value: &[u8]) -> Result<(), Error> {
    let Some(layer) = Frame::of(value) else { return Ok(()) };
    Err(Error::invalid_input(format!(
        "{key:?} was written through the layer {layer}, so nothing was written; use the stack file that has this layer"
    )))
}

/// Works like [`refuse_foreign`] for a log or a sequence, unless its `folder` exists.
pub(crate) async fn refuse_new_record(store: &Store, folder: &str) -> Result<(), CliError> {
    match store.list(folder).stream().next().await {
        Some(_) => Ok(()),
        None => refuse_foreign(store).await,
    }
}

/// Refuses a store whose first keys were all written with other layers or keys than `store` has.
///
/// Its programs could not read what `store` writes, and all their snapshots would be incomplete.
pub(crate) async fn refuse_foreign(store: &Store) -> Result<(), CliError> {
    let (mut entries, mut evidence) = (store.list("").stream().take(MAX_SAMPLES), None);
    // The command itself reports an underlying store that has failed.
    while let Some(Ok(Entry { key, .. })) = entries.next().await {
        // A repository has its own layers, and a job without the key writes a plain identity.
        let is_of_job = key.as_str() != SNAPSHOT_HISTORY || Encoding::of(store).encrypts();
        if key.starts_with(FOLDER) || InternalFolder::Snapshots.contains(&key) && is_of_job {
            continue;
        }
        if !Frame::is_foreign(store, &key).await.unwrap_or(false) {
            return Ok(());
        }
        // Any other key can be in a namespace, whose programs have their own layers.
        evidence =
            evidence.or(Some(key).filter(|key| !key.contains('/') || InternalFolder::at_root(key).is_some()));
    }
    let Some(key) = evidence else { return Ok(()) };
    Err(CliError::usage(format!(
        "the programs use this store with other layers or keys, as in {key:?}, so nothing was written; use their \
         stack file, or a namespace"
    )))
}

/// Returns the frame of the value of `key`, if it is in the stored form of a layer.
pub(crate) async fn frame_of(store: &Store, key: &Key) -> Result<Option<Frame>, Error> {
    let Some(start) = store.get(key).range(0..Frame::START_BYTES).await? else { return Ok(None) };
    Ok(Frame::of(&start.bytes().await?))
}

/// Refuses to replace an unreadable value with a stored form, which `store` would encode again.
///
/// Returns the unchanged `body`.
pub(super) async fn check_put(store: &Store, key: &Key, body: Body) -> Result<Body, CliError> {
    if Encoding::of(store) == Encoding::PLAIN {
        return Ok(body);
    }
    let (frame, body) = Frame::peek(body).await?;
    let Some(layer) = frame else { return Ok(body) };
    if store.head(key).await.is_err_and(|error| error.kind() == ErrorKind::Corrupt) {
        return Err(CliError::usage(format!(
            "the new value was read without the layer {layer}, so nothing was written; read it with the stack file \
             of the program that wrote it"
        )));
    }
    output::print_error(&format!(
        "warning: the value is in the stored form of the layer {layer}, and reads return it so"
    ));
    Ok(body)
}
