//! openraft's own tests for logs and state machines.

use std::sync::Arc;

use leasehold_core::{ErrorKind, Store};
use leasehold_fs::Fs;
use openraft::{
    StorageError,
    impls::EntryPayload,
    storage::{IOFlushed, RaftLogStorage},
    testing::log::{StoreBuilder, Suite},
};
use prost::Message;
use tempfile::TempDir;

use super::{Command, Entry, Log, LogId, LogStatus, Machine, SharedReplica, SnapshotFiles, types::Types};
use crate::{
    messages::{CommandMessage, LogIdMessage, SnapshotHeader, SnapshotPart},
    replica::Replica,
};

struct Builder;

impl StoreBuilder<Types, Log, Machine, TempDir> for Builder {
    async fn build(&self) -> Result<(TempDir, Log, Machine), StorageError<Types>> {
        let directory = tempfile::tempdir().unwrap();
        let log = Log::open(directory.path(), 0).unwrap();
        let store = Fs::open(directory.path().join("snapshots")).create(true).await.unwrap();
        let snapshots = SnapshotFiles::open(Store::new(store), None).await.unwrap();
        Ok((directory, log, Machine::new(Arc::new(SharedReplica::default()), snapshots)))
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn log_and_machine_pass_the_suite_of_openraft() {
    Suite::test_all(Builder).await.unwrap();
}

#[tokio::test]
async fn log_returns_the_time_of_the_next_command() {
    let directory = tempfile::tempdir().unwrap();
    let mut log = Log::open(directory.path(), 0).unwrap();
    let id = |index| LogId::from(LogIdMessage { index, ..LogIdMessage::default() });
    let command = |time| {
        EntryPayload::Normal(Command(
            CommandMessage { time, ..CommandMessage::default() }.encode_to_vec().into(),
        ))
    };
    let payloads = [EntryPayload::Blank, command(10), EntryPayload::Blank, command(30)];
    let entries = payloads.into_iter().zip(0..).map(|(payload, index)| Entry { log_id: id(index), payload });
    log.append(entries, IOFlushed::noop()).await.unwrap();
    assert_eq!([0, 1, 2, 3].map(|index| log.time_after(index)), [Some(10), Some(30), Some(30), None]);
    log.purge(id(1)).await.unwrap();
    assert_eq!(log.time_after(0), Some(30));
}

#[tokio::test]
async fn snapshots_that_are_not_needed_are_deleted() {
    let store = Store::new(leasehold_memory::Memory::new());
    let snapshots = SnapshotFiles::open(store.clone(), None).await.unwrap();
    let kept = snapshots.write(Replica::default()).await.unwrap();
    for _ in 0..3 {
        drop(snapshots.write(Replica::default()).await.unwrap());
        assert_eq!(store.list("").all().await.unwrap().len(), 2);
    }
    let selected = snapshots.select(kept.check().await.unwrap()).await.unwrap();
    drop((kept, selected));
    snapshots.write(Replica::default()).await.unwrap();
    assert!(snapshots.current().await.unwrap().is_some(), "the current snapshot remains");
}

#[tokio::test]
async fn older_snapshot_does_not_replace_a_newer_one() {
    let snapshots = SnapshotFiles::open(Store::new(leasehold_memory::Memory::new()), None).await.unwrap();
    for (index, expected) in [(5, 5), (3, 5), (9, 9)] {
        let id = LogId::from(LogIdMessage { term: 1, leader: 1, index });
        let replica = Replica { applied: Some(id), ..Replica::default() };
        let file = snapshots.write(replica).await.unwrap();
        let selected = snapshots.select(file.check().await.unwrap()).await.unwrap();
        let current = snapshots.current().await.unwrap().unwrap();
        assert_eq!(selected.meta.last_log_id.unwrap().index, expected);
        assert_eq!(current.meta, selected.meta);
        assert_eq!(current.snapshot.read().await.unwrap().applied.unwrap().index, expected);
    }
}

#[tokio::test]
async fn intact_snapshot_survives_the_loss_of_its_name() {
    let store = Store::new(leasehold_memory::Memory::new());
    let id = |index| Some(LogId::from(LogIdMessage { term: 1, leader: 1, index }));
    let snapshots = SnapshotFiles::open(store.clone(), None).await.unwrap();
    let file = snapshots.write(Replica { applied: id(5), ..Replica::default() }).await.unwrap();
    snapshots.select(file.check().await.unwrap()).await.unwrap();
    store.delete("current").await.unwrap();
    // The log needs no snapshot, or a newer one.
    SnapshotFiles::open(store.clone(), None).await.unwrap();
    assert_eq!(SnapshotFiles::open(store.clone(), id(6)).await.unwrap_err().kind(), ErrorKind::Corrupt);
    for _ in 0..2 {
        let snapshots = SnapshotFiles::open(store.clone(), id(5)).await.unwrap();
        assert_eq!(snapshots.current().await.unwrap().unwrap().meta.last_log_id, id(5));
        store.put("current", vec![0xff; 16]).await.unwrap();
    }
}

#[tokio::test]
async fn snapshot_of_a_newer_format_is_refused_by_name() {
    let header = Some(SnapshotHeader { format: 99, ..SnapshotHeader::default() });
    let part = SnapshotPart { header, is_last: true, ..SnapshotPart::default() }.encode_to_vec();
    let head = [part.len() as u32, crc32fast::hash(&part)].map(u32::to_le_bytes);
    let store = Store::new(leasehold_memory::Memory::new());
    store.put("new", [head.as_flattened(), &part].concat()).await.unwrap();
    store.put("current", "new").await.unwrap();
    let error = SnapshotFiles::open(store, None).await.unwrap_err();
    assert!(error.message().contains("format 99"), "{error}");
}
