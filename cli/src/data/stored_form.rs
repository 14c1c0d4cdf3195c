//! Recognises values that were read without a layer through which they were written.
//!
//! A program can store such bytes on purpose, so only commands that do harm refuse them.

use leasehold::{
    Body, Error, ErrorKind, Key, Store,
    safety::{Encoding, Frame},
};

use crate::{exit::CliError, output};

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

/// Returns the frame of the value of `key`, if it is in the stored form of a layer.
pub(crate) async fn frame_of(store: &Store, key: &str) -> Result<Option<Frame>, Error> {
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
