//! Continues a download after a broken connection, and reads a large one in parallel ranges.

use std::{
    collections::VecDeque,
    fmt::Display,
    future::poll_fn,
    ops::Range,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll},
    time::Duration,
};

use futures_util::{
    future::FutureExt,
    stream::{self, Fuse, StreamExt, TryStreamExt},
};

use super::{Link, Outage};
use crate::{
    Backoff, Body, BoxFuture, BoxStream, Bytes, Error, ErrorKind, GetOptions, GetResult, Key, Object, Result,
    Version,
};

/// The size of a range that is read in parallel with others, in bytes.
const RANGE_BYTES: u64 = 4 << 20;

/// The number of bytes that the caller reads before parallel ranges start. Many callers only look
/// at the start of a value.
const SEQUENTIAL_BYTES: u64 = 1 << 20;

/// The smallest rest of a value that is read in parallel, in bytes.
const MIN_PARALLEL_BYTES: u64 = 4 * RANGE_BYTES;

/// The number of bytes between two failures that count as progress.
const MIN_PROGRESS_BYTES: u64 = 4 << 10;

/// The time after which a response that is not read is replaced. MinIO closes it after 30 s, and
/// the caller can pause just before this time. Each replacement wastes the buffer of a socket.
const MAX_UNREAD_TIME: Duration = Duration::from_secs(15);

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(2));

type Chunks = BoxStream<'static, Result<Bytes>>;

impl Link {
    /// Returns `result` with a body that survives broken connections. `get` reads a key of `store`
    /// once, without this function.
    ///
    /// The body has only bytes of one version. If it needs further ones and the value has changed,
    /// it ends with [`Unavailable`](ErrorKind::Unavailable).
    pub fn download<S, F>(
        self: &Arc<Self>,
        store: &S,
        key: &Key,
        result: GetResult,
        get: fn(S, Key, GetOptions) -> F,
    ) -> GetResult
    where
        S: Clone + Display + Send + Sync + 'static,
        F: Future<Output = Result<GetResult>> + Send + 'static,
    {
        let Object { metadata, range, body } = match result {
            GetResult::Found(object) if object.body.as_bytes().is_none() => object,
            result => return result,
        };
        let (for_errors, store, key) = ((store.clone(), key.clone()), store.clone(), key.clone());
        let read = move |range| get(store.clone(), key.clone(), GetOptions::default().range(range)).boxed();
        let source =
            Arc::new(Source { link: self.clone(), version: metadata.version.clone(), read: Box::new(read) });
        let size = body.size();
        let rest = Reader { chunks: Some(body.into_stream()), ..Reader::new(source, range.clone()) };
        let download =
            Download { rest, parallel: None, position: range.start, parallel_at: Some(range.start) };
        let chunks = stream::try_unfold(download, async |mut download| match download.next().await {
            // A caller would mistake a conflict for the result of its own precondition.
            Err(error) if error.is_conflict() => Err(Error::new(ErrorKind::Unavailable, CHANGED)),
            chunk => Ok(chunk?.map(|chunk| (chunk, download))),
        });
        let (store, key) = for_errors;
        let chunks = chunks.map_err(move |error| error.with_context("get", &key).with_store(&store));
        GetResult::Found(Object::new(metadata, range, Body::from_stream(chunks.boxed(), size)))
    }
}

const CHANGED: &str = "the value changed while it was read; read it again";

/// One version of a value.
struct Source {
    link: Arc<Link>,
    version: Version,
    read: Box<dyn Fn(Range<u64>) -> BoxFuture<'static, Result<GetResult>> + Send + Sync>,
}

impl Source {
    /// Starts to read `range`. Returns a conflict if the value has changed.
    async fn open(&self, range: Range<u64>) -> Result<Chunks> {
        match (self.read)(range).await {
            Ok(GetResult::Found(object)) if *object.version() == self.version => {
                Ok(object.body.into_stream())
            }
            // The range is invalid only if the value has become shorter.
            Err(error) if error.kind() != ErrorKind::InvalidInput => Err(error),
            _ => Err(Error::conflict(CHANGED)),
        }
    }
}

/// A range that is read in order, with as many requests as it needs.
struct Reader {
    source: Arc<Source>,
    unread: Range<u64>,
    chunks: Option<Chunks>,
    /// The offset of the last failure, the outage, and the number of its attempts.
    failure: (u64, Outage, u32),
}

impl Reader {
    fn new(source: Arc<Source>, range: Range<u64>) -> Self {
        Self { source, failure: (range.start, Outage::default(), 0), unread: range, chunks: None }
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            let error = match self.next_without_retry().await {
                // A server can report a failed check after the last byte.
                Err(error) if error.is_retryable() && !self.unread.is_empty() => error,
                result => return result,
            };
            self.chunks = None;
            let (offset, outage, attempt) = &mut self.failure;
            if self.unread.start - std::mem::replace(offset, self.unread.start) >= MIN_PROGRESS_BYTES {
                (*outage, *attempt) = (Outage::default(), 0);
            }
            if !self.source.link.outlasts(outage) {
                return Err(error);
            }
            BACKOFF.wait(*attempt, &self.source.link.environment).await;
            *attempt += 1;
        }
    }

    async fn next_without_retry(&mut self) -> Result<Option<Bytes>> {
        let chunks = match &mut self.chunks {
            Some(chunks) => chunks,
            None => self.chunks.insert(self.source.open(self.unread.clone()).await?),
        };
        let chunk = chunks.try_next().await?;
        self.unread.start += chunk.as_ref().map_or(0, |chunk| chunk.len() as u64);
        if chunk.is_none() {
            crate::check_received(Some(self.unread.end), self.unread.start)?;
        }
        Ok(chunk)
    }
}

