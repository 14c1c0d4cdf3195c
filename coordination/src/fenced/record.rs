//! Reads fenced records without a lease.

use leasehold_core::{Bytes, IntoKey, Object, Result, Store, Version, safety::Frame};

use super::{
    header::{Header, is_fenced},
    store::FencedStore,
};
use crate::{
    Token,
    call::{CALL_WITHIN, read_with_timeout},
};

/// A record that was written through a [`FencedStore`], with its metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct FencedRecord {
    /// The name of the lease that the record belongs to.
    pub lease: String,
    /// The fencing token of the last holder that wrote or sealed the record.
    pub token: Token,
    /// The number of times the record was written, including seals.
    pub sequence: u64,
    /// The value. `None` if it was deleted, or if the key was sealed without a value.
    pub value: Option<Bytes>,
    /// The version of the record in its store.
    pub version: Version,
}

impl FencedStore {
    /// Removes the header from a whole fenced record, and returns any other `object` unchanged.
    ///
    /// Returns `None` if the value was deleted.
    ///
    /// # Errors
    /// As for [`read_unfenced`](Self::read_unfenced).
    pub async fn without_header(mut object: Object) -> Result<Option<Object>> {
        let start;
        (start, object.body) = Frame::start(object.body).await?;
        if !is_fenced(&start) {
            return Ok(Some(object));
        }
        let mut metadata = object.metadata.clone();
        let Some(value) = Header::decode(&object.bytes().await?)?.1 else { return Ok(None) };
        metadata.size = value.len() as u64;
        Ok(Some(Object::new(metadata, 0..value.len() as u64, value.into())))
    }

    /// Reads a fenced record from a plain store, without a lease. Returns `None` if the key does
    /// not exist.
    ///
    /// The key is not sealed, so the holder may change the value at any time. Use it to inspect
    /// records.
    ///
    /// # Errors
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if the value was not written through a
    ///   `FencedStore`.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if the record has another
    ///   format.
    /// - Any other error of the store.
    ///
    /// # Cost
    /// One read.
    pub async fn read_unfenced(store: &Store, key: impl IntoKey + Send) -> Result<Option<FencedRecord>> {
        let key = key.into_key()?;
        let read = async {
            let Some(object) = store.get(&key).await? else { return Ok(None) };
            let version = object.version().clone();
            Ok(Some((version, object.bytes().await?)))
        };
        let read = read_with_timeout(&*store.environment().clock, CALL_WITHIN, Box::pin(read));
        let Some((version, bytes)) = read.await? else { return Ok(None) };
        let (header, value) = Header::decode_at(&key, &bytes)
            .map_err(|error| error.with_context("get", &key).with_store(store))?;
        let Header { lease, token, history } = header;
        Ok(Some(FencedRecord { lease, token, sequence: history.sequence, value, version }))
    }
}
