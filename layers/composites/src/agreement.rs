//! The records by which processes notice that they combine stores in different ways.
//!
//! Two processes with different settings would look for the same key in different stores. So the
//! first process stores its settings in every underlying store. Later ones compare theirs. The
//! random ID in the record and the role are the identity of an underlying store. Its URL is only a
//! name.

mod change;
mod clone_id;
mod creation;
mod overlap;
mod record;
#[cfg(test)]
mod tests;

use std::{future::ready, time::Duration};

use futures_util::{
    future::join_all,
    stream::{Stream, TryStreamExt},
};
use leasehold_core::{
    Error, ErrorKind, Key, ListOptions, Result, Store,
    safety::{Gate, Kind, Membership, Phase, Role, find_record},
};
use leasehold_layers::Timeout;

use crate::{
    deferred::Deferred,
    reserved_keys::{FOLDER, ReservedKeys},
};
use creation::Creation;
use record::{locate, replaced};

pub(crate) use change::{MemberChange, begin_alone, release, settle, settle_beside};
pub use clone_id::{check_clone_ids, renew_clone_id};
pub(crate) use overlap::{inner_store, refuse_inner_store};
pub use record::check_layers;
pub(crate) use record::{Member, Record, find, raise_format};

/// Returns `true` if a combined store would hide a key of the underlying store at an index.
pub(crate) type IsHidden<'a> = &'a (dyn Fn(usize, &Key) -> bool + Sync);

/// Returns `true` if `store` is part of a combined store, such as the hot store of a
/// [`Tiered`](crate::Tiered) store.
///
/// # Errors
/// The error of the store.
///
/// # Cost
/// One read.
pub async fn is_member(store: &Store) -> Result<bool> {
    Ok(Membership::read(store).await?.is_some_and(|membership| membership.is_current()))
}

