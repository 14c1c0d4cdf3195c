//! [`Route`]: stores some keys in other stores.

mod adapter;
mod change;
mod change_stores;
#[cfg(test)]
mod change_tests;
mod table;
#[cfg(test)]
mod tests;

use std::{fmt::Write, sync::Arc};

use leasehold_core::{BoxFuture, Key, KeyPattern, PatternMap, Result, Store, safety::Role};

use crate::agreement::{Member, agree_without_hiding};
pub(crate) use adapter::RouteAdapter;
pub use change::{RouteChange, RoutePlan, RouteStats};

/// Combines several stores into one. Patterns decide in which store a key is.
///
/// ```text
///                     ┌─ wal/**    ──►  fast bucket
///     one Store  ─────┤
///                     └─ the rest  ──►  cheap bucket
/// ```
///
/// Each key behaves as in its own store: reads, conditions, versions and counters are the same. A
/// list contains the keys of all stores in order, and fails if one of the stores fails.
///
/// A new route is refused if a store has keys that belong to another one, because they would be
/// hidden. [`RouteChange`] moves the keys of existing stores, and changes a route.
///
/// # Several processes
///
/// All processes must use the same patterns in the same order. The first process stores them below
/// the key `_leasehold/` in each store. A process with other patterns, or with another store in
/// place of one of them, receives an error when it opens the route. Callers cannot use keys below
/// `_leasehold/`, and lists do not contain them.
///
/// # Capabilities
///
/// The route claims what all stores claim, except
/// [`AtomicBatch`](leasehold_core::Capability::AtomicBatch). Its limits are the lowest ones. Leases
/// and locks need [`Linearizable`](leasehold_core::Capability::Linearizable). If one store lacks
/// it, create them on another one of the stores.
///
/// # Cost
///
/// No request. Choosing the store takes 40 ns for 32 patterns that start with a name. A batch or a
/// list uses only the stores that can have its keys, all at the same time.
///
/// # Examples
///
/// ```
/// # use leasehold_composites::Route;
/// # use leasehold_core::Store;
/// # use leasehold_memory::Memory;
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let (fast, cheap) = (Store::new(Memory::new()), Store::new(Memory::new()));
/// let store = Route::new(cheap.clone()).keys("wal/**", fast.clone())?.open().await?;
/// store.put("wal/1", "begin").await?;
/// store.put("reports/2026", "42 orders").await?;
/// assert!(fast.get("wal/1").await?.is_some());
/// assert!(cheap.get("reports/2026").await?.is_some());
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
#[must_use = "a route is opened by `open`"]
pub struct Route {
    /// The default store, then the others.
    stores: Vec<Store>,
    /// The index of the store for each pattern.
    patterns: PatternMap<usize>,
}

impl Route {
    /// Creates a route that stores all keys in `default`, unless a pattern matches.
    pub fn new(default: Store) -> Self {
        Self { stores: vec![default], patterns: PatternMap::default() }
    }

    /// Stores the keys that match `pattern` in `store`.
    ///
    /// If several patterns match a key, the first one applies. [`KeyPattern`] describes them. A
    /// store can have several patterns: pass a clone of it.
    ///
    /// # Errors
    /// Returns [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `pattern` is not valid.
    pub fn keys(mut self, pattern: &str, store: Store) -> Result<Self> {
        let pattern = KeyPattern::new(pattern)?;
        let is_same = |other: &Store| Arc::ptr_eq(other.adapter(), store.adapter());
        let index = self.stores.iter().position(is_same).unwrap_or_else(|| {
            self.stores.push(store);
            self.stores.len() - 1
        });
        self.patterns.insert(pattern, index);
        Ok(self)
    }

    /// Opens the combined store.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if other processes use other
    ///   patterns or stores.
    /// - [`Unsupported`](leasehold_core::ErrorKind::Unsupported) if the route is new and one of the
    ///   stores has no conditional writes.
    /// - The error of a store that cannot be read. After the first call, one of the stores can be
    ///   unavailable: only its keys are, too.
    ///
    /// # Cost
    /// One read for each store.
    pub fn open(self) -> BoxFuture<'static, Result<Store>> {
        Box::pin(async move {
            let is_hidden = |index: usize, key: &Key| self.index(key) != index;
            let (reserved, stores) =
                agree_without_hiding(&members(&self.stores), &self.settings(), &is_hidden).await?;
            let environment = self.stores[0].environment().clone();
            let stores = stores.iter().map(|store| store.adapter().clone()).collect();
            let members =
                (1..self.stores.len()).chain([0]).map(|index| (self.role(index), self.stores[index].clone()));
            let adapter = RouteAdapter::new(stores, self.patterns.clone(), reserved);
            Ok(Store::new(adapter).with_environment(environment).combining("route", members))
        })
    }

    /// Returns the index of the store that has `key`.
    fn index(&self, key: &Key) -> usize {
        self.patterns.get(key).copied().unwrap_or(0)
    }

    /// Returns the keys of the store at `index`, as its level names them.
    fn role(&self, index: usize) -> String {
        let patterns =
            self.patterns.iter().filter(|(_, it)| **it == index).map(|(pattern, _)| pattern.to_string());
        Vec::from_iter(patterns.chain((index == 0).then(|| "other keys".to_owned()))).join(", ")
    }

    /// Returns `true` if the route has no patterns.
    fn is_plain(&self) -> bool {
        self.patterns.iter().next().is_none()
    }

    /// Returns the description of the route that its stores keep.
    fn settings(&self) -> String {
        let mut settings = "a route with ".to_owned();
        for (pattern, index) in self.patterns.iter() {
            write!(settings, "{pattern} in store {}, ", index + 1).expect("a string can be written");
        }
        settings + "other keys in store 1"
    }
}

fn members(stores: &[Store]) -> Vec<Member<'_>> {
    let member = |(index, store)| Member { role: Role::Store(index + 1), store, can_join: false };
    stores.iter().enumerate().map(member).collect()
}
