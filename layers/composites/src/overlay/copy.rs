//! Copies values to the new store.

use std::mem::take;

use leasehold_core::{GetOptions, Key, Precondition, Result, job::Reservation};

use super::{
    Overlay,
    bare_tombstones::{check_object, may_be_bare_tombstone},
};
use crate::put_copy::put_copy;

impl Overlay {
    /// Copies a value unless the new store has a value or a tombstone for its key. Returns the size
    /// of the value if it was copied.
    ///
    /// Any number of processes can copy the same value. If one is stopped, another one continues.
    pub(crate) async fn copy_value(
        &self,
        key: &Key,
        memory: Option<&mut Reservation<'_>>,
    ) -> Result<Option<u64>> {
        let object = match memory {
            Some(reservation) => reservation.get(&*self.old, key).await?,
            None => self.old.get(key, GetOptions::default()).await?.found(),
        };
        let Some(mut object) = object else { return Ok(None) };
        // With the attribute of a copy, a tombstone that has lost its own would become a value.
        if self.old_has_tombstones() && may_be_bare_tombstone(&object.metadata) {
            if self.new.head(key).await?.is_some() {
                return Ok(None);
            }
            check_object(&*self.old, key, &mut object).await?;
        }
        let metadata = &mut object.metadata;
        if self.attributes.is_tombstone(metadata) {
            return Ok(None);
        }
        self.translate_old(metadata);
        metadata.attributes =
            self.attributes.add_copied_from(take(&mut metadata.attributes), &metadata.version)?;
        let size = metadata.size;
        Ok(put_copy(&*self.new, key, object, Precondition::Absent).await?.then_some(size))
    }
}
