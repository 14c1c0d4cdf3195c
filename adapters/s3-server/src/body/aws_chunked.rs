//! Decodes `aws-chunked` bodies, and verifies the signatures of their chunks.
//!
//! See <https://docs.aws.amazon.com/AmazonS3/latest/API/sigv4-streaming.html>.

use std::collections::VecDeque;

use bytes::{Buf, Bytes};
use http::{HeaderMap, HeaderName, HeaderValue};
use s3s::{S3Error, S3Result, s3_error};
use sha2::{Digest, Sha256};

use crate::auth::ChunkSignatures;

/// The name of the encoding in `Content-Encoding`.
const ENCODING: &str = "aws-chunked";

/// The largest length of a chunk header or of a trailer, in bytes.
const MAX_LINE_BYTES: usize = 1_024;

/// The largest number of trailers.
const MAX_TRAILERS: usize = 8;

const LINE_END: &[u8] = b"\r\n";

/// Returns the value of `Content-Encoding` without `aws-chunked`, which describes the request and
/// not the object. Another value is returned as it is.
pub(crate) fn without_encoding_name(encodings: &str) -> String {
    let names = encodings.split(',').map(str::trim);
    let kept: Vec<_> = names.clone().filter(|name| !name.eq_ignore_ascii_case(ENCODING)).collect();
    if kept.len() == names.count() { encodings.to_owned() } else { kept.join(", ") }
}

/// Decodes a body as it arrives. No chunk is buffered.
pub(crate) struct ChunkDecoder {
    state: DecoderState,
    /// `None` if the chunks are not signed.
    signatures: Option<ChunkSignatures>,
    trailers: HeaderMap,
    /// The hash of the trailers that have arrived.
    trailer_hash: Sha256,
}

enum DecoderState {
    /// In a chunk header, of which these bytes have arrived.
    Header(Vec<u8>),
    /// In the content of a chunk, with this number of bytes remaining.
    Content(u64, ChunkHash),
    /// In the line end after the content, of which this number of bytes has arrived.
    ContentEnd(usize),
    /// In a trailer, of which these bytes have arrived.
    Trailer(Vec<u8>),
    /// After the trailers.
    End,
}

/// The hash of the content of a chunk, and the signature from its header.
struct ChunkHash {
    hash: Sha256,
    signature: String,
}

impl ChunkDecoder {
    /// Creates a decoder. It verifies the signatures of the chunks if `signatures` is given.
    pub(crate) fn new(signatures: Option<ChunkSignatures>) -> Self {
        let state = DecoderState::Header(Vec::new());
        Self { state, signatures, trailers: HeaderMap::new(), trailer_hash: Sha256::new() }
    }

    /// Reads received bytes, and appends the decoded content to `output`.
    ///
    /// Content is appended before its chunk is complete and verified. A reader must therefore wait
    /// for the end of the body before it uses the content.
    ///
    /// # Errors
    /// - `IncompleteBody` if the chunks are malformed
    /// - `SignatureDoesNotMatch` if the signature of a chunk is wrong
    pub(crate) fn push(&mut self, mut bytes: Bytes, output: &mut VecDeque<Bytes>) -> S3Result<()> {
        while !bytes.is_empty() {
            match &mut self.state {
                DecoderState::Header(line) => {
                    if let Some(line) = take_line(line, &mut bytes)? {
                        self.start_chunk(&line)?;
                    }
                }
                DecoderState::Content(remaining, chunk) => {
                    let length = usize::try_from(*remaining)
                        .map_or(bytes.len(), |remaining| remaining.min(bytes.len()));
                    let content = bytes.split_to(length);
                    *remaining -= content.len() as u64;
                    if let Some(signatures) = &mut self.signatures {
                        chunk.hash.update(&content);
                        if *remaining == 0
                            && !signatures.is_valid_chunk(std::mem::take(&mut chunk.hash), &chunk.signature)
                        {
                            return Err(wrong_signature());
                        }
                    }
                    if *remaining == 0 {
                        self.state = DecoderState::ContentEnd(0);
                    }
                    output.push_back(content);
                }
                DecoderState::ContentEnd(arrived) => {
                    if bytes[0] != LINE_END[*arrived] {
                        return Err(malformed());
                    }
                    bytes.advance(1);
                    *arrived += 1;
                    if *arrived == LINE_END.len() {
                        self.state = DecoderState::Header(Vec::new());
                    }
                }
                DecoderState::Trailer(line) => {
                    if let Some(line) = take_line(line, &mut bytes)? {
                        self.read_trailers(&line)?;
                    }
                }
                // Some clients send another line end.
                DecoderState::End => break,
            }
        }
        Ok(())
    }

