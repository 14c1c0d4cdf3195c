//! Tests for all layers that store frames.

mod concurrent_writes;
mod damage;
mod round_trips;
mod samples;
mod store;

pub(crate) use store::{TestStore, all_codecs, streamed};

use leasehold_core::{Bytes, ErrorKind, Result};

use super::{FrameCodec, FrameKind, format};
use crate::{Compress, Encrypt, Verify};

pub(crate) fn kinds() -> [FrameKind; 3] {
    [Compress::KIND, Verify::KIND, Encrypt::KIND]
}

/// Returns text that compresses about as well as JSON.
pub(crate) fn text(size: usize, seed: u64) -> Bytes {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut text = Vec::with_capacity(size + 64);
    while text.len() < size {
        let line = format!("{{\"id\":{},\"name\":\"user-{}\"}}\n", random.u32(..), random.u8(..));
        text.extend_from_slice(line.as_bytes());
    }
    text.truncate(size);
    text.into()
}

/// Returns random bytes, which cannot be compressed.
pub(crate) fn noise(size: usize, seed: u64) -> Bytes {
    let mut bytes = vec![0; size];
    fastrand::Rng::with_seed(seed).fill(&mut bytes);
    bytes.into()
}

pub(crate) fn is_corrupt<T>(result: &Result<T>) -> bool {
    matches!(result, Err(error) if error.kind() == ErrorKind::Corrupt && !error.is_indeterminate())
}

#[test]
fn magic_bytes_are_distinct_and_never_in_text() {
    let kinds = kinds();
    for (position, kind) in kinds.iter().enumerate() {
        for other in &kinds[position + 1..] {
            let shared = kind.magic.iter().zip(other.magic).filter(|(one, other)| **one == *other).count();
            assert_eq!(shared, 0, "{kind:x?} and {other:x?}");
        }
        for byte in kind.magic {
            let control = byte < 0x20 && !b"\t\n\r\x0c\x1b\0".contains(&byte);
            let never_in_utf8 = matches!(byte, 0xc0 | 0xc1 | 0xf5..=0xff);
            assert!(control || never_in_utf8, "{byte:#x} of {kind:x?}");
        }
    }
}

#[test]
fn half_of_magic_bytes_identifies_frame() {
    for kind in kinds() {
        let mut bytes = kind.magic;
        for position in [1, 3, 4, 6] {
            bytes[position] ^= 0x55;
        }
        assert!(kind.looks_like(&bytes) && kind.ends_like_frame(&[b"text", &bytes[..]].concat()));
        bytes[7] ^= 1;
        assert!(!kind.looks_like(&bytes) && !kind.ends_like_frame(&[b"text", &bytes[..]].concat()));
        assert!(
            kind.looks_like(&kind.magic[..4]) && !kind.looks_like(&kind.magic[..3]) && !kind.looks_like(b"")
        );
    }
}

#[test]
fn frame_overhead_matches_documentation() {
    let chunk = 1 << 20;
    for (kind, first, further) in [(Verify::KIND, 80, 24), (Encrypt::KIND, 168, 32)] {
        assert_eq!(kind.framed_bytes(0, chunk), first);
        assert_eq!(kind.framed_bytes(5, chunk) - 5, first);
        assert_eq!(kind.framed_bytes(chunk, chunk) - chunk, first);
        assert_eq!(kind.framed_bytes(chunk + 1, chunk) - chunk - 1, first + further);
    }
}

#[test]
fn max_value_bytes_is_largest_that_fits() {
    for kind in kinds() {
        for chunk in [16, 64, 4096] {
            for stored in (200..1000).chain([4096, 10_000, 1 << 20]) {
                let largest = kind.max_value_bytes(stored, chunk);
                assert!(kind.framed_bytes(largest, chunk) <= stored, "{stored} by {chunk}");
                let longer = kind.framed_bytes(largest + 1, chunk);
                assert!(longer > stored, "{} fits into {stored} by {chunk}", largest + 1);
                for raw in [largest, largest.saturating_sub(1), largest / 2] {
                    let framed = kind.framed_bytes(raw, chunk);
                    assert_eq!(kind.value_bytes(framed, chunk), Some(raw), "{raw} by {chunk}");
                }
            }
        }
        assert_eq!(kind.max_value_bytes(u64::MAX, 1 << 20), format::MAX_CHUNKS << 20);
        assert_eq!(kind.max_value_bytes(3, 1 << 20), 0);
    }
}
