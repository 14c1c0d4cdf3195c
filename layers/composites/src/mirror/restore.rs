//! Creates a new primary from the replicas, for a trial or after the old one was lost.
//!
//! A restore first fills the new store, and only reads the replicas for that. Unless it is
//! read-only, it then takes them over.

pub(super) mod contents;
pub(super) mod new_primary;
pub(super) mod values;

use std::{collections::BTreeSet, sync::Arc, time::SystemTime};

use leasehold_core::{
    Error, Key, Result, Store,
    safety::{Identity, MAX_DEPTH, Phase, Role},
};
use parking_lot::Mutex;

use self::{
    new_primary::NewPrimary,
    values::{RestoreStats, Sources},
};
use super::{Scope, replica::Replica, require_writable};
use crate::{
    agreement::{Member, MemberChange, Record, begin_alone, find, release},
    reserved_keys::ReservedKeys,
};

/// The command that continues an interrupted restore.
pub(crate) const COMMAND: &str = "leasehold mirror restore";
/// The error for replicas that must not be merged.
const DIFFERENT_PRIMARIES: &str = "the replicas follow different primaries, so nothing was restored; name only the \
                                   current ones, and keep the others, which can have the only copy of a write";

/// A restore that was checked and has written nothing yet.
///
/// [`Mirror::plan_restore`](super::Mirror::plan_restore) and
/// [`Geo::plan_restore`](crate::Geo::plan_restore) return it.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the values are restored by `run`"]
pub struct RestorePlan {
    /// The number of values that the new primary receives.
    pub values: u64,
    /// Their total size in bytes.
    pub bytes: u64,
    /// The end of the last complete sync over a replica. Later writes are only there if the process
    /// that wrote them has copied them.
    pub last_pass: Option<SystemTime>,
    /// The signs that the replicas lack values. If there is one, [`run`](Self::run) refuses.
    pub gaps: Vec<String>,
    /// The names of the stores that the replicas follow, as far as they have recorded them.
    ///
    /// Before a takeover, check that these stores are lost.
    pub old_homes: Vec<String>,
    /// Whether a [read-only](Self::read_only) restore has filled the new stores already.
    pub is_filled: bool,
    /// The first key that was written or deleted in such a store since. Locks, sequences and
    /// counters are not compared.
    pub first_change: Option<Key>,
    /// The underlying stores with their roles. The new ones are first.
    members: Vec<(Role, Store)>,
    settings: String,
    /// A surviving underlying store that knows the combined store, if one does.
    anchor: Store,
    reserved: ReservedKeys,
    primaries: Vec<NewPrimary>,
    /// Whether the replicas have changed since an earlier restore into the new stores began.
    is_outdated: bool,
    allows_incomplete: bool,
    accepts_changes: bool,
    is_read_only: bool,
    stats: Mutex<RestoreStats>,
}

