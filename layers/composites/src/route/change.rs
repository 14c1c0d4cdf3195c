//! [`RouteChange`]: replaces the patterns or the stores of a route, and moves the keys.

use std::collections::BTreeSet;

use futures_util::stream::{Stream, TryStreamExt};
use leasehold_core::{
    Capability, DeleteOptions, Entry, Error, ErrorKind, Key, ListOptions, Precondition, Result, Store,
    job::{Memory, Reservation},
    safety::{Evidence, Gate, GateOptions, Identity, InternalFolder, LayerRecord, Membership, Origin},
};
use leasehold_formats::log::BLOCKS;
use parking_lot::Mutex;

use super::{
    Route,
    change_stores::{ChangeStores, Stage},
};
use crate::{
    agreement::{MemberChange, find, inner_store, refuse_inner_store},
    put_copy::put_copy,
    reserved_keys::{FOLDER, ReservedKeys, is_origin},
    same_value::has_same_content,
    scan::{copy_all, visit_all},
    size_limits::check_fits,
};

/// A change from one [`Route`] to another, which moves each key to its new store.
///
/// Stop all processes that use the route first. From the start of the change to its end, no process
/// can open either route. A route without patterns stands for its only store, so a change can also
/// divide a store, or join the stores of a route.
///
/// No value is overwritten. A value is deleted only after the same one was read in its new store.
/// To continue an interrupted change, retry it. To undo it, exchange the two routes.
///
/// # Examples
///
/// ```
/// # use leasehold_composites::{Route, RouteChange};
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let (fast, cheap) = (Store::new(Memory::new()), Store::new(Memory::new()));
/// cheap.put("wal/1", "begin").await?;
///
/// let route = Route::new(cheap.clone()).keys("wal/**", fast.clone())?;
/// RouteChange::plan(Route::new(cheap), route.clone()).await?.apply().await?;
/// assert!(route.open().await?.get("wal/1").await?.is_some());
/// assert!(fast.get("wal/1").await?.is_some());
/// # Ok(()) }
/// ```
#[derive(Debug)]
#[must_use = "the route is changed by `apply`"]
pub struct RouteChange {
    stores: ChangeStores,
    reserved: ReservedKeys,
    plan: RoutePlan,
    progress: Mutex<RouteStats>,
}

/// What a [`RouteChange`] will do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RoutePlan {
    /// Whether the stores have the new route already.
    pub is_done: bool,
    /// The number of values that are copied to another store, and deleted from their present one.
    pub values: u64,
    /// Their size in bytes.
    pub bytes: u64,
    /// The number of values that only the new route shows, such as those of an added store.
    pub revealed: u64,
    /// The number of values that neither route shows. They stay where they are.
    pub hidden: u64,
}

/// The progress or the result of [`RouteChange::apply`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RouteStats {
    /// The number of values that were copied.
    pub copied: u64,
    /// The number of values that were deleted from their former store.
    pub deleted: u64,
}

impl RouteChange {
    /// Checks that the stores can change from `old` to `new`, and counts the keys. Writes nothing.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the stores do not have the route `old`, if an
    ///   added store has keys that `new` hides or is in use by itself, if a key has two different
    ///   values, or if a value is too large for its new store.
    /// - The first error of a store.
    ///
    /// # Cost
    /// A list of each store, and one request for each key that moves.
    pub async fn plan(old: Route, new: Route) -> Result<Self> {
        let stores = ChangeStores::read(old, new).await?;
        let (reserved, plan) = (ReservedKeys::default(), RoutePlan::default());
        let mut change = Self { stores, reserved, plan, progress: Mutex::default() };
        change.plan.is_done = change.stores.stage == Stage::After;
        for store in &change.stores.all {
            if Identity::is_clone(store).await? {
                return Err(Identity::refuse_clone(store));
            }
        }
        if !change.plan.is_done {
            change.reserved =
                MemberChange::check(change.stores.anchor(), &change.stores.all_members()).await?;
            change.stores.check_keeps_outer_records(&change.reserved).await?;
            change.plan = change.count().await?;
        }
        Ok(change)
    }

    /// Returns what the change will do.
    pub fn planned(&self) -> RoutePlan {
        self.plan
    }

    /// Returns `true` if the two routes have `key` in different stores.
    pub fn moves(&self, key: &Key) -> bool {
        let (old, new) = self.stores.places(key);
        old != new
    }

