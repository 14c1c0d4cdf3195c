//! [`Recovery`]: turns the directory of a member into a new cluster, after the majority was lost.

mod numbers;
mod record;

use std::{
    fmt,
    time::{Duration, SystemTime},
};

use futures_util::future::join_all;
use leasehold_core::{Error, ErrorKind, Result, Store};

pub(crate) use self::record::RecoveryRecord;
use crate::{
    NodeBuilder,
    directory::Files,
    engine::offline,
    identity::Identity,
    messages::{LogIdMessage, Member},
    replica::Replica,
    sessions::Sessions,
};

/// The number of versions and ids to skip at least. Each microsecond since the last write adds one.
const MIN_MARGIN: u64 = 1_000_000_000;

/// A recovery that is prepared, but has changed nothing yet.
///
/// [`NodeBuilder::prepare_recovery`] creates it. The member cannot start while it exists.
#[must_use = "only `finish` changes the directory"]
pub struct Recovery {
    summary: RecoverySummary,
    state: Store,
    files: Files,
    record: RecoveryRecord,
    /// The identity with the id of the new cluster.
    identity: Identity,
    member: Member,
    replica: Replica,
}

/// What a [`Recovery`] keeps and changes.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecoverySummary {
    /// The name of the member.
    pub name: String,
    /// The term in which the last log entry was written. Of several remaining members, recover
    /// the one with the greatest term, and among those the one with the greatest entry.
    pub term: u64,
    /// The number of the last log entry.
    pub entry: u64,
    /// The time of the last write that the member has received. Later writes are lost. `None` if
    /// there was none.
    pub last_write: Option<SystemTime>,
    /// The number of values that the member has.
    pub values: u64,
    /// The names of the other members, in alphabetical order. Their directories become invalid.
    pub other_members: Vec<String>,
    /// The number of versions that the new cluster skips.
    pub skipped_versions: u64,
    /// The number by which each sequence of ids and each counter is raised.
    pub skipped_ids: u64,
    /// The namespaces whose ids can repeat, because their records are encrypted or damaged. Each is
    /// empty or ends with a slash.
    pub unreadable_namespaces: Vec<String>,
}

impl NodeBuilder {
    /// Reads the directory of this stopped member, to turn it into a new cluster of one member.
    ///
    /// This is for a cluster whose majority is lost permanently. Writes that have reached only the
    /// other members are lost, also if they were acknowledged. So the new cluster skips `skip_ids`
    /// ids. `None` means a billion, and a million for each second since the last write.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the directory has no values of this member,
    ///   if its cluster has no other members, or if a member responds.
    /// - [`Corrupt`](ErrorKind::Corrupt) if a file of the member is damaged.
    /// - [`Unexpected`](ErrorKind::Unexpected) if a process uses the directory.
    pub async fn prepare_recovery(&self, skip_ids: Option<u64>) -> Result<Recovery> {
        self.check_settings()?;
        let (state, identity, mut record, files) =
            self.open_survivor().await.map_err(|error| self.with_cure(error))?;
        let mut replica = offline::read_all(files.log.clone(), &files.snapshots).await?;
        let last = LogIdMessage::from(replica.applied.ok_or_else(|| self.has_no_values())?);
        let (own, others): (Vec<_>, Vec<_>) = replica
            .membership
            .nodes()
            .map(|(id, member)| (*id, member.clone()))
            .partition(|(id, _)| *id == identity.member);
        let own = own.into_iter().next().map(|(_, member)| member);
        let others: Vec<_> = others.into_iter().map(|(_, member)| member).collect();
        if let Some(Member { name, .. }) = own.as_ref().filter(|own| own.name != self.name) {
            let message =
                format!("{:?} belongs to the member {name:?}; use the file of that one", self.directory);
            return Err(Error::invalid_input(message));
        }
        if others.is_empty() && !record.is_incomplete {
            let fact = format!("{} is the only member of its cluster, so it needs no recovery", self.name);
            return Err(Error::invalid_input(format!("{fact}; start it with `leasehold node run`")));
        }
        let addresses = own.iter().chain(&others).map(|member| &member.address).chain(&self.peers);
        self.check_all_stopped(addresses.collect()).await?;

        let now = self.environment.clock.wall();
        let last_write =
            (replica.time > 0).then(|| SystemTime::UNIX_EPOCH + Duration::from_millis(replica.time));
        let age = last_write.and_then(|time| now.duration_since(time).ok()).unwrap_or_default();
        let margin = MIN_MARGIN.saturating_add(age.as_micros().try_into().unwrap_or(u64::MAX));
        let (values, skipped_ids) = (replica.values.len() as u64, skip_ids.unwrap_or(margin));
        replica.values = numbers::skip_versions(&replica.values, margin);
        let unreadable_namespaces = numbers::skip_ids(&mut replica.values, skipped_ids, now).await?;
        // A session could report that a lost write was never performed.
        replica.sessions = Sessions::default();
        let mut other_members: Vec<_> = others.into_iter().map(|member| member.name).collect();
        other_members.sort_unstable();
        let summary = RecoverySummary {
            name: self.name.clone(),
            term: last.term,
            entry: last.index,
            last_write,
            values,
            other_members,
            skipped_versions: margin,
            skipped_ids,
            unreadable_namespaces,
        };
        record.former_groups.extend(identity.group);
        let identity = Identity { group: Some(self.environment.random.next_u64()), ..identity };
        let member = self.member(self.address.clone().unwrap_or_else(|| self.listen.clone()));
        Ok(Recovery { summary, state, files, record, identity, member, replica })
    }

