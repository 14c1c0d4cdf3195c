//! Replicates the keys of logs and of repositories in an order that loses nothing.
//!
//! A compaction writes a segment, then the root of its partition, and then deletes slots. Snapshots
//! write data, then the catalog, and a prune deletes older data. A small delete would reach a
//! replica before a large write, so the replica would have neither the old nor the new data.
//!
//! The order follows from the content of both stores. So it also holds for a write that another
//! process has left to the next sync.

use std::future::ready;

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    BoxFuture, Entry, Key, ListOptions, Precondition, Prefix, Result,
    job::{Memory, Reservation},
    pair_lists,
};
use leasehold_formats::{
    KnownKey,
    log::{ROOT, SEGMENTS},
    snapshots::{CATALOG, FOLDER},
};

use super::{Copied, CopyRules, Replaced, Replica};
use crate::scan::copy_all;

/// The place of a key in the order. A manifest is the root of a partition, or a catalog.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Order {
    /// The key is a manifest. It follows the new content with this prefix.
    Manifest { content: String },
    /// The key is content. Its removal follows this manifest.
    Content { manifest: String },
}

impl Order {
    /// Returns `None` for a key that can be replicated at any time.
    pub(crate) fn of(key: &str) -> Option<Self> {
        let (start, kind) = KnownKey::of(key)?;
        Some(match kind {
            KnownKey::Settings => return None,
            KnownKey::Root => Self::Manifest { content: format!("{start}{SEGMENTS}") },
            KnownKey::Slot(_) | KnownKey::Segment(_) => Self::Content { manifest: format!("{start}{ROOT}") },
            KnownKey::Catalog => Self::Manifest { content: format!("{start}{FOLDER}") },
            KnownKey::Index(_) | KnownKey::Data(_) => Self::Content { manifest: format!("{start}{CATALOG}") },
        })
    }
}

impl Replica {
    /// Copies the keys that a replica needs before the `replaced` value of a key can change.
    ///
    /// Returns `false` if one of them is older in the primary.
    pub(crate) fn copy_earlier_keys<'a>(
        &'a self,
        order: Order,
        replaced: &'a Replaced,
        rules: CopyRules<'a>,
    ) -> BoxFuture<'a, Result<bool>> {
        Box::pin(async move {
            match (order, replaced) {
                (Order::Manifest { content }, _) => {
                    self.copy_missing_content(Prefix::new(content)?, rules).await.map(|()| true)
                }
                (Order::Content { manifest }, Replaced::Copy(_)) => {
                    self.copy_manifest(&Key::from_stored(manifest)?, rules).await
                }
                _ => Ok(true),
            }
        })
    }

    async fn copy_manifest(&self, key: &Key, rules: CopyRules<'_>) -> Result<bool> {
        if !self.scope.contains(key) || self.is_same(key, false).await? {
            return Ok(true);
        }
        // Otherwise each of many removals would upload the same content.
        let _turn = self.manifest_turn.acquire().await.expect("the semaphore is never closed");
        let copied = self.copy_unless_older(key, CopyRules { is_repair: false, ..rules }).await?;
        Ok(copied != Copied::PrimaryIsOlder)
    }

    /// Content is written once, so a list shows whether the replica has it.
    async fn copy_missing_content(&self, prefix: Prefix, rules: CopyRules<'_>) -> Result<()> {
        let options = || ListOptions::prefix(prefix.clone());
        let is_content = |Entry { key, .. }: &Entry| {
            matches!(Order::of(key), Some(Order::Content { .. })) && self.scope.contains(key)
        };
        let missing = pair_lists(self.primary.list(options()), self.store.list(options())).try_filter_map(
            |(primary, stored)| ready(Ok(primary.filter(|primary| stored.is_none() && is_content(primary)))),
        );
        let copy = |key: Key, mut reservation| async move {
            let Some(value) = Reservation::get(&mut reservation, &*self.primary, &key).await? else {
                return Ok(());
            };
            let rules = CopyRules { own_write: None, ..rules };
            match self.replace(&key, Precondition::Absent, Replaced::Nothing, Some(value), rules).await {
                Err(error) if error.is_lost_race() => Ok(()),
                copied => copied.map(drop),
            }
        };
        copy_all(&Memory::default(), missing, copy).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn order_is_found_in_any_namespace() {
        for start in ["", "a/b/"] {
            let of = |key: &str| Order::of(&format!("{start}{key}"));
            let manifest = |content: &str| Some(Order::Manifest { content: format!("{start}{content}") });
            let content = |manifest: &str| Some(Order::Content { manifest: format!("{start}{manifest}") });
            assert_eq!(of("_cluster/logs/a/0/1/root"), manifest("_cluster/logs/a/0/1/segments/"));
            assert_eq!(of("_cluster/logs/a/0/1/slots/7"), content("_cluster/logs/a/0/1/root"));
            assert_eq!(of("_snapshots/catalog"), manifest("_snapshots/"));
            assert_eq!(of("_snapshots/index/a/0"), content("_snapshots/catalog"));
            for key in ["root", "_snapshots/source", "_cluster/logs/a/0/groups/g/offsets/0"] {
                assert_eq!(of(key), None, "{key}");
            }
        }
    }
}
