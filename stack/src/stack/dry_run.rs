//! Keeps all writes of a dry run out of its stores, also those that combine them.

use std::{cell::RefCell, collections::HashMap};

use leasehold_core::{
    Body, DeleteOptions, GetOptions, GetResult, Key, Metadata, Middleware, Precondition, PutOptions, Result,
    StorageAdapter, Store, Version, async_trait,
    safety::{InternalFolder, Record},
};
use leasehold_memory::Memory;

use super::direct::NoWrites;
use crate::guard::Named;

tokio::task_local! {
    /// The records that the current dry run has written, by the name of their store.
    static RECORDS: RefCell<HashMap<String, Store>>;
}

/// Runs `work`. The stacks that it opens write their records below `_leasehold/` to memory.
///
/// So it can use new combined stores, and other processes see no change of a role. All other
/// writes fail with [`PermissionDenied`](leasehold_core::ErrorKind::PermissionDenied).
pub async fn dry_run<T>(work: impl Future<Output = T>) -> T {
    RECORDS.scope(RefCell::default(), work).await
}

/// Makes `store` at `url` accept only records, in memory, if the caller is in a [dry run](dry_run).
pub(super) fn divert_records(url: &str, store: Store) -> Store {
    let find = |records: &RefCell<HashMap<_, _>>| {
        records.borrow_mut().entry(store.to_string()).or_insert_with(|| Store::new(Memory::new())).clone()
    };
    match RECORDS.try_with(find) {
        // Each store in memory is new, and all have the same name.
        Ok(records) if url != "mem:" => {
            let store = store.layer(Named("", NoWrites("a dry run cannot write").into_layer()));
            store.layer(Named("", Diverted(records).into_layer()))
        }
        _ => store,
    }
}

/// A layer that keeps new and changed records in another store. Lists do not show these.
struct Diverted(Store);

impl Diverted {
    /// Returns the store that has the current value of `key`.
    async fn holder<'a>(
        &'a self,
        inner: &'a dyn StorageAdapter,
        key: &Key,
    ) -> Result<&'a dyn StorageAdapter> {
        Ok(if is_record(key) && self.0.head(key).await?.is_some() { &**self.0.adapter() } else { inner })
    }
}

#[async_trait]
impl Middleware for Diverted {
    const ATOMIC_BATCHES: bool = true;

    async fn head(&self, inner: &dyn StorageAdapter, key: &Key) -> Result<Option<Metadata>> {
        self.holder(inner, key).await?.head(key).await
    }

    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.holder(inner, key).await?.get(key, options).await
    }

    async fn put(
        &self,
        inner: &dyn StorageAdapter,
        key: &Key,
        body: Body,
        mut options: PutOptions,
    ) -> Result<Version> {
        if is_promoted(key) {
            return Ok(Version::new("discarded"));
        }
        if !is_record(key) {
            return inner.put(key, body, options).await;
        }
        let current = self.head(inner, key).await?;
        std::mem::replace(&mut options.precondition, Precondition::None)
            .check(current.as_ref().map(|it| &it.version))?;
        self.0.adapter().put(key, body, options).await
    }

    async fn delete(&self, inner: &dyn StorageAdapter, key: &Key, options: DeleteOptions) -> Result<()> {
        if is_record(key) || is_promoted(key) {
            self.0.delete(key).await
        } else {
            inner.delete(key, options).await
        }
    }
}

fn is_record(key: &Key) -> bool {
    InternalFolder::Leasehold.contains(key) && !is_promoted(key)
}

/// Returns `true` for cached cold values. They can be large, and their cache warns of a refusal.
fn is_promoted(key: &Key) -> bool {
    Record::ColdCache.matches(key)
}
