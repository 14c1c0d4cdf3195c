//! Finds the newest value of each key in the replicas of a lost primary, and writes it to the new
//! one.

use std::{cmp::Ordering, ops::RangeInclusive, sync::Arc, time::SystemTime};

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    Entry, ErrorKind, Key, ListOptions, Precondition, Result,
    job::{Memory, Reservation},
    safety::{InternalFolder, SNAPSHOT_HISTORY},
};
use leasehold_formats::log::LOGS;
use parking_lot::Mutex;

use super::contents::intact_contents;
use crate::{
    mirror::{
        replica::{
            Replica,
            source_attribute::{Stored, absent_at, read_time},
        },
        sync::{index::fingerprint, verify::MAX_REPORTED_KEYS},
    },
    put_copy::put_copy,
    same_value::read_digest,
    scan::{copy_all, visit_all},
};

/// The progress or the result of [`RestorePlan::run`](super::RestorePlan::run).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreStats {
    /// The number of values that the new primary has received.
    pub restored: u64,
    /// The number of values that were left out, because they are damaged.
    pub damaged: u64,
    /// The number of restored values that the [layers above](crate::Mirror::layers_above) reject.
    /// They are damaged in all replicas, or the encryption key is wrong or missing.
    pub unreadable: u64,
    /// The number of writes whose content differs between the replicas, without a majority. Only an
    /// [incomplete restore](super::RestorePlan::allow_incomplete) takes that of the first replica.
    pub ambiguous: u64,
}

/// The replicas of one lost primary. There is at least one.
#[derive(Debug)]
pub(crate) struct Sources(pub(crate) Vec<Arc<Replica>>);

/// The content of the replicas.
#[derive(Default)]
pub(crate) struct Survey {
    pub(crate) values: u64,
    pub(crate) bytes: u64,
    pub(crate) last_sync: Option<SystemTime>,
    pub(crate) gaps: Vec<String>,
    /// The number of values without the attribute of a replicated value.
    unmarked: u64,
    /// The number of keys whose newest state is not known.
    undecided: u64,
    /// Some of these keys.
    undecided_keys: Vec<Key>,
}

/// The state of a key in one replica.
struct Candidate<'a> {
    replica: &'a Replica,
    stored: Stored,
    size: u64,
    /// The limits of a time at which the primary had this state.
    time: Option<RangeInclusive<SystemTime>>,
}

impl Candidate<'_> {
    fn is_better_than(&self, other: &Self) -> bool {
        match (&self.stored, &other.stored) {
            (Stored::Foreign, _) => false,
            (_, Stored::Foreign) => true,
            // If in doubt, a value is safer than a tombstone.
            _ => self.order(other).map_or(other.is_tombstone(), Ordering::is_gt),
        }
    }

    /// Returns `true` if `other` is another state of the key, and can be the newer one.
    fn is_in_doubt_beside(&self, other: &Self) -> bool {
        let differs = match (&self.stored, &other.stored) {
            (Stored::Copy(primary), Stored::Copy(other)) => primary.version != other.version,
            (Stored::Copy(_), Stored::Tombstone(_)) | (Stored::Tombstone(_), Stored::Copy(_)) => true,
            _ => false,
        };
        differs && self.order(other) != Some(Ordering::Greater)
    }

    /// Returns the order of the two writes, or `None` if their times do not show it.
    fn order(&self, other: &Self) -> Option<Ordering> {
        let (time, other) = (self.time.as_ref()?, other.time.as_ref()?);
        let order = compare_times(time.start(), other.end())?;
        (order.is_ne() && compare_times(time.end(), other.start())? == order).then_some(order)
    }

    fn is_same_write(&self, other: &Self) -> bool {
        matches!((&self.stored, &other.stored), (Stored::Copy(primary), Stored::Copy(other))
            if primary.version == other.version && primary.attributes == other.attributes)
    }

    fn is_tombstone(&self) -> bool {
        matches!(self.stored, Stored::Tombstone(_))
    }
}

