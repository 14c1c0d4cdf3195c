//! One layer `encrypt` of a stack, and the search for old keys in the stores below it.

use std::{future::ready, sync::atomic::AtomicU64};

use futures_util::stream::{StreamExt, TryStreamExt};
use leasehold_core::{
    Result,
    safety::{InternalFolder, KeyId, Origin, Record, SNAPSHOT_HISTORY},
};
use leasehold_layers::Encrypt;

use super::{RekeyReport, Uses, rewrite::Rewriter, scan};
use crate::stack::{
    Stack, members_in_use,
    settings::{EncryptSettings, LayerSettings},
    source::Source,
};

/// A layer `encrypt` in a stack file.
pub(super) struct EncryptedLevel<'a> {
    pub(super) stack: &'a Stack,
    /// The number of layers below it.
    pub(super) position: usize,
    pub(super) settings: &'a EncryptSettings,
    /// The old store of a migration accepts no writes, and neither does one below `read-only`.
    pub(super) is_frozen: bool,
}

impl EncryptedLevel<'_> {
    /// Returns the stack below the layer. A cache could return values that were replaced.
    pub(super) fn below(&self) -> Stack {
        let layers = self.stack.layers[..self.position].iter();
        let layers = layers.filter(|(_, layer)| !matches!(layer, LayerSettings::Cache(_))).cloned().collect();
        Stack { layers, ..self.stack.clone() }
    }

    pub(super) async fn rewriter<'a>(
        &self,
        is_dry_run: bool,
        checked: &'a AtomicU64,
    ) -> Result<Rewriter<'a>> {
        let below = self.below().open_as_member().await?.store;
        let keys = self.settings.key_ring()?;
        let encrypted = below.clone().layer(Encrypt::new(keys.clone()));
        let current = KeyId::new(&self.settings.keys[0].id).expect("the layer has accepted the id");
        let (prefix, atomic_prefix) = self.prefixes();
        Ok(Rewriter { below, encrypted, keys, current, prefix, atomic_prefix, is_dry_run, checked })
    }

    /// Returns the start of the keys that the layer receives, and that of a layer `atomic` outside.
    fn prefixes(&self) -> (String, Option<String>) {
        // Other programs can use the keys outside of a namespace, with other encryption keys.
        let above = &self.stack.layers[self.position..];
        let prefix_of = |layers: &[_]| Stack { layers: layers.to_vec(), ..self.stack.clone() }.key_prefix();
        let prefix = prefix_of(above);
        let atomic = above.iter().position(|(_, layer)| matches!(layer, LayerSettings::Atomic(_)));
        let atomic_prefix = atomic.map(|index| prefix_of(&above[..index])).filter(|outer| *outer != prefix);
        (prefix, atomic_prefix)
    }

    /// Searches each store below the layer, because a combined store hides its replicas.
    pub(super) async fn find_remaining(&self, checked: &AtomicU64, report: &mut RekeyReport) -> Result<()> {
        let (below, has_old_keys) = (self.below(), !report.old_keys.is_empty());
        let mut remaining = Vec::from_iter(has_old_keys.then_some(&below));
        while let Some(stack) = remaining.pop() {
            remaining.extend(members_in_use(stack).await.into_iter().rev());
            let prefix = stack.key_prefix();
            if !prefix.is_empty() {
                report
                    .unchecked
                    .push(format!("other namespaces than {prefix:?}; run it with their stack files"));
            }
            report.unchecked.extend(stack.hidden_values());
            let opened = stack.open_as_member().await?;
            let (store, mut uses) = (&opened.store, Uses::new());
            let mut values = match (&stack.source, opened.mirrors.last()) {
                (Source::Replicated(source), Some(regions)) if source.writes_anywhere() => {
                    // In the underlying stores, a header hides the frame of such a value.
                    let entries =
                        store.list("").all().stream().try_filter(|it| {
                            ready(source.writes_anywhere_to(&format!("{prefix}{}", it.key)))
                        });
                    let values = scan::encrypted_values(store, entries.boxed(), checked);
                    let siblings =
                        scan::encrypted_siblings(regions).map_ok(|(key, id)| (key, id, Some("siblings")));
                    values.map_ok(|(entry, id)| (entry.key, id, None)).chain(siblings).boxed()
                }
                (source, _) if source.members().is_empty() => {
                    let values = scan::encrypted_values(store, store.list("").all().stream(), checked);
                    values.map_ok(|(entry, id)| (entry.key, id, None)).boxed()
                }
                _ => continue,
            };
            while let Some((key, id, kind)) = values.try_next().await? {
                // A store keeps these records from before it was combined, and nothing reads them.
                let is_unused = !below.source.members().is_empty()
                    && Origin::folder_of(&key) == Some("_leasehold/encoded/");
                // The cache of a tiered store is only read for values that the cold store has, too.
                if !is_unused && !Record::RetiredKey.matches(&key) && !Record::ColdCache.matches(&key) {
                    uses.entry((id, kind.unwrap_or(kind_of(&key)))).or_insert((0, key)).0 += 1;
                }
            }
            report.add_uses(store, uses);
        }
        Ok(())
    }
}

impl Stack {
    /// Names the values in the underlying stores of a combined store whose own encryption cannot be
    /// seen.
    fn hidden_values(&self) -> Option<String> {
        let encrypts = |(_, layer): &(usize, LayerSettings)| matches!(layer, LayerSettings::Encrypt(_));
        let what = match &self.source {
            source if source.members().is_empty() => return None,
            _ if self.layers.iter().any(encrypts) => "replicas, cold values and the trash",
            Source::Replicated(source) if source.writes_anywhere() => {
                "unsynced writes and the trash of multi-primary keys"
            }
            _ => return None,
        };
        Some(format!("{what} in {}", self.stores().join(", ")))
    }
}

fn kind_of(key: &str) -> &'static str {
    match InternalFolder::of(key) {
        None => "values",
        _ if Record::Trash.matches(key) => "kept values",
        Some(InternalFolder::Snapshots) if !key.ends_with(SNAPSHOT_HISTORY) => "snapshot objects",
        Some(_) => "records",
    }
}
