//! The value that the updates of one put change in turn.

use std::{any::Any, sync::Arc};

use leasehold_core::{Bytes, Error, ErrorKind, Json, Key, Result};
use serde::{Serialize, de::DeserializeOwned};

use super::finite::Finite;
use crate::FencedStore;

/// The limit of the JSON of a cell. Each put writes all of it, and must end within 10 s.
const MAX_VALUE_BYTES: usize = 8 << 20;

/// A value of the program's type.
pub(super) type Parsed = Arc<dyn Any + Send + Sync>;

/// The result of the updates that have succeeded so far.
pub(super) struct Draft<'a> {
    pub(super) store: &'a FencedStore,
    pub(super) key: &'a Key,
    /// `None` if the cell has no value.
    pub(super) json: Option<Bytes>,
    /// The result of parsing `json`, unless a function has taken it.
    pub(super) parsed: Option<Parsed>,
}

impl Draft<'_> {
    /// Returns a value to change. The draft stays the same until [`set`](Self::set).
    pub(super) fn take<T: DeserializeOwned + Default + Send + Sync + 'static>(&mut self) -> Result<T> {
        let parsed = self.parsed.take().and_then(|parsed| Arc::into_inner(parsed.downcast().ok()?));
        parsed.map_or_else(|| parse(self.json.as_ref()), Ok)
    }

    /// Replaces the value, if each later owner can load the new one.
    pub(super) fn set<T: Serialize + DeserializeOwned + Send + Sync + 'static>(
        &mut self,
        value: &T,
    ) -> Result<()> {
        let json = Json(value).to_bytes()?;
        // A fenced put can have stored a larger value, which must be able to shrink.
        if json.len() > MAX_VALUE_BYTES.max(self.json.as_ref().map_or(0, Bytes::len)) {
            return Err(Error::invalid_input(format!(
                "a cell has at most {MAX_VALUE_BYTES} bytes, and this one would have {}; divide its data \
                 among several cells",
                json.len()
            )));
        }
        self.store.check_size(self.key, Some(&json))?;
        let parsed: T =
            value.serialize(Finite).and_then(|()| serde_json::from_slice(&json)).map_err(|source| {
                let message =
                    "the new value would not parse back from JSON; remove what JSON lacks, such as NaN";
                Error::invalid_input(message).with_source(source)
            })?;
        self.json = Some(json);
        self.parsed = Some(Arc::new(parsed));
        Ok(())
    }

    pub(super) fn clear(&mut self) {
        (self.json, self.parsed) = (None, None);
    }
}

/// Returns the value of a cell, or `Corrupt`.
pub(super) fn parse<T: DeserializeOwned + Default>(json: Option<&Bytes>) -> Result<T> {
    let Some(json) = json else { return Ok(T::default()) };
    serde_json::from_slice(json).map_err(|source| {
        let message = "the value is not JSON of the type of the cell, and was not changed; use the type \
                       that wrote it, or repair it with a fenced put or from a backup";
        Error::new(ErrorKind::Corrupt, message).with_source(source)
    })
}
