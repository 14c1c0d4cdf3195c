//! The adapter of a store that was opened alone, and may be part of a combined store.

use std::{fmt, sync::Arc};

use futures_util::{
    FutureExt,
    stream::{StreamExt, TryStreamExt},
};
use leasehold_core::{
    BatchOptions, Body, BoxStream, DeleteOptions, Entry, Error, GetOptions, GetResult, Key, ListItem,
    ListOptions, Metadata, Object, Operation, Outcome, Precondition, PutOptions, Result, StorageAdapter,
    Version, async_trait, forward_calls,
    safety::{Membership, PLACEHOLDER_BYTES},
};

use super::{AtomicGuard, Effect, Member, Stored, may_be_placeholder};

pub(super) struct RoleAdapter(pub(super) Arc<Member>);

impl fmt::Debug for RoleAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0.inner, f)
    }
}

impl fmt::Display for RoleAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0.inner, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for RoleAdapter {
    forward_calls!([capabilities, accepts_conditions, flush, watch, process_registry, backend_of] to self.0.inner);

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        let Some(metadata) = self.0.read("head", key, self.0.inner.head(key)).await? else { return Ok(None) };
        Ok(self.0.exists("head", key, &metadata, None).await?.then_some(metadata))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if self.0.ends_checks(key) {
            return Ok(GetResult::NotFound);
        }
        match self.0.read("get", key, self.0.inner.get(key, options)).await? {
            GetResult::Found(object) if may_be_placeholder(&object.metadata) => {
                Box::pin(self.0.visible(key, object)).await
            }
            result => self.0.without_header(key, result).await,
        }
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        self.0.check_write("put", key, options.precondition == Precondition::Absent).await?;
        if let Some((guard, prefix)) = self.0.guard().zip(AtomicGuard::marked_by(key)) {
            Box::pin(guard.register(prefix))
                .await
                .map_err(|error| self.0.error_of_call(&error, "put", key))?;
        }
        let may_hide_key = options.precondition == Precondition::Absent
            && self.0.role.get() == Some(&Effect::WithTombstones);
        let Some(bytes) = body.as_bytes().filter(|_| may_hide_key).cloned() else {
            return self.0.inner.put(key, body, options).await;
        };
        let conflict = match self.0.inner.put(key, body, options.clone()).await {
            Err(error) if error.is_lost_race() => error,
            result => return result,
        };
        // For the caller, the key of a tombstone does not exist.
        match self.0.inner.head(key).await? {
            Some(stored) if self.0.interpret(key, &stored, None).await? == Stored::Tombstone => {
                let options =
                    PutOptions::from(Precondition::Matches(stored.version)).attributes(options.attributes);
                self.0.inner.put(key, bytes.into(), options).await
            }
            _ => Err(conflict),
        }
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.0.check_delete("delete", key).await?;
        self.0.inner.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let member = self.0.clone();
        let keep = move |entry: Entry| {
            let needs_check = may_be_hidden(&entry) || member.guard_of(&entry.key).is_some();
            let member = needs_check.then(|| member.clone());
            async move {
                let Some(member) = member else { return Ok(Some(entry)) };
                Ok(Box::pin(member.is_listed(&entry)).await?.then_some(entry))
            }
        };
        self.0.inner.list(options).try_filter_map(keep).boxed()
    }

    fn list_level(&self, options: ListOptions) -> Option<BoxStream<'static, Result<ListItem>>> {
        let member = self.0.clone();
        let keep = move |item: ListItem| {
            let member = member.clone();
            async move {
                match &item {
                    ListItem::Entry(entry) => Ok(member.is_listed(entry).await?.then_some(item)),
                    ListItem::Prefix(_) => member
                        .check_access("list", &Key::from_stored(item.name())?)
                        .await
                        .map(|()| Some(item)),
                }
            }
        };
        Some(self.0.inner.list_level(options)?.try_filter_map(keep).boxed())
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        self.0.check_write("increment", key, true).await?;
        self.0.inner.increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let keys: Vec<_> = operations.iter().map(|operation| operation.key().clone()).collect();
        // A body cannot be borrowed across an await.
        let check = |key, operation: &Operation| match operation {
            Operation::Get(..) => self.0.check_access("batch", key).left_future().left_future(),
            Operation::Delete(..) => self.0.check_delete("batch", key).right_future().left_future(),
            Operation::Put(_, _, options) if options.precondition == Precondition::Absent => {
                self.0.check_write("batch", key, true).right_future()
            }
            _ => self.0.check_write("batch", key, false).right_future(),
        };
        for (index, key) in keys.iter().enumerate() {
            let checked = check(key, &operations[index]);
            if let Err(error) = checked.await {
                return keys.iter().map(|_| Err(error.clone())).collect();
            }
        }
        let mut results = Vec::with_capacity(keys.len());
        for (key, result) in keys.iter().zip(self.0.inner.batch(operations, options).await) {
            results.push(match result {
                Ok(Outcome::Got(GetResult::Found(object))) if may_be_placeholder(&object.metadata) => {
                    self.0.visible(key, object).await.map(Outcome::Got)
                }
                Ok(Outcome::Got(got)) => self.0.without_header(key, got).await.map(Outcome::Got),
                result => result,
            });
        }
        results
    }
}

impl Member {
    /// Returns what a caller receives for a value that has the size of a stub.
    async fn visible(&self, key: &Key, object: Object) -> Result<GetResult> {
        let Object { metadata, range, mut body, .. } = object;
        if range == (0..PLACEHOLDER_BYTES) {
            body = body.bytes().await?.into();
        }
        let content = body.as_bytes().filter(|_| range == (0..PLACEHOLDER_BYTES)).cloned();
        Ok(match self.exists("get", key, &metadata, content.as_deref()).await? {
            true => GetResult::Found(Object::new(metadata, range, body)),
            false => GetResult::NotFound,
        })
    }

    /// Returns `false` for a tombstone, and an error for a stub.
    async fn exists(
        &self,
        operation: &'static str,
        key: &Key,
        metadata: &Metadata,
        content: Option<&[u8]>,
    ) -> Result<bool> {
        match self.interpret(key, metadata, content).await? {
            Stored::Value => Ok(true),
            Stored::Tombstone => Ok(false),
            Stored::Stub => {
                let message = "this is the hot store of a tiered store, and the value is in the cold one; use the \
                               stack file that names both";
                Err(Error::invalid_input(message).with_context(operation, key).with_store(&self.inner))
            }
        }
    }

    /// Returns `true` if lists contain `entry`, and an error if it belongs to the layer `Atomic`.
    ///
    /// Stubs are listed, so that a program that reads all values notices that some are missing.
    async fn is_listed(&self, entry: &Entry) -> Result<bool> {
        let key = &entry.key;
        self.check_access("list", key).await?;
        if !may_be_hidden(entry) || self.role().await? == Effect::Plain {
            return Ok(true);
        }
        // A program that copies all values would give the role to another store.
        if Membership::is_record(key) {
            return Ok(false);
        }
        let Some(stored) = self.inner.head(key).await? else { return Ok(false) };
        Ok(self.interpret(key, &stored, None).await? != Stored::Tombstone)
    }
}

/// Returns `true` for the record, and for an entry that has the size of a stub.
fn may_be_hidden(entry: &Entry) -> bool {
    entry.metadata.size == PLACEHOLDER_BYTES || Membership::is_record(&entry.key)
}