    /// Opens and locks the directory. Creates nothing in one that belongs to no member.
    async fn open_survivor(&self) -> Result<(Store, Identity, RecoveryRecord, Files)> {
        if !["state/identity", "log"].iter().all(|name| self.directory.join(name).exists()) {
            return Err(self.has_no_values());
        }
        let state = self.open_state().await?;
        let identity = Identity::read(&state).await?.filter(|identity| identity.has_log);
        let identity = identity.ok_or_else(|| self.has_no_values())?;
        let files = self.open_files(&state, true).await?;
        let record = RecoveryRecord::read(&state).await?;
        Ok((state, identity, record, files))
    }

    /// Checks that no member runs. It could have later writes, or be a cluster that was recovered.
    async fn check_all_stopped(&self, addresses: Vec<&String>) -> Result<()> {
        let responses = join_all(addresses.iter().map(|address| self.has_group(address))).await;
        for (address, response) in addresses.iter().zip(responses) {
            if response.unwrap_or_else(|error| error.kind() == ErrorKind::PermissionDenied) {
                return Err(Error::invalid_input(format!(
                    "a member runs at {address}; if `leasehold node status` shows a leader there, no recovery \
                     is needed, and otherwise stop all remaining members first"
                )));
            }
        }
        Ok(())
    }

    fn has_no_values(&self) -> Error {
        let advice = "check `directory`, and that its file system is mounted";
        Error::invalid_input(format!("{:?} has no log of a member; {advice}", self.directory))
    }
}

impl Recovery {
    /// Returns what the recovery keeps and changes.
    pub fn summary(&self) -> &RecoverySummary {
        &self.summary
    }

    /// Turns the directory into a new cluster. Then [`start`](NodeBuilder::start) the member.
    ///
    /// # Errors
    /// Fails if the directory cannot be written.
    ///
    /// # Cancel safety
    /// After an error or an interruption, the member does not start until a recovery is complete.
    /// The directory keeps all its values.
    pub async fn finish(self) -> Result<()> {
        let Self { state, files, record, identity, member, replica, .. } = self;
        RecoveryRecord { is_incomplete: true, ..record.clone() }.write(&state).await?;
        // The first release does not read the record. The new id separates it from the old cluster.
        identity.write(&state).await?;
        offline::replace_all(files.log.clone(), &files.snapshots, replica, (identity.member, member)).await?;
        RecoveryRecord { is_incomplete: false, is_replaced: false, ..record }.write(&state).await
    }
}

impl fmt::Debug for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Recovery").field(&self.summary).finish()
    }
}
