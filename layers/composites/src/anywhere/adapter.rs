//! The adapter for keys that every region writes: it uses the region of the process.

use std::{fmt, future::ready, pin::pin, sync::Arc, time::Duration};

use futures_util::{
    future::{Either, select},
    stream::{StreamExt, TryStreamExt},
};
use leasehold_core::{
    Attributes, BatchOptions, Body, BoxStream, Capabilities, Capability, ChangeStream, DeleteOptions, Entry,
    Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Metadata, Object, Operation, Outcome,
    Precondition, ProcessRegistry, PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait,
    batch_by_key,
};

use super::{
    record::{Content, Record},
    region::{Region, Stored, to_map},
    replication::Replication,
};
use crate::scan::MAX_CONCURRENT_KEYS;

/// One of the stores of the route of a `Geo` store. The route passes only matching keys to it.
#[derive(Debug)]
pub(crate) struct AnywhereAdapter {
    pub(crate) replication: Arc<Replication>,
    pub(crate) missing_reads: MissingReads,
}

/// The regions that a read asks if the region of the process has no record.
#[derive(Debug)]
pub(crate) struct MissingReads {
    /// Their indexes, the nearest first.
    pub(crate) regions: Vec<usize>,
    /// The time within which each must respond.
    pub(crate) timeout: Duration,
}

impl AnywhereAdapter {
    fn local(&self) -> &Region {
        &self.replication.regions.local
    }

    async fn read(&self, key: &Key) -> Result<Record> {
        let stored = self.local().read(key).await?;
        if !stored.record.is_empty() {
            return Ok(stored.record);
        }
        for index in &self.missing_reads.regions {
            let Some(record) = self.ask(&self.replication.regions.all[*index], key).await else { continue };
            return Ok(match self.local().receive(key, stored, &record).await {
                Ok(stored) => stored.record,
                // The process may only be allowed to read.
                Err(error) => {
                    tracing::debug!(%error, "a record of another region was not stored");
                    record
                }
            });
        }
        Ok(stored.record)
    }

    /// Reads the record in another region. Returns `None` if it has none, or does not respond.
    async fn ask(&self, region: &Region, key: &Key) -> Option<Record> {
        let clock = &self.local().environment.clock;
        if !region.breaker.allows_call(|| clock.monotonic()) {
            return None;
        }
        match select(pin!(region.read(key)), clock.sleep(self.missing_reads.timeout)).await {
            Either::Left((Ok(Stored { record, .. }), _)) => {
                region.breaker.succeeded();
                Some(record).filter(|record| !record.is_empty())
            }
            _ => {
                region.breaker.failed(clock.monotonic());
                None
            }
        }
    }

    async fn write(&self, key: &Key, content: Option<Content>) -> Result<Version> {
        let dot = self.local().new_dot();
        let record =
            self.replication.write(key, |record| Ok(record.write(dot.clone(), content.clone()))).await?;
        Ok(record.current().expect("the record has the write").0.version())
    }

    async fn content(&self, body: Body, options: PutOptions) -> Result<Content> {
        if options.precondition != Precondition::None {
            let advice = "write it without a condition (`snapshot restore` and `import` do with --replace, so \
                          limit them to such keys)";
            return Err(refusal(Capability::ConditionalPut, "conditions", advice));
        }
        self.capabilities().check_put(&options)?;
        self.local().attributes.check(&options.attributes)?;
        let bytes = body.collect(self.replication.regions.max_value_bytes()).await?;
        Ok(Content { bytes, attributes: to_map(&options.attributes) })
    }
}

impl fmt::Display for AnywhereAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} and all other regions", self.local().store)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for AnywhereAdapter {
    leasehold_core::forward_calls!([list_level] to None);
    leasehold_core::forward_calls!([backend_of] to None);

    /// Returns those of the local store, because the keys with a primary must keep their
    /// conditions.
    fn capabilities(&self) -> Capabilities {
        let removed = [Capability::Linearizable, Capability::Watch, Capability::AtomicBatch];
        self.local().store.capabilities().weakened("a store with multi-primary keys", removed)
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        Ok(current(&self.read(key).await?)?.map(|(metadata, _)| metadata))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let record = self.read(key).await?;
        let Some((metadata, content)) = current(&record)? else { return Ok(GetResult::NotFound) };
        if options.if_none_match.as_ref() == Some(&metadata.version) {
            return Ok(GetResult::NotModified);
        }
        let range = options.range.resolve(metadata.size).map_err(|error| error.with_context("get", key))?;
        let part = content.bytes.slice(range.start as usize..range.end as usize);
        Ok(GetResult::Found(Object::new(metadata, range, part.into())))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let written = async { self.write(key, Some(self.content(body, options).await?)).await };
        written.await.map_err(|error| error.replace_operation("put").with_context("put", key))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        let deleted = match options.if_match {
            Some(_) => {
                Err(refusal(Capability::ConditionalDelete, "conditions", "delete it without a condition"))
            }
            // A missing key needs a tombstone, too: another region can have a value.
            None => self.write(key, None).await.map(drop),
        };
        deleted.map_err(|error| error.replace_operation("delete").with_context("delete", key))
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let records = self.replication.regions.local_records(options);
        records.try_filter_map(|(entry, stored)| ready(listed(entry, stored))).boxed()
    }

    async fn increment(&self, key: &Key, _: i64) -> Result<i64> {
        let error = refusal(Capability::ConditionalPut, "counters", "use a key that has a primary region");
        Err(error.with_context("increment", key))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        batch_by_key(self, operations, options, MAX_CONCURRENT_KEYS).await
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn flush(&self) -> Result<()> {
        self.local().store.flush().await?;
        self.replication.flush().await;
        Ok(())
    }

    async fn watch(&self, _: &WatchScope) -> Result<Option<ChangeStream>> {
        Ok(None)
    }

    fn process_registry(&self) -> Option<Arc<dyn ProcessRegistry>> {
        None
    }
}

/// Returns the value that reads return, or `None` if the key does not exist.
fn current(record: &Record) -> Result<Option<(Metadata, &Content)>> {
    let Some((dot, Some(content))) = record.current() else { return Ok(None) };
    let metadata = Metadata::new(dot.version(), content.bytes.len() as u64).modified_at(dot.time());
    Ok(Some((metadata.attributes(content.attributes()?), content)))
}

/// Returns the entry that callers see for an entry of the local store.
fn listed(entry: Entry, stored: Result<Stored>) -> Result<Option<Entry>> {
    let record = match stored {
        // A damaged record stays in the list, so that a backup fails to read it.
        Err(error) if error.kind() == ErrorKind::Corrupt => return Ok(Some(entry)),
        stored => stored?.record,
    };
    Ok(current(&record)?.map(|(metadata, _)| Entry::new(entry.key, metadata.attributes(Attributes::new()))))
}

fn refusal(capability: Capability, feature: &str, advice: &str) -> Error {
    let message = format!(
        "the key is multi-primary (it matches a write-anywhere pattern), so it has no {feature}; {advice}"
    );
    Error::new(ErrorKind::Unsupported(capability), message)
}