    /// Returns the progress of [`apply`](Self::apply), or its result.
    pub fn progress(&self) -> RouteStats {
        *self.progress.lock()
    }

    /// Moves the keys, and stores the new route.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if stores overlap, or a key has two different
    ///   values.
    /// - The first error of a store.
    ///
    /// # Cancel safety
    /// If the future is dropped, neither route opens until the change is retried or undone.
    ///
    /// # Cost
    /// Two lists of each store, and seven requests for each key that moves.
    pub async fn apply(&self) -> Result<RouteStats> {
        if self.plan.is_done {
            return self.stores.close_removed().await.map(|()| self.progress());
        }
        let change = self.stores.begin(&self.reserved).await?;
        LayerRecord::copy(&self.stores.old.stores[0], &self.stores.new.stores[0]).await?;
        let memory = &Memory::default();
        // All copies come first, so that a store that is too small has cost no deletion.
        for (index, store) in self.stores.all.iter().enumerate() {
            let copy = async |key, reservation| match self.is_origin_of_original(store, &key).await? {
                true => store.delete(key).await,
                false => self.copy(key, reservation).await,
            };
            copy_all(memory, self.leaving(index), copy).await?;
        }
        for store in &self.stores.new.stores {
            store.flush().await?;
        }
        for index in 0..self.stores.all.len() {
            let Some(source) = self.stores.as_old(index) else { continue };
            let decider = &self.stores.new.stores[0];
            let gate = Gate::replace_decider(decider, source, "routes", GateOptions::default()).await?;
            let delete = async |key, _reservation| self.delete(key, &gate).await;
            copy_all(memory, self.leaving(index), delete).await?;
            source.flush().await?;
        }
        self.stores.commit(change).await?;
        Ok(self.progress())
    }

    /// Returns `true` for a record that a move would turn into that of a clone.
    async fn is_origin_of_original(&self, store: &Store, key: &Key) -> Result<bool> {
        let Some(folder) = Origin::folder_of(key).filter(|_| is_origin(key)) else { return Ok(false) };
        // The plan has refused clones of the stores of a route, but a namespace has its own origin.
        Ok(!self.stores.old.is_plain()
            || Origin::is_record(key) && !Origin::new(store, folder).is_clone().await?)
    }

    async fn count(&self) -> Result<RoutePlan> {
        let mut plan = RoutePlan::default();
        for (index, store) in self.stores.all.iter().enumerate() {
            let (mut entries, mut inner) = (store.adapter().list(ListOptions::default()), BTreeSet::new());
            let revealed_before = plan.revealed;
            while let Some(entry) = entries.try_next().await? {
                let Entry { key, metadata, .. } = &entry;
                if self.stores.stage == Stage::Before {
                    Membership::check_is_not_inside(store, key).await?;
                    if Gate::is_record_of_log(key) && self.stores.as_old(index).is_none() {
                        check_is_unused(store, key, false).await?;
                    }
                    // Nothing shows whether its users name the route, or only this store.
                    inner.extend(inner_store(store, key).await?.map(str::to_owned));
                }
                match self.stores.places(key) {
                    _ if self.reserved.contains(key) => {}
                    (from, to) if from == index && to != index => {
                        check_fits(store, &entry, &self.stores.all[to]).await?;
                        (plan.values, plan.bytes) = (plan.values + 1, plan.bytes + metadata.size);
                    }
                    (from, _) if from == index => {}
                    // An interrupted change has copied it.
                    (_, to) if to == index && self.stores.stage == Stage::Changing => {}
                    (_, to) if to == index => {
                        if self.stores.as_old(index).is_none() {
                            check_is_unused(store, key, plan.revealed == revealed_before).await?;
                        }
                        plan.revealed += 1;
                    }
                    _ if self.stores.as_old(index).is_some() || self.stores.stage == Stage::Changing => {
                        plan.hidden += 1
                    }
                    _ => {
                        let message = format!(
                            "the new route would hide keys that the store has already, such as {key:?}; use an \
                             empty store, or a prefix that has no keys"
                        );
                        return Err(Error::invalid_input(message).with_store(store));
                    }
                }
            }
            let is_inside =
                |key: &Key, prefix: &str| key.strip_prefix(prefix).is_some_and(|it| it.starts_with('/'));
            let check = async |Entry { key, .. }| match inner.iter().find(|prefix| is_inside(&key, prefix)) {
                Some(prefix) => Err(refuse_inner_store(store, prefix)),
                None => self.is_copied(&key).await.map(drop),
            };
            visit_all(self.leaving(index), check).await?;
        }
        Ok(plan)
    }

