//! Passes a large value to Python in parts, so that it is in memory once, and a loop keeps running.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};
use leasehold::{Body, BoxStream, Bytes, Result, adapter::check_received};
use pyo3::prelude::*;
use tokio::sync::Mutex;

use crate::{
    call::Call,
    process::{Owned, Process},
};

/// The most bytes that are copied at once while the GIL is held.
pub const PART_BYTES: usize = 4 << 20;

/// The size from which a chunk is a part of its own. The allocator reuses memory of that size.
const MIN_PART_BYTES: usize = 256 << 10;

/// A value for Python.
#[derive(IntoPyObject)]
pub enum Content {
    Whole(Bytes),
    Parts(Download),
}

impl Content {
    /// Reads `body` unless it is large.
    pub async fn new(process: &'static Process, body: Body) -> Result<Self> {
        // `receive` has the error for a value that is over the limit.
        match body.size().filter(|size| (PART_BYTES as u64..=Body::MAX_COLLECT_BYTES).contains(size)) {
            Some(size) => {
                let rest = Rest { chunks: body.into_stream(), chunk: Bytes::new(), size, read: 0 };
                Ok(Self::Parts(Download(process.own(Arc::new(Mutex::new(rest))))))
            }
            None => Ok(Self::Whole(body.receive(Body::MAX_COLLECT_BYTES).await?)),
        }
    }
}

/// The parts of a large value.
#[pyclass(frozen)]
pub struct Download(Owned<Arc<Mutex<Rest>>>);

#[pymethods]
impl Download {
    /// Reads the next part. It is empty at the end.
    fn next(&self) -> PyResult<Call> {
        let rest = self.0.get()?.clone();
        Ok(Call::new(self.0.process, async move { rest.lock().await.next().await }))
    }
}

struct Rest {
    chunks: BoxStream<'static, Result<Bytes>>,
    /// The unused end of the last chunk.
    chunk: Bytes,
    size: u64,
    read: u64,
}

impl Rest {
    async fn next(&mut self) -> Result<Bytes> {
        let mut part = Vec::new();
        while part.len() < MIN_PART_BYTES {
            if self.chunk.is_empty() {
                let Some(chunk) = self.chunks.try_next().await? else {
                    self.chunks = stream::empty().boxed();
                    check_received(Some(self.size), self.read)?;
                    break;
                };
                self.read += chunk.len() as u64;
                self.chunk = chunk;
            }
            let piece = self.chunk.split_to(self.chunk.len().min(PART_BYTES - part.len()));
            if part.is_empty() && piece.len() >= MIN_PART_BYTES {
                return Ok(piece);
            }
            part.extend_from_slice(&piece);
        }
        Ok(part.into())
    }
}