/// The body of a download.
struct Download {
    /// A response with all remaining bytes. It stays open beside parallel ranges, because only it
    /// still has the value after another process has replaced it.
    rest: Reader,
    parallel: Option<ParallelRanges>,
    /// The offset of the next byte for the caller.
    position: u64,
    /// The offset of the first byte, until parallel ranges have been tried.
    parallel_at: Option<u64>,
}

impl Download {
    async fn next(&mut self) -> Result<Option<Bytes>> {
        if self.parallel_at.take_if(|start| self.position - *start >= SEQUENTIAL_BYTES).is_some() {
            self.parallel = ParallelRanges::start(&self.rest.source, self.rest.unread.clone());
        }
        match self.next_of_ranges().await {
            // The value has changed, or the server has no ranges.
            Some(Err(error)) if !error.is_retryable() => self.parallel = None,
            Some(result) => {
                self.position += result.iter().flatten().map(|chunk| chunk.len() as u64).sum::<u64>();
                return result;
            }
            None => {}
        }
        while let Some(chunk) = self.rest.next().await? {
            let new_bytes = self.rest.unread.start.saturating_sub(self.position);
            if new_bytes > 0 {
                self.position += new_bytes;
                return Ok(Some(chunk.slice(chunk.len() - new_bytes as usize..)));
            }
        }
        Ok(None)
    }

    /// Reads from the parallel ranges, if there are any, and replaces `rest` when that is due.
    async fn next_of_ranges(&mut self) -> Option<Result<Option<Bytes>>> {
        let (parallel, unread) = (self.parallel.as_mut()?, self.position..self.rest.unread.end);
        loop {
            let next = poll_fn(|context| {
                let may_need_rest = !unread.is_empty() && !parallel.has_all_bytes();
                if may_need_rest && parallel.renewal.poll_unpin(context).is_ready() {
                    return Poll::Ready(None);
                }
                parallel.poll_next(context).map(Some)
            });
            if let Some(chunk) = next.await {
                return Some(chunk.transpose());
            }
            let source = parallel.source.clone();
            match source.open(unread.clone()).await {
                Ok(chunks) => {
                    self.rest = Reader { chunks: Some(chunks), ..Reader::new(source, unread.clone()) }
                }
                // The former response is still open, and the ranges report an outage.
                Err(error) if error.is_retryable() => {}
                Err(error) => return Some(Err(error)),
            }
            parallel.renewal = parallel.source.link.environment.clock.sleep(MAX_UNREAD_TIME);
        }
    }
}

/// Consecutive ranges that are read at the same time, and returned in order.
struct ParallelRanges {
    source: Arc<Source>,
    /// The number of ranges that this download has taken from its link.
    max_ranges: usize,
    not_started: Range<u64>,
    /// Each range in flight, with the chunks that have arrived.
    ranges: VecDeque<(Fuse<Chunks>, VecDeque<Result<Bytes>>)>,
    /// Ends when the response beside the ranges must be replaced.
    renewal: BoxFuture<'static, ()>,
}

impl ParallelRanges {
    /// Returns `None` if `range` is short, or other downloads use the capacity of the link.
    fn start(source: &Arc<Source>, range: Range<u64>) -> Option<Self> {
        if range.end.saturating_sub(range.start) < MIN_PARALLEL_BYTES {
            return None;
        }
        let max_ranges = source.link.spare_ranges.swap(0, Ordering::Relaxed);
        (max_ranges > 0).then(|| Self {
            source: source.clone(),
            max_ranges,
            not_started: range,
            ranges: VecDeque::new(),
            renewal: source.link.environment.clock.sleep(MAX_UNREAD_TIME),
        })
    }

    fn has_all_bytes(&self) -> bool {
        let is_complete = |(chunks, arrived): &(Fuse<Chunks>, VecDeque<Result<Bytes>>)| {
            chunks.is_done() && arrived.back().is_none_or(Result::is_ok)
        };
        self.not_started.is_empty() && self.ranges.iter().all(is_complete)
    }

    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Bytes>>> {
        loop {
            while self.ranges.len() < self.max_ranges && !self.not_started.is_empty() {
                let Range { start, end } = self.not_started;
                self.not_started.start = end.min(start + RANGE_BYTES);
                let reader = Reader::new(self.source.clone(), start..self.not_started.start);
                let chunks = stream::try_unfold(reader, async |mut reader| {
                    Ok(reader.next().await?.map(|chunk| (chunk, reader)))
                });
                self.ranges.push_back((chunks.boxed().fuse(), VecDeque::new()));
            }
            for (chunks, arrived) in &mut self.ranges {
                while let Poll::Ready(Some(chunk)) = chunks.poll_next_unpin(context) {
                    arrived.push_back(chunk);
                }
            }
            let Some((chunks, arrived)) = self.ranges.front_mut() else { return Poll::Ready(None) };
            match arrived.pop_front() {
                Some(chunk) => return Poll::Ready(Some(chunk)),
                None if chunks.is_done() => drop(self.ranges.pop_front()),
                None => return Poll::Pending,
            }
        }
    }
}

impl Drop for ParallelRanges {
    fn drop(&mut self) {
        self.source.link.spare_ranges.fetch_add(self.max_ranges, Ordering::Relaxed);
    }
}