/// The newest state of a key in all replicas.
struct Newest<'a> {
    candidate: Candidate<'a>,
    /// `true` if another replica has a state that can be newer.
    is_in_doubt: bool,
    /// All replicas that have this write.
    equals: Vec<&'a Replica>,
}

impl Sources {
    /// Counts the values, and looks for signs that some are missing.
    pub(crate) async fn survey(&self) -> Result<Survey> {
        let survey = Mutex::new(Survey::default());
        let mut gaps = Vec::new();
        for (index, replica) in self.0.iter().enumerate() {
            let (survey, mut entries) = (&survey, 0);
            let count = |Entry { key, .. }| async move {
                let Some(Newest { candidate: value, is_in_doubt, .. }) = self.newest(index, &key).await?
                else {
                    return Ok(());
                };
                let mut survey = survey.lock();
                survey.undecided += u64::from(is_in_doubt);
                if is_in_doubt && survey.undecided_keys.len() < MAX_REPORTED_KEYS {
                    survey.undecided_keys.push(key);
                }
                if !value.is_tombstone() {
                    survey.values += 1;
                    survey.bytes += value.size;
                    survey.unmarked += u64::from(value.stored == Stored::Foreign);
                }
                Ok(())
            };
            let listed = replica.stored_entries().inspect_ok(|_| entries += 1);
            visit_all(listed, count).await?;
            match last_complete_sync(replica, entries).await? {
                Ok(time) => {
                    let mut survey = survey.lock();
                    survey.last_sync = survey.last_sync.max(Some(time));
                }
                Err(gap) => gaps.push(format!("{replica} is not complete: {gap}")),
            }
        }
        let mut survey = survey.into_inner();
        // One complete replica is enough.
        if survey.last_sync.is_none() {
            survey.gaps = gaps;
        }
        if survey.unmarked > 0 {
            survey.gaps.push(format!(
                "{} of the values have lost their attributes, or were written by another program",
                survey.unmarked
            ));
        }
        if survey.undecided > 0 {
            survey.undecided_keys.sort();
            let keys = Vec::from_iter(survey.undecided_keys.iter().map(|key| format!("{:?}", key.as_str())));
            let more = if survey.undecided > keys.len() as u64 { " and others" } else { "" };
            survey.gaps.push(format!(
                "the replicas differ in {} of the keys, and the times do not show which replica is newer ({}{more})",
                survey.undecided,
                keys.join(", ")
            ));
        }
        Ok(survey)
    }

    /// Returns a number for each replica that changes with each of its values.
    pub(crate) async fn fingerprints(&self) -> Result<Vec<u64>> {
        let mut fingerprints = Vec::new();
        for replica in &self.0 {
            let (mut entries, mut sum) = (replica.stored_entries(), 0_u64);
            while let Some(Entry { key, metadata, .. }) = entries.try_next().await? {
                sum = sum.wrapping_add(fingerprint(&replica.link, &key, None, &metadata));
            }
            fingerprints.push(sum);
        }
        Ok(fingerprints)
    }

    /// Writes the newest value of each key to the primary, unless the primary has the key.
    pub(crate) async fn copy_to_primary(
        &self,
        accepts_ambiguous: bool,
        stats: &Mutex<RestoreStats>,
    ) -> Result<()> {
        let memory = &Memory::default();
        for (index, replica) in self.0.iter().enumerate() {
            let restore = |key: Key, mut reservation| async move {
                let Some((source, is_ambiguous)) = self.source(index, &key).await? else { return Ok(()) };
                if is_ambiguous {
                    tracing::warn!(%key, "the replicas have different contents for one write");
                    stats.lock().ambiguous += 1;
                    if !accepts_ambiguous {
                        return Ok(());
                    }
                }
                match restore_value(source, &key, &mut reservation).await {
                    Ok(()) => {
                        let is_unreadable = match source.scope.above.as_ref().filter(|_| is_data(&key)) {
                            Some(above) => {
                                Box::pin(above.read_error(&source.link.primary, &key)).await?.is_some()
                            }
                            None => false,
                        };
                        let mut stats = stats.lock();
                        stats.restored += 1;
                        stats.unreadable += u64::from(is_unreadable);
                    }
                    Err(error) if is_damaged(source, &key).await => {
                        tracing::warn!(%error, "a value was not restored");
                        stats.lock().damaged += 1;
                    }
                    Err(error) => return Err(error),
                }
                Ok(())
            };
            copy_all(memory, replica.stored_entries(), restore).await?;
        }
        Ok(())
    }

