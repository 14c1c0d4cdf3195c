//! The value that the updates of one put change in turn.

use std::{
    any::{Any, TypeId},
    sync::Arc,
};

use leasehold_core::{Bytes, Error, ErrorKind, Json, Result, versioned::UnknownFields};
use serde::{Serialize, de::DeserializeOwned};

use super::lossless::count_wrapped_nulls;

/// The limit of the JSON of a cell. Each put writes all of it, and must end within 10 s.
const MAX_VALUE_BYTES: usize = 8 << 20;

/// A value of the program's type.
pub(in crate::fenced) type Parsed = Arc<dyn Any + Send + Sync>;

/// The result of the updates that have succeeded so far.
#[derive(Default)]
pub(in crate::fenced) struct Draft {
    /// `None` if the cell has no value.
    pub(in crate::fenced) json: Option<Bytes>,
    /// The result of parsing `json`, unless a function has taken it.
    pub(in crate::fenced) parsed: Option<Parsed>,
    /// A type that knows each field of `json`.
    pub(in crate::fenced) known_to: Option<TypeId>,
    /// The limit of the store for a value.
    pub(in crate::fenced) max_bytes: usize,
    /// Whether a result holds only if no earlier write can still arrive.
    pub(in crate::fenced) needs_seal: bool,
    /// Whether the key must be removed.
    pub(in crate::fenced) is_erased: bool,
    pub(in crate::fenced) is_changed: bool,
}

impl Draft {
    /// Lets `change` modify the value. Discards that if it fails.
    pub(super) fn update<T, R, E>(
        &mut self,
        change: impl FnOnce(&mut T) -> Result<R, E>,
    ) -> Result<Result<R, E>>
    where
        T: Serialize + DeserializeOwned + Default + Send + Sync + 'static,
    {
        let mut value: T = self.take()?;
        let is_known = self.json.is_none() || self.known_to == Some(TypeId::of::<T>());
        // Two parses can order a `HashMap` differently, so only this instance shows a change.
        let compares = !self.is_changed || self.json.is_none() || !is_known;
        let before = compares.then(|| Json(&value).to_bytes()).transpose()?;
        let result = change(&mut value);
        if result.is_ok() {
            let (json, stored) = (Json(&value).to_bytes()?, self.json.as_ref().filter(|_| !is_known));
            let unknown = stored.zip(before.as_ref()).and_then(|(a, b)| UnknownFields::find::<T>(a, b));
            let wrapped_nulls = count_wrapped_nulls(&value)?;
            // The first update of a value also stores its new defaults and names.
            let is_generated = || self.json.is_none() && Json(T::default()).to_bytes().ok() != before;
            if before.as_ref() != Some(&json) || wrapped_nulls > 0 || !is_known || is_generated() {
                self.set::<T>(json, unknown.as_ref(), wrapped_nulls)?;
            }
        }
        Ok(result)
    }

    /// Returns the value. The draft keeps its JSON.
    pub(super) fn take<T: DeserializeOwned + Default + Send + Sync + 'static>(&mut self) -> Result<T> {
        let parsed = self.parsed.take().and_then(|parsed| Arc::into_inner(parsed.downcast().ok()?));
        let value = parsed.map_or_else(|| parse(self.json.as_ref()), Ok)?;
        self.needs_seal = true;
        Ok(value)
    }

    /// Removes the value. With `is_erased`, it leaves no tombstone.
    pub(super) fn clear(&mut self, is_erased: bool) {
        *self = Self { max_bytes: self.max_bytes, needs_seal: true, is_erased, ..Self::default() };
    }

    /// Replaces the value, if each later owner can load the new one.
    fn set<T: Serialize + DeserializeOwned + Send + Sync + 'static>(
        &mut self,
        json: Bytes,
        unknown: Option<&UnknownFields>,
        wrapped_nulls: usize,
    ) -> Result<()> {
        let json = unknown.map_or(Ok(json.clone()), |unknown| unknown.restore(&json))?;
        // A fenced put can have stored a larger value, which must be able to shrink.
        let max_bytes = MAX_VALUE_BYTES.min(self.max_bytes);
        if json.len() > max_bytes.max(self.json.as_ref().map_or(0, Bytes::len)) {
            return Err(Error::invalid_input(format!(
                "a cell has at most {max_bytes} bytes, and this one would have {}; divide its data among \
                 several cells",
                json.len()
            )));
        }
        let parsed: T = serde_json::from_slice(&json).map_err(|source| {
            let message = "the new value would not parse back from JSON; nest it at most 127 levels deep, \
                           and check that its type reads what it writes";
            Error::invalid_input(message).with_source(source)
        })?;
        if wrapped_nulls > 0 && count_wrapped_nulls(&parsed)? < wrapped_nulls {
            let message = "JSON would store a value such as Some(None) as None; use an enum instead";
            return Err(Error::invalid_input(message));
        }
        self.json = Some(json);
        self.parsed = Some(Arc::new(parsed));
        self.known_to = unknown.is_none().then(TypeId::of::<T>);
        (self.is_changed, self.is_erased) = (true, false);
        Ok(())
    }
}

/// Returns the value of a cell, or `Corrupt`.
pub(in crate::fenced) fn parse<T: DeserializeOwned + Default>(json: Option<&Bytes>) -> Result<T> {
    let Some(json) = json else { return Ok(T::default()) };
    serde_json::from_slice(json).map_err(|source| {
        let message = "the value is not JSON of the type of the cell, and was not changed; use the type \
                       that wrote it, or repair it with a fenced put or from a backup";
        Error::new(ErrorKind::Corrupt, message).with_source(source)
    })
}
