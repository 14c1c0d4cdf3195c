//! Puts: prepare the new value, publish it under its key, and sync its directory.

use futures_util::stream::StreamExt;
use leasehold_core::{Body, Bytes, Key, Precondition, PutOptions, Result, Version, check_size};

use crate::{
    dir_sync::PendingDirSync,
    error::WriteError,
    locks::LockWait,
    store::{Fs, Inner},
    version::FileVersion,
};

/// The largest value that is written on the caller's thread.
const MAX_SMALL_BYTES: usize = 64 << 10;
/// The size of the part of a stream that is collected in memory before it is written.
const STREAM_BUFFER_BYTES: usize = 1 << 20;

impl Fs {
    /// Writes `body` as the value of `key` and returns the new version.
    pub(crate) async fn put_value(&self, key: Key, body: Body, options: PutOptions) -> Result<Version> {
        self.0.check_attributes(&options)?;
        if let Some(size) = body.size() {
            self.0.check_size(size)?;
        }
        match body.try_into_bytes() {
            Ok(bytes) => self.put_bytes(key, bytes, options).await,
            Err(stream) => self.put_stream(key, stream, options).await,
        }
    }

    async fn put_bytes(&self, key: Key, bytes: Bytes, options: PutOptions) -> Result<Version> {
        let needs_lock = needs_lock(&options.precondition);
        let (owned, is_small) = (key.clone(), bytes.len() <= MAX_SMALL_BYTES);
        let put = move |inner: &Inner, wait: &LockWait| inner.put(&owned, &bytes, &options, wait);
        if is_small {
            self.run_small_write(&key, needs_lock, put).await
        } else {
            self.run_write(&key, needs_lock, move |inner, wait| Ok(put(inner, wait)?)).await
        }
    }

    /// Stages a stream piece by piece and then publishes it. Dropping the future removes the staged
    /// file.
    async fn put_stream(&self, key: Key, body: Body, options: PutOptions) -> Result<Version> {
        let PutOptions { precondition, attributes, .. } = options;
        let announced = body.size();
        let mut chunks = body.into_stream().fuse();
        let mut staged = self.run_write(&key, false, move |inner, _| inner.stage(&attributes)).await?;
        loop {
            let mut buffer = Vec::new();
            let mut size = 0;
            while size < STREAM_BUFFER_BYTES
                && let Some(chunk) = chunks.next().await
            {
                let chunk = chunk?;
                if !chunk.is_empty() {
                    size += chunk.len();
                    buffer.push(chunk);
                }
            }
            if buffer.is_empty() {
                break;
            }
            let total = staged.size() + size as u64;
            self.0.check_size(total)?;
            // Stop here if the stream is already longer than announced. It may be endless.
            check_size(announced.filter(|announced| *announced < total), total)?;
            let write = move |_: &Inner, _: &LockWait| {
                buffer.iter().try_for_each(|chunk| staged.write(chunk))?;
                Ok(staged)
            };
            staged = self.run_write(&key, false, write).await?;
        }
        check_size(announced, staged.size())?;
        let (owned, needs_lock) = (key.clone(), needs_lock(&precondition));
        let put = move |inner: &Inner, wait: &LockWait| {
            let prepared = inner.prepare(&owned, staged, &precondition)?;
            let (version, pending) = inner.sync_and_publish(&owned, prepared, &precondition, wait)?;
            inner.sync_parent(pending)?;
            Ok(version.to_version())
        };
        self.run_write(&key, needs_lock, put).await
    }
}

impl Inner {
    /// Writes a value that is in memory.
    fn put(
        &self,
        key: &Key,
        bytes: &[u8],
        options: &PutOptions,
        wait: &LockWait,
    ) -> Result<Version, WriteError> {
        self.reserve.run(&self.root, self.layout.path_encoding, key, bytes, || {
            let (version, pending) = self.put_unsynced(key, bytes, options, wait)?;
            self.sync_parent(pending)?;
            Ok(version.to_version())
        })
    }

    /// Writes a value that is in memory. Its directory still has to be synced.
    pub(crate) fn put_unsynced(
        &self,
        key: &Key,
        bytes: &[u8],
        options: &PutOptions,
        wait: &LockWait,
    ) -> Result<(FileVersion, PendingDirSync), WriteError> {
        if self.root.in_memory && bytes.len() <= MAX_SMALL_BYTES && needs_lock(&options.precondition) {
            return self.put_locked(key, bytes, options, wait);
        }
        let prepared = self.prepare_bytes(key, bytes, options)?;
        self.sync_and_publish(key, prepared, &options.precondition, wait)
    }
}

/// Returns whether a put locks its key. Creating a value needs no lock.
fn needs_lock(precondition: &Precondition) -> bool {
    *precondition != Precondition::Absent
}
