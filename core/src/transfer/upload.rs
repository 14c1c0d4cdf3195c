//! Reads a body in parts, and sends several of them at a time.

use std::pin::pin;

use futures_util::{
    future::{Either, TryFutureExt, select},
    stream::{FuturesUnordered, StreamExt},
};

use crate::{Bytes, Error, Part, PartReader, Result};

/// The largest number of parts that services accept for one value.
pub const MAX_PARTS: u64 = 10_000;

/// The size of the largest part that services accept.
const MAX_PART_BYTES: u64 = 5 << 30;

/// The number of parts of the configured size that an upload has in memory.
const MAX_PARTS_IN_MEMORY: u64 = 7;

/// Growing parts double after this number of parts, five times in all.
const PARTS_PER_DOUBLING: u64 = 1_000;
const MAX_DOUBLINGS: u64 = 5;

/// The sizes of the parts of one upload.
#[derive(Clone, Copy, Debug)]
pub struct PartSizes {
    first_bytes: u64,
    max_doublings: u64,
    max_memory_bytes: u64,
}

impl PartSizes {
    /// Returns equal parts of `part_bytes`, or larger ones if a value of `size` needs them.
    pub fn equal(part_bytes: u64, size: Option<u64>) -> Self {
        let first_bytes = part_bytes.max(size.unwrap_or(0).div_ceil(MAX_PARTS));
        Self { first_bytes, max_doublings: 0, max_memory_bytes: part_bytes * MAX_PARTS_IN_MEMORY }
    }

    /// Returns parts that start at `part_bytes` and grow. Only a long stream needs much memory.
    pub fn growing(part_bytes: u64) -> Self {
        Self { max_doublings: MAX_DOUBLINGS, ..Self::equal(part_bytes, None) }
    }

    /// Returns the size in bytes of the part with this index, counted from 0.
    pub fn of(self, index: u64) -> u64 {
        (self.first_bytes << (index / PARTS_PER_DOUBLING).min(self.max_doublings)).min(MAX_PART_BYTES)
    }

    /// Returns the size in bytes of the largest value that fits into these parts.
    pub fn max_value_bytes(self) -> u64 {
        (0..MAX_PARTS).map(|index| self.of(index)).sum()
    }
}

/// Calls `send` with the number, counted from 1, and the content of each part. Returns the results
/// in order.
///
/// Parts in flight make progress while the next one is read. Otherwise a slow source would make the
/// service close their connections.
///
/// # Errors
/// The first error of the body or of a part.
pub async fn send_parts<T, F: Future<Output = Result<T>>>(
    first: Part,
    mut rest: PartReader,
    sizes: PartSizes,
    mut send: impl FnMut(u64, Bytes) -> F,
) -> Result<Vec<T>> {
    let (mut part, mut in_flight, mut results) = (first, FuturesUnordered::new(), Vec::new());
    for number in 1..=MAX_PARTS {
        let (is_last, next_bytes) = (part.is_last, sizes.of(number));
        in_flight.push(send(number, part.into_bytes()).map_ok(move |result| (number, result)));
        let max_in_memory = if is_last { 1 } else { (sizes.max_memory_bytes / next_bytes).max(2) };
        while in_flight.len() as u64 >= max_in_memory {
            results.extend(in_flight.next().await.transpose()?);
        }
        if is_last {
            results.sort_unstable_by_key(|(number, _)| *number);
            return Ok(results.into_iter().map(|(_, result)| result).collect());
        }
        let mut read = pin!(rest.next_contiguous(next_bytes as usize));
        part = loop {
            match select(in_flight.next(), read.as_mut()).await {
                Either::Left((Some(result), _)) => results.push(result?),
                Either::Left((None, _)) => break read.await?,
                Either::Right((part, _)) => break part?,
            }
        };
    }
    Err(Error::invalid_input(format!(
        "the value has more than {} bytes, which is the limit of {MAX_PARTS} parts; raise part_bytes",
        sizes.max_value_bytes()
    )))
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;
    use crate::Body;

    async fn part_lengths(size: usize, sizes: PartSizes) -> Result<Vec<usize>> {
        let mut parts = PartReader::new(Body::from(vec![0; size]), u64::MAX)?;
        let first = parts.next(sizes.of(0) as usize).await?;
        send_parts(first, parts, sizes, |_, part| ready(Ok(part.len()))).await
    }

    #[tokio::test]
    async fn growing_parts_carry_a_tebibyte_with_8_mib_at_first() {
        // One byte stands for one MiB.
        let sizes = PartSizes::growing(8);
        let lengths = part_lengths(1 << 20, sizes).await.unwrap();
        assert_eq!((lengths[999], lengths[1000], lengths.iter().sum()), (8, 16, 1 << 20));
        let too_long = part_lengths(sizes.max_value_bytes() as usize + 1, sizes).await;
        assert!(too_long.unwrap_err().message().contains("part_bytes"));
    }

    #[tokio::test]
    async fn equal_parts_fit_a_known_size() {
        let lengths = part_lengths(90_001, PartSizes::equal(8, Some(90_001))).await.unwrap();
        assert_eq!(lengths, [vec![10; 9_000], vec![1]].concat());
    }
}