    /// Lists the keys that the old route has in the store at `index`, and the new one in another.
    fn leaving(&self, index: usize) -> impl Stream<Item = Result<Entry>> {
        self.stores.all[index].adapter().list(ListOptions::default()).try_filter(move |entry| {
            let (from, to) = self.stores.places(&entry.key);
            std::future::ready(from == index && to != index && !self.reserved.contains(&entry.key))
        })
    }

    /// Returns `true` if the new store of `key` has its value. Fails if that store has another one.
    async fn is_copied(&self, key: &Key) -> Result<bool> {
        let (source, target) = self.stores.source_and_target(key);
        let Some(copy) = target.adapter().head(key).await? else { return Ok(false) };
        let Some(original) = source.adapter().head(key).await? else { return Ok(true) };
        if copy.attributes == original.attributes
            && has_same_content(&**source.adapter(), &**target.adapter(), key).await?
        {
            return Ok(true);
        }
        Err(Error::invalid_input(format!(
            "{key:?} has one value in {source}, which the old route shows, and another one in {target}; save \
             both by these URLs, remove the one that you do not need, and run the command again"
        )))
    }

    async fn copy(&self, key: Key, mut reservation: Reservation<'_>) -> Result<()> {
        match self.copy_if(&key, Precondition::Absent, &mut reservation).await {
            // A multi-primary key has no conditions.
            Err(error) if error.kind() == ErrorKind::Unsupported(Capability::ConditionalPut) => {
                if self.is_copied(&key).await? {
                    Ok(())
                } else {
                    self.copy_if(&key, Precondition::None, &mut reservation).await
                }
            }
            copied => copied,
        }
    }

    async fn copy_if(
        &self,
        key: &Key,
        condition: Precondition,
        reservation: &mut Reservation<'_>,
    ) -> Result<()> {
        let (source, target) = self.stores.source_and_target(key);
        let Some(object) = reservation.get(&**source.adapter(), key).await? else {
            return Ok(());
        };
        // A value that the target already has is compared before the deletion.
        let is_copied = put_copy(&**target.adapter(), key, object, condition).await?;
        self.progress.lock().copied += u64::from(is_copied);
        Ok(())
    }

    async fn delete(&self, key: Key, gate: &Gate) -> Result<()> {
        let (source, _) = self.stores.source_and_target(&key);
        let Some(original) = source.adapter().head(&key).await? else { return Ok(()) };
        if !self.is_copied(&key).await? {
            let message =
                "another process has written the key during the change; stop it, and run the command again";
            return Err(Error::new(ErrorKind::Unavailable, message).with_context("delete", &key));
        }
        let options = match source.capabilities().supports(Capability::ConditionalDelete) {
            true => DeleteOptions::matching(original.version),
            false => DeleteOptions::default(),
        };
        match gate.delete(&key, options, Evidence::Superseded).await {
            Err(error) if error.kind() == ErrorKind::Unsupported(Capability::ConditionalDelete) => {
                gate.delete(&key, DeleteOptions::default(), Evidence::Superseded).await?
            }
            deleted => deleted?,
        };
        self.progress.lock().deleted += 1;
        Ok(())
    }
}

/// Refuses an added store if its `key` is seen to be of other programs.
///
/// The next change would move their values away, also one that only corrects a mistyped URL.
async fn check_is_unused(store: &Store, key: &Key, is_first_key: bool) -> Result<()> {
    let has_own_identity =
        is_first_key && find(store).await?.1.is_none() && Identity::read(store).await?.is_original();
    let is_of_a_job = InternalFolder::Snapshots.contains(key) || key.contains(FOLDER) || key.contains(BLOCKS);
    if has_own_identity || is_of_a_job {
        let message = format!(
            "the added store has keys such as {key:?}, and is in use by itself, so nothing was moved; \
             check its URL; to merge two stores, use `leasehold export` and `leasehold import`"
        );
        return Err(Error::invalid_input(message).with_store(store));
    }
    if is_first_key {
        tracing::warn!(
            "the added store {store} has keys such as {key:?}, which join the route; check its URL"
        );
    }
    Ok(())
}
