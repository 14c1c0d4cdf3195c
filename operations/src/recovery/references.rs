//! Finds the records of logs and shards that refer to other stores.

use futures_util::TryStreamExt;
use leasehold_core::{
    Entry, Error, ErrorKind, Result, Store,
    safety::{Frame, InternalFolder, Origin},
};
use leasehold_log::Log;
use leasehold_stack::Stack;

use crate::{
    Context,
    logs::{addresses::opener, found::FoundLogs},
};

/// The records in all namespaces of a store that refer to other stores.
#[derive(Default)]
pub(crate) struct References {
    /// The origins that logs and shards have for themselves, if they show a clone.
    pub(crate) cloned_origins: Vec<Origin>,
    /// The logs that have block stores.
    pub(crate) logs: Vec<Log>,
    /// A layer that the store lacks to read one of the origins.
    missing_layer: Option<Frame>,
}

impl References {
    pub(crate) async fn find(cx: &Context, store: &Store) -> Result<Self> {
        let (mut entries, mut found) = (store.list("").all().stream(), FoundLogs::default());
        let mut records = Self::default();
        while let Some(Entry { key, .. }) = entries.try_next().await? {
            found.add(&key);
            let folder = Origin::folder_of(&key).filter(|_| InternalFolder::Cluster.contains(&key));
            let Some(origin) = folder.map(|folder| Origin::new(store, folder)) else { continue };
            let Some(record) = store.get(&key).await? else { continue };
            // Without that layer the log of this record does not open, so its blocks stay
            // unchecked.
            if let Some(layer) = Frame::of(&record.bytes().await?) {
                records.missing_layer = Some(layer);
            } else if origin.is_clone().await? {
                records.cloned_origins.push(origin);
            }
        }
        for (name, log) in found.open(store, &opener()).await {
            match log {
                // A damaged log must not prevent the adoption, which its repair can need first.
                Err(error) if error.kind() == ErrorKind::Corrupt => {
                    cx.warn(&format!("the log {name} is left out: {error}"));
                }
                log => records.logs.extend(Some(log?).filter(Log::has_block_stores)),
            }
        }
        Ok(records)
    }
}

/// Refuses a clone whose logs would still need blocks that its original can delete.
pub(crate) async fn refuse_shared_blocks(cx: &Context, stack: &Stack) -> Result<()> {
    // A former underlying store may not open with the others, and may lack the layers of the
    // programs.
    let records = async { References::find(cx, &stack.open_as_member().await?.store).await };
    let Ok(References { cloned_origins, logs, missing_layer, .. }) = records.await else { return Ok(()) };
    if let Some(layer) = missing_layer {
        return Err(Error::invalid_input(format!(
            "the store refers to blocks or shards in other stores, which cannot be checked without the layer {layer}, \
             so nothing was changed; use the stack file that has this layer"
        )));
    }
    let Some(log) = logs.first().filter(|_| !cloned_origins.is_empty()) else { return Ok(()) };
    Err(Error::invalid_input(format!(
        "log {:?} has its messages in block stores, in which the original can delete them, so nothing was \
         changed; for an independent store, restore a snapshot of the original (if the original is lost, run `leasehold \
         log repair NAME --adopt` first)",
        log.name()
    )))
}
