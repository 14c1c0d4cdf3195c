//! Encodes values for the store: unchanged, as one frame, or as a stream of chunks.

use futures_util::stream::{self, StreamExt};
use leasehold_core::{
    Attributes, Body, BoxStream, Bytes, Error, Key, PutOptions, Result, StorageAdapter, check_size,
};

use super::{
    FrameCodec, FramedAdapter, MAX_WHOLE_BYTES, NewFrame,
    buffer::InputBuffer,
    encode::{Encoder, encode},
    offload::{MAX_INLINE_BYTES, offload},
};

impl<C: FrameCodec> FramedAdapter<C> {
    /// Returns the body and the options to store a value with.
    pub(super) async fn encode_put(
        &self,
        key: &Key,
        body: Body,
        mut options: PutOptions,
    ) -> Result<(Body, PutOptions)> {
        self.capabilities().check_put(&options)?;
        check_limit(body.size().unwrap_or(0), self.max_value_bytes())?;
        options.encoded.add(self.frame_codec.frame(), self.key_check);
        let (frame, attributes) = self.start_frame(key, options.attributes)?;
        options.attributes = attributes;
        let expected_len = body.size();
        let body = match body.try_into_bytes() {
            Ok(raw) if raw.len() <= MAX_INLINE_BYTES => self.encode_inline(frame, raw)?,
            Ok(raw) => Box::pin(self.encode_bytes(frame, raw)).await?,
            Err(body) => Box::pin(self.encode_stream(frame, body.into_stream(), expected_len)).await?,
        };
        Ok((body, options))
    }

    fn start_frame(&self, key: &Key, attributes: Attributes) -> Result<(NewFrame, Attributes)> {
        let (codec_header, attributes) = self.frame_codec.start_frame(key, attributes)?;
        Ok((NewFrame { key: key.clone(), codec_header }, attributes))
    }

    async fn encode_stream(
        &self,
        frame: NewFrame,
        stream: BoxStream<'static, Result<Bytes>>,
        expected_len: Option<u64>,
    ) -> Result<Body> {
        let limit = self.max_value_bytes();
        let mut source = ValueSource {
            stream: Some(stream),
            input: InputBuffer::default(),
            total: 0,
            expected_len,
            limit,
        };
        source.fill(1 << self.frame_codec.chunk_log2()).await?;
        if source.stream.is_none() {
            return self.encode_bytes(frame, source.input.take_all()).await;
        }
        // The value cannot be stored without a frame: its end is not known yet and may look like
        // one.
        self.encode_chunks(frame, source)
    }

    /// Encodes a small value on the current thread.
    fn encode_inline(&self, frame: NewFrame, raw: Bytes) -> Result<Body> {
        let store_as = self.store_as(&frame.key, &raw);
        if store_as == StoreAs::Unframed {
            return Ok(Body::from_bytes(raw));
        }
        let framed = encode(&self.frame_codec, frame, &raw, store_as != StoreAs::UnencodedFrame)?;
        Ok(self.smaller_body(store_as, raw, framed))
    }

    /// Encodes a value that is in memory.
    async fn encode_bytes(&self, frame: NewFrame, raw: Bytes) -> Result<Body> {
        if raw.len() <= MAX_INLINE_BYTES {
            return self.encode_inline(frame, raw);
        }
        let store_as = self.store_as(&frame.key, &raw);
        if store_as == StoreAs::Unframed {
            return Ok(Body::from_bytes(raw));
        }
        if raw.len() as u64 <= MAX_WHOLE_BYTES {
            let (frame_codec, all) = (self.frame_codec.clone(), raw.clone());
            let framed = offload(raw.len(), move || {
                encode(&frame_codec, frame, &all, store_as != StoreAs::UnencodedFrame)
            })
            .await?;
            return Ok(self.smaller_body(store_as, raw, framed));
        }
        if store_as == StoreAs::FrameIfSmaller {
            // Compress the first bytes to estimate whether the frame will be small enough.
            let (trial, _) = self.start_frame(&frame.key, Attributes::new())?;
            let tried = encode(&self.frame_codec, trial, &raw[..MAX_INLINE_BYTES], true)?.len();
            if !self.saves_enough(MAX_INLINE_BYTES, tried) {
                return Ok(Body::from_bytes(raw));
            }
        }
        let (total, mut input) = (raw.len() as u64, InputBuffer::default());
        input.push(raw);
        self.encode_chunks(
            frame,
            ValueSource { stream: None, input, total, expected_len: Some(total), limit: total },
        )
    }

