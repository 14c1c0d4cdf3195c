//! Compares the clones in a stack with their originals.

use std::pin::pin;

use futures_util::stream::TryStreamExt;
use leasehold_composites::has_same_content;
use leasehold_core::{Key, ListOptions, Result, Store, pair_lists, safety::InternalFolder};

use super::{Cloned, Source, Stack};

impl Stack {
    /// Returns the name of an original, and a key whose last write its clone in this stack lacks.
    ///
    /// Returns `None` if there is no such key, or if no original is found.
    ///
    /// # Errors
    /// The first error of a clone or of its original.
    ///
    /// # Cost
    /// A list of both stores, and two reads for each value that is later in the original.
    #[doc(hidden)]
    pub async fn find_later_write_of_original(&self) -> Result<Option<(String, Key)>> {
        for stack in self.clone().without_writes().with_descendants() {
            if let Ok(Some(Cloned { clone, original, is_adopted: false, has_same_role: true })) =
                stack.find_original(self, None).await
                && let Some(url) = stack.url_of_original(&original, &clone.to_string())
                && let Ok(other) = (Self { source: Source::Url(url), ..stack.clone() }).open_as_member().await
                && let Some(key) =
                    find_later_write(&other.store, &stack.open_as_member().await?.store).await?
            {
                return Ok(Some((original, key)));
            }
        }
        Ok(None)
    }
}

async fn find_later_write(original: &Store, clone: &Store) -> Result<Option<Key>> {
    let (original, clone) = (&**original.adapter(), &**clone.adapter());
    let mut pairs =
        pin!(pair_lists(original.list(ListOptions::default()), clone.list(ListOptions::default())));
    while let Some((entry, cloned)) = pairs.try_next().await? {
        let Some(entry) = entry.filter(|entry| is_data(&entry.key)) else { continue };
        // A copy can round the times down, so the contents decide.
        if cloned.is_none_or(|cloned| cloned.metadata.modified < entry.metadata.modified)
            && !has_same_content(original, clone, &entry.key).await?
        {
            return Ok(Some(entry.key));
        }
    }
    Ok(None)
}

/// Returns `false` for locks, and for the records of the stores themselves.
fn is_data(key: &Key) -> bool {
    !matches!(InternalFolder::of(key), Some(InternalFolder::Locks | InternalFolder::Leasehold))
}
