//! The stores of two routes: which of them are the same, and which route their records describe.

use std::sync::Arc;

use leasehold_core::{
    Error, Key, Result, Store,
    safety::{Encoding, FOLDER, Frame, MEMBER_RECORD, Membership, Phase, Role, StoreId, check_outlasts},
};
use sha2::{Digest, Sha256};

use super::Route;
use crate::{
    agreement::{Member, MemberChange, Record, find, has_keys},
    migration::records::refuse_second_encoding,
    phase_record::PhaseRecord,
    reserved_keys::ReservedKeys,
};

/// How far the change from one route to the other is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    Before,
    Changing,
    After,
}

#[derive(Debug)]
pub(super) struct ChangeStores {
    pub(super) old: Route,
    pub(super) new: Route,
    /// The stores of the new route, then those that only the old one has.
    pub(super) all: Vec<Store>,
    /// The index in `all` of each store of the old route.
    old_indexes: Vec<usize>,
    pub(super) stage: Stage,
}

/// The identity of a store. A store that an earlier version has written can lack both the ID and
/// the record.
struct Identity<'a> {
    store: &'a Store,
    id: Option<StoreId>,
    /// `None` also if the store has left its combined store.
    record: Option<Record>,
    /// The ID that the combined store had when this store left it.
    left: Option<String>,
}

impl<'a> Identity<'a> {
    async fn read_all(route: &'a Route) -> Result<Vec<Self>> {
        let mut all = Vec::new();
        for store in &route.stores {
            let mut record = find(store).await?.1;
            let left = record.take_if(|record| record.phase == Phase::Ended).map(|record| record.id);
            all.push(Self { store, id: StoreId::read(store).await?, record, left });
        }
        Ok(all)
    }

    fn is_other_clone(&self, other: &Self) -> bool {
        let records = self.record.as_ref().zip(other.record.as_ref());
        records.is_some_and(|(record, other)| record.is_other_clone(other)) && self.is_same(other)
    }

    /// Returns `true` if both seem to be one store. [`ChangeStores::begin`] proves it.
    fn is_same(&self, other: &Self) -> bool {
        match (&self.id, &other.id, &self.record, &other.record) {
            (Some(id), Some(other), ..) => id == other,
            (None, None, Some(record), Some(other)) => (&record.id, &record.role) == (&other.id, &other.role),
            (None, None, None, None) => {
                let name = self.store.to_string();
                Arc::ptr_eq(self.store.adapter(), other.store.adapter())
                    || (name == other.store.to_string() && !name.starts_with("mem:"))
            }
            _ => false,
        }
    }
}

impl ChangeStores {
    pub(super) async fn read(old: Route, new: Route) -> Result<Self> {
        if old.is_plain() && new.is_plain() {
            let message = "neither of the two is a route; to replace a single store, use `leasehold migrate`";
            return Err(Error::invalid_input(message));
        }
        for (destination, source) in
            new.stores.iter().flat_map(|new| old.stores.iter().map(move |old| (new, old)))
        {
            check_outlasts(destination, source)?;
        }
        let (in_old, in_new) = (Identity::read_all(&old).await?, Identity::read_all(&new).await?);
        let (mut all, mut old_indexes) = (new.stores.clone(), Vec::new());
        for identity in &in_old {
            if let Some(clone) = in_new.iter().find(|other| identity.is_other_clone(other)) {
                return Err(refuse_clone(identity.store, clone.store));
            }
            old_indexes.push(in_new.iter().position(|other| identity.is_same(other)).unwrap_or_else(|| {
                all.push(identity.store.clone());
                all.len() - 1
            }));
        }
        let both = || in_old.iter().chain(&in_new);
        let stage = match both().find_map(|identity| identity.record.as_ref()?.changing.as_ref()) {
            Some(changing)
                if *changing == command(&old, &new, both().filter_map(|store| store.id.clone())) =>
            {
                Stage::Changing
            }
            Some(_) => {
                let message = "a change between other routes or stores was interrupted; run it again with the \
                               same two stack files, and check that all file systems are mounted";
                return Err(Error::invalid_input(message));
            }
            None => match (mismatch(&old, &in_old), mismatch(&new, &in_new)) {
                (_, None) if is_left(&in_old, &old_indexes, &in_new) => Stage::After,
                (Some(error), _) => return Err(error),
                (None, _) => Stage::Before,
            },
        };
        for (store, index) in old.stores.iter().zip(&old_indexes).filter(|_| stage == Stage::Before) {
            for target in &new.stores {
                refuse_second_encoding(store, target).await?;
            }
            let (before, after) = (Encoding::of(store), Encoding::of(&all[*index]));
            if [Frame::Atomic, Frame::Compress].into_iter().any(|layer| before.exceeds(after, layer))
                || before.changes_records() && !after.changes_records()
            {
                let message = "the new route lacks a layer of this store, so it could not read the values that stay; \
                               give the store the same layers in both stack files";
                return Err(Error::invalid_input(message).with_store(store));
            }
        }
        // A mistyped prefix of a bucket is an empty store.
        let is_replaced = stage == Stage::Before && old.is_plain() && old_indexes[0] >= new.stores.len();
        if is_replaced && !has_keys(&old.stores[0]).await? {
            let message = "the old store has no keys, so there is nothing to move; check its URL, or use the new \
                           stack file without a change";
            return Err(Error::invalid_input(message).with_store(&old.stores[0]));
        }
        Ok(Self { old, new, all, old_indexes, stage })
    }

