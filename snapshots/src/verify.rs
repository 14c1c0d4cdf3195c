//! Verifies the data of a snapshot.

use futures_util::stream::TryStreamExt;
use leasehold_core::{ErrorKind, Result, Store};
use parking_lot::Mutex;

use crate::{
    AffectedKeys, Snapshot, SnapshotProgress,
    base::is_damaged,
    checksum::Checksum,
    data::{StoredData, data_key, read_group, read_large},
    groups::{MAX_CONCURRENT_GROUPS, group},
    index::{SavedValue, read_index},
};

/// Returns the keys whose data is missing or too short.
pub(crate) async fn find_missing(
    store: &Store,
    snapshot: &Snapshot,
    stored: &StoredData,
) -> Result<AffectedKeys> {
    let mut damaged = AffectedKeys::default();
    let mut values = read_index(store, snapshot);
    while let Some(value) = values.try_next().await? {
        if !stored.has(&value) {
            if stored.has_denied {
                // Data whose key is missing is not damaged, and this error names the key.
                let head = store.head(data_key(&value.data)).await;
                if !is_damaged(&head) {
                    head?;
                }
            }
            damaged.add(value.key);
        }
    }
    Ok(damaged)
}

/// Reads all data. Returns the keys whose data is damaged.
pub(crate) async fn find_damaged(
    store: &Store,
    snapshot: &Snapshot,
    progress: &SnapshotProgress,
) -> Result<AffectedKeys> {
    let damaged = Mutex::new(AffectedKeys::default());
    let check_group = async |values| {
        for (value, content) in read_group(store, values).await? {
            let result = match content {
                Ok(Some(content)) => {
                    progress.add_bytes(content.len() as u64);
                    Ok(())
                }
                Ok(None) => check_large(store, &value, progress).await,
                Err(error) => Err(error),
            };
            progress.add_values(1);
            match result {
                Err(error) if error.kind() == ErrorKind::Corrupt => damaged.lock().add(value.key),
                result => result?,
            }
        }
        Ok(())
    };
    let groups = group(read_index(store, snapshot), |value| value.size);
    groups.try_for_each_concurrent(MAX_CONCURRENT_GROUPS, check_group).await?;
    Ok(damaged.into_inner())
}

async fn check_large(store: &Store, value: &SavedValue, progress: &SnapshotProgress) -> Result<()> {
    let body = read_large(store, value).await?;
    Checksum::of_body(body, progress).await?.verify(value.crc64)
}
