//! Results of reads that a layer can answer from memory.

use leasehold_core::{Bytes, GetOptions, GetResult, Metadata, Object, Result};

/// The value of a key, or the fact that the key does not exist.
#[derive(Clone, Debug)]
pub(crate) enum CachedRead {
    Absent,
    Value(Metadata, Bytes),
}

impl CachedRead {
    /// Returns a value that can be kept. `bytes` may be a part of a much larger receive buffer.
    pub(crate) fn compact(metadata: Metadata, bytes: Bytes) -> Self {
        Self::Value(metadata, Vec::from(bytes).into_boxed_slice().into())
    }

    /// Returns what a `get` with `options` would return for this value.
    pub(crate) fn to_result(&self, options: &GetOptions) -> Result<GetResult> {
        let Self::Value(metadata, bytes) = self else { return Ok(GetResult::NotFound) };
        if options.if_none_match.as_ref() == Some(&metadata.version) {
            return Ok(GetResult::NotModified);
        }
        let range = options.range.resolve(metadata.size)?;
        let part = bytes.slice(range.start as usize..range.end as usize);
        Ok(GetResult::Found(Object::new(metadata.clone(), range, part.into())))
    }

    pub(crate) fn metadata(&self) -> Option<&Metadata> {
        match self {
            Self::Absent => None,
            Self::Value(metadata, _) => Some(metadata),
        }
    }
}