    /// Returns how to store a value that is in memory.
    fn store_as(&self, key: &Key, raw: &[u8]) -> StoreAs {
        match self.frame_codec.threshold() {
            None => StoreAs::Frame,
            Some(threshold) => match (C::KIND.looks_like(raw), raw.len() > threshold.min_size_of(key)) {
                (false, false) => StoreAs::Unframed,
                (false, true) => StoreAs::FrameIfSmaller,
                (true, false) => StoreAs::UnencodedFrame,
                (true, true) => StoreAs::Frame,
            },
        }
    }

    fn saves_enough(&self, raw: usize, framed: usize) -> bool {
        self.frame_codec.threshold().is_none_or(|threshold| threshold.is_met_by(raw, framed))
    }

    /// Returns the frame, or the value itself if a frame is not required and saves too little.
    fn smaller_body(&self, store_as: StoreAs, raw: Bytes, framed: Vec<u8>) -> Body {
        match store_as == StoreAs::FrameIfSmaller && !self.saves_enough(raw.len(), framed.len()) {
            true => Body::from_bytes(raw),
            false => Body::from(shrink_to_fit(framed)),
        }
    }

    fn encode_chunks(&self, frame: NewFrame, source: ValueSource) -> Result<Body> {
        let encoder = Encoder::new(&self.frame_codec, frame, source.expected_len, true)?;
        let size = match source.expected_len {
            Some(raw) if self.frame_codec.preserves_length() => {
                Some(C::KIND.framed_bytes(raw, encoder.chunk_size() as u64))
            }
            _ => None,
        };
        let chunks = stream::try_unfold(Some((source, encoder)), |writing| async move {
            let Some((mut source, mut encoder)) = writing else { return Ok(None) };
            let chunk_size = encoder.chunk_size();
            source.fill(chunk_size).await?;
            let last = source.stream.is_none() && source.input.len() <= chunk_size;
            let raw = if last {
                source.input.take_all()
            } else {
                source.input.take(chunk_size).unwrap_or_default()
            };
            let (encoder, out) = offload(raw.len(), move || {
                let mut out = Vec::with_capacity(raw.len() + raw.len() / 64);
                encoder.push(&raw, last, &mut out)?;
                Ok((encoder, out))
            })
            .await?;
            Ok(Some((Bytes::from(shrink_to_fit(out)), (!last).then_some((source, encoder)))))
        });
        Ok(Body::from_stream(chunks.boxed(), size))
    }
}

/// The ways to store a value.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StoreAs {
    /// Unchanged.
    Unframed,
    /// In a frame if that is smaller, otherwise unchanged.
    FrameIfSmaller,
    /// In a frame without compression, because the value looks like a frame.
    UnencodedFrame,
    /// In a frame.
    Frame,
}

/// Releases unused memory of a buffer, because the store may keep the buffer for a long time.
fn shrink_to_fit(mut bytes: Vec<u8>) -> Vec<u8> {
    if bytes.capacity() - bytes.len() > bytes.len() / 8 {
        bytes.shrink_to_fit();
    }
    bytes
}

fn check_limit(size: u64, limit: u64) -> Result<()> {
    if size > limit {
        let message =
            format!("a value of at least {size} bytes exceeds the limit of {limit} bytes; divide it");
        return Err(Error::invalid_input(message));
    }
    Ok(())
}

/// A value that is being read from its caller.
struct ValueSource {
    /// `None` after the end, because a stream must not be polled again.
    stream: Option<BoxStream<'static, Result<Bytes>>>,
    input: InputBuffer,
    total: u64,
    expected_len: Option<u64>,
    limit: u64,
}

impl ValueSource {
    /// Reads until there are more than `count` bytes or the value ends.
    async fn fill(&mut self, count: usize) -> Result<()> {
        while self.input.len() <= count {
            let Some(stream) = &mut self.stream else { return Ok(()) };
            match stream.next().await {
                None => {
                    self.stream = None;
                    check_size(self.expected_len, self.total)?;
                }
                Some(piece) => {
                    let piece = piece?;
                    self.total += piece.len() as u64;
                    if self.expected_len.is_some_and(|expected_len| self.total > expected_len) {
                        check_size(self.expected_len, self.total)?;
                    }
                    check_limit(self.total, self.limit)?;
                    self.input.push(piece);
                }
            }
        }
        Ok(())
    }
}
