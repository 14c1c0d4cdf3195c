//! The notes about stores that have two possible owners: a store and a clone of it.

use leasehold_core::{Store, safety::Gate};
use leasehold_log::BlockStatus;
use leasehold_stack::OpenStack;

use crate::{Context, text::size};

/// The shared stores in which no job removes anything.
#[derive(Default)]
pub(crate) struct Contested {
    names: Vec<String>,
    /// The size of the values that these stores keep, without blocks.
    trashed_bytes: u64,
}

impl Contested {
    /// Adds the contested stores of `opened`. Its cold stores must have had a run, or a dry run.
    pub(crate) async fn add_stack(&mut self, opened: &OpenStack) {
        let mut found = Vec::from_iter(opened.tiered.iter().filter_map(|tiered| tiered.contested_store()));
        for mirror in &opened.mirrors {
            found.extend(mirror.contested_replicas().await);
        }
        for partitioned in &opened.partitioned {
            // The command has reported a store that fails.
            if partitioned.is_contested().await.unwrap_or(false) {
                found.push((partitioned.store().to_string(), 0));
            }
        }
        for (name, bytes) in found {
            self.names.push(name);
            self.trashed_bytes += bytes;
        }
    }

    /// Adds the contested block stores of a log.
    pub(crate) fn add_blocks(&mut self, status: &BlockStatus) {
        for store in &status.stores {
            if store.is_contested && !self.names.contains(&store.address) {
                self.names.push(store.address.clone());
            }
        }
    }

    /// Adds the contested stores of `opened`, and sends the note about all of them.
    pub(crate) async fn note_with(mut self, cx: &Context, opened: &OpenStack) {
        self.add_stack(opened).await;
        if let Some((fact, advice)) = self.note() {
            cx.note(&format!("{fact}; {advice}"));
        }
    }

    /// Returns the fact and the next step, or `None` if no store is contested.
    pub(crate) fn note(&self) -> Option<(String, String)> {
        let names = self.names.join(", ");
        let trashed = match self.trashed_bytes {
            0 => String::new(),
            bytes => format!(" ({} are kept so far)", size(bytes)),
        };
        let advice = "after a move, run leasehold adopt --skip-ids 0; for staging, run leasehold detach in the clone, \
                      and then leasehold adopt in the original";
        (!self.names.is_empty()).then(|| {
            (
                format!("A store and its clone may both use {names}, so nothing is removed there{trashed}"),
                advice.to_owned(),
            )
        })
    }
}

/// Warns that a recovery from `shared` can return the writes of a clone, if one has written to it.
pub(crate) async fn warn_of_writes_of_clone(cx: &Context, shared: &Store) {
    // The recovery reports a store that fails.
    if Gate::has_contest(shared).await.unwrap_or(false) {
        cx.warn(&format!(
            "a store and its clone have both used {shared}, so the result can have the values of both; that \
             is harmless if the store was only moved"
        ));
    }
}
