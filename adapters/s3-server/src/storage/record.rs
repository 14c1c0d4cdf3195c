//! The stored form of the records of buckets and uploads: JSON with a format number.

use leasehold_core::{Bytes, Error, Json, Result, versioned};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

/// The format that this version reads and writes.
const FORMAT: u64 = 1;

/// The only field that a record has in every numbered format.
#[derive(Deserialize)]
struct FormatNumber {
    format: Option<u64>,
}

pub(super) fn encode<T: Serialize>(content: &T) -> Result<Bytes> {
    versioned::encode(FORMAT, content)
}

/// Parses a record.
///
/// # Errors
/// `InvalidInput` if it needs an upgrade or has an unknown format. `Corrupt` if it is not a record.
pub(super) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let Some(format) = Json::<FormatNumber>::from_bytes(bytes)?.format else {
        // The records of preview 1 have the same fields, but no number.
        Json::<T>::from_bytes(bytes)?;
        return Err(Error::invalid_input(
            "the record has the format of Leasehold preview 1; run `leasehold upgrade` on the store of this server",
        ));
    };
    versioned::check("the record", format, FORMAT)?;
    Json::from_bytes(bytes)
}

#[cfg(test)]
mod tests {
    use leasehold_core::ErrorKind;

    use super::*;

    #[test]
    fn record_of_other_format_is_refused_by_name() {
        let error = decode::<String>(br#"{"format":2}"#).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidInput);
        assert!(error.message().contains("has format 2"), "{error}");
    }

    #[test]
    fn record_without_format_names_the_upgrade() {
        let decode = decode::<crate::storage::buckets::Bucket>;
        let error = decode(br#"{"created_unix_ms":5}"#).unwrap_err();
        assert!(error.message().contains("`leasehold upgrade`"), "{error}");
        assert_eq!(decode(b"{}").unwrap_err().kind(), ErrorKind::Corrupt);
    }
}
