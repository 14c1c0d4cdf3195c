//! Reads the metadata or a range of a value: first its end, then only the chunks that are needed.

use std::ops::Range;

use futures_util::future;
use leasehold_core::{
    Body, ByteRange, Bytes, GetOptions, GetResult, Key, Metadata, Object, Result, Version, check_received,
};

use super::{
    FrameCodec, FramedAdapter, TAIL_BYTES,
    footer::Footer,
    format::corrupt_frame,
    layout::Layout,
    read::{MAX_ATTEMPTS, ReadAttempt, modified_concurrently},
};

/// The last bytes of a value.
enum ValueTail<C: FrameCodec> {
    /// The whole value, because it is small.
    Whole(Bytes),
    /// The end of a frame.
    Frame(Box<Layout<C>>, Bytes),
    /// The value does not end like a frame.
    Unframed,
}

/// The result of reading the end of a value.
enum TailRead<C: FrameCodec> {
    /// The value does not exist or has not been modified.
    NotSent(GetResult),
    Tail(Metadata, ValueTail<C>),
    Modified,
}

impl<C: FrameCodec> FramedAdapter<C> {
    /// Returns the metadata of a value with its decoded size.
    pub(super) async fn read_metadata(&self, key: &Key) -> Result<Option<Metadata>> {
        for _ in 0..MAX_ATTEMPTS {
            let (metadata, tail) = match self.read_tail(key, GetOptions::default()).await? {
                TailRead::NotSent(_) => return Ok(None),
                TailRead::Modified => continue,
                TailRead::Tail(metadata, tail) => (metadata, tail),
            };
            return match tail {
                ValueTail::Frame(layout, _) => layout.value_metadata(metadata).map(Some),
                ValueTail::Whole(bytes) if C::KIND.looks_like(&bytes) => {
                    Layout::of_frame(&self.frame_codec, key, &bytes)?.value_metadata(metadata).map(Some)
                }
                ValueTail::Whole(_) => self.frame_codec.check_unframed(key).map(|()| Some(metadata)),
                ValueTail::Unframed if !self.starts_unframed(key, &metadata.version).await? => continue,
                ValueTail::Unframed => Ok(Some(metadata)),
            };
        }
        Err(modified_concurrently())
    }

    /// Returns a range of a value.
    ///
    /// Reads the whole value if it is overwritten during each attempt.
    pub(super) async fn read_range(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        let requested = options.range;
        for _ in 0..MAX_ATTEMPTS {
            let (metadata, tail) = match self.read_tail(key, options.clone()).await? {
                TailRead::NotSent(result) => return Ok(result),
                TailRead::Modified => continue,
                TailRead::Tail(metadata, tail) => (metadata, tail),
            };
            let (metadata, range, body) = match tail {
                ValueTail::Whole(bytes) => {
                    return self.decode_bytes(key, metadata, bytes, requested).await.map(GetResult::Found);
                }
                ValueTail::Frame(layout, bytes) => {
                    let value_metadata = layout.value_metadata(metadata.clone())?;
                    let range = requested.resolve(value_metadata.size)?;
                    match self.read_framed_range(key, &metadata, *layout, &range, bytes).await? {
                        ReadAttempt::Value(body) => (value_metadata, range, body),
                        ReadAttempt::Modified => continue,
                    }
                }
                ValueTail::Unframed => {
                    let range = requested.resolve(metadata.size)?;
                    match self.read_unframed_range(key, &metadata.version, &range).await? {
                        ReadAttempt::Value(body) => (metadata, range, body),
                        ReadAttempt::Modified => continue,
                    }
                }
            };
            return Ok(GetResult::Found(Object::new(metadata, range, body)));
        }
        let mut whole = options;
        whole.range = ByteRange::Full;
        match self.inner.get(key, whole).await? {
            GetResult::Found(found) => match self.decode_object(key, found, requested).await? {
                ReadAttempt::Value(object) => Ok(GetResult::Found(object)),
                ReadAttempt::Modified => Err(modified_concurrently()),
            },
            other => Ok(other),
        }
    }

