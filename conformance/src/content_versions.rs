//! An in-memory store that derives versions from the content of values.

use std::fmt;

use futures_util::stream::StreamExt;
use leasehold_core::{
    Attributes, BatchOptions, Body, BoxStream, Bytes, Capabilities, Capability, ChangeStream, DeleteOptions,
    Entry, Error, GetOptions, GetResult, Key, ListOptions, Metadata, Object, Operation, Outcome,
    Precondition, PutOptions, Result, StorageAdapter, Version, WatchScope, async_trait, batch_by_key,
    forward_calls,
};
use leasehold_memory::Memory;
use sha2::{Digest, Sha256};

/// An in-memory store with as few capabilities as a typical object store.
///
/// It derives versions from the content: equal values have equal versions, and an old version
/// returns together with its value. It does not support conditional deletes.
///
/// Use it to test code that relies on conditional writes. Such code may pass all tests on
/// [`Memory`], whose versions are unique, and still lose writes on an object store.
#[derive(Clone, Debug)]
pub struct ContentVersions {
    inner: Memory,
    has_attributes: bool,
}

fn content_version(bytes: &[u8]) -> Version {
    let hash = Sha256::digest(bytes);
    let start = hash.first_chunk().expect("a hash has 32 bytes");
    Version::new(format!("\"{:016x}\"", u64::from_be_bytes(*start)))
}

impl ContentVersions {
    /// Creates a store with the values of `inner`.
    pub fn new(inner: Memory) -> Self {
        Self { inner, has_attributes: true }
    }

    /// Removes the support for attributes.
    #[must_use]
    pub fn without_attributes(self) -> Self {
        Self { has_attributes: false, ..self }
    }

    /// Returns the metadata and the value of `key`, and the version that it has in `inner`.
    async fn read(&self, key: &Key) -> Result<Option<(Metadata, Bytes, Version)>> {
        let Some(object) = self.inner.get(key, GetOptions::default()).await?.found() else { return Ok(None) };
        let (mut metadata, inner_version) = (object.metadata.clone(), object.metadata.version.clone());
        let bytes = object.bytes().await?;
        metadata.version = content_version(&bytes);
        Ok(Some((metadata, bytes, inner_version)))
    }

    /// Writes `bytes` if the current value has the version `expected`.
    async fn replace(
        &self,
        key: &Key,
        expected: &Version,
        bytes: &Bytes,
        options: &PutOptions,
    ) -> Result<Version> {
        loop {
            let found = self.read(key).await?;
            let (current, inner_version) =
                found.map(|(metadata, _, inner_version)| (metadata.version, inner_version)).unzip();
            Precondition::Matches(expected.clone()).check(current.as_ref())?;
            let mut options = options.clone();
            options.precondition = inner_version.map_or(Precondition::None, Precondition::Matches);
            match self.inner.put(key, bytes.clone().into(), options).await {
                // Another write came first. It may have written the same content, which the caller
                // still accepts, so the check is repeated.
                Err(error) if error.is_conflict() => {}
                result => return result,
            }
        }
    }
}

impl fmt::Display for ContentVersions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "content versions over {}", self.inner)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for ContentVersions {
    forward_calls!([list_level] to None);
    forward_calls!([backend_of] to None);
    forward_calls!([increment, flush, process_registry] to self.inner);

    fn capabilities(&self) -> Capabilities {
        let claimed = Capabilities::none(self.inner.capabilities().limits())
            .with(Capability::Linearizable)
            .with(Capability::ExactListSizes)
            .with(Capability::ConditionalPut)
            .with(Capability::AllKeys);
        if self.has_attributes { claimed.with(Capability::Attributes) } else { claimed }
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        Ok(self.read(key).await?.map(|(metadata, ..)| metadata))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let Some((metadata, bytes, _)) = self.read(key).await? else { return Ok(GetResult::NotFound) };
        if options.if_none_match.as_ref() == Some(&metadata.version) {
            return Ok(GetResult::NotModified);
        }
        let range = options.range.resolve(metadata.size).map_err(|error| error.with_context("get", key))?;
        let part = bytes.slice(range.start as usize..range.end as usize);
        Ok(GetResult::Found(Object::new(metadata, range, part.into())))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        if !self.has_attributes && !options.attributes.is_empty() {
            return Err(Error::unsupported(Capability::Attributes).with_context("put", key));
        }
        let bytes = body.collect(self.inner.capabilities().limits().max_value_bytes).await?;
        match &options.precondition {
            Precondition::Matches(expected) => self.replace(key, expected, &bytes, &options).await,
            _ => self.inner.put(key, bytes.clone().into(), options).await,
        }
        .map_err(|error| error.with_context("put", key))?;
        Ok(content_version(&bytes))
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        if options.if_match.is_some() {
            return Err(Error::unsupported(Capability::ConditionalDelete).with_context("delete", key));
        }
        self.inner.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let store = self.clone();
        let entries = self.inner.list(options).filter_map(move |entry| {
            let store = store.clone();
            async move {
                let key = match entry {
                    Ok(entry) => entry.key,
                    Err(error) => return Some(Err(error)),
                };
                match store.read(&key).await {
                    Ok(Some((metadata, ..))) => {
                        Some(Ok(Entry::new(key, metadata.attributes(Attributes::new()))))
                    }
                    Ok(None) => None,
                    Err(error) => Some(Err(error)),
                }
            }
        });
        entries.boxed()
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        batch_by_key(self, operations, options, 16).await
    }

    fn accepts_conditions(&self) -> bool {
        false
    }

    async fn watch(&self, _: &WatchScope) -> Result<Option<ChangeStream>> {
        Ok(None)
    }
}
