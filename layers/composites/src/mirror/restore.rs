//! Creates a new home store from the copies, after the old one was lost.

use std::{sync::Arc, time::SystemTime};

use leasehold_core::{
    Error, Json, Result, Store,
    safety::{Phase, Role},
};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{
    Scope,
    copy::MirrorCopy,
    link::Link,
    restore_values::{RestoreStats, Sources},
};
use crate::{
    agreement::{Member, MemberChange, Record, find, has_keys, release},
    reserved_keys::ReservedKeys,
};

/// The command that continues an interrupted restore.
const COMMAND: &str = "leasehold mirror restore";

/// A restore that was checked and has written nothing yet.
///
/// [`Mirror::plan_restore`](super::Mirror::plan_restore) and
/// [`Geo::plan_restore`](crate::Geo::plan_restore) return it.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the values are restored by `run`"]
pub struct RestorePlan {
    /// The number of values that the new home receives.
    pub values: u64,
    /// Their total size in bytes.
    pub bytes: u64,
    /// The end of the last complete pass over a copy. Later writes are only there if the process
    /// that wrote them has copied them.
    pub last_pass: Option<SystemTime>,
    /// The signs that the copies lack values. If there is one, [`run`](Self::run) refuses.
    pub gaps: Vec<String>,
    /// The roles and stores of the members. The new ones are first.
    members: Vec<(Role, Store)>,
    settings: String,
    /// A surviving member that knows the composite, if one does.
    anchor: Store,
    homes: Vec<Sources>,
    allows_incomplete: bool,
    stats: Mutex<RestoreStats>,
}

/// The record in a new home store that allows a restore to continue although the store has keys.
#[derive(Serialize, Deserialize)]
struct Started {
    format: u32,
    /// The ID of the composite.
    composite: String,
}

impl RestorePlan {
    /// Checks the stores and counts the values. `lost` has the index of each new home store, and
    /// `scope` returns its keys. `is_source` decides whether a record is that of a surviving
    /// member.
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
        if survivors.is_empty() {
            return Err(Error::invalid_input("there is no copy to restore from; add one"));
        }
        let mut has_record = Vec::new();
        for member in &as_members(&survivors) {
            let record = active_record(member.store).await?;
            if let Some(record) = record.as_ref().filter(|record| !is_source(member, record)) {
                return Err(wrong_source(member, record));
            }
            has_record.push(record.is_some());
        }
        let mut reserved = ReservedKeys::default();
        for member in members {
            reserved.include(&find(member.store).await?.0);
        }
        let sources = |index: &usize| {
            let (home, scope) = (members[*index].store, scope(*index, &reserved));
            Sources(
                survivors
                    .iter()
                    .map(|(_, store)| Arc::new(MirrorCopy::new(home, store, scope.clone())))
                    .collect(),
            )
        };
        let homes: Vec<_> = lost.iter().map(sources).collect();
        for sources in &homes {
            check_sources(sources, &has_record).await?;
        }
        let anchor = survivors[has_record.iter().position(|has_record| *has_record).unwrap_or(0)].1.clone();
        let composite = MemberChange::check(&anchor, &as_members(&survivors)).await?.composite;
        let new = lost.iter().map(|index| (members[*index].role.clone(), members[*index].store.clone()));
        let mut plan = Self {
            values: 0,
            bytes: 0,
            last_pass: None,
            gaps: Vec::new(),
            members: new.chain(survivors.iter().cloned()).collect(),
            settings: settings.to_owned(),
            anchor,
            homes: Vec::new(),
            allows_incomplete: false,
            stats: Mutex::default(),
        };
        for (index, sources) in lost.iter().zip(homes) {
            check_new_home(&members[*index], &sources.0[0].link, &composite).await?;
            let survey = sources.survey().await?;
            (plan.values, plan.bytes) = (plan.values + survey.values, plan.bytes + survey.bytes);
            plan.last_pass = plan.last_pass.into_iter().chain(survey.last_pass).min();
            plan.gaps.extend(survey.gaps);
            plan.homes.push(sources);
        }
        Ok(plan)
    }

    /// Restores what the copies have, although values may be missing or damaged.
    pub fn allow_incomplete(mut self) -> Self {
        self.allows_incomplete = true;
        self
    }

    /// Checks that [`run`](Self::run) would start.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if there are
    /// [gaps](Self::gaps), unless they are [allowed](Self::allow_incomplete).
    pub fn check(&self) -> Result<()> {
        self.gaps.first().map_or(Ok(()), |gap| self.check_is_allowed(gap))
    }

    /// Returns the progress of [`run`](Self::run), or its result.
    pub fn progress(&self) -> RestoreStats {
        *self.stats.lock()
    }

    /// Copies the values to the new home, and makes the copies follow it. Changes no value in a
    /// copy.
    ///
    /// Then open the stores and [run a pass](super::MirrorStore::run). The lost store is refused if
    /// it returns.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if there are
    ///   [gaps](Self::gaps) or damaged values, unless they are [allowed](Self::allow_incomplete).
    /// - The error of a store that cannot be read or written.
    ///
    /// # Cancel safety
    /// The stores cannot be opened until the restore was planned and run again. It continues then.
    ///
    /// # Cost
    /// Reads and writes all values.
    pub async fn run(&self) -> Result<RestoreStats> {
        self.check()?;
        let members = as_members(&self.members);
        for member in &members[..self.homes.len()] {
            // An attempt to open the new store with the old ones can have left a record.
            if find(member.store).await?.1.is_some_and(|record| record.phase == Phase::New) {
                release(member.store).await?;
            }
        }
        let change = MemberChange::begin(&self.anchor, &members, &self.settings, COMMAND).await?;
        for sources in &self.homes {
            let link = &sources.0[0].link;
            let started = Started { format: 1, composite: change.reserved.composite.clone() };
            link.home.put(started_key(link), Json(started)).await?;
            sources.copy_to_home(&self.stats).await?;
            link.home.flush().await?;
        }
        let stats = self.progress();
        if stats.damaged > 0 {
            self.check_is_allowed(&format!("{} of the values in the copies are damaged", stats.damaged))?;
        }
        for copy in self.homes.iter().flat_map(|sources| &sources.0) {
            copy.link.replace_home().await?;
        }
        change.commit(&members, &self.settings, &[]).await?;
        for link in self.homes.iter().map(|sources| &sources.0[0].link) {
            link.home.delete(started_key(link)).await?;
            link.home.flush().await?;
        }
        Ok(stats)
    }

    fn check_is_allowed(&self, gap: &str) -> Result<()> {
        match self.allows_incomplete {
            true => Ok(()),
            false => Err(Error::invalid_input(format!(
                "{gap}, so values may be missing; name another copy, or restore what exists with \
                 --allow-incomplete"
            ))),
        }
    }
}

