//! Tests the content of logs and snapshots against the checksums that their formats have.

use std::collections::HashSet;

use futures_util::stream::TryStreamExt;
use leasehold_core::{Bytes, Key, Result, Store, versioned};
use leasehold_formats::{
    KnownKey, UnknownFormat,
    log::{log_of_block, segment, slot::Slot},
    snapshots::{Checksum, Extent, PartSeal},
};

use crate::{
    mirror::replica::{Replica, damage::unless_unreadable, manifest::Order},
    same_value::has_same_content,
};

impl Replica {
    /// Returns whether the value of `key` in `store` matches its checksums.
    ///
    /// Returns `None` if the key is no such content, is absent, or the layers cannot read it.
    pub(in crate::mirror) async fn matches_checksums(
        &self,
        store: &Store,
        key: &Key,
    ) -> Result<Option<bool>> {
        let is_segment = |bytes: &Bytes| Ok(segment::decode_end(bytes)?.is_some());
        let is_intact: fn(&Bytes) -> Result<bool, UnknownFormat> = match KnownKey::of(key) {
            None if log_of_block(key).is_some() => is_segment,
            Some((_, KnownKey::Segment(_))) => is_segment,
            Some((_, KnownKey::Slot(_))) => |bytes| Ok(Slot::decode(bytes)?.is_some()),
            Some((_, KnownKey::Index(_))) => |bytes| Ok(PartSeal::open(bytes)?.is_some()),
            Some((namespace, KnownKey::Data(name)))
                if let Some(catalog) = self.read_catalog(namespace).await? =>
            {
                let values = self.read_indexes(namespace, &catalog, |it| (it.data == name).then_some(it));
                return unless_unreadable(self.has_values(store, key, values.await?).await);
            }
            _ => return Ok(None),
        };
        let bytes = self.read_decoded(store, key).await?;
        (!bytes.is_empty()).then(|| is_intact(&bytes).map_err(versioned::unknown)).transpose()
    }

    /// Returns `true` for content that the layers read as the same bytes in both stores.
    pub(in crate::mirror) async fn decodes_alike(&self, key: &Key) -> Result<bool> {
        if !matches!(Order::of(key), Some(Order::Content { .. })) {
            return Ok(false);
        }
        let ((primary, _), (replica, key)) =
            (self.with_layers(&self.link.primary, key)?, self.with_layers(&self.link.replica, key)?);
        unless_unreadable(has_same_content(&**primary.adapter(), &**replica.adapter(), &key).await)
    }

    async fn has_values(&self, store: &Store, key: &Key, values: HashSet<Extent>) -> Result<Option<bool>> {
        let (store, key) = self.with_layers(store, key)?;
        for Extent { offset, size, crc64, .. } in &values {
            let read = store.get(&key).range(*offset..offset.saturating_add(*size));
            let Some(object) = read.await? else { return Ok(None) };
            let mut digest = Checksum::digest();
            let mut chunks = object.body.into_stream();
            while let Some(chunk) = chunks.try_next().await? {
                digest.update(&chunk);
            }
            if Checksum::from(&digest) != *crc64 {
                return Ok(Some(false));
            }
        }
        Ok((!values.is_empty()).then_some(true))
    }
}
