//! Compares a file with the ETag of a value, which saves its download.

use std::{
    fmt::Write as _,
    fs::File,
    io::{self, Read},
    path::Path,
};

use leasehold::{Capability, Metadata, Store, safety::Encoding};
use md5::{Digest, Md5};

/// The default size of a part of an upload, in bytes. Other sizes give another ETag.
const PART_BYTES: u64 = 8 << 20;

/// Returns `true` if a listed version can be the ETag of the very bytes that a read returns.
pub(in crate::commands::data) fn lists_etags(store: &Store) -> bool {
    let capabilities = store.capabilities();
    !capabilities.supports(Capability::UniqueVersions)
        && capabilities.supports(Capability::ExactListSizes)
        && capabilities.supports(Capability::Linearizable)
        && Encoding::of(store) == Encoding::PLAIN
}

/// Returns `true` if the version of `value` is the ETag that S3 computes from the MD5 of the file.
///
/// `false` proves nothing, because a server can compute its ETags in another way.
pub(in crate::commands::data) async fn has_etag(path: &Path, value: Metadata) -> bool {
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
