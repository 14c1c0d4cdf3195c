//! Pools of codec contexts. Creating a context costs more than compressing a kilobyte.

use std::{sync::LazyLock, thread::available_parallelism};

use flate2::{Compression, Decompress, FlushCompress, FlushDecompress, Status};
use leasehold_core::{Error, ErrorKind, Result};
use lz4_flex::block::{CompressTable, compress_into_with_table, decompress_into, get_maximum_output_size};
use parking_lot::{Condvar, Mutex};
use zstd_safe::{CCtx, CParameter, DCtx};

use super::Codec;
use crate::frame::{MAX_INLINE_BYTES, corrupt_frame};

/// The largest number of idle contexts in each pool.
const MAX_IDLE: usize = 32;
/// For inputs below this size, lz4 has a smaller and faster table.
const LZ4_SMALL_BYTES: usize = u16::MAX as usize;

/// Contexts that are not in use.
#[derive(Default)]
pub(super) struct ContextPools {
    compressors: Mutex<Vec<Compressor>>,
    decompressors: Mutex<Vec<Decompressor>>,
    /// The number of large inputs that are being compressed.
    running: Mutex<usize>,
    finished: Condvar,
}

/// A large input that is being compressed.
struct Turn<'a>(&'a ContextPools);

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *self.0.running.lock() -= 1;
        self.0.finished.notify_all();
    }
}

impl ContextPools {
    /// Runs `work` on `bytes` bytes with a compressor from the pool, or with a new one.
    pub(super) fn compress<T>(
        &self,
        codec: Codec,
        level: i32,
        bytes: usize,
        work: impl FnOnce(&mut Compressor) -> T,
    ) -> Result<T> {
        // Smaller inputs run on the caller's thread, which must not wait.
        let _turn = (bytes > MAX_INLINE_BYTES).then(|| self.wait_for_core());
        let idle = self.compressors.lock().pop();
        let mut compressor = match idle {
            Some(compressor) => compressor,
            None => Compressor::new(codec, level)?,
        };
        let done = work(&mut compressor);
        return_to_pool(&self.compressors, compressor);
        Ok(done)
    }

    /// Runs `work` with a decompressor from the pool, or with a new one if the pool is empty.
    pub(super) fn decompress<T>(&self, work: impl FnOnce(&mut Decompressor) -> T) -> T {
        let idle = self.decompressors.lock().pop();
        let mut decompressor = idle.unwrap_or_default();
        let done = work(&mut decompressor);
        return_to_pool(&self.decompressors, decompressor);
        done
    }

    /// Blocks while each core has an input. Further contexts would only need memory.
    fn wait_for_core(&self) -> Turn<'_> {
        static CORES: LazyLock<usize> = LazyLock::new(|| available_parallelism().map_or(1, usize::from));
        let mut running = self.running.lock();
        while *running >= *CORES {
            self.finished.wait(&mut running);
        }
        *running += 1;
        Turn(self)
    }
}

fn return_to_pool<T>(pool: &Mutex<Vec<T>>, context: T) {
    let mut idle = pool.lock();
    if idle.len() < MAX_IDLE {
        idle.push(context);
    }
}

/// Compresses with one codec at one level.
pub(super) struct Compressor {
    context: CodecContext,
    /// Reused for each chunk, so that it is neither allocated nor cleared again.
    buffer: Vec<u8>,
}

enum CodecContext {
    Gzip(flate2::Compress),
    Zstd(CCtx<'static>),
    Lz4 { small: CompressTable, large: Option<CompressTable> },
}

impl Compressor {
    fn new(codec: Codec, level: i32) -> Result<Self> {
        let out_of_memory = |_| {
            Error::new(
                ErrorKind::Unavailable,
                "zstd has too little memory to compress the value; nothing was written, try again",
            )
        };
        let context = match codec {
            // Without a zlib header, because frames have their own checksums.
            Codec::Gzip => CodecContext::Gzip(flate2::Compress::new(Compression::new(level as u32), false)),
            Codec::Zstd => {
                let mut context = CCtx::try_create().ok_or(0).map_err(out_of_memory)?;
                context.set_parameter(CParameter::CompressionLevel(level)).map_err(out_of_memory)?;
                CodecContext::Zstd(context)
            }
            Codec::Lz4 => CodecContext::Lz4 { small: CompressTable::small(), large: None },
        };
        Ok(Self { context, buffer: Vec::new() })
    }

