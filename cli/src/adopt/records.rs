//! Finds the records of logs and shards that refer to other stores.

use futures_util::stream::TryStreamExt;
use leasehold::{
    Entry, ErrorKind, Stack, Store,
    log::Log,
    safety::{Frame, InternalFolder, Origin},
};

use crate::{
    exit::CliError,
    log::{self, FoundLogs},
    output,
};

/// The records in all namespaces of a store that refer to other stores.
#[derive(Default)]
pub(super) struct Records {
    /// The origins that logs and shards have for themselves, if they show a clone.
    pub(super) copied_origins: Vec<Origin>,
    /// The logs that have block stores.
    pub(super) logs: Vec<Log>,
    /// A layer that the store lacks to read one of the origins.
    missing_layer: Option<Frame>,
}

impl Records {
    pub(super) async fn find(store: &Store) -> Result<Self, CliError> {
        let (mut entries, mut found) = (store.list("").stream(), FoundLogs::default());
        let mut records = Self::default();
        while let Some(Entry { key, .. }) = entries.try_next().await? {
            found.add(&key);
            let folder = Origin::folder_of(&key).filter(|_| InternalFolder::Cluster.contains(&key));
            let Some(origin) = folder.map(|folder| Origin::new(store, folder)) else { continue };
            let Some(record) = store.get(&key).await? else { continue };
            // An adoption through other layers would pass the checks for the log of that record.
            if let Some(layer) = Frame::of(&record.bytes().await?) {
                records.missing_layer = Some(layer);
            } else if origin.is_copy().await? {
                records.copied_origins.push(origin);
            }
        }
        for (name, log) in found.open(store, &log::opener()).await {
            match log {
                // Its repair can need an adopted store.
                Err(error) if error.kind() == ErrorKind::Corrupt => {
                    output::print_error(&format!("warning: the log {name} is left out: {error}"));
                }
                log => records.logs.extend(Some(log?).filter(Log::has_block_stores)),
            }
        }
        Ok(records)
    }
}

/// Refuses a clone whose logs would still need blocks that its original can delete.
pub(super) async fn refuse_shared_blocks(stack: &Stack) -> Result<(), CliError> {
    // A former underlying store may not open with the others, and may lack the layers of the
    // programs.
    let records = async { Records::find(&stack.open_as_member().await?.store).await };
    let Ok(Records { copied_origins, logs, missing_layer, .. }) = records.await else { return Ok(()) };
    if let Some(layer) = missing_layer {
        return Err(CliError::usage(format!(
            "the store refers to blocks or shards in other stores, which cannot be checked without the layer {layer}, \
             so nothing was changed; use the stack file that has this layer"
        )));
    }
    let Some(log) = logs.first().filter(|_| !copied_origins.is_empty()) else { return Ok(()) };
    Err(CliError::usage(format!(
        "log {:?} has its messages in block stores, in which the original can delete them, so nothing was \
         changed; for an independent store, restore a snapshot of the original (if the original is lost, run `leasehold \
         log repair NAME --adopt` first)",
        log.name()
    )))
}