impl RestorePlan {
    /// Checks the stores and counts the values. `lost` has the index of each new primary, and
    /// `scope` returns its keys. `is_source` decides whether a record is that of a surviving
    /// underlying store.
    pub(crate) async fn new(
        members: &[Member<'_>],
        settings: &str,
        lost: &[usize],
        scope: impl Fn(usize, &ReservedKeys) -> Scope,
        is_source: impl Fn(&Member<'_>, &Record) -> bool,
    ) -> Result<Self> {
        let survivors = members.iter().enumerate().filter(|(index, _)| !lost.contains(index));
        let survivors: Vec<_> =
            survivors.map(|(_, member)| (member.role.clone(), member.store.clone())).collect();
        let has_record = check_survivors(&as_members(&survivors), is_source).await?;
        let anchor = survivors[has_record.iter().position(|has_record| *has_record).unwrap_or(0)].1.clone();
        let sources = |index: usize, reserved: &ReservedKeys| {
            let (primary, scope) = (members[index].store, scope(index, reserved));
            let replica = |(_, store): &(Role, Store)| Arc::new(Replica::new(primary, store, scope.clone()));
            Sources(survivors.iter().map(replica).collect())
        };
        let checked = MemberChange::check(&anchor, &as_members(&survivors)).await?;
        let (mut reserved, primary_id) = find_depth(checked, |reserved| sources(lost[0], reserved)).await?;
        // Without records, the ID would be random, and an interrupted restore could not continue.
        if let Some(id) = primary_id.as_ref().filter(|_| !has_record.contains(&true)) {
            id.clone_into(&mut reserved.composite);
        }
        for member in lost.iter().map(|index| &members[*index]) {
            let depth = reserved.depth();
            reserved.include(&find(member.store).await?.0);
            if primary_id.is_some() && reserved.depth() > depth {
                let message = "the new store combines more stores than the lost one, so nothing was restored; \
                               restore into a single store";
                return Err(Error::invalid_input(message).with_store(member.store));
            }
        }
        let new = lost.iter().map(|index| (members[*index].role.clone(), members[*index].store.clone()));
        let mut plan = Self {
            values: 0,
            bytes: 0,
            last_pass: None,
            gaps: Vec::new(),
            old_homes: Vec::new(),
            is_filled: true,
            first_change: None,
            members: new.chain(survivors.iter().cloned()).collect(),
            settings: settings.to_owned(),
            anchor,
            reserved,
            primaries: Vec::new(),
            is_outdated: false,
            allows_incomplete: false,
            accepts_changes: false,
            is_read_only: false,
            stats: Mutex::default(),
        };
        for index in lost {
            let sources = sources(*index, &plan.reserved);
            plan.old_homes.extend(check_sources(&sources, &has_record).await?);
            let primary = NewPrimary::check(&members[*index], sources, &plan.reserved.composite).await?;
            let survey = primary.sources.survey().await?;
            (plan.values, plan.bytes) = (plan.values + survey.values, plan.bytes + survey.bytes);
            plan.last_pass = plan.last_pass.into_iter().chain(survey.last_sync).min();
            plan.gaps.extend(survey.gaps);
            plan.is_filled &= primary.is_filled();
            plan.is_outdated |= primary.is_outdated().await?;
            if primary.is_filled() && !plan.is_outdated && plan.first_change.is_none() {
                plan.first_change = Box::pin(primary.sources.first_change()).await?;
            }
            plan.primaries.push(primary);
        }
        Ok(plan)
    }

    /// Makes [`run`](Self::run) only read the replicas, so that their primary can continue to use
    /// them.
    ///
    /// The new store is a clone of that primary, and works by itself. As long as it and the replicas
    /// do not change, a second restore into it can take them over.
    pub fn read_only(mut self) -> Self {
        self.is_read_only = true;
        self
    }

    /// Restores what the replicas have, although values may be missing or damaged.
    pub fn allow_incomplete(mut self) -> Self {
        self.allows_incomplete = true;
        self
    }

    /// Takes the replicas over although the new store [was changed](Self::first_change). The next
    /// sync copies these changes to them.
    pub fn accept_changes(mut self) -> Self {
        self.accepts_changes = true;
        self
    }

    /// Checks that [`run`](Self::run) would start.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if there are
    ///   [gaps](Self::gaps), unless that is [allowed](Self::allow_incomplete).
    ///   Also if the new store has an outdated restore, or [changes](Self::accept_changes).
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if a replica cannot be taken over.
    pub fn check(&self) -> Result<()> {
        if !self.is_read_only {
            self.members[self.primaries.len()..].iter().try_for_each(|(_, store)| require_writable(store))?;
        }
        if let Some(key) = self.first_change.as_ref().filter(|_| !self.is_read_only && !self.accepts_changes)
        {
            let message = format!(
                "keys such as {key:?} were written or deleted since the store was restored, so it has not taken the \
                 replicas over; use a new, empty store, or add --accept-changes if the replicas must receive these changes"
            );
            return Err(Error::invalid_input(message).with_store(self.primaries[0].store()));
        }
        let problem = match self.is_read_only {
            true if self.is_filled => "the store was restored already",
            false if self.is_outdated => "the replicas have changed since the store was restored from them",
            _ => return self.gaps.first().map_or(Ok(()), |gap| self.check_is_allowed(gap)),
        };
        let message = format!("{problem}, so nothing was restored; use a new, empty store");
        Err(Error::invalid_input(message).with_store(self.primaries[0].store()))
    }

    /// Returns the progress of [`run`](Self::run), or its result.
    pub fn progress(&self) -> RestoreStats {
        *self.stats.lock()
    }

    /// Copies the values to the new primary. Then makes the replicas follow it, unless the restore
    /// is [read-only](Self::read_only). Changes no value in a replica.
    ///
    /// After a takeover, open the stores and [run a sync](super::MirrorStore::run). The replicas
    /// refuse the lost store if it returns.
    ///
    /// # Errors
    /// - The errors of [`check`](Self::check).
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if values are damaged, unless
    ///   that is [allowed](Self::allow_incomplete), or if the replicas change before the takeover.
    /// - The error of a store that cannot be read or written.
    ///
    /// # Cancel safety
    /// The stores cannot be opened with the new primary until the restore was planned and run
    /// again. It continues then.
    ///
    /// # Cost
    /// Reads all values in all replicas, and writes each one once.
    pub async fn run(&self) -> Result<RestoreStats> {
        self.run_with(async {}).await
    }

    /// Works like [`run`](Self::run), and awaits `prepare` when the new primary has all values.
    ///
    /// Programs cannot use the stores until it has ended, so it can raise their ids.
    ///
    /// # Errors
    /// The errors of [`run`](Self::run).
    #[doc(hidden)]
    pub async fn run_with(&self, prepare: impl Future<Output = ()>) -> Result<RestoreStats> {
        self.check()?;
        let members = as_members(&self.members);
        for (primary, member) in self.primaries.iter().zip(&members) {
            // Restoring its values again would undo the deletes of programs that have used it.
            if !primary.is_filled() {
                begin_alone(member, &members, &self.settings, COMMAND).await?;
                primary.fill(self.allows_incomplete, &self.stats).await?;
            }
        }
        let stats = self.progress();
        if stats.damaged > 0 {
            self.check_is_allowed(&format!("{} of the values in the replicas are damaged", stats.damaged))?;
        }
        if stats.ambiguous > 0 && !self.allows_incomplete {
            return Err(Error::invalid_input(format!(
                "{} of the values are damaged in a replica, and nothing shows in which one; read these keys in each \
                 replica, name the intact one first, and run the command again with --allow-incomplete",
                stats.ambiguous
            )));
        }
        prepare.await;
        if self.is_read_only {
            // A region would write to the other ones directly, and no deletion guard would notice.
            let is_replica =
                |record: &Record| matches!(record.role, Role::Replica(_)) && record.changing.is_none();
            let replica = active_record(&self.anchor).await?.filter(is_replica);
            for primary in &self.primaries {
                primary.finish_alone(replica.as_ref()).await?;
            }
        } else {
            Box::pin(self.take_over(&members)).await?;
        }
        Ok(stats)
    }

    /// Makes the replicas follow the filled stores.
    async fn take_over(&self, members: &[Member<'_>]) -> Result<()> {
        for primary in &self.primaries {
            if primary.is_outdated().await? {
                return Err(Error::invalid_input(
                    "the replicas have changed during the restore, so their primary is alive, and keeps them; for a \
                     trial, run the command again with --read-only",
                ));
            }
        }
        for primary in &self.primaries {
            release(primary.store()).await?;
            if primary.is_filled() {
                Identity::adopt(primary.store()).await?;
            }
        }
        let origin = Some(&*self.reserved.composite);
        let change = MemberChange::begin_as(origin, &self.anchor, members, &self.settings, COMMAND).await?;
        change.keep_depth(self.reserved.depth()).await?;
        for replica in self.primaries.iter().flat_map(|primary| &primary.sources.0) {
            replica.link.replace_primary().await?;
        }
        change.commit(members, &self.settings, &[]).await?;
        for primary in &self.primaries {
            primary.finish().await?;
        }
        Ok(())
    }

    fn check_is_allowed(&self, gap: &str) -> Result<()> {
        match self.allows_incomplete {
            true => Ok(()),
            false => Err(Error::invalid_input(format!(
                "{gap}, so values may be missing; name another replica, or restore what exists with \
                 --allow-incomplete"
            ))),
        }
    }
}

/// Checks that `survivors` follow one primary. Returns for each whether it has a record.
async fn check_survivors(
    survivors: &[Member<'_>],
    is_source: impl Fn(&Member<'_>, &Record) -> bool,
) -> Result<Vec<bool>> {
    if survivors.is_empty() {
        return Err(Error::invalid_input("there is no replica to restore from; add one"));
    }
    let (mut has_record, mut settled) = (Vec::new(), Vec::<Record>::new());
    for member in survivors {
        let record = active_record(member.store).await?;
        if let Some(record) = record.as_ref().filter(|record| !is_source(member, record)) {
            return Err(wrong_source(member, record));
        }
        has_record.push(record.is_some());
        // An interrupted restore has given only some replicas the new clone id.
        if let Some(record) = record.filter(|record| record.changing.is_none()) {
            if settled.iter().any(|other| other.is_other_clone(&record)) {
                return Err(Error::invalid_input(DIFFERENT_PRIMARIES).with_store(member.store));
            }
            settled.push(record);
        }
    }
    Ok(has_record)
}

/// Returns the keys that the lost primary had reserved, and its ID if a replica has recorded it.
///
/// If that primary was a combined store, the records in the replicas are deeper than they need to
/// be.
async fn find_depth(
    least: ReservedKeys,
    sources: impl Fn(&ReservedKeys) -> Sources,
) -> Result<(ReservedKeys, Option<String>)> {
    let mut reserved = least.clone();
    for depth in least.depth()..=MAX_DEPTH {
        reserved.deepen(depth);
        for replica in sources(&reserved).0 {
            if let Some(record) = replica.link.sync_record().await? {
                return Ok((reserved, Some(record.primary)));
            }
        }
    }
    Ok((least, None))
}

/// Checks that all sources are replicas of the same primary. Returns the names that they
/// have recorded for it, which differ if one has missed a rename.
async fn check_sources(sources: &Sources, has_record: &[bool]) -> Result<BTreeSet<String>> {
    let (mut first_primary, mut addresses) = (None, BTreeSet::new());
    for (replica, has_record) in sources.0.iter().zip(has_record) {
        let message = match replica.link.sync_record().await? {
            None if *has_record => continue,
            None => "the store is not a replica of a mirror, so nothing was restored; check the URL",
            // An interrupted restore has made it follow the new primary.
            Some(record)
                if Some(&record.primary) == replica.link.primary_id().await?.as_ref()
                    && record.address.as_ref().is_none_or(|it| *it == replica.link.primary.to_string()) =>
            {
                continue;
            }
            Some(record) if *first_primary.get_or_insert(record.primary.clone()) == record.primary => {
                addresses.extend(record.address);
                continue;
            }
            Some(_) => DIFFERENT_PRIMARIES,
        };
        return Err(Error::invalid_input(message).with_store(&replica.link.replica));
    }
    Ok(addresses)
}

fn wrong_source(member: &Member<'_>, record: &Record) -> Error {
    let advice = match matches!(record.role, Role::Region(_)) {
        true => {
            "run `leasehold mirror restore STACK --region NAME` with only the URL of the lost region changed"
        }
        false => "check the URLs and their order",
    };
    let (role, settings) = (&record.role, record.settings());
    Error::invalid_input(format!("the store is {role} of {settings}, so nothing was restored; {advice}"))
        .with_store(member.store)
}

/// Returns the record of `store` if it is part of a combined store that was completely created.
pub(crate) async fn active_record(store: &Store) -> Result<Option<Record>> {
    Ok(find(store).await?.1.filter(|record| !matches!(record.phase, Phase::New | Phase::Ended)))
}

fn as_members(stores: &[(Role, Store)]) -> Vec<Member<'_>> {
    stores.iter().map(|(role, store)| Member { role: role.clone(), store, can_join: false }).collect()
}
