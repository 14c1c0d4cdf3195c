//! The records that distinguish a renamed cold store or replica from its clone.

use leasehold_core::{
    Result, Store,
    safety::{FOLDER, Origin, find_record},
    store_url::StoreUrl,
};

/// The folder of the records, below that of the role.
const SUBFOLDER: &str = "follower/";

/// The [`Origin`] of a single cold store or replica, for the case that its name changes.
///
/// A missing path does not show a move, because its disk may not be mounted. And a served store has
/// both a path and a URL. Unlike an identity, these records do not matter while the name stays. So
/// a backup can take the place of the store.
#[derive(Clone, Copy, Debug)]
pub struct FollowerOrigin<'a>(pub &'a Store);

impl FollowerOrigin<'_> {
    /// Returns whether the store was copied since it last followed its hot store or primary.
    ///
    /// Returns `None` if the store has no records, as after an earlier release.
    ///
    /// # Errors
    /// The error of the store.
    pub async fn is_clone(self) -> Result<Option<bool>> {
        match self.find().await? {
            Some((origin, true)) => Box::pin(origin.is_copy()).await.map(Some),
            _ => Ok(None),
        }
    }

    /// Records that the store is the original. Writes nothing if it is that already.
    pub(crate) async fn record(self) -> Result<()> {
        let Some((origin, exists)) = self.find().await? else { return Ok(()) };
        let is_needed = match exists {
            true => Box::pin(origin.is_copy()).await?,
            // Other services report whether the previous bucket or database still exists.
            false => matches!(StoreUrl(&self.0.to_string()).scheme(), Some("fs" | "sqlite" | "leasehold")),
        };
        if is_needed { Box::pin(origin.record()).await } else { Ok(()) }
    }

    /// Returns the records, and whether they exist.
    ///
    /// Returns `None` for a combined store, whose underlying stores have origins of their own.
    async fn find(self) -> Result<Option<(Origin, bool)>> {
        let (folder, record) = find_record(self.0, &format!("{SUBFOLDER}origin-version")).await;
        let exists = record?.is_some();
        Ok((folder == FOLDER).then(|| (Origin::new(self.0, folder + SUBFOLDER), exists)))
    }
}
