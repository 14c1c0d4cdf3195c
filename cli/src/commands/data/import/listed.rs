//! Finds new and equal files by a list of the store, which saves a download for each.

use std::{
    collections::HashMap,
    fmt::Write as _,
    fs::File,
    io::{self, Read},
    path::Path,
};

use leasehold::{Capability, Key, Metadata, Store, safety::Encoding};
use md5::{Digest, Md5};

/// The number of files for which one list is read.
pub(super) const MAX_FILES: usize = 1_000;

/// The smallest number of files for which a list is cheaper than reading their keys.
const MIN_FILES: usize = 16;

/// The default size of a part of an upload, in bytes. Other sizes give another ETag.
const PART_BYTES: u64 = 8 << 20;

/// What a list has shown about a key.
pub(super) enum Listed {
    Missing,
    Found(Metadata),
    Unknown,
}

/// Returns what a short list shows about each of `keys`, in their order.
pub(super) async fn find(store: &Store, prefix: &str, keys: &[Option<Key>]) -> Vec<Listed> {
    let capabilities = store.capabilities();
    // Only then can a version be the ETag of the very bytes that a read returns.
    let has_etags = !capabilities.supports(Capability::UniqueVersions)
        && capabilities.supports(Capability::ExactListSizes)
        && capabilities.supports(Capability::Linearizable)
        && Encoding::of(store) == Encoding::PLAIN;
    let first = keys.iter().flatten().min().filter(|_| has_etags && keys.len() >= MIN_FILES);
    // The store may have many other keys, and the caller may lack the permission to list.
    let entries = match first {
        Some(first) => store.list(prefix).all().start_after(first).limit(MAX_FILES).await.ok(),
        None => None,
    };
    let Some(entries) = entries else { return keys.iter().map(|_| Listed::Unknown).collect() };
    let end = entries.get(MAX_FILES - 1).map(|entry| entry.key.clone());
    let mut found: HashMap<_, _> = entries.into_iter().map(|entry| (entry.key, entry.metadata)).collect();
    let is_covered = |key: &&Key| Some(*key) > first && end.as_ref().is_none_or(|end| *key <= end);
    let mut listed = |key| found.remove(key).map_or(Listed::Missing, Listed::Found);
    keys.iter().map(|key| key.as_ref().filter(is_covered).map_or(Listed::Unknown, &mut listed)).collect()
}

/// Returns `true` if the version of `value` is the ETag that S3 computes from the MD5 of the file.
///
/// `false` proves nothing, because a server can compute its ETags in another way.
pub(super) async fn has_etag(path: &Path, value: Metadata) -> bool {
    let path = path.to_owned();
    let is_equal = move || -> io::Result<bool> {
        let file = File::open(path)?;
        Ok(file.metadata()?.len() == value.size
            && etag(file, value.version.as_str().contains('-'))? == value.version.as_str())
    };
    matches!(tokio::task::spawn_blocking(is_equal).await, Ok(Ok(true)))
}

fn etag(mut file: File, is_multipart: bool) -> io::Result<String> {
    let (mut digests, mut buffer) = (Vec::new(), vec![0; 64 << 10]);
    loop {
        let limit = if is_multipart { PART_BYTES } else { u64::MAX };
        let (mut part, mut digest) = ((&mut file).take(limit), Md5::new());
        while let length @ 1.. = part.read(&mut buffer)? {
            digest.update(&buffer[..length]);
        }
        if !is_multipart {
            return Ok(to_hex(&digest.finalize()));
        }
        if part.limit() == limit {
            return Ok(format!("{}-{}", to_hex(&Md5::digest(digests.concat())), digests.len()));
        }
        digests.push(digest.finalize().to_vec());
    }
}

fn to_hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
