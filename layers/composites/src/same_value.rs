//! Compares the value of a key in two stores.

use futures_util::{future::try_join, stream::TryStreamExt};
use leasehold_core::{Body, Error, ErrorKind, GetOptions, Key, Metadata, Result, StorageAdapter};
use sha2::{Digest, Sha256};

/// Returns `true` if both stores have a value for `key`, with the same bytes.
pub(crate) async fn has_same_content(
    one: &dyn StorageAdapter,
    other: &dyn StorageAdapter,
    key: &Key,
) -> Result<bool> {
    let digests = try_join(read_digest(one, key), read_digest(other, key)).await?;
    Ok(matches!(digests, (Some((_, one)), Some((_, other))) if one == other))
}

/// Reads a value, and returns its metadata and the hash of its content.
pub(crate) async fn read_digest(
    store: &dyn StorageAdapter,
    key: &Key,
) -> Result<Option<(Metadata, [u8; 32])>> {
    let Some(object) = store.get(key, GetOptions::default()).await?.found() else { return Ok(None) };
    let digest = digest(key, object.body, object.metadata.size).await?;
    Ok(Some((object.metadata, digest)))
}

/// Returns `true` if the value of `key` in `long` is that in `short`, and more bytes.
pub(crate) async fn starts_with(
    long: &dyn StorageAdapter,
    short: &dyn StorageAdapter,
    key: &Key,
) -> Result<bool> {
    let Some((Metadata { size, .. }, expected)) = read_digest(short, key).await? else { return Ok(false) };
    if size == 0 {
        return Ok(long.head(key).await?.is_some_and(|long| long.size > 0));
    }
    match long.get(key, GetOptions::default().range(0..size)).await?.found() {
        Some(start) if start.metadata.size > size => Ok(digest(key, start.body, size).await? == expected),
        _ => Ok(false),
    }
}

async fn digest(key: &Key, body: Body, expected_size: u64) -> Result<[u8; 32]> {
    let (mut digest, mut size) = (Sha256::new(), 0);
    let mut chunks = body.into_stream();
    while let Some(chunk) = chunks.try_next().await? {
        digest.update(&chunk);
        size += chunk.len() as u64;
    }
    if size < expected_size {
        return Err(
            Error::new(ErrorKind::Unavailable, "the read has ended early; retry").with_context("get", key)
        );
    }
    Ok(digest.finalize().into())
}

#[cfg(test)]
mod tests {
    use leasehold_core::Store;
    use leasehold_layers::{Fault, FaultInjection, OperationKind};
    use leasehold_memory::Memory;

    use super::*;

    #[tokio::test]
    async fn digest_of_a_short_read_fails() {
        let (faults, key) = (FaultInjection::new(), Key::new("a").unwrap());
        let store = Store::new(Memory::new()).layer(faults.clone());
        store.put(&key, "value").await.unwrap();
        faults.next_on("a", OperationKind::Get, Fault::TruncateBody).unwrap();
        assert!(read_digest(&**store.adapter(), &key).await.is_err());
    }
}
