//! Reads a value of the primary unless the replica has it already.

use leasehold_core::{Capability, GetOptions, GetResult, Key, Metadata, Result, job::Reservation};

use super::Replica;

impl Replica {
    /// Returns `true` if a primary without unique versions still has the value that was `copied`.
    ///
    /// Its version can be derived from the content alone, so the attributes are compared, too.
    pub(super) async fn has_same_metadata(&self, key: &Key, copied: Option<&Metadata>) -> Result<bool> {
        Ok(copied.is_some()
            && !self.has_unique_versions()
            && self.head_in_primary(key).await?.as_ref() == copied)
    }

    /// Works like [`read_primary`](Self::read_primary), and lets the value fit its `reservation`.
    pub(super) async fn read_reserved(
        &self,
        key: &Key,
        copied: Option<Metadata>,
        reservation: Option<&mut Reservation<'_>>,
    ) -> Result<GetResult> {
        match (self.read_primary(key, copied).await?, reservation) {
            (GetResult::Found(object), Some(reservation)) => {
                let again = || async { Ok(self.read_primary(key, None).await?.found()) };
                Ok(reservation.fit(Some(object), again).await?.map_or(GetResult::NotFound, GetResult::Found))
            }
            (result, _) => Ok(result),
        }
    }

    /// Reads the value in the primary unless it is the one that was `copied`.
    async fn read_primary(&self, key: &Key, copied: Option<Metadata>) -> Result<GetResult> {
        let Some(copied) = copied else { return self.primary.get(key, GetOptions::default()).await };
        if self.has_unique_versions() {
            return self.primary.get(key, GetOptions::default().if_none_match(copied.version)).await;
        }
        match self.primary.get(key, GetOptions::default()).await? {
            GetResult::Found(object) if object.metadata == copied => Ok(GetResult::NotModified),
            result => Ok(result),
        }
    }

    /// Returns the metadata of a value in the primary, as its replica has it.
    pub(crate) async fn head_in_primary(&self, key: &Key) -> Result<Option<Metadata>> {
        let mut metadata = self.primary.head(key).await?;
        if let Some(metadata) = &mut metadata {
            self.attributes.remove_from(&mut metadata.attributes);
        }
        Ok(metadata)
    }

    pub(crate) fn has_unique_versions(&self) -> bool {
        self.primary.capabilities().supports(Capability::UniqueVersions)
    }
}