    /// Returns `true` if the newest state of `key` is a value.
    pub(crate) async fn has_value(&self, key: &Key) -> Result<bool> {
        Ok(self.source(0, key).await?.is_some())
    }

    /// Returns the first key that was written or deleted in the primary after its restore.
    pub(crate) async fn first_change(&self) -> Result<Option<Key>> {
        let (first, changed, memory) = (&self.0[0], Mutex::new(None::<Key>), &Memory::default());
        let compare = |key: Key, reservation| {
            let changed = &changed;
            async move {
                let _reservation = reservation;
                if first.scope.contains(&key) && is_data(&key) && self.differs(&key).await? {
                    let mut changed = changed.lock();
                    *changed = changed.take().into_iter().chain([key]).min();
                }
                Ok(())
            }
        };
        copy_all(memory, first.primary.list(ListOptions::default()), compare).await?;
        for replica in &self.0 {
            let deleted = replica.stored_entries().try_filter_map(|entry| async move {
                Ok(first.primary.head(&entry.key).await?.is_none().then_some(entry))
            });
            copy_all(memory, deleted, compare).await?;
        }
        Ok(changed.into_inner())
    }

    /// Returns `true` if the primary has another state of `key` than a restore would give it.
    async fn differs(&self, key: &Key) -> Result<bool> {
        let restored = match self.source(0, key).await? {
            None => None,
            Some((replica, _)) => match read_digest(&*replica.store, key).await {
                // A restore leaves it out.
                Err(error) if error.kind() == ErrorKind::Corrupt => None,
                read => read?.map(|(_, digest)| digest),
            },
        };
        Ok(read_digest(&*self.0[0].primary, key).await?.map(|(_, digest)| digest) != restored)
    }

    /// Returns a replica with the [newest](Self::newest) value, and prefers an intact one.
    ///
    /// Also returns `true` if nothing shows which one is intact. Returns `None` if there is no
    /// value to restore.
    async fn source(&self, index: usize, key: &Key) -> Result<Option<(&Replica, bool)>> {
        let newest = self.newest(index, key).await?.filter(|newest| !newest.candidate.is_tombstone());
        let Some(Newest { candidate, equals, .. }) = newest else { return Ok(None) };
        let contents = match &candidate.stored {
            Stored::Copy(primary) if equals.len() > 1 => {
                intact_contents(&equals, key, &primary.version).await?
            }
            _ => Vec::new(),
        };
        let is_ambiguous = matches!(&contents[..], [first, second, ..] if first.votes == second.votes);
        Ok(Some((contents.first().map_or(candidate.replica, |content| content.replica), is_ambiguous)))
    }

    /// Returns the newest state of a key that the replica at `index` lists.
    ///
    /// Returns `None` if an earlier replica lists it, too. A replica that lacks the key proves
    /// nothing.
    async fn newest(&self, index: usize, key: &Key) -> Result<Option<Newest<'_>>> {
        let (mut newest, mut others) = (None, Vec::new());
        for (position, replica) in self.0.iter().enumerate() {
            let Some(candidate) = candidate(replica, key).await? else { continue };
            if position < index {
                return Ok(None);
            }
            if newest.as_ref().is_none_or(|newest| candidate.is_better_than(newest)) {
                others.extend(newest.replace(candidate));
            } else {
                others.push(candidate);
            }
        }
        Ok(newest.map(|candidate| {
            let is_in_doubt = others.iter().any(|other| candidate.is_in_doubt_beside(other));
            others.retain(|other| candidate.is_same_write(other));
            let equals = [&candidate].into_iter().chain(&others).map(|other| other.replica).collect();
            Newest { candidate, is_in_doubt, equals }
        }))
    }
}