    /// Returns the indexes of the stores in which the old and the new route have `key`.
    pub(super) fn places(&self, key: &Key) -> (usize, usize) {
        (self.old_indexes[self.old.index(key)], self.new.index(key))
    }

    pub(super) fn source_and_target(&self, key: &Key) -> (&Store, &Store) {
        (&self.old.stores[self.old.index(key)], &self.new.stores[self.new.index(key)])
    }

    /// Returns the store at `index` as the old route has it, or `None` if the change adds it.
    pub(super) fn as_old(&self, index: usize) -> Option<&Store> {
        self.old_indexes.iter().position(|old| *old == index).map(|old| &self.old.stores[old])
    }

    /// Returns the store that is marked during the change. The old route has it.
    pub(super) fn anchor(&self) -> &Store {
        &self.all[self.anchor_index()]
    }

    fn anchor_index(&self) -> usize {
        *self.old_indexes.iter().min().expect("a route has a default store")
    }

    /// Returns the stores of both routes, because none may overlap with another one.
    pub(super) fn all_members(&self) -> Vec<Member<'_>> {
        let role = |index: usize| match self.old_indexes.iter().position(|old| *old == index) {
            Some(old) => format!("store {} of the old route", old + 1),
            None => format!("store {} of the new route", index + 1),
        };
        let member = |(index, store)| Member { role: Role::Other(role(index)), store, can_join: false };
        self.all.iter().enumerate().map(member).collect()
    }

    /// Refuses to join the stores of a route that is part of another combined store.
    ///
    /// That store has its records one folder deeper than it would look for them in a single store.
    pub(super) async fn check_keeps_outer_records(&self, reserved: &ReservedKeys) -> Result<()> {
        if !self.new.is_plain() || self.stage != Stage::Before {
            return Ok(());
        }
        let key = Key::new(format!("{}{FOLDER}{MEMBER_RECORD}", reserved.folder()))?;
        let Some(record) = self.source_and_target(&key).0.get(&key).await? else { return Ok(()) };
        // The layers above the route can make the record unreadable.
        if record.json::<Membership>().await.is_ok_and(|outer| !outer.is_current()) {
            return Ok(());
        }
        Err(Error::invalid_input(
            "the route is part of another combined store, which would not open with a single store in its place; \
             keep a route of two stores, or replace the whole stack with `leasehold migrate`",
        ))
    }

    /// Proves which stores are the same, and marks the route as changing.
    pub(super) async fn begin(&self, reserved: &ReservedKeys) -> Result<MemberChange> {
        let mut ids = Vec::new();
        for store in &self.all {
            let id = StoreId::ensure(store).await?;
            // Otherwise a value would count as its own copy.
            if ids.contains(&id) {
                let message = "the two routes name this store in different ways; use one URL for it, and \
                               run the command again";
                return Err(Error::conflict(message).with_store(store));
            }
            ids.push(id);
        }
        for (old, index) in self.old.stores.iter().zip(&self.old_indexes) {
            for (other, new) in self.all.iter().enumerate() {
                if other == *index || other < self.new.stores.len() {
                    check_relation(old, new, other == *index, reserved).await?;
                }
            }
        }
        let command = command(&self.old, &self.new, ids);
        MemberChange::begin(self.anchor(), &self.all_members(), &self.new.settings(), &command).await
    }

    /// Stores the new route, and releases the stores that it does not have.
    pub(super) async fn commit(&self, change: MemberChange) -> Result<()> {
        let members = if self.new.is_plain() { Vec::new() } else { super::members(&self.new.stores) };
        // Programs may still name a single store that the route replaces. In this role, it refuses
        // their writes.
        if self.old.is_plain()
            && self.anchor_index() >= self.new.stores.len()
            && let Some(record) = PhaseRecord::open(self.anchor()).await?
        {
            record.set_role(Role::Old).await?;
        }
        // An interrupted change in the other direction may have left that role.
        if self.new.is_plain()
            && let Some(record) =
                PhaseRecord::open(&self.all[0]).await?.filter(|record| record.role == Role::Old)
        {
            record.set_role(Role::Former).await?;
        }
        // The anchor is released last, so that a retry finds it.
        let mut removed: Vec<_> = (members.len()..self.all.len()).collect();
        removed.sort_by_key(|index| *index == self.anchor_index());
        let removed: Vec<_> = removed.into_iter().map(|index| &self.all[index]).collect();
        change.commit(&members, &self.new.settings(), &removed).await?;
        self.close_removed().await
    }

    /// Makes the stores that have left the route refuse writes. Timers may still name one of them.
    pub(super) async fn close_removed(&self) -> Result<()> {
        let has_left =
            |it: &PhaseRecord| it.last_known() == Phase::Ended && matches!(it.role, Role::Store(_));
        for store in &self.all[self.new.stores.len()..] {
            if let Some(record) = PhaseRecord::open(store).await?.filter(has_left) {
                record.set_role(Role::Old).await?;
            }
        }
        Ok(())
    }
}

