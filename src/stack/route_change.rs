//! Changes the route of one stack file to that of another one.

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_composites::{Route, RouteChange};
use leasehold_core::{Error, ErrorKind, Result, Store};
use leasehold_memory::Memory;

use super::{Stack, source::Source};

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
    ///   forms.
    /// - The errors of [`RouteChange::plan`] and [`open_existing`](Self::open_existing).
    pub async fn plan_route_change(&self, new: &Self, is_dry_run: bool) -> Result<RouteChange> {
        let old = self.route(new, async |stack| Ok(stack.open_as_member().await?.store)).await?;
        let is_missing = AtomicBool::new(false);
        let open_or_stand_in = async |stack: &Self| match stack.open_used().await {
            Err(error) if error.kind() == ErrorKind::StoreNotFound => {
                is_missing.store(true, Ordering::Relaxed);
                Ok(Store::new(Memory::stand_in()))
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
            _ if others.is_empty() => Ok(Route::new(open(self).await?)),
            _ if own == others => Ok(Route::new(open(&Self { layers: Vec::new(), ..self.clone() }).await?)),
            _ => Err(different_layers()),
        }
    }

    /// Returns the names of the layers that change the key or the content of what is stored.
    fn changing_layers(&self) -> Vec<&'static str> {
        let names = self.layers.iter().map(|(_, layer)| layer.name());
        names.filter(|name| super::open::CHANGING_LAYERS.contains(name)).collect()
    }
}

fn different_layers() -> Error {
    Error::invalid_input(
        "the two stacks store values in different forms; give both the same layers compress, encrypt, \
         namespace and verify",
    )
}
