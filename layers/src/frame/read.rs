//! Reads and decodes whole values.

use std::ops::Range;

use futures_util::stream::StreamExt;
use leasehold_core::{
    Body, ByteRange, Bytes, Error, ErrorKind, GetOptions, GetResult, Key, Metadata, Object, Result,
    check_received,
};

use super::{
    FrameCodec, FramedAdapter, MAX_WHOLE_BYTES, TAIL_BYTES,
    buffer::InputBuffer,
    decode::Decoder,
    footer::Footer,
    format::{MAX_CHUNKS, chunk_count, corrupt_frame},
    header::Header,
    layout::{ChunkRange, Layout, value_metadata},
    offload::{MAX_INLINE_BYTES, offload},
    streams::{Pieces, check_length, decode_chunks, decode_frame, detect_truncation, slice_stream},
};

/// The number of attempts to read a value that is overwritten between two requests.
pub(super) const MAX_ATTEMPTS: u32 = 4;

/// The result of a read that can need two requests.
pub(super) enum ReadAttempt<T> {
    Value(T),
    /// The value was overwritten between the two requests.
    Modified,
}

/// The result of decoding a value that is in memory.
enum Decoded<C: FrameCodec> {
    Done(Object),
    /// The value is large and must be decoded on a blocking thread.
    Deferred(Box<DeferredDecode<C>>),
}

struct DeferredDecode<C: FrameCodec> {
    /// The metadata of the value.
    metadata: Metadata,
    layout: Layout<C>,
    range: Range<u64>,
    chunks: ChunkRange,
}

/// Returns the error for a value that was overwritten during every attempt to read it.
pub(super) fn modified_concurrently() -> Error {
    let message = "the value was overwritten during every attempt to read it; try again";
    Error::new(ErrorKind::Unavailable, message)
}

impl<C: FrameCodec> FramedAdapter<C> {
    pub(super) async fn read(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if options.range != ByteRange::Full {
            return Box::pin(self.read_range(key, options)).await;
        }
        for _ in 0..MAX_ATTEMPTS {
            match self.inner.get(key, options.clone()).await? {
                GetResult::Found(object) => {
                    if let ReadAttempt::Value(object) =
                        self.decode_object(key, object, ByteRange::Full).await?
                    {
                        return Ok(GetResult::Found(object));
                    }
                }
                other => return Ok(other),
            }
        }
        Err(modified_concurrently())
    }

    /// Decodes a value that was read completely, and returns a range of it.
    pub(super) async fn decode_object(
        &self,
        key: &Key,
        object: Object,
        range: ByteRange,
    ) -> Result<ReadAttempt<Object>> {
        let Object { metadata, body, .. } = object;
        if let Some(size) = body.size() {
            check_received(Some(metadata.size), size)?;
        }
        match body.try_into_bytes() {
            Ok(bytes) => match self.decode_inline(key, metadata, &bytes, range)? {
                Decoded::Done(object) => Ok(ReadAttempt::Value(object)),
                Decoded::Deferred(deferred) => {
                    Box::pin(self.decode_deferred(key, *deferred, bytes)).await.map(ReadAttempt::Value)
                }
            },
            Err(body) => Box::pin(self.decode_stream(key, metadata, check_length(body), range)).await,
        }
    }

    pub(super) async fn decode_bytes(
        &self,
        key: &Key,
        metadata: Metadata,
        bytes: Bytes,
        range: ByteRange,
    ) -> Result<Object> {
        match self.decode_inline(key, metadata, &bytes, range)? {
            Decoded::Done(object) => Ok(object),
            Decoded::Deferred(deferred) => self.decode_deferred(key, *deferred, bytes).await,
        }
    }

    /// Decodes a value on the current thread, unless it is large.
    fn decode_inline(
        &self,
        key: &Key,
        metadata: Metadata,
        bytes: &Bytes,
        range: ByteRange,
    ) -> Result<Decoded<C>> {
        if !C::KIND.looks_like(bytes) {
            self.frame_codec.check_unframed(key)?;
            let range = range.resolve(metadata.size)?;
            let bytes = bytes.slice(range.start as usize..range.end as usize);
            return Ok(Decoded::Done(Object::new(metadata, range, Body::from_bytes(bytes))));
        }
        let layout = Layout::of_frame(&self.frame_codec, key, bytes)?;
        let metadata = layout.value_metadata(metadata)?;
        let range = range.resolve(metadata.size)?;
        let chunks = layout.chunk_range(&range);
        if range.end - range.start > MAX_INLINE_BYTES as u64 {
            return Ok(Decoded::Deferred(Box::new(DeferredDecode { metadata, layout, range, chunks })));
        }
        let stored = bytes.slice(chunks.stored.start as usize..chunks.stored.end as usize);
        let decoded = layout.decode(&chunks, stored, layout.output_buffer(&chunks))?;
        Ok(Decoded::Done(Object::new(metadata, range, Body::from_bytes(decoded))))
    }

