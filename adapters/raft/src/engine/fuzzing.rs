//! Reads logs and snapshots without a cluster, for the fuzz targets. Not part of the public
//! interface.

use std::{convert::Infallible, io, path::Path};

use futures_util::{StreamExt, stream};
use leasehold_core::Bytes;
use openraft::RaftLogReader;
use raft_log::{RaftLogRecord, codeq::Decode};

use super::{
    log::{Log, LogTypes},
    machine::apply_entry,
    snapshot_parts::{Parts, encode},
};
use crate::replica::Replica;

/// Corrects the checksums of the records in a log file, up to the first malformed one.
pub fn repair_log(mut content: &mut [u8]) {
    loop {
        // The decoder reads a record up to the end of its checksum, also if that is wrong.
        let mut rest = &*content;
        _ = RaftLogRecord::<LogTypes>::decode(&mut rest);
        let length = content.len() - rest.len();
        let (record, rest) = content.split_at_mut(length);
        let Some((covered, checksum)) = record.split_last_chunk_mut() else { return };
        let correct = u64::from(crc32fast::hash(covered)).to_be_bytes();
        if RaftLogRecord::<LogTypes>::decode(&[&*covered, &correct].concat()[..]).is_err() {
            return;
        }
        *checksum = correct;
        content = rest;
    }
}

/// Opens the log in `directory`, applies its entries, and asserts that their snapshot decodes.
///
/// Returns the number of entries.
pub async fn check_log(directory: &Path) -> io::Result<usize> {
    let mut log = Log::open(directory, 0).map_err(io::Error::other)?;
    let entries = log.try_get_log_entries(..).await?;
    let (count, mut replica) = (entries.len(), Replica::default());
    for entry in entries {
        apply_entry(&mut replica, entry)?;
    }
    assert_snapshot_decodes(&replica).await;
    Ok(count)
}

/// Decodes a snapshot file, and asserts that its encoding decodes again.
///
/// Returns `false` if the file is refused.
pub async fn check_snapshot(content: Bytes) -> bool {
    let Ok(replica) = decode(vec![content]).await else { return false };
    assert_snapshot_decodes(&replica).await;
    true
}

async fn assert_snapshot_decodes(replica: &Replica) {
    let written = to_parts(replica);
    let decoded = decode(written.clone()).await.expect("a written snapshot decodes");
    assert_eq!(to_parts(&decoded), written);
}

async fn decode(parts: Vec<Bytes>) -> leasehold_core::Result<Replica> {
    Parts::new(stream::iter(parts).map(Ok).boxed()).into_replica().await
}

fn to_parts(replica: &Replica) -> Vec<Bytes> {
    let mut parts = Vec::new();
    let Ok(()) = encode::<Infallible>(replica, |part| {
        parts.push(part);
        Ok(())
    });
    parts
}