/// Compares two times. S3 counts seconds, so a time without a fraction stands for the whole second.
fn compare_times(time: &SystemTime, other: &SystemTime) -> Option<Ordering> {
    let since_epoch = |time: &SystemTime| time.duration_since(SystemTime::UNIX_EPOCH).ok();
    let (time, other) = (since_epoch(time)?, since_epoch(other)?);
    Some(match time.subsec_nanos() == 0 || other.subsec_nanos() == 0 {
        true => time.as_secs().cmp(&other.as_secs()),
        false => time.cmp(&other),
    })
}

/// Returns `false` for locks, ids and other records that change while no program writes a value.
fn is_data(key: &Key) -> bool {
    let is_record = InternalFolder::is_coordination(key) || InternalFolder::Leasehold.contains(key);
    !is_record && !key.ends_with(SNAPSHOT_HISTORY) || key.contains(LOGS)
}

async fn candidate<'a>(replica: &'a Replica, key: &Key) -> Result<Option<Candidate<'a>>> {
    let metadata = match replica.store.head(key).await {
        // The restore reports the damage, unless another replica has the key.
        Err(error) if error.kind() == ErrorKind::Corrupt => {
            return Ok(Some(Candidate { replica, stored: Stored::Foreign, size: 0, time: None }));
        }
        metadata => metadata?,
    };
    let Some(metadata) = metadata else { return Ok(None) };
    let (size, modified) = (metadata.size, absent_at(&metadata, &replica.attributes).or(metadata.modified));
    let read_time = read_time(&metadata, &replica.attributes);
    let (stored, time) = match replica.read_stored(metadata).unwrap_or(Stored::Foreign) {
        Stored::Copy(primary) => (Stored::Copy(primary.clone()), primary.modified),
        // A tool that copied the store without attributes has also changed the times.
        Stored::Foreign if replica.is_bare_tombstone(key, size).await? => (Stored::Tombstone(None), None),
        stored => (stored, modified),
    };
    Ok(Some(Candidate { replica, stored, size, time: time.map(|time| time..=time).or(read_time) }))
}

async fn restore_value(replica: &Replica, key: &Key, reservation: &mut Reservation<'_>) -> Result<()> {
    let Some(mut object) = reservation.get(&*replica.store, key).await? else {
        return Ok(());
    };
    replica.attributes.remove_from(&mut object.metadata.attributes);
    // An earlier call may have restored it.
    put_copy(&*replica.primary, key, object, Precondition::Absent).await.map(drop)
}

/// Returns `true` if the value in the replica is damaged. The error of a write does not say which
/// store has caused it.
async fn is_damaged(replica: &Replica, key: &Key) -> bool {
    read_digest(&*replica.store, key).await.is_err_and(|error| error.kind() == ErrorKind::Corrupt)
}

/// Returns the end of the last complete sync over a replica with this number of entries, or the
/// reason why the replica is not complete.
async fn last_complete_sync(replica: &Replica, entries: u64) -> Result<Result<SystemTime, String>> {
    let (record, report) = (replica.link.sync_record().await?, replica.link.report().await?);
    // Each key of that sync has a value or a tombstone until the next one has ended.
    let is_last_report = record.as_ref().is_some_and(|record| record.syncs == report.syncs + 1);
    Ok(match (report.missed(), record.and_then(|record| record.last_sync())) {
        (Some(missed), _) => Err(missed),
        (None, None) => Err("no sync has compared all keys".to_owned()),
        (None, Some(_)) if is_last_report && entries < report.keys => {
            Err(format!("it has {entries} of the {} keys of the last sync", report.keys))
        }
        (None, Some(time)) => Ok(time),
    })
}
