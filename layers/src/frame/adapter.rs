//! The adapter that stores values as frames.

use std::{fmt, future::ready, sync::Arc};

use futures_util::stream::{StreamExt, TryStreamExt};
use leasehold_core::{
    Backoff, BatchOptions, Body, BoxStream, Capabilities, Capability, Entry, Environment, GetOptions,
    GetResult, Key, Limits, ListOptions, Metadata, Operation, Outcome, PutOptions, Result, StorageAdapter,
    Version, async_trait, forward_calls, increment_with_cas, safety::LayerRecord,
};

use super::FrameCodec;

/// An adapter that encodes values on writes and decodes them on reads.
#[derive(Clone)]
pub(crate) struct FramedAdapter<C> {
    pub(super) frame_codec: C,
    pub(super) environment: Environment,
    pub(super) inner: Arc<dyn StorageAdapter>,
    /// The capabilities of the inner adapter.
    pub(super) inner_capabilities: Capabilities,
    /// The [check value](FrameCodec::key_check) of the codec.
    pub(super) key_check: Option<u64>,
}

impl<C: FrameCodec> FramedAdapter<C> {
    pub(crate) fn new(frame_codec: C, environment: Environment, inner: Arc<dyn StorageAdapter>) -> Self {
        let inner_capabilities = inner.capabilities();
        Self { key_check: frame_codec.key_check(), frame_codec, environment, inner, inner_capabilities }
    }

    /// Returns the size of the largest value whose frame fits into the inner adapter.
    pub(super) fn max_value_bytes(&self) -> u64 {
        C::KIND.max_value_bytes(
            self.inner_capabilities.limits().max_value_bytes,
            1 << self.frame_codec.chunk_log2(),
        )
    }
}

impl<C: FrameCodec> fmt::Debug for FramedAdapter<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} over {:?}", self.frame_codec, self.inner)
    }
}

impl<C> fmt::Display for FramedAdapter<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl<C: FrameCodec> StorageAdapter for FramedAdapter<C> {
    forward_calls!([delete, list_level, accepts_conditions, flush, watch, process_registry, backend_of] to self.inner);

    fn capabilities(&self) -> Capabilities {
        let stored = self.inner_capabilities.limits();
        let max_attributes_bytes = self.frame_codec.max_attributes_bytes(stored.max_attributes_bytes);
        let limits = Limits { max_value_bytes: self.max_value_bytes(), max_attributes_bytes, ..stored };
        let removed = [Capability::ExactListSizes];
        let encoding = self.inner_capabilities.encoding().with(self.frame_codec.frame());
        self.inner_capabilities
            .weakened("a layer that encodes values", removed)
            .with_limits(limits)
            .with_encoding(encoding)
            .with_adding_by_swap()
    }

    async fn head(&self, key: &Key) -> Result<Option<Metadata>> {
        self.read_metadata(key).await.map_err(|error| error.with_context("head", key).with_store(self))
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        self.read(key, options).await.map_err(|error| error.with_context("get", key).with_store(self))
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let with_context = |error: leasehold_core::Error| error.with_context("put", key).with_store(self);
        let (framed, options) = self.encode_put(key, body, options).await.map_err(with_context)?;
        self.inner.put(key, framed, options).await.map_err(with_context)
    }

    /// Omits the record of the layers. It is plain text, so a read through this layer could fail.
    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        self.inner.list(options).try_filter(|entry| ready(entry.key.as_str() != LayerRecord::KEY)).boxed()
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        if self.frame_codec.threshold().is_some() {
            return self.inner.increment(key, delta).await;
        }
        increment_with_cas(self, key, delta, &Backoff::default(), &self.environment)
            .await
            .map_err(|error| error.with_context("increment", key).with_store(self))
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        self.run_batch(operations, options).await
    }
}