    /// Returns the compressed data, or `None` if it is not smaller than `raw`.
    pub(super) fn compress(&mut self, raw: &[u8]) -> Option<&[u8]> {
        let room = match &self.context {
            CodecContext::Gzip(_) => raw.len(),
            CodecContext::Zstd(_) => zstd_safe::compress_bound(raw.len()),
            CodecContext::Lz4 { .. } => get_maximum_output_size(raw.len()),
        };
        if self.buffer.len() < room {
            self.buffer.resize(room, 0);
        }
        let out = &mut self.buffer[..room];
        let compressed = match &mut self.context {
            CodecContext::Gzip(context) => {
                context.reset();
                match context.compress(raw, out, FlushCompress::Finish) {
                    Ok(Status::StreamEnd) => Some(context.total_out() as usize),
                    _ => None,
                }
            }
            CodecContext::Zstd(context) => context.compress2(out, raw).ok(),
            CodecContext::Lz4 { small, .. } if raw.len() < LZ4_SMALL_BYTES => {
                compress_into_with_table(raw, out, small).ok()
            }
            CodecContext::Lz4 { large, .. } => {
                compress_into_with_table(raw, out, large.get_or_insert_with(CompressTable::large)).ok()
            }
        };
        compressed.filter(|compressed| *compressed < raw.len()).map(|compressed| &self.buffer[..compressed])
    }
}

/// Decompresses data of any codec.
#[derive(Default)]
pub(super) struct Decompressor {
    gzip: Option<Decompress>,
    zstd: Option<DCtx<'static>>,
}

impl Decompressor {
    /// Appends the decompressed data to `out`.
    ///
    /// Returns an error if its length is not `raw_bytes`. The function never allocates more than
    /// that.
    pub(super) fn decompress(
        &mut self,
        codec: Codec,
        compressed: &[u8],
        raw_bytes: usize,
        out: &mut Vec<u8>,
    ) -> Result<()> {
        let start = out.len();
        out.reserve_exact(raw_bytes);
        let valid = match codec {
            Codec::Gzip => {
                let context = self.gzip.get_or_insert_with(|| Decompress::new(false));
                context.reset(false);
                let done = context.decompress_vec(compressed, out, FlushDecompress::Finish);
                matches!(done, Ok(Status::StreamEnd)) && context.total_in() as usize == compressed.len()
            }
            Codec::Zstd => {
                let context = match &mut self.zstd {
                    Some(context) => context,
                    none => none.insert(DCtx::try_create().ok_or_else(|| {
                        Error::new(
                            ErrorKind::Unavailable,
                            "zstd has too little memory to decompress the value; try again",
                        )
                    })?),
                };
                let mut cursor = std::io::Cursor::new(std::mem::take(out));
                cursor.set_position(start as u64);
                let done = context.decompress(&mut cursor, compressed);
                *out = cursor.into_inner();
                done.is_ok()
            }
            Codec::Lz4 => {
                out.resize(start + raw_bytes, 0);
                matches!(decompress_into(compressed, &mut out[start..]), Ok(filled) if filled == raw_bytes)
            }
        };
        match valid && out.len() - start == raw_bytes {
            true => Ok(()),
            false => Err(corrupt_frame("a chunk does not decompress to its expected length")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_inputs_need_one_context_for_each_core() {
        let (pools, cores) = (ContextPools::default(), available_parallelism().unwrap().get());
        let raw = Vec::from_iter((0..1_u32 << 18).flat_map(u32::to_le_bytes));
        let compress =
            || pools.compress(Codec::Zstd, 9, raw.len(), |it| it.compress(&raw).is_some()).unwrap();
        std::thread::scope(|scope| (0..cores + 30).for_each(|_| drop(scope.spawn(compress))));
        assert!(pools.compressors.lock().len() <= cores);
    }
}
