//! Reads and replaces the state of a member that is not running.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
};

use leasehold_core::{Error, ErrorKind, Result};
use openraft::{RaftLogReader, storage::RaftLogStorage};

use super::{
    Log, SnapshotFiles, cannot_open,
    machine::apply_entry,
    snapshot_files::Snapshot,
    types::{LogId, Membership, SnapshotMeta, StoredMembership},
};
use crate::{
    messages::{LogIdMessage, Member, VoteMessage},
    replica::Replica,
};

/// Returns the state after all entries of the log.
///
/// This includes the entries that the member does not know to be committed. The leader may have
/// acknowledged them.
pub(crate) async fn read_all(mut log: Log, snapshots: &SnapshotFiles) -> Result<Replica> {
    let mut replica = match snapshots.current().await? {
        Some(current) => current.snapshot.read().await?,
        None => Replica::default(),
    };
    loop {
        let next = replica.applied.map_or(0, |id| id.index + 1);
        let entries = log.limited_get_log_entries(next, u64::MAX).await.map_err(cannot_open)?;
        // A snapshot from a later leader replaces the entries of an earlier one.
        if entries.first().is_none_or(|first| Some(first.log_id) < replica.applied) {
            return Ok(replica);
        }
        for entry in entries {
            apply_entry(&mut replica, entry).map_err(cannot_open)?;
        }
    }
}

/// Replaces the log and the snapshot with `replica`, as the state of a cluster with one member.
///
/// After an interruption, [`read_all`] returns either the old state or the new one.
pub(crate) async fn replace_all(
    mut log: Log,
    snapshots: &SnapshotFiles,
    mut replica: Replica,
    (id, member): (u64, Member),
) -> Result<()> {
    let vote = log.read_vote().await.map_err(cannot_write)?.map(VoteMessage::from).unwrap_or_default();
    let [last, applied] = [log.get_log_state().await.map_err(cannot_write)?.last_log_id, replica.applied]
        .map(|id| id.map(LogIdMessage::from).unwrap_or_default());
    let term = vote.term.max(applied.term) + 1;
    let log_id = LogId::from(LogIdMessage { term, leader: id, index: last.index.max(applied.index) + 1 });
    let vote = VoteMessage { term, candidate: id, is_committed: false };
    log.save_vote(&vote.into()).await.map_err(cannot_write)?;

    let membership = Membership::new(vec![BTreeSet::from([id])], BTreeMap::from([(id, member)]));
    replica.membership = StoredMembership::new(Some(log_id), membership.expect("the voter is a member"));
    replica.applied = Some(log_id);
    let meta = SnapshotMeta { last_log_id: replica.applied, last_membership: replica.membership.clone() };
    let file = snapshots.write(replica).await?;
    snapshots.select(Snapshot { meta, snapshot: file }).await?;
    log.purge(log_id).await.map_err(cannot_write)
}

fn cannot_write(error: io::Error) -> Error {
    let message = format!("the log of the member cannot be written: {error}; check its disk, and try again");
    Error::new(ErrorKind::Unexpected, message).with_source(error)
}
