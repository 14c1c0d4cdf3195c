//! Looks for proof that a hot and a cold store belong together, before a change writes anything.

use futures_util::stream::TryStreamExt;
use leasehold_core::{
    ListOptions, Result, Store,
    safety::UNFINISHED_RESTORE,
    safety::{Phase, Role},
};

use super::refuse;
use crate::{
    agreement::{Member, MemberChange, Record, find, has_keys},
    reserved_keys::ReservedKeys,
    tiered::{
        SETTINGS, Tiered,
        cold_name::ColdName,
        gates::Gates,
        slot::{Slot, may_be_stub},
        tiers::Tiers,
    },
};

pub(super) const RECOVER: &str = "leasehold tier recover";
pub(super) const MOVE: &str = "leasehold tier move";
/// The number of stubs for which the cold store is asked until one has its value there.
const MAX_SAMPLES: usize = 100;

/// Two stores that may become a tiered store.
pub(super) struct Pairing {
    pub(super) reserved: ReservedKeys,
    /// The store with the newer record.
    anchor: Store,
}

impl Pairing {
    /// Makes all processes refuse the stores until [`finish`] is called.
    pub(super) async fn begin(
        self,
        tiers: &Tiers,
        members: &[Member<'_>],
        command: &str,
    ) -> Result<MemberChange> {
        let origin = Some(&*self.reserved.composite);
        let change = MemberChange::begin_as(origin, &self.anchor, members, SETTINGS, command).await?;
        tiers.raise_format().await?;
        Ok(change)
    }
}

/// Makes the hot store the one that decides about the cold store, and lets processes open both.
pub(super) async fn finish(change: MemberChange, tiered: &Tiered, removed: &[&Store]) -> Result<()> {
    tiered.hot.flush().await?;
    tiered.gates().take_over().await?;
    change.commit(&tiered.members(), SETTINGS, removed).await
}

/// Checks that both stores have a record, and that the hot store is no old clone.
///
/// Without records, a repair would start a new tiered store, which hides all values of the cold
/// store.
pub(super) async fn for_repair(tiered: &Tiered) -> Result<()> {
    require_records(tiered).await?;
    tiered.gates().check_age().await.map(drop)
}

/// Checks that both stores have the record of a tiered store.
pub(super) async fn require_records(tiered: &Tiered) -> Result<()> {
    for (store, role) in [(&tiered.hot, &Role::Hot), (&tiered.cold, &Role::Cold)] {
        if record(store, role).await?.is_none() {
            let message = format!(
                "the store is not {role} of a tiered store; check the URL, and that its file system is mounted \
                 (if it is lost or has lost its record, see `{RECOVER} --help`)"
            );
            return refuse(store, &message);
        }
    }
    Ok(())
}

/// Checks that the hot store may receive the values of the cold store.
pub(super) async fn for_recovery(tiered: &Tiered, accepts_empty_cold: bool) -> Result<Pairing> {
    let Tiered { hot, cold, .. } = tiered;
    let was_hot = |record: &Record| {
        matches!(record.role, Role::Hot | Role::Old | Role::Released) && record.settings() == SETTINGS
    };
    if find(hot).await?.1.is_some_and(|record| was_hot(&record) && record.phase == Phase::Ended) {
        return refuse(hot, "this hot store was moved to another one; use that one, or an empty store");
    }
    let (hot_record, cold_record) = (record(hot, &Role::Hot).await?, record(cold, &Role::Cold).await?);
    if hot_record.as_ref().is_some_and(|record| record.changing.as_deref() == Some(MOVE)) {
        return refuse(hot, &format!("the store has only a part of the values; run `{MOVE}` again"));
    }
    let generation = |record: &Option<Record>| record.as_ref().map(Record::generation);
    let anchor = if generation(&hot_record) > generation(&cold_record) { hot } else { cold };
    let mut reserved = MemberChange::check(anchor, &tiered.members()).await?;
    if hot_record.is_some() && cold_record.is_some() {
        return Ok(Pairing { reserved, anchor: anchor.clone() });
    }

    let tiers = Tiers::new(hot.clone(), cold.clone(), reserved.clone(), tiered.policy);
    let (stubs, survey) = (sample_stubs(&tiers).await?, survey_cold(&tiers).await?);
    let is_proven = stubs.matched.is_some();
    if hot_record.is_none()
        && !is_proven
        && survey.has_values
        && has_keys(hot).await?
        && !tiered.gates().check_age().await.unwrap_or(false)
    {
        let message = "the store has keys, and nothing shows that it is the hot store of this cold store; check the \
                       URL, or use an empty store";
        return refuse(hot, message);
    }
    if cold_record.is_none() && !is_proven {
        let is_acceptable = match (survey.has_values, hot_record.is_some()) {
            (true, has_record) => !has_record || survey.owners.contains(&tiers.owner),
            (false, has_record) => {
                has_record && (accepts_empty_cold || stubs.count == 0) && !has_keys(cold).await?
            }
        };
        if !is_acceptable {
            let message = "the store has no values of this tiered store; check the URL, and that its file system is \
                           mounted (if the cold store is lost, use an empty one with --cold-is-lost)";
            return refuse(cold, message);
        }
    }
    // Without any record, the names of the values show whose they are.
    if hot_record.is_none() && cold_record.is_none() {
        match (stubs.matched.as_ref().and_then(ColdName::owner), &*survey.owners) {
            (Some(owner), _) => owner.clone_into(&mut reserved.composite),
            (None, [owner]) => reserved.composite.clone_from(owner),
            (None, []) => {}
            (None, _) => {
                return refuse(
                    cold,
                    "the store has values of several tiered stores; check the prefix in its URL",
                );
            }
        }
    }
    Ok(Pairing { reserved, anchor: anchor.clone() })
}

/// Checks that the hot store is empty, and so may receive copies of the cold values.
pub(super) async fn for_read_only(tiered: &Tiered) -> Result<ReservedKeys> {
    if find(&tiered.hot).await?.1.is_some() || has_keys(&tiered.hot).await? {
        let message = match tiered.hot.list(UNFINISHED_RESTORE).await?.is_empty() {
            true => {
                "a recovery that only reads needs an empty store; use one, or run `leasehold detach` for a clone of \
                 the hot store"
            }
            false => {
                "an interrupted recovery that only reads cannot continue; start it again with a new, empty store"
            }
        };
        return refuse(&tiered.hot, message);
    }
    Ok(for_recovery(tiered, false).await?.reserved)
}

/// Checks that `old` is the current hot store, and that the hot store of `tiered` can replace it.
pub(super) async fn for_move(tiered: &Tiered, old: &Store) -> Result<Pairing> {
    let Tiered { hot, cold, .. } = tiered;
    let ((old_key, old_record), (new_key, new_record)) = (find(old).await?, find(hot).await?);
    let is_moving = |record: &Record| record.changing.as_deref() == Some(MOVE);
    let is_resumed = new_record.as_ref().is_some_and(is_moving);
    let is_current = match (&old_record, &record(cold, &Role::Cold).await?) {
        (Some(old), Some(cold)) if old.role == Role::Hot && old.origin() == cold.origin() => {
            is_resumed || old.phase != Phase::Ended && (old.id == cold.id || is_moving(cold))
        }
        _ => false,
    };
    if !is_current {
        return refuse(old, "the store is not the current hot store of this cold store; check both URLs");
    }
    if !is_resumed {
        if record(hot, &Role::Hot).await?.is_some() || has_keys(hot).await? {
            return refuse(
                hot,
                "the new hot store is not empty; write the URL of an empty store into the stack file",
            );
        }
        Gates { hot: old, parts: &[], cold }.check(true).await?.check_uncontested()?;
    }
    if old_key != new_key {
        return refuse(
            hot,
            "only one of the two hot stores combines other stores; use `leasehold migrate` instead",
        );
    }
    Ok(Pairing { reserved: MemberChange::check(cold, &tiered.members()).await?, anchor: cold.clone() })
}

/// Returns the record of a store that is used as `role`, unless it has ended.
async fn record(store: &Store, role: &Role) -> Result<Option<Record>> {
    match find(store).await?.1.filter(|record| record.phase != Phase::Ended) {
        Some(record) if record.role != *role => refuse(
            store,
            &format!("the store is {} of {}, not {role}; check the URLs", record.role, record.settings()),
        ),
        record => Ok(record),
    }
}

/// The first stubs of a hot store.
#[derive(Default)]
struct Stubs {
    count: usize,
    /// The name of a value that one of them has in the cold store.
    matched: Option<ColdName>,
}

async fn sample_stubs(tiers: &Tiers) -> Result<Stubs> {
    let (mut stubs, mut entries) = (Stubs::default(), tiers.hot.list(ListOptions::default()));
    while stubs.matched.is_none() && stubs.count < MAX_SAMPLES {
        let Some(entry) = entries.try_next().await? else { break };
        if !may_be_stub(&entry.metadata) {
            continue;
        }
        stubs.matched = match tiers.slot(&entry.key).await? {
            Slot::Empty | Slot::Value(_) => continue,
            Slot::Stub(stub, _) => {
                tiers.cold.head(&stub.name.cold_key(&entry.key)?).await?.map(|_| stub.name)
            }
            Slot::Damaged(content, _) => {
                tiers.value_of_damaged(&entry.key, &content).await?.map(|value| value.name)
            }
        };
        stubs.count += 1;
    }
    Ok(stubs)
}

/// The values of a cold store, without those of other stores inside of it.
#[derive(Default)]
struct Survey {
    has_values: bool,
    /// The first few owners in their names.
    owners: Vec<String>,
}

async fn survey_cold(tiers: &Tiers) -> Result<Survey> {
    let nested = tiers.nested_stores().await?;
    let (mut survey, mut entries) = (Survey::default(), tiers.cold.list(ListOptions::default()));
    while let Some(entry) = entries.try_next().await? {
        let is_nested = nested.iter().any(|prefix| entry.key.starts_with(prefix));
        let Some((_, name)) = ColdName::split(&entry.key).filter(|_| !is_nested) else { continue };
        survey.has_values = true;
        let is_new = |owner: &&str| {
            survey.owners.len() < MAX_SAMPLES && !survey.owners.iter().any(|known| known == owner)
        };
        if let Some(owner) = name.owner().filter(is_new) {
            survey.owners.push(owner.to_owned());
        }
    }
    Ok(survey)
}
