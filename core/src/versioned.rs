//! Stored records with a format number, and the error for a number that this program does not know.
//!
//! The formats of a record are numbered from 1, and a program reads all of them up to its `newest`.
//! The values of programs have no number, and keep their [`UnknownFields`] instead.
//! This module is outside of the promise of compatibility.

mod raw_json;
mod unknown_fields;

use std::fmt::Display;

use leasehold_formats::UnknownFormat;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
pub use unknown_fields::{UnknownFields, change_json};

use crate::{Bytes, Error, Json, Result};

/// Checks that this program knows the format `found`. `what` names the record in the error.
///
/// # Errors
/// Returns [`InvalidInput`](crate::ErrorKind::InvalidInput) if it does not. The kind is not
/// `Corrupt`, because callers repair or delete corrupt records.
pub fn check(what: impl Display, found: u64, newest: impl Into<u64>) -> Result<()> {
    UnknownFormat::check(what, found, newest.into()).map_err(unknown)
}

/// Converts the error of a decoder to that of [`check`].
///
/// With an implementation of `From`, programs would need more type annotations for `?`.
pub fn unknown(error: UnknownFormat) -> Error {
    Error::invalid_input(error.to_string())
}

/// Returns a JSON object with the field `format`, followed by the fields of `content`.
pub fn encode(format: impl Into<u64>, content: &impl Serialize) -> Result<Bytes> {
    #[derive(Serialize)]
    struct Record<T> {
        format: u64,
        #[serde(flatten)]
        content: T,
    }
    Json(Record { format: format.into(), content }).to_bytes()
}

/// Parses a JSON object. Checks its field `format` first, because the other fields depend on it.
///
/// # Errors
/// Returns the errors of [`check`] and of [`Json::from_bytes`].
pub fn decode<T: DeserializeOwned>(what: impl Display, json: &[u8], newest: impl Into<u64>) -> Result<T> {
    check(what, Json::<Header>::from_bytes(json)?.format, newest)?;
    Json::from_bytes(json)
}

/// Works like [`decode`], but returns the error of `damaged` if `json` is not such a record.
pub fn decode_or<T: DeserializeOwned>(
    what: impl Display,
    json: &[u8],
    newest: impl Into<u64>,
    damaged: impl Fn() -> Error,
) -> Result<T> {
    let damaged = |source| damaged().with_source(source);
    check(what, serde_json::from_slice::<Header>(json).map_err(damaged)?.format, newest)?;
    serde_json::from_slice(json).map_err(damaged)
}

/// The only field that a JSON record has in every format.
#[derive(Deserialize)]
struct Header {
    format: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ErrorKind::{Corrupt, InvalidInput};

    #[test]
    fn decode_distinguishes_unknown_formats_from_damage() {
        for (json, kind, part) in [
            (r#"{"format":3}"#, InvalidInput, "format 3, but this program knows only formats up to 2"),
            (r#"{"format":0}"#, InvalidInput, "the record has format 0"),
            (r#"{"format":2}"#, Corrupt, "shape"),
            ("{}", Corrupt, "shape"),
        ] {
            let error = decode::<String>("the record", json.as_bytes(), 2_u64).unwrap_err();
            assert!(error.kind() == kind && error.message().contains(part), "{error:?}");
        }
    }
}
