//! The marker, which shows that a store is used through the layer, and in which format.

use futures_util::future::try_join;
use leasehold_core::{
    Error, ErrorKind, GetOptions, Precondition, Result, StorageAdapter, safety::Frame, versioned,
};
use parking_lot::Mutex;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::keys;

/// The format of the marker, of headers and of commit records.
pub(crate) const FORMAT: u64 = 1;
const MAX_MARKER_BYTES: u64 = 4096;
/// The number of times that the marker is sent if responses are lost.
const MAX_ATTEMPTS: usize = 4;

/// What a handle knows about the marker.
///
/// The first calls can all read it. With a lock, a call that is not polled would block the others.
#[derive(Debug, Default)]
pub(crate) struct Marker {
    /// Whether the marker exists, or `None` if it must be read.
    exists: Mutex<Option<bool>>,
}

impl Marker {
    /// Announces the layer to the store and checks the format, once. Returns `true` if the marker
    /// is known to exist.
    pub(crate) async fn prepare_read(&self, store: &dyn StorageAdapter) -> Result<bool> {
        if let Some(exists) = *self.exists.lock() {
            return Ok(exists);
        }
        let ((), exists) = try_join(announce(store), exists(store)).await?;
        let mut known = self.exists.lock();
        *known = Some(exists).max(*known);
        Ok(exists)
    }

    /// Creates the marker, once. Reads do not, so that a layer that was added by mistake changes
    /// nothing.
    pub(crate) async fn prepare_write(&self, store: &dyn StorageAdapter) -> Result<()> {
        let mut attempts = 0;
        while !self.prepare_read(store).await? {
            attempts += 1;
            let content = format!(r#"{{"format":{FORMAT}}}"#);
            match store.put(&keys::marker(), content.into(), Precondition::Absent.into()).await {
                Ok(_) => *self.exists.lock() = Some(true),
                // If this call is dropped, the next one reads the marker before it sends it again.
                Err(error)
                    if attempts < MAX_ATTEMPTS && (error.is_conflict() || error.is_indeterminate()) =>
                {
                    self.exists.lock().take_if(|exists| !*exists);
                }
                Err(error) => return Err(nothing_changed(error)),
            }
        }
        Ok(())
    }
}

/// Returns the error for a layer above another one. Its headers would be part of the values.
pub(crate) fn second_layer() -> Error {
    Error::invalid_input(
        "the store has the layer Atomic already, below this one or on its server; remove the upper one",
    )
}

/// Sends the request after which a store of `leasehold::open` accepts the keys of the layer.
///
/// A store that has the layer refuses it.
async fn announce(store: &dyn StorageAdapter) -> Result<()> {
    let key = keys::announcement();
    match store.head(&key).await {
        // Over HTTP, only the response to a get has the reason.
        Err(error) if !error.is_retryable() => {
            Err(store.get(&key, GetOptions::default()).await.err().unwrap_or(error))
        }
        result => result.map(drop),
    }
}

/// Parses the marker or a commit record.
pub(crate) fn decode_record<T: DeserializeOwned>(json: &[u8]) -> Result<T> {
    let message = match Frame::of(json) {
        Some(layer) => {
            format!("this record was written through the layer {layer}; add it below the layer Atomic")
        }
        None => "this record of the layer Atomic is damaged; restore a snapshot into a new store".to_owned(),
    };
    let damaged = || Error::new(ErrorKind::Corrupt, &message);
    versioned::decode_or("this record of the layer Atomic", json, FORMAT, damaged)
}

async fn exists(store: &dyn StorageAdapter) -> Result<bool> {
    let key = keys::marker();
    let Some(object) = store.get(&key, GetOptions::default()).await?.found() else { return Ok(false) };
    let checked = object.body.receive(MAX_MARKER_BYTES).await.and_then(|json| decode_record(&json));
    checked.map(|IgnoredAny| true).map_err(|error| error.with_context("get", &key))
}

/// Converts the error of a write that changes no value for callers, even if it was applied.
pub(crate) fn nothing_changed(error: Error) -> Error {
    if !error.is_indeterminate() {
        return error;
    }
    let message = "the store did not confirm a write that prepares this one; nothing was changed, try again";
    Error::new(ErrorKind::Unavailable, message).with_source(error)
}
