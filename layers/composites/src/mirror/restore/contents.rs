//! Compares the contents that several replicas have for one write.

use std::cmp::Reverse;

use leasehold_core::{ErrorKind, Key, Result, Version};

use crate::{
    mirror::replica::{Replica, source_attribute::Stored},
    same_value::read_digest,
};

/// The bytes that some replicas have for a write.
pub(crate) struct Content<'a> {
    pub(crate) digest: [u8; 32],
    /// The first replica that has these bytes.
    pub(crate) replica: &'a Replica,
    /// The number of replicas that have them.
    pub(crate) votes: usize,
}

/// Returns the contents of the write `version` in `replicas`, the most frequent one first.
///
/// Leaves out those that a layer rejects. If several remain, all but one are damaged, too.
pub(crate) async fn intact_contents<'a>(
    replicas: &[&'a Replica],
    key: &Key,
    version: &Version,
) -> Result<Vec<Content<'a>>> {
    let mut contents = Vec::<Content<'_>>::new();
    for replica in replicas {
        let read = match read_digest(&*replica.store, key).await {
            Err(error) if error.kind() == ErrorKind::Corrupt => None,
            read => read?,
        };
        let Some((stored, digest)) = read else { continue };
        if !matches!(replica.read_stored(stored), Ok(Stored::Copy(primary)) if primary.version == *version) {
            continue;
        }
        if let Some(content) = contents.iter_mut().find(|content| content.digest == digest) {
            content.votes += 1;
        } else if !replica.scope.is_rejected(&replica.link.replica, key).await? {
            contents.push(Content { digest, replica, votes: 1 });
        }
    }
    contents.sort_by_key(|content| Reverse(content.votes));
    Ok(contents)
}