/// Checks that each source is a copy, and that all are copies of the same home.
async fn check_sources(sources: &Sources, has_record: &[bool]) -> Result<()> {
    let mut first_home = None;
    for (copy, has_record) in sources.0.iter().zip(has_record) {
        let message = match copy.link.pass_record().await? {
            None if *has_record => continue,
            None => "the store is not a copy of a mirror, so nothing was restored; check the URL",
            // An interrupted restore has made it follow the new home.
            Some(record) if Some(&record.home) == copy.link.home_id().await?.as_ref() => continue,
            Some(record) if *first_home.get_or_insert(record.home.clone()) == record.home => continue,
            Some(_) => {
                "the copies follow different home stores, so nothing was restored; name only the current ones"
            }
        };
        return Err(Error::invalid_input(message).with_store(&copy.link.copy));
    }
    Ok(())
}

/// Checks that a restore cannot mix its values with others.
async fn check_new_home(home: &Member<'_>, link: &Link, composite: &str) -> Result<()> {
    if let Some(object) = home.store.get(started_key(link)).await?
        && object.json::<Started>().await?.composite == composite
    {
        return Ok(());
    }
    let record = active_record(home.store).await?;
    let problem = match record.filter(|record| record.role != home.role || record.origin() != composite) {
        Some(record) => format!("the store is {} of {} with other stores", record.role, record.settings()),
        None if has_keys(home.store).await? => "the store has keys".to_owned(),
        None => return Ok(()),
    };
    let message = format!("{problem}, so nothing was restored; use a new, empty store as {}", home.role);
    Err(Error::invalid_input(message).with_store(home.store))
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

fn started_key(link: &Link) -> String {
    format!("{}restore", link.folder)
}

/// Returns the record of `store` if it is a member of a composite that was completely created.
pub(super) async fn active_record(store: &Store) -> Result<Option<Record>> {
    Ok(find(store).await?.1.filter(|record| !matches!(record.phase, Phase::New | Phase::Ended)))
}

fn as_members(stores: &[(Role, Store)]) -> Vec<Member<'_>> {
    stores.iter().map(|(role, store)| Member { role: role.clone(), store, can_join: false }).collect()
}