    /// Ends the body, and returns its trailers.
    ///
    /// # Errors
    /// - `IncompleteBody` if the last chunk has not arrived
    /// - `SignatureDoesNotMatch` if there are trailers without a signature, but signed chunks
    pub(crate) fn finish(&mut self) -> S3Result<HeaderMap> {
        // Some clients omit the last line end.
        if let DecoderState::Trailer(line) = &mut self.state {
            let line = std::mem::take(line);
            self.read_trailers(&line)?;
            self.state = DecoderState::End;
        }
        match self.state {
            DecoderState::End if self.signatures.is_some() && !self.trailers.is_empty() => {
                Err(wrong_signature())
            }
            DecoderState::End => Ok(std::mem::take(&mut self.trailers)),
            _ => Err(s3_error!(IncompleteBody, "the body ended before its last chunk; nothing was written")),
        }
    }

    /// Starts the chunk with the header `line`.
    fn start_chunk(&mut self, line: &[u8]) -> S3Result<()> {
        let text =
            std::str::from_utf8(line).ok().filter(|text| !text.contains('\n')).ok_or_else(malformed)?;
        let (size, extension) = text.split_once(';').unwrap_or((text, ""));
        // `from_str_radix` also accepts a sign.
        let is_hexadecimal = !size.is_empty() && size.bytes().all(|byte| byte.is_ascii_hexdigit());
        let size = if is_hexadecimal { u64::from_str_radix(size, 16).ok() } else { None };
        let size = size.ok_or_else(malformed)?;
        let signature = extension.trim().strip_prefix("chunk-signature=").unwrap_or_default().to_owned();
        if size > 0 {
            self.state = DecoderState::Content(size, ChunkHash { hash: Sha256::new(), signature });
            return Ok(());
        }
        if let Some(signatures) = &mut self.signatures
            && !signatures.is_valid_chunk(Sha256::new(), &signature)
        {
            return Err(wrong_signature());
        }
        self.state = DecoderState::Trailer(Vec::new());
        Ok(())
    }

    /// Reads a line after the last chunk. The client of MinIO ends each trailer in it with LF.
    fn read_trailers(&mut self, line: &[u8]) -> S3Result<()> {
        if line.is_empty() {
            self.state = DecoderState::End;
        }
        line.split(|byte| *byte == b'\n').try_for_each(|trailer| self.read_trailer(trailer))
    }

    fn read_trailer(&mut self, line: &[u8]) -> S3Result<()> {
        if line.is_empty() || matches!(self.state, DecoderState::End) {
            return Ok(());
        }
        let separator = line.iter().position(|byte| *byte == b':').ok_or_else(malformed)?;
        let (name, value) = (line[..separator].trim_ascii(), line[separator + 1..].trim_ascii());
        if name.eq_ignore_ascii_case(b"x-amz-trailer-signature") {
            let signature = String::from_utf8_lossy(value);
            if let Some(signatures) = &mut self.signatures
                && !signatures.is_valid_trailer(std::mem::take(&mut self.trailer_hash), &signature)
            {
                return Err(wrong_signature());
            }
            // The trailers after this one are not signed.
            self.signatures = None;
            self.state = DecoderState::End;
            return Ok(());
        }
        self.trailer_hash.update([name, b":", value, b"\n"].concat());
        let name = HeaderName::from_bytes(name).map_err(|_| malformed())?;
        let value = HeaderValue::from_bytes(value).map_err(|_| malformed())?;
        self.trailers.insert(name, value);
        if self.trailers.len() > MAX_TRAILERS { Err(malformed()) } else { Ok(()) }
    }
}

/// Moves bytes to `line` until it is complete, and returns it without its line end.
fn take_line(line: &mut Vec<u8>, bytes: &mut Bytes) -> S3Result<Option<Vec<u8>>> {
    let end = bytes.iter().position(|byte| *byte == b'\n');
    line.extend_from_slice(&bytes.split_to(end.map_or(bytes.len(), |end| end + 1)));
    if line.len() > MAX_LINE_BYTES {
        return Err(malformed());
    }
    let Some(content) = line.strip_suffix(LINE_END) else { return Ok(None) };
    line.truncate(content.len());
    Ok(Some(std::mem::take(line)))
}

fn malformed() -> S3Error {
    s3_error!(IncompleteBody, "the chunks of the body are malformed; nothing was written")
}

fn wrong_signature() -> S3Error {
    s3_error!(SignatureDoesNotMatch, "the signature of a chunk does not match; nothing was written")
}

#[cfg(test)]
mod tests;
