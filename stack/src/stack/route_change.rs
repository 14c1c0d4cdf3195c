//! Changes the route of one stack file to that of another one.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering},
};

use futures_util::stream::TryStreamExt;
use leasehold_composites::{Route, RouteChange};
use leasehold_core::{Entry, Error, ErrorKind, Key, Result, Store, safety::InternalFolder};

use super::{Stack, merge_regions, open_stand_in, source::Source};

impl Stack {
    /// Plans the change from the route of this stack to that of `new`.
    ///
    /// One of the two can be a single store. The values are moved as they are stored, below the
    /// layers that both stacks have on top of their route.
    ///
    /// Missing stores of `new` are created if the plan is accepted. With `is_dry_run`, an empty store
    /// in memory takes the place of each, and the caller must not apply the change.
    ///
    /// # Errors
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the stacks store their values in different
    ///   forms, if a store is also inside of another one, if a key with siblings would move, or if
    ///   the change would also concern keys outside of their namespace.
    /// - The errors of [`RouteChange::plan`] and [`open_existing`](Self::open_existing).
    pub async fn plan_route_change(&self, new: &Self, is_dry_run: bool) -> Result<RouteChange> {
        // A replica that lags behind would hide keys that must move.
        let [old, new] = [self, new].map(|stack| stack.clone().without_replica_reads());
        Box::pin(refuse_shared_stores([&old, &new])).await?;
        if !is_dry_run {
            Box::pin(merge_regions(&old)).await?;
        }
        let change = Box::pin(old.plan_moves(&new, is_dry_run)).await?;
        if !change.planned().is_done {
            Box::pin(old.refuse_moved_conflicts(&change)).await?;
        }
        Ok(change)
    }

    /// Refuses to move a key with siblings. Its deletion would remove that of the own region.
    async fn refuse_moved_conflicts(&self, change: &RouteChange) -> Result<()> {
        for stack in self.with_descendants() {
            if matches!(&stack.source, Source::Replicated(source) if source.writes_anywhere())
                && let Some(regions) = stack.clone().without_writes().open_as_member().await?.mirrors.pop()
            {
                let (prefix, mut conflicts) = (stack.key_prefix(), regions.conflicts(""));
                while let Some(key) = conflicts.try_next().await?.map(|conflict| conflict.key) {
                    // The route is below the namespace of the regions, or above it.
                    let inner = key.strip_prefix(prefix.as_str()).and_then(|inner| Key::new(inner).ok());
                    if change.moves(&key) || inner.is_some_and(|inner| change.moves(&inner)) {
                        return Err(Error::invalid_input(format!(
                            "{key:?} has a conflict, and only its current value could move, so nothing was moved; \
                             resolve it with `leasehold geo conflicts`"
                        )));
                    }
                }
            }
        }
        Ok(())
    }

    async fn plan_moves(&self, new: &Self, is_dry_run: bool) -> Result<RouteChange> {
        if self.changing_layers() == new.changing_layers() && !Box::pin(new.can_decode(self)).await? {
            return Err(Error::invalid_input(
                "values move as they are stored, and the new stack could not read them; give it the namespace and all \
                 encryption keys of the old one",
            ));
        }
        let old = self.route(new, async |stack| Ok(stack.open_as_member().await?.store)).await?;
        if !new.key_prefix().is_empty() {
            Box::pin(check_has_all_keys(self)).await?;
        }
        let is_missing = AtomicBool::new(false);
        let open_or_stand_in = async |stack: &Self| match stack.open_used().await {
            Err(error) if error.kind() == ErrorKind::StoreNotFound => {
                is_missing.store(true, Ordering::Relaxed);
                open_stand_in(stack).await
            }
            opened => opened,
        };
        let change = RouteChange::plan(old.clone(), new.route(self, open_or_stand_in).await?).await?;
        if is_dry_run || !is_missing.load(Ordering::Relaxed) {
            return Ok(change);
        }
        let open_or_create = async |stack: &Self| match stack.open_used().await {
            Err(error) if error.kind() == ErrorKind::StoreNotFound => {
                Ok(stack.create_as_member().await?.store)
            }
            opened => opened,
        };
        RouteChange::plan(old, new.route(self, open_or_create).await?).await
    }

