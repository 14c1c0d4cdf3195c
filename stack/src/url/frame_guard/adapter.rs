//! The adapter that passes the calls of a store to its [`FrameGuard`].

use std::{fmt, future::ready, sync::Arc};

use futures_util::{
    future::join,
    stream::{StreamExt, TryStreamExt},
};
use leasehold_core::{
    BatchOptions, Body, BoxStream, DeleteOptions, Entry, Error, GetOptions, GetResult, Key, ListOptions,
    Operation, Outcome, PutOptions, Result, StorageAdapter, Version, async_trait, forward_calls,
    safety::{Announcement, Frame, LayerRecord, MEMBER_RECORD},
};

use super::FrameGuard;
use crate::url::checks::{check_start, error_of_call};

pub(super) struct FrameAdapter {
    pub(super) inner: Arc<dyn StorageAdapter>,
    pub(super) guard: Arc<FrameGuard>,
}

impl fmt::Debug for FrameAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.inner, f)
    }
}

impl fmt::Display for FrameAdapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.inner, f)
    }
}

#[async_trait]
#[deny(clippy::missing_trait_methods)]
impl StorageAdapter for FrameAdapter {
    forward_calls!([capabilities, accepts_conditions, head, list_level, flush, watch, process_registry, backend_of] to self.inner);

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let guard = &self.guard;
        if key.as_str() == LayerRecord::KEY {
            // Above the layers, as for the clients of a server, the values have no frames.
            return match guard.has_layers() {
                true => Ok(GetResult::NotFound),
                false => guard.holder.adapter().get(key, options).await,
            };
        }
        if let Some(Announcement::Encrypt { prefix, id, check }) = Announcement::of(key) {
            guard.notice_key(id, check, prefix);
            return Ok(GetResult::NotFound);
        }
        let read = self.inner.get(key, options);
        if !guard.has_layers() {
            return read.await;
        }
        // A combined store reads the role of its underlying stores before it writes to them.
        let result = match guard.known().is_none() && !guard.checks_puts && key.ends_with(MEMBER_RECORD) {
            true if !guard.is_combined => join(read, guard.record()).await.0,
            _ => read.await,
        };
        self.verified(key, result?).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        if key.as_str() == LayerRecord::KEY {
            return match self.guard.has_layers() {
                true => Err(Error::invalid_input(
                    "the layers below keep their record in this key; use another key",
                )),
                false => self.guard.holder.adapter().put(key, body, options).await,
            };
        }
        let body = self.checked(key, body).await?;
        self.inner.put(key, body, options).await
    }

    async fn delete(&self, key: &Key, options: DeleteOptions) -> Result<()> {
        self.check_delete(key).await?;
        self.inner.delete(key, options).await
    }

    fn list(&self, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let entries = self.inner.list(options);
        match self.guard.has_layers() {
            // A client of a server would fail to read it.
            true => entries.try_filter(|entry| ready(entry.key.as_str() != LayerRecord::KEY)).boxed(),
            false => entries,
        }
    }

    async fn increment(&self, key: &Key, delta: i64) -> Result<i64> {
        // The store writes the sum without a frame.
        self.checked(key, "".into()).await.map_err(|error| error.replace_operation("increment"))?;
        self.inner.increment(key, delta).await
    }

    async fn batch(&self, operations: Vec<Operation>, options: BatchOptions) -> Vec<Result<Outcome>> {
        let (count, mut checked, mut reads) = (operations.len(), Vec::new(), Vec::new());
        for operation in operations {
            let operation = match operation {
                Operation::Put(key, body, options) => {
                    self.checked(&key, body).await.map(|body| Operation::Put(key, body, options))
                }
                Operation::Delete(ref key, _) => self.check_delete(key).await.map(|()| operation),
                Operation::Get(ref key, _) if self.guard.has_layers() => {
                    reads.push((checked.len(), key.clone()));
                    Ok(operation)
                }
                _ => Ok(operation),
            };
            match operation {
                Ok(operation) => checked.push(operation),
                Err(error) => return (0..count).map(|_| Err(error.clone())).collect(),
            }
        }
        let mut results = self.inner.batch(checked, options).await;
        for (index, key) in reads {
            if let Some(Ok(Outcome::Got(got))) = results.get_mut(index) {
                let got = std::mem::replace(got, GetResult::NotFound);
                results[index] = self.verified(&key, got).await.map(Outcome::Got);
            }
        }
        results
    }
}

impl FrameAdapter {
    /// Returns `body` if it may be stored under `key`.
    async fn checked(&self, key: &Key, body: Body) -> Result<Body> {
        let of_call = |error| error_of_call(&error, "put", key).with_store(self);
        if !self.guard.prepare_put(key).await.map_err(of_call)? {
            return Ok(body);
        }
        let (start, body) = Frame::start(body).await?;
        self.guard.check_put(key, &start).map(|()| body).map_err(of_call)
    }

    async fn check_delete(&self, key: &Key) -> Result<()> {
        if self.guard.own.keys.is_empty() {
            return Ok(());
        }
        let checked = self.guard.check_keys().await;
        checked.map(drop).map_err(|error| error_of_call(&error, "delete", key).with_store(self))
    }

    /// Returns `result`, unless its value has lost the frame of the layer `verify`.
    async fn verified(&self, key: &Key, result: GetResult) -> Result<GetResult> {
        if !self.guard.own.frames.required.contains(Frame::Verify.name()) {
            return Ok(result);
        }
        let (guard, key) = (self.guard.clone(), key.clone());
        // The layer reads the start of each value that does not end like a frame.
        let is_unframed = |start: &[u8]| !start.starts_with(&Frame::VERIFY_MAGIC[..4]);
        check_start(result, is_unframed, || async move { guard.check_unframed(&key).await }).await
    }
}