/// Returns the error if the records of the stores do not describe `route`.
fn mismatch(route: &Route, stores: &[Identity<'_>]) -> Option<Error> {
    let (settings, id) = (route.settings(), stores[0].record.as_ref().map(|record| &record.id));
    super::members(&route.stores).iter().zip(stores).find_map(|(member, identity)| {
        let found = match &identity.record {
            None if route.is_plain() => return None,
            None => "belongs to no route".to_owned(),
            Some(record) if (&record.role, record.settings()) != (&member.role, &*settings) => {
                format!("is {} of {}", record.role, record.settings())
            }
            Some(record) if Some(&record.id) != id => "belongs to another route".to_owned(),
            Some(_) => return None,
        };
        let message = format!(
            "the store {found}, so the first stack file does not describe it; give the file that the \
             processes have used, and check that all file systems are mounted"
        );
        Some(Error::invalid_input(message).with_store(member.store))
    })
}

/// Returns `true` if a change has led from the old route to `new`, and has released the other
/// stores.
fn is_left(old: &[Identity<'_>], indexes: &[usize], new: &[Identity<'_>]) -> bool {
    let mut removed = old.iter().zip(indexes).filter(|(_, index)| **index >= new.len());
    let has_common_store = indexes.iter().any(|index| *index < new.len());
    let is_related =
        |left: &String| has_common_store || new[0].record.as_ref().is_some_and(|record| record.id == *left);
    removed.all(|(identity, _)| identity.left.as_ref().is_some_and(is_related))
}

/// Returns the text that marks the change. It is the same for both directions.
fn command(old: &Route, new: &Route, ids: impl IntoIterator<Item = StoreId>) -> String {
    let mut parts: Vec<_> = ids.into_iter().map(|id| id.to_string()).collect();
    parts.extend([old.settings(), new.settings()]);
    parts.sort_unstable();
    parts.dedup();
    let hash = Sha256::digest(parts.join("\n"));
    let tag: String = hash[..6].iter().map(|byte| format!("{byte:02x}")).collect();
    format!("leasehold routes change OLD NEW # {tag}")
}

/// Checks with a write that two handles are one store if `is_same` is set, and two otherwise.
///
/// A clone has the ID and the records of its original, and a combined store has its own.
async fn check_relation(old: &Store, new: &Store, is_same: bool, reserved: &ReservedKeys) -> Result<()> {
    if Arc::ptr_eq(old.adapter(), new.adapter()) {
        return Ok(());
    }
    let key = format!("{}probe-{}", reserved.folder(), new.environment().random_id());
    new.put(&key, "").await?;
    new.flush().await?;
    let found = old.head(&key).await;
    new.delete(&key).await?;
    match (is_same, found?.is_some()) {
        (true, false) => Err(refuse_clone(old, new)),
        // One contains the other, so a value would count as its own copy.
        (false, true) => Err(Error::invalid_input(format!(
            "{old} and {new} have the same keys, so nothing was moved; name that store in the same way in both routes"
        ))),
        _ => Ok(()),
    }
}

fn refuse_clone(old: &Store, new: &Store) -> Error {
    Error::invalid_input(format!(
        "{new} is a clone of {old}, and can lack its newer values; use an empty store"
    ))
}