    /// Opens the stack with one request, because only that finds a missing bucket.
    async fn open_used(&self) -> Result<Store> {
        let store = self.open_as_member().await?.store;
        leasehold_composites::is_member(&store).await.map(|_| store)
    }

    /// Returns the route without the layers that `other` has, too. `open` opens each store.
    async fn route(&self, other: &Self, open: impl AsyncFn(&Self) -> Result<Store>) -> Result<Route> {
        let (own, others) = (self.changing_layers(), other.changing_layers());
        match &self.source {
            Source::Route(entries) if own == others || own.is_empty() => {
                let mut stores = Vec::new();
                for entry in entries {
                    stores.push(open(&entry.stack).await?);
                }
                let mut route = Route::new(stores.last().expect("a list has at least two stores").clone());
                for (entry, store) in entries.iter().zip(stores) {
                    for pattern in &entry.patterns {
                        route = route.keys(pattern, store.clone())?;
                    }
                }
                Ok(route)
            }
            Source::Route(_) => Err(different_layers()),
            // The whole stack is a store of the other route.
            _ if others.is_empty() => {
                let below = self.below_atomic().filter(|_| other.below_atomic().is_some());
                Ok(Route::new(open(below.as_ref().unwrap_or(self)).await?))
            }
            _ if own == others => Ok(Route::new(open(&Self { layers: Vec::new(), ..self.clone() }).await?)),
            _ => Err(different_layers()),
        }
    }

    /// Returns the names of the layers that change the key or the content of what is stored.
    pub(super) fn changing_layers(&self) -> Vec<&'static str> {
        let names = self.layers.iter().map(|(_, layer)| layer.name());
        names.filter(|name| super::open::CHANGING_LAYERS.contains(name)).collect()
    }
}

/// Refuses a store with keys outside of the namespace, whose programs a move would stop.
///
/// # Errors
/// Also the error of the list.
pub async fn check_has_all_keys(stack: &Stack) -> Result<()> {
    // The route of an interrupted change does not open. The plan reports all other causes.
    let Ok(below) = stack.below_all_layers().without_writes().open_as_member().await else {
        return Ok(());
    };
    let (prefix, mut entries) = (stack.key_prefix(), below.store.list("").all().stream());
    while let Some(Entry { key, .. }) = entries.try_next().await? {
        if !key.starts_with(&prefix) && InternalFolder::at_root(&key).is_none() {
            return Err(Error::invalid_input(format!(
                "keys move in all namespaces of a store, and {key:?} is in another one; prepare the programs of \
                 all namespaces, and then use stack files without the layer namespace for this command"
            )));
        }
    }
    Ok(())
}

/// Refuses a store that is part of two different stores of `routes`. Combines no stores.
///
/// A value would count as its own copy, and be deleted.
async fn refuse_shared_stores(routes: [&Stack; 2]) -> Result<()> {
    let mut seen: Vec<BTreeSet<String>> = Vec::new();
    for route in routes {
        for store in
            if matches!(route.source, Source::Route(_)) { route.source.members() } else { vec![route] }
        {
            let mut names = BTreeSet::new();
            for single in store.with_descendants().into_iter().filter(|it| it.members().is_empty()) {
                let opened = single.clone().without_writes().open_as_member().await;
                // A missing store has no values, so it only makes the sets differ.
                names.insert(opened.map_or_else(|_| String::new(), |it| it.store.to_string()));
            }
            let mut shared =
                seen.iter().filter(|other| **other != names).flat_map(|it| it.intersection(&names));
            if let Some(name) = shared.find(|name| !matches!(name.as_str(), "" | "mem:")) {
                return Err(Error::invalid_input(format!(
                    "{name} is part of two different stores of these routes, so nothing was changed; name it through \
                     the same stack file in both routes, or use a separate store"
                )));
            }
            seen.push(names);
        }
    }
    Ok(())
}

fn different_layers() -> Error {
    Error::invalid_input(
        "the two stacks store values in different forms; give both the same layers compress, encrypt, \
         namespace and verify",
    )
}
