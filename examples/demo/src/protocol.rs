//! The messages between the parent process and its nodes, and the records that the nodes store.
//!
//! A node reads a [`Task`] from the first line of its stdin. The second line permits it to process
//! the last file of each shard. The node ends when stdin is closed. It prints each [`Event`] as a
//! line on stdout.

use std::path::{Path, PathBuf};

use leasehold_core::Result;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use crate::{
    args::DemoArgs,
    failed,
    files::{Files, Summary},
    workspace::Workspace,
};

/// The work of a node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) node: String,
    /// The temporary directory that the nodes share. Empty if the demo was given a store.
    pub(crate) directory: PathBuf,
    /// The namespace of this run in the store.
    pub(crate) namespace: String,
    pub(crate) args: DemoArgs,
    /// The paths of the files of each shard, in the order in which they are processed.
    pub(crate) shards: Vec<Vec<String>>,
}

impl Task {
    /// Divides the files into shards. The name of the node is set for each node later.
    pub(crate) fn new(args: DemoArgs, files: &Files, workspace: &Workspace) -> Self {
        let count = files.files.len().min(args.shards as usize);
        let paths = files.files.iter().map(|(path, _)| path);
        let shard = |first| paths.clone().skip(first).step_by(count).cloned().collect();
        Self {
            node: String::new(),
            directory: workspace.directory.as_ref().map_or(Path::new(""), TempDir::path).into(),
            namespace: workspace.namespace.clone(),
            args,
            shards: (0..count).map(shard).collect(),
        }
    }
}

/// A message from a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Event {
    /// The node acquired a shard, of which `done` files are processed. From now on the store
    /// refuses writes with smaller tokens.
    Acquired { shard: usize, token: u64, done: usize },
    /// The store acknowledged the result of one more file.
    Written { shard: usize, token: u64, done: usize },
    /// The node no longer serves a shard. If it sent a write after another node had acquired the
    /// shard, `refused` is `Some(true)` if the store refused that write.
    Ended { shard: usize, token: u64, refused: Option<bool> },
}

/// The result for one file, as it is stored in the record of its shard.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) path: String,
    /// The fencing token of the node that wrote it.
    pub(crate) token: u64,
    /// `None` if the file could not be read.
    pub(crate) summary: Option<Summary>,
}

/// Parses the record of a shard. A shard without a record has no entries.
pub(crate) fn parse_record(record: Option<&[u8]>) -> Result<Vec<Entry>> {
    record.map_or(Ok(Vec::new()), |record| serde_json::from_slice(record).map_err(failed))
}

/// Returns the key of a shard's record, which is a JSON list of [`Entry`].
pub(crate) fn record_key(shard: usize) -> String {
    format!("shards/{shard:03}")
}
