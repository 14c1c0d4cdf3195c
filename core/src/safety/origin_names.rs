//! The record with which a clone finds its original.

use serde::{Deserialize, Serialize};

use crate::{Error, ErrorKind, Result, Store};

/// The names of an original and of its predecessor.
///
/// They are in a value, because many tools copy no attributes, and attributes must be short ASCII.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Names {
    /// The name of the original.
    pub(super) store: Option<String>,
    /// The name of the store from which an adopted original was copied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) parent: Option<String>,
}

impl Names {
    /// Returns the names in `key`. Names that were written through other layers are unknown.
    pub(super) async fn read(store: &Store, key: &str) -> Result<Self> {
        let read = async {
            let Some(record) = store.get(key).await? else { return Ok(Self::default()) };
            Ok::<_, Error>(serde_json::from_slice(&record.bytes().await?).unwrap_or_default())
        };
        match read.await {
            Err(error) if error.kind() == ErrorKind::Corrupt => Ok(Self::default()),
            names => names,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn record_matches_the_sample() {
        let sample = include_str!("../../../tests/samples/0.1.1/origin-names.json").trim_end();
        let names = Names { store: Some("fs:/srv/büro".to_owned()), parent: Some("fs:/srv/old".to_owned()) };
        assert_eq!(serde_json::to_string(&names).unwrap(), sample);
    }
}