/// Checks that all processes combine `members` with the same `settings`. Stores the settings if the
/// combined store is new.
///
/// `settings` is a text for people. If two processes create a combined store at the same time, both
/// continue with the record that was first.
///
/// # Errors
/// - [`InvalidInput`](ErrorKind::InvalidInput) if another process uses other settings, if an
///   underlying store is another store than before, or if a new one overlaps with another one.
/// - [`Unsupported`](ErrorKind::Unsupported) if the combined store is new and an underlying store
///   has no conditional writes.
///
/// # Cost
/// One read for each underlying store, and some more requests if the combined store is new.
pub(crate) async fn agree(members: &[Member<'_>], settings: &str) -> Result<ReservedKeys> {
    let found = Found::read(members).await?;
    match found.failures.iter().flatten().next() {
        Some(error) => Err(error.clone()),
        None => Ok(found.agree(members, settings, None).await?.0),
    }
}

/// Works like [`agree`], but some of the underlying stores can fail if the combined store exists
/// already.
///
/// Also returns the underlying stores. A store that has failed is checked before its first call.
/// Until that succeeds, its calls fail. A replica that was removed, or has joined other stores,
/// counts as failed, because the primary needs none of its values.
pub(crate) async fn agree_with_available(
    members: &[Member<'_>],
    settings: &str,
) -> Result<(ReservedKeys, Vec<Store>)> {
    Found::read(members).await?.agree(members, settings, None).await
}

/// Works like [`agree_with_available`], but refuses a new combined store that would hide a key, or
/// contain a part of another one.
///
/// # Cost
/// Also a list of each underlying store if the combined store is new.
pub(crate) async fn agree_without_hiding(
    members: &[Member<'_>],
    settings: &str,
    is_hidden: IsHidden<'_>,
) -> Result<(ReservedKeys, Vec<Store>)> {
    Found::read(members).await?.agree(members, settings, Some(is_hidden)).await
}

/// Works like [`agree_without_hiding`] for stores that have copies of each other's values.
///
/// If the combined store exists, a store that is silent for its `timeout` counts as failed.
///
/// # Cost
/// One round trip if the combined store exists.
pub(crate) async fn agree_on_replicas(
    members: &[Member<'_>],
    settings: &str,
    is_hidden: IsHidden<'_>,
    timeout: &(dyn Fn(usize) -> Option<Duration> + Sync),
) -> Result<(ReservedKeys, Vec<Store>)> {
    let read = members.iter().enumerate().map(async |(index, Member { store, .. })| {
        let Some(timeout) = timeout(index) else { return locate(store).await };
        let timeout = Timeout::after(timeout).with_environment(store.environment().clone());
        locate(&(*store).clone().layer(timeout)).await
    });
    let mut located = join_all(read).await;
    // While another process creates or changes the stores, the order of the reads matters.
    if !is_settled(&located) {
        for (member, located) in members.iter().zip(&mut located) {
            if !located.1.as_ref().is_err_and(|error| error.kind() != ErrorKind::Timeout) {
                *located = locate(member.store).await;
            }
        }
    }
    Found::new(members, located).await?.agree(members, settings, Some(is_hidden)).await
}

/// Refuses a `new` underlying store that would receive the decrypted values of another one.
fn check_plain_text(members: &[Member<'_>], settings: &str, new: &Store) -> Result<()> {
    let sources = match Kind::of_settings(settings) {
        // A migration checks before its first write, and a hot store cannot have `Encrypt`.
        Some(Kind::Route | Kind::Tiered | Kind::Migration) => &[],
        Some(Kind::Mirror) => &members[..1],
        _ => members,
    };
    sources.iter().try_for_each(|source| new.check_plain_text_from(source.store))
}

/// Returns `true` if some stores have responded, and all of them are active parts of one clone.
fn is_settled(located: &[Located]) -> bool {
    let mut records = located.iter().filter_map(|(_, record)| record.as_ref().ok()).peekable();
    let Some(Some(first)) = records.peek().copied() else { return false };
    records.all(|record| {
        record.as_ref().is_some_and(|record| {
            record.phase == Phase::Active && record.id == first.id && !record.is_other_clone(first)
        })
    })
}

/// Returns `true` if `store` has keys and does not belong to a combined store. If it joined one,
/// its values would be hidden, or hide others.
pub(crate) async fn has_unrelated_keys(store: &Store) -> Result<bool> {
    // Another process may create the record, and write the keys, in the meantime.
    Ok(current(store).await?.is_none() && has_keys(store).await? && current(store).await?.is_none())
}

/// Returns `true` if `store` has a key of a caller.
pub(crate) async fn has_keys(store: &Store) -> Result<bool> {
    Ok(caller_keys(store).try_next().await?.is_some())
}

/// The key of the record in an underlying store, and the result of reading it.
type Located = (Key, Result<Option<Record>>);

/// The records of all underlying stores, as they were before anything was written.
struct Found {
    reserved: ReservedKeys,
    /// `None` for an underlying store that has failed, has no record, or has one that has ended.
    records: Vec<Option<Record>>,
    failures: Vec<Option<Error>>,
    /// The records of the underlying stores whose combined store has ended.
    ended: Vec<Record>,
}

impl Found {
    async fn read(members: &[Member<'_>]) -> Result<Self> {
        let mut located = Vec::new();
        for member in members {
            located.push(locate(member.store).await);
        }
        Self::new(members, located).await
    }

    async fn new(members: &[Member<'_>], located: Vec<Located>) -> Result<Self> {
        let mut found = Self {
            reserved: ReservedKeys::default(),
            records: Vec::new(),
            failures: Vec::new(),
            ended: Vec::new(),
        };
        for (key, record) in located {
            found.reserved.include(&key);
            let (record, failure) = match record {
                Ok(mut record) => {
                    found.ended.extend(record.take_if(|record| record.phase == Phase::Ended));
                    (record, None)
                }
                Err(error) if Deferred::is_outage(&error) => (None, Some(error)),
                Err(error) => return Err(error),
            };
            found.records.push(record);
            found.failures.push(failure);
        }
        // Another process may have created the combined store, or renewed its clone ID, since the
        // first underlying store was read.
        let is_ahead = |record: &Record| match &found.records[0] {
            Some(first) => record.is_other_clone(first),
            None => found.lacks_record(0),
        };
        if found.records.iter().flatten().any(is_ahead) {
            found.records[0] = current(members[0].store).await?;
        }
        Ok(found)
    }

    fn lacks_record(&self, index: usize) -> bool {
        self.records[index].is_none() && self.failures[index].is_none()
    }

    async fn agree(
        mut self,
        members: &[Member<'_>],
        settings: &str,
        is_hidden: Option<IsHidden<'_>>,
    ) -> Result<(ReservedKeys, Vec<Store>)> {
        self.refuse_replaced_route(members, settings)?;
        self.fail_lost_replicas(members);
        let known = self.check(members, settings)?;
        let is_new = known.as_ref().is_none_or(|known| known.phase == Phase::New);
        let is_incomplete = is_new || (0..members.len()).any(|index| self.lacks_record(index));
        let known = match known {
            Some(known) if !is_incomplete => {
                overlap::warn_if_nested(members);
                known
            }
            known => {
                if let Some(failure) = self.failures.iter().flatten().next() {
                    return Err(failure.clone());
                }
                let joining = (0..members.len()).filter(|it| self.lacks_record(*it)).map(|it| &members[it]);
                for member in joining.filter(|member| known.is_none() || member.can_join) {
                    check_plain_text(members, settings, member.store)?;
                }
                if let Some(is_hidden) = is_hidden.filter(|_| known.is_none()) {
                    let moves_keys =
                        matches!(Kind::of_settings(settings), Some(Kind::Partitions | Kind::Tiered));
                    refuse_hidden_keys(members, is_hidden, moves_keys).await?;
                }
                Creation::default().complete(members, settings, &self.records).await?
            }
        };
        known.origin().clone_into(&mut self.reserved.composite);
        self.reserved.deepen(known.depth());
        self.reserved.is_new = is_new;
        let first = members[self.records.iter().position(Option::is_some).unwrap_or(0)].store;
        let stores = members.iter().zip(&self.failures).map(|(member, failure)| match failure {
            None => member.store.clone(),
            Some(_) => check_later(member, first, known.clone(), self.reserved.depth()),
        });
        let stores = stores.collect();
        Ok((self.reserved, stores))
    }

    /// Refuses a route whose values a change has moved away. It would open as a new, empty store.
    fn refuse_replaced_route(&self, members: &[Member<'_>], settings: &str) -> Result<()> {
        let was_member = |member: &Member<'_>| {
            let has_role = |record: &Record| record.role == member.role || record.role == Role::Old;
            self.ended.iter().any(|record| has_role(record) && record.settings() == settings)
        };
        if Kind::of_settings(settings) != Some(Kind::Route) || !members.iter().all(was_member) {
            return Ok(());
        }
        Err(Error::invalid_input(
            "this route was replaced, and its values have moved; use the new store or stack file, or return to \
             this one with `leasehold routes change`",
        ))
    }

    /// Lets the replicas count as failed that have no record, or that belong to other stores.
    fn fail_lost_replicas(&mut self, members: &[Member<'_>]) {
        let is_primary = |record: &Record| record.role == Role::Primary && record.phase == Phase::Active;
        let Some(primary) = self.records[0].clone().filter(is_primary) else { return };
        for (index, member) in members.iter().enumerate().skip(1) {
            if let Some(Err(error)) =
                self.records[index].as_ref().map(|record| record.check_follows(member.store, &primary))
            {
                (self.records[index], self.failures[index]) = (None, Some(error));
            } else if self.lacks_record(index) {
                self.failures[index] = Some(unrecorded_replica(member.store));
            }
        }
    }

    /// Compares the records with the settings and with each other. Returns the first one.
    fn check(&self, members: &[Member<'_>], settings: &str) -> Result<Option<Record>> {
        let records = || {
            members.iter().zip(&self.records).filter_map(|(member, record)| Some((member, record.as_ref()?)))
        };
        records().try_for_each(|(member, record)| record.check_is_settled(member))?;
        let Some((_, known)) = records().next() else { return Ok(None) };
        records().try_for_each(|(member, record)| record.check(member, settings, known))?;
        let is_replaced = |(index, member): &(usize, &Member<'_>)| {
            self.lacks_record(*index) && (*index == 0 || known.phase != Phase::New && !member.can_join)
        };
        match members.iter().enumerate().find(is_replaced) {
            Some((_, member)) => Err(replaced(member, settings)),
            None => Ok(Some(known.clone())),
        }
    }
}

/// Returns the error for a replica without a record, as after its bucket was created again.
pub(crate) fn unrecorded_replica(store: &Store) -> Error {
    let message = "the replica has no record of this mirror, so nothing is copied to it; check its URL, or fill \
                   it again with `leasehold mirror set-copies`";
    Error::invalid_input(message).with_store(store)
}

/// Returns a handle for an underlying store that has failed. Its record is compared before its
/// first call with `known`, the record of `first`.
fn check_later(member: &Member<'_>, first: &Store, known: Record, depth: usize) -> Store {
    let (role, store, first) = (member.role.clone(), member.store.clone(), first.clone());
    let check = move || {
        let (role, store, first, mut known) = (role.clone(), store.clone(), first.clone(), known.clone());
        async move {
            let member = Member { role, store: &store, can_join: false };
            let (key, record) = find(&store).await?;
            let is_replica = matches!(member.role, Role::Replica(_));
            if is_replica && record.as_ref().is_none_or(|record| record.phase == Phase::Ended) {
                return Err(unrecorded_replica(&store));
            }
            let Some(record) = record else {
                return Err(replaced(&member, known.settings()));
            };
            // The clone ID may have been renewed since this process has started.
            if record.is_other_clone(&known) {
                known = find(&first).await?.1.filter(|current| current.id == known.id).unwrap_or(known);
            }
            if known.role == Role::Primary {
                record.check_follows(&store, &known)?;
            }
            record.check(&member, known.settings(), &known)?;
            if key.matches(FOLDER).count() > depth {
                let message =
                    "the store combines others, which was unknown during its outage; restart this process";
                return Err(Error::new(ErrorKind::Unavailable, message).with_store(&store));
            }
            Ok(store)
        }
    };
    let deferred = Deferred::new(member.store.to_string(), member.store.adapter().capabilities(), check);
    Store::new(deferred).with_environment(member.store.environment().clone())
}

async fn refuse_hidden_keys(members: &[Member<'_>], is_hidden: IsHidden<'_>, moves_keys: bool) -> Result<()> {
    for (index, member) in members.iter().enumerate() {
        let (mut keys, mut hidden) = (caller_keys(member.store), None);
        while hidden.is_none()
            && let Some(key) = keys.try_next().await?
        {
            Membership::check_is_not_inside(member.store, &key).await?;
            if moves_keys && let Some(prefix) = inner_store(member.store, &key).await? {
                return Err(refuse_inner_store(member.store, prefix));
            }
            hidden = is_hidden(index, &key).then_some(key);
        }
        let Some(key) = hidden else { continue };
        // A replica that has lost only its role still names its primary, which each sync checks.
        if matches!(member.role, Role::Replica(_))
            && find_record(member.store, "copy-of-home").await.1?.is_some()
        {
            continue;
        }
        // Another process may have created the combined store, and written the key, in the
        // meantime.
        if current(member.store).await?.is_none() {
            let message = format!(
                "as {}, the store would hide keys that it has already, such as {key:?}; use an empty store, \
                 or a prefix that has no keys",
                member.role
            );
            return Err(Error::invalid_input(message).with_store(member.store));
        }
    }
    Ok(())
}

/// Lists the keys of callers, and the records of logs that will write blocks.
pub(crate) fn caller_keys(store: &Store) -> impl Stream<Item = Result<Key>> + Unpin {
    let keys = store.adapter().list(ListOptions::default()).map_ok(|entry| entry.key);
    keys.try_filter(|key| ready(!key.starts_with(FOLDER) || Gate::is_record_of_log(key)))
}

/// Returns the record in `store`, unless its combined store has ended.
async fn current(store: &Store) -> Result<Option<Record>> {
    Ok(find(store).await?.1.filter(|record| record.phase != Phase::Ended))
}