    /// Reads the end of a value, and the index if it is a frame.
    async fn read_tail(&self, key: &Key, options: GetOptions) -> Result<TailRead<C>> {
        let options = options.range(ByteRange::Suffix(TAIL_BYTES));
        let (metadata, tail) = match self.inner.get(key, options).await? {
            GetResult::Found(object) => (object.metadata, object.body.receive(TAIL_BYTES).await?),
            other => return Ok(TailRead::NotSent(other)),
        };
        let stored_len = metadata.size;
        check_received(Some(stored_len.min(TAIL_BYTES)), tail.len() as u64)?;
        if tail.len() as u64 == stored_len {
            return Ok(TailRead::Tail(metadata, ValueTail::Whole(tail)));
        }
        if !C::KIND.ends_like_frame(&tail) {
            self.frame_codec.check_unframed(key)?;
            return Ok(TailRead::Tail(metadata, ValueTail::Unframed));
        }
        let footer = Footer::parse(&C::KIND, &tail, stored_len)?;
        let end = stored_len - C::KIND.footer_bytes() as u64;
        let index = end - footer.index_bytes() as u64..end;
        let ReadAttempt::Value(index) =
            self.read_stored(key, &metadata.version, &tail, stored_len, &index).await?
        else {
            return Ok(TailRead::Modified);
        };
        let index = index.receive(footer.index_bytes() as u64).await?;
        if index.len() != footer.index_bytes() {
            return Err(corrupt_frame("the store returned fewer bytes than requested"));
        }
        let covered = footer.covered(&index).into();
        let layout = Layout::new(&self.frame_codec, key, &footer, covered, stored_len)?;
        Ok(TailRead::Tail(metadata, ValueTail::Frame(Box::new(layout), tail)))
    }

    /// Returns a range of the stored bytes, from `tail` if it contains them.
    async fn read_stored(
        &self,
        key: &Key,
        version: &Version,
        tail: &Bytes,
        stored_len: u64,
        range: &Range<u64>,
    ) -> Result<ReadAttempt<Body>> {
        let tail_start = stored_len - tail.len() as u64;
        if range.start >= tail_start {
            let bytes = tail.slice((range.start - tail_start) as usize..(range.end - tail_start) as usize);
            return Ok(ReadAttempt::Value(Body::from_bytes(bytes)));
        }
        self.reread(key, version, range).await
    }

    /// Reads more of the same value. Returns `Modified` if its version has changed.
    async fn reread(&self, key: &Key, version: &Version, range: &Range<u64>) -> Result<ReadAttempt<Body>> {
        let options = GetOptions::default().range(range.clone());
        match self.inner.get(key, options).await {
            Ok(GetResult::Found(object)) if object.metadata.version == *version => {
                Ok(ReadAttempt::Value(object.body))
            }
            Ok(_) => Ok(ReadAttempt::Modified),
            // The value was replaced by a shorter one that ends before the range.
            Err(error) if error.kind() == leasehold_core::ErrorKind::InvalidInput => {
                Ok(ReadAttempt::Modified)
            }
            Err(error) => Err(error),
        }
    }

    async fn read_framed_range(
        &self,
        key: &Key,
        metadata: &Metadata,
        layout: Layout<C>,
        range: &Range<u64>,
        tail: Bytes,
    ) -> Result<ReadAttempt<Body>> {
        if range.is_empty() {
            return Ok(ReadAttempt::Value(Body::from_bytes(Bytes::new())));
        }
        let chunks = layout.chunk_range(range);
        match self.read_stored(key, &metadata.version, &tail, metadata.size, &chunks.stored).await? {
            ReadAttempt::Value(stored) => {
                self.decode_range(key, layout, chunks, stored).await.map(ReadAttempt::Value)
            }
            ReadAttempt::Modified => Ok(ReadAttempt::Modified),
        }
    }

    /// Reads a range of a value that does not end like a frame.
    ///
    /// Returns an error if it starts like one, because it is a truncated frame then.
    async fn read_unframed_range(
        &self,
        key: &Key,
        version: &Version,
        range: &Range<u64>,
    ) -> Result<ReadAttempt<Body>> {
        let (is_unframed, body) =
            future::join(self.starts_unframed(key, version), self.reread(key, version, range)).await;
        if is_unframed? { body } else { Ok(ReadAttempt::Modified) }
    }

    /// Returns an error if the value starts like a frame, and `false` if it was overwritten.
    async fn starts_unframed(&self, key: &Key, version: &Version) -> Result<bool> {
        let magic = C::KIND.magic.len() as u64;
        let ReadAttempt::Value(start) = self.reread(key, version, &(0..magic)).await? else {
            return Ok(false);
        };
        match C::KIND.starts_like_frame(&start.receive(magic).await?) {
            true => Err(corrupt_frame("it starts like a frame but does not end like one")),
            false => Ok(true),
        }
    }
}
