//! Tests the content of logs and snapshots against the checksums that their formats have.

use std::collections::HashSet;

use crc_fast::{CrcAlgorithm, Digest};
use futures_util::stream::TryStreamExt;
use leasehold_core::{Json, Key, Result, Store};
use serde::Deserialize;

use super::{IndexLine, logs, split_content};
use crate::{
    mirror::{copy::Replica, damage::unless_unreadable, write_once::log_of_block},
    same_value::has_same_content,
};

/// The first line of a part of an index.
#[derive(Deserialize)]
struct IndexHeader {
    /// The checksum of the other lines.
    crc64: String,
}

impl Replica {
    /// Returns whether the value of `key` in `store` matches its checksums.
    ///
    /// Returns `None` if the key is no such content, is absent, or the layers cannot read it.
    pub(in crate::mirror) async fn matches_checksums(
        &self,
        store: &Store,
        key: &Key,
    ) -> Result<Option<bool>> {
        let content = split_content(key);
        let is_intact = match content.as_ref().and_then(|(_, _, path)| path.split_once('/')) {
            None if log_of_block(key).is_some() => logs::is_intact_segment,
            Some(("slots", _)) => logs::ends_with_checksum,
            Some(("segments", _)) => logs::is_intact_segment,
            Some(("index", _)) => is_intact_index,
            Some(("data", name))
                if let Some((manifest, folder, _)) = &content
                    && let Some(catalog) = self.read_manifest(manifest).await? =>
            {
                let values = self.read_indexes(folder, &catalog, |line| (line.data == name).then_some(line));
                return unless_unreadable(self.has_values(store, key, values.await?).await);
            }
            _ => return Ok(None),
        };
        let bytes = self.read_decoded(store, key).await?;
        Ok((!bytes.is_empty()).then(|| is_intact(&bytes)))
    }

    /// Returns `true` for content that the layers read as the same bytes in both stores.
    pub(in crate::mirror) async fn decodes_alike(&self, key: &Key) -> Result<bool> {
        if split_content(key).is_none() {
            return Ok(false);
        }
        let ((home, _), (replica, key)) =
            (self.with_layers(&self.link.home, key)?, self.with_layers(&self.link.replica, key)?);
        unless_unreadable(has_same_content(&**home.adapter(), &**replica.adapter(), &key).await)
    }

    async fn has_values(&self, store: &Store, key: &Key, values: HashSet<IndexLine>) -> Result<Option<bool>> {
        let (store, key) = self.with_layers(store, key)?;
        for IndexLine { offset, size, crc64, .. } in &values {
            let read = store.get(&key).range(*offset..offset.saturating_add(*size));
            let Some(object) = read.await? else { return Ok(None) };
            let mut digest = Digest::new(CrcAlgorithm::Crc64Nvme);
            let mut chunks = object.body.into_stream();
            while let Some(chunk) = chunks.try_next().await? {
                digest.update(&chunk);
            }
            if u64::from_str_radix(crc64, 16) != Ok(digest.finalize()) {
                return Ok(Some(false));
            }
        }
        Ok((!values.is_empty()).then_some(true))
    }
}

pub(super) fn is_intact_index(part: &[u8]) -> bool {
    let Some(end) = part.iter().position(|byte| *byte == b'\n') else { return false };
    let actual = crc_fast::checksum(CrcAlgorithm::Crc64Nvme, &part[end + 1..]);
    Json::<IndexHeader>::from_bytes(&part[..end])
        .is_ok_and(|it| u64::from_str_radix(&it.crc64, 16) == Ok(actual))
}
