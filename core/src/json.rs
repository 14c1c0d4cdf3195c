//! Values that are stored as JSON.

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};

use crate::{Body, Error, ErrorKind, IntoBody, Result};

/// The start of each value that a fenced store has written.
const FENCED_MAGIC: &[u8] = b"leasehold-fenced/";

/// A value to be stored as JSON.
///
/// Read it back with [`Store::get_json`](crate::Store::get_json) or
/// [`Object::json`](crate::Object::json):
///
/// ```
/// # use leasehold_core::{Json, Result, Store};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> Result<()> {
/// # let store = Store::new(leasehold_memory::Memory::new());
/// store.put("users/42", Json(("ada", 36))).await?;
/// let (name, age): (String, u8) = store.get_json("users/42").await?.unwrap();
/// # assert_eq!((name.as_str(), age), ("ada", 36));
/// # Ok(()) }
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Json<T>(pub T);

impl<T: Serialize> Json<T> {
    /// Serializes the value.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](ErrorKind::InvalidInput) if the value cannot be represented in
    /// JSON.
    pub fn to_bytes(&self) -> Result<Bytes> {
        serde_json::to_vec(&self.0)
            .map(Bytes::from)
            .map_err(|source| Error::invalid_input("the value cannot be written as JSON").with_source(source))
    }
}

impl<T: DeserializeOwned> Json<T> {
    /// Deserializes a value from JSON.
    ///
    /// # Errors
    /// Returns [`Corrupt`](ErrorKind::Corrupt) if `bytes` are not JSON that fits `T`.
    pub fn from_bytes(bytes: &[u8]) -> Result<T> {
        serde_json::from_slice(bytes).map_err(|source| {
            let message = if bytes.starts_with(FENCED_MAGIC) {
                "the key belongs to a fenced store; read it through one, or with `FencedStore::read_unfenced`"
            } else if source.is_data() {
                "the value is not JSON of the expected shape; read it with the type that it was written with"
            } else {
                "the value is not JSON; check that all programs use the same layers, such as Encrypt"
            };
            Error::new(ErrorKind::Corrupt, message).with_source(source)
        })
    }
}

impl<T: Serialize> IntoBody for Json<T> {
    fn into_body(self) -> Result<Body> {
        self.to_bytes().map(Body::from)
    }
}