    async fn decode_deferred(&self, key: &Key, deferred: DeferredDecode<C>, bytes: Bytes) -> Result<Object> {
        let DeferredDecode { metadata, layout, range, chunks } = deferred;
        let stored = bytes.slice(chunks.stored.start as usize..chunks.stored.end as usize);
        let body = self.decode_range(key, layout, chunks, Body::from_bytes(stored)).await?;
        Ok(Object::new(metadata, range, body))
    }

    /// Decodes a range from the stored bytes of its chunks. A large range is decoded while it is
    /// read.
    pub(super) async fn decode_range(
        &self,
        key: &Key,
        layout: Layout<C>,
        chunks: ChunkRange,
        stored: Body,
    ) -> Result<Body> {
        let length = chunks.requested.end - chunks.requested.start;
        let (input, source) = match stored.try_into_bytes() {
            Ok(stored) if length <= MAX_WHOLE_BYTES => {
                let buffer = layout.output_buffer(&chunks);
                let decoded =
                    offload(length as usize, move || layout.decode(&chunks, stored, buffer)).await?;
                return Ok(Body::from_bytes(decoded));
            }
            Ok(stored) => (stored, None),
            Err(stored) => (Bytes::new(), Some(check_length(stored))),
        };
        let decoded = slice_stream(decode_chunks(layout, chunks.numbers, input, source), chunks.requested);
        Ok(Body::from_stream(self.with_context(key, decoded), Some(length)))
    }

    async fn decode_stream(
        &self,
        key: &Key,
        metadata: Metadata,
        mut source: Pieces,
        range: ByteRange,
    ) -> Result<ReadAttempt<Object>> {
        let mut input = InputBuffer::default();
        while input.len() < C::KIND.header_bytes() {
            match source.next().await {
                Some(piece) => input.push(piece?),
                None => {
                    check_received(Some(metadata.size), input.len() as u64)?;
                    return self
                        .decode_bytes(key, metadata, input.take_all(), range)
                        .await
                        .map(ReadAttempt::Value);
                }
            }
        }
        if !C::KIND.starts_like_frame(input.peek(usize::MAX)) {
            self.frame_codec.check_unframed(key)?;
            let pieces = detect_truncation::<C>(input.take_all(), source);
            return Ok(ReadAttempt::Value(self.object_from_stream(key, metadata, range, pieces)?));
        }
        let header = Header::parse(&C::KIND, &input.take(C::KIND.header_bytes()).unwrap_or_default())?;
        let Some(value_len) = self.value_len(key, &header, &metadata).await? else {
            return Ok(ReadAttempt::Modified);
        };
        let chunk_codec = self.frame_codec.chunks(key, &header)?;
        let metadata = value_metadata(&chunk_codec, value_len, metadata)?;
        let mut decoder = Decoder::<C>::new(chunk_codec, header, value_len);
        decoder.push(input.take_all());
        let pieces = decode_frame(decoder, source);
        Ok(ReadAttempt::Value(self.object_from_stream(key, metadata, range, pieces)?))
    }

    fn object_from_stream(
        &self,
        key: &Key,
        metadata: Metadata,
        range: ByteRange,
        pieces: Pieces,
    ) -> Result<Object> {
        let range = range.resolve(metadata.size)?;
        // The whole value is read to its end, because the last checks take place there.
        let pieces = if range == (0..metadata.size) { pieces } else { slice_stream(pieces, range.clone()) };
        let body = Body::from_stream(self.with_context(key, pieces), Some(range.end - range.start));
        Ok(Object::new(metadata, range, body))
    }

    /// Returns the length of a value whose frame header has been read.
    ///
    /// Returns `None` if the value was overwritten.
    async fn value_len(&self, key: &Key, header: &Header, metadata: &Metadata) -> Result<Option<u64>> {
        if self.frame_codec.preserves_length() {
            let value_len = C::KIND.value_bytes(metadata.size, header.chunk_size()).filter(|value_len| {
                chunk_count(*value_len, header.chunk_size()) <= MAX_CHUNKS
                    && header.value_len.is_none_or(|expected| expected == *value_len)
            });
            return value_len.map(Some).ok_or_else(|| corrupt_frame("its length is impossible for a frame"));
        }
        if header.value_len.is_some() {
            return Ok(header.value_len);
        }
        let options = GetOptions::default().range(ByteRange::Suffix(TAIL_BYTES));
        // A replica or a cache can be older than the header.
        for options in [options.clone(), options.latest()] {
            let object = self.inner.get(key, options).await?.found();
            if let Some(object) = object.filter(|object| object.metadata.version == metadata.version) {
                let tail = object.body.receive(TAIL_BYTES).await?;
                // The decoder checks the tag of the footer when it reaches the end.
                return Ok(Some(Footer::parse(&C::KIND, &tail, metadata.size)?.value_len));
            }
        }
        Ok(None)
    }

    /// Adds the operation, the key and the store to the errors of a stream.
    fn with_context(&self, key: &Key, pieces: Pieces) -> Pieces {
        let (key, store) = (key.clone(), self.to_string());
        pieces
            .map(move |piece| piece.map_err(|error| error.with_context("get", &key).with_store(&store)))
            .boxed()
    }
}
