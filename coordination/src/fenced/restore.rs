//! Restores a fenced value without lowering its fencing token.

use leasehold_core::{Bytes, ErrorKind, Key, Result, Store};

use super::{
    header::{Header, MAX_HEADER_BYTES, is_fenced},
    store::FencedStore,
};
use crate::{Token, history::History};

impl FencedStore {
    /// Returns `true` if `key` has a fenced record in the plain `store`.
    ///
    /// # Errors
    /// The errors of the store. A damaged value is not a fenced record.
    ///
    /// # Cost
    /// One read of at most 4 KiB.
    pub async fn is_fenced(store: &Store, key: &Key) -> Result<bool> {
        let read = async {
            let Some(object) = store.get(key).range(0..MAX_HEADER_BYTES as u64).await? else {
                return Ok(false);
            };
            Ok(is_fenced(&object.bytes().await?))
        };
        let result: Result<bool> = read.await;
        match result {
            // An empty value has no such range.
            Err(error) if matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::InvalidInput) => Ok(false),
            result => result,
        }
    }

    /// Returns the record with which a program that restores backups must replace `stored`.
    ///
    /// It has the value of `saved`, and the greater of both fencing tokens. With the saved
    /// token, a former holder could write the key again. Returns `saved` unless both are records of
    /// one lease.
    pub fn restored_record(saved: &Bytes, stored: &Bytes) -> Bytes {
        match (Header::decode(saved), Header::decode(stored)) {
            (Ok((old, value)), Ok((new, _))) if old.lease == new.lease && old.token < new.token => {
                Header { token: new.token, ..old }.encode(value.as_ref())
            }
            _ => saved.clone(),
        }
    }

    /// Returns the record with `value` that follows `stored`, for a program that holds no lease.
    ///
    /// It keeps the fencing token. A new record belongs to `lease`, and accepts each of its
    /// holders.
    ///
    /// # Errors
    /// [`Corrupt`](ErrorKind::Corrupt) if `stored` is not a fenced record.
    #[doc(hidden)]
    pub fn next_record(store: &Store, lease: &str, stored: Option<&Bytes>, value: &Bytes) -> Result<Bytes> {
        let operation = store.environment().random_id();
        let header = match stored.map(Header::decode).transpose()? {
            Some((header, _)) => Header { history: header.history.successor(operation), ..header },
            None => Header { lease: lease.into(), token: Token::new(0), history: History::first(operation) },
        };
        Ok(header.encode(Some(value)))
    }
}
