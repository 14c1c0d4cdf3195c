//! Recognises a copy of the store of a log while the original is idle.
//!
//! A gate cannot do that, because both have the same content. But in a directory, a copied value
//! has another version. So the store has one key that never changes, and another with its version.

use leasehold_core::{Bytes, Error, Result};

use super::Blocks;

impl Blocks {
    /// Records that the home is the original.
    pub(super) async fn record_origin(&self) -> Result<()> {
        let [origin, recorded] = self.origin_keys();
        let version = match self.home.head(&origin).await? {
            Some(metadata) => metadata.version,
            None => self.home.put(origin, Bytes::new()).await?,
        };
        self.home.put(recorded, version.as_str().to_owned()).await.and(self.home.flush().await)
    }

    /// Fails with `InvalidInput` if the home was copied after [`Self::record_origin`].
    pub(super) async fn check_origin(&self) -> Result<()> {
        let [origin, recorded] = self.origin_keys();
        // Without a record, only the gates decide.
        let Some(recorded) = self.home.get(recorded).await? else { return Ok(()) };
        let recorded = recorded.bytes().await?;
        match self.home.head(origin).await? {
            Some(metadata) if metadata.version.as_str().as_bytes() == recorded => Ok(()),
            _ => Err(Error::invalid_input("the store of the log is a copy").with_store(&self.home)),
        }
    }

    fn origin_keys(&self) -> [String; 2] {
        ["origin", "origin-version"].map(|name| format!("{}{name}", self.folder()))
    }
}
