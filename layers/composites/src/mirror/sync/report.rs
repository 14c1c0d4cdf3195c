//! The record of what the last sync over a replica has found and missed.

use leasehold_core::{ErrorKind, Result, versioned};
use leasehold_formats::jobs::SYNC_OF;
use serde::{Deserialize, Serialize};

use super::index::IndexLocation;
use crate::mirror::replica::link::Link;

const FORMAT: u32 = 1;

/// The result of the last sync that ended. The replica contains this record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SyncReport {
    /// The number of counted syncs before this one. Older programs count syncs without a report.
    #[serde(rename = "passes")]
    pub(crate) syncs: u64,
    /// The number of keys in the primary.
    pub(crate) keys: u64,
    /// The number of keys that could not be compared or copied.
    pub(crate) failed: u64,
    /// The number of names in the primary that are not valid keys.
    pub(crate) omitted: u64,
    /// The error that ended the sync before the last key.
    pub(crate) error: Option<String>,
    pub(crate) index: IndexLocation,
    /// A key whose value was older in the primary. A later write of it would hide that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) older: Option<String>,
}

impl SyncReport {
    /// Describes what the sync has missed. Returns `None` if it was complete.
    pub(crate) fn missed(&self) -> Option<String> {
        let reasons = [
            self.error.as_ref().map(|error| format!("the last sync has stopped ({error})")),
            (self.failed > 0).then(|| format!("the last sync could not copy {} of the keys", self.failed)),
            (self.omitted > 0)
                .then(|| format!("{} of the names in the primary are not valid keys", self.omitted)),
        ];
        reasons.into_iter().flatten().reduce(|first, second| format!("{first}, and {second}"))
    }
}

impl Link {
    /// Returns the report of the last sync, or an empty one if there is none.
    pub(crate) async fn report(&self) -> Result<SyncReport> {
        let Some(object) = self.replica.get(self.report_key()).await? else {
            return Ok(SyncReport::default());
        };
        let bytes = object.bytes().await?;
        match versioned::decode(format_args!("{:?}", self.report_key()), &bytes, FORMAT) {
            // The next sync replaces a damaged report. Until then, the replica counts as
            // incomplete.
            Err(error) if error.kind() == ErrorKind::Corrupt => {
                Ok(SyncReport { error: Some("its report is damaged".to_owned()), ..Default::default() })
            }
            report => report.map_err(|error| error.with_store(&self.replica)),
        }
    }

    /// Refuses a primary in which the last sync has found an older value.
    pub(crate) async fn check_was_not_older(&self) -> Result<()> {
        self.report().await?.older.map_or(Ok(()), |key| Err(self.older_primary(&key)))
    }

    pub(crate) async fn put_report(&self, content: &SyncReport) -> Result<()> {
        self.replica.put(self.report_key(), versioned::encode(FORMAT, content)?).await.map(drop)
    }

    fn report_key(&self) -> String {
        format!("{}{SYNC_OF}{}", self.folder, self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn report_matches_the_sample() {
        let sample = r#"{"format":1,"passes":3,"keys":9,"failed":2,"omitted":1,"error":null,"index":{"slot":1,"parts":4}}"#;
        let report: SyncReport = versioned::decode("the sample", sample.as_bytes(), FORMAT).unwrap();
        assert_eq!(versioned::encode(FORMAT, &report).unwrap(), sample);
        assert_eq!(
            report.missed().unwrap(),
            "the last sync could not copy 2 of the keys, and 1 of the names in the primary are not valid keys"
        );
        assert_eq!(SyncReport::default().missed(), None);
    }
}
