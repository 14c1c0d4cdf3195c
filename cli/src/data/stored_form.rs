//! Recognises values that were read without a layer through which they were written.
//!
//! A program can store such bytes on purpose, so only commands that do harm refuse them.

use std::future::ready;

use futures_util::stream::StreamExt;
use leasehold::{
    Body, Entry, Error, ErrorKind, Key, Store,
    safety::{Encoding, FOLDER, Frame, InternalFolder},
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

/// Refuses a new log or sequence in `folder`, if `store` lacks a layer of all its programs.
///
/// They could never use that name, and all their snapshots would be incomplete.
pub(crate) async fn refuse_new_plain_record(store: &Store, folder: &str) -> Result<(), CliError> {
    if Encoding::of(store).changes_records() || store.list(folder).stream().next().await.is_some() {
        return Ok(());
    }
    // The command itself reports an underlying store that has failed.
    let entries: Vec<_> =
        store.list("").stream().take(MAX_SAMPLES).filter_map(|it| ready(it.ok())).collect().await;
    let mut record = None;
    for Entry { key, .. } in entries.into_iter().filter(|entry| !entry.key.starts_with(FOLDER)) {
        if !Frame::is_foreign(store, &key).await.unwrap_or(false) {
            return Ok(());
        }
        // Any other key can be in a namespace, whose programs do not use these records.
        record = record.or(Some(key).filter(|key| InternalFolder::at_root(key).is_some()));
    }
    let Some(key) = record else { return Ok(()) };
    Err(CliError::usage(format!(
        "the programs use this store through the layer encrypt or verify, as in {key:?}, so nothing was written; use \
         their stack file, or a namespace"
    )))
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
