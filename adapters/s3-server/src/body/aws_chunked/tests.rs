use super::*;

/// Pushes `text` in pieces of `step` bytes. Returns the content and the trailers.
fn decode(text: &str, step: usize) -> Result<(String, HeaderMap), String> {
    let mut decoder = ChunkDecoder::new(None);
    let mut output = VecDeque::new();
    let code = |error: S3Error| error.code().as_str().to_owned();
    for piece in text.as_bytes().chunks(step) {
        decoder.push(Bytes::copy_from_slice(piece), &mut output).map_err(code)?;
    }
    let output: Vec<u8> = output.into_iter().flatten().collect();
    Ok((String::from_utf8(output).unwrap(), decoder.finish().map_err(code)?))
}

const CHUNKS: &str = "000000000000000A\r\n0123456789\r\n2;chunk-signature=0\r\n\r\n\r\n0\r\n\
                      x-amz-checksum-crc32:AAAA\r\n\r\n";

#[test]
fn chunks_are_decoded_for_any_boundaries() {
    for step in 1..=CHUNKS.len() {
        let (content, trailers) = decode(CHUNKS, step).unwrap();
        assert_eq!(content, "0123456789\r\n", "{step}");
        assert_eq!(trailers["x-amz-checksum-crc32"], "AAAA", "{step}");
    }
    // Some clients omit the last line end, or send another one.
    for end in ["0\r\n", "0\r\n\r\n", "0\r\n\r\n\r\n"] {
        assert_eq!(decode(&format!("1\r\nx\r\n{end}"), 100).unwrap().0, "x", "{end:?}");
    }
}

#[test]
fn trailers_may_end_with_a_line_feed() {
    for step in [1, 100] {
        let (_, trailers) = decode("1\r\nx\r\n0\r\na:1\nb:2\n\r\n\r\n", step).unwrap();
        assert!(trailers["a"] == "1" && trailers["b"] == "2");
    }
}

#[test]
fn truncated_chunks_are_incomplete() {
    let last_header_end = CHUNKS.find("0\r\nx-amz").unwrap() + 3;
    for end in 1..last_header_end {
        assert_eq!(decode(&CHUNKS[..end], 7), Err("IncompleteBody".into()), "{end}");
    }
}

#[test]
fn malformed_chunks_are_rejected() {
    let long = "0".repeat(2_000);
    for text in
        ["x\r\n", "\r\n", "+5\r\n", "5\n", "5\r\nhelloXX", "5\r\nhello\rX", "10000000000000000\r\n", &long]
    {
        for step in [1, 100] {
            assert_eq!(decode(text, step), Err("IncompleteBody".into()), "{text:?}");
        }
    }
}
