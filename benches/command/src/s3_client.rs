//! Sends requests to an S3 server with little CPU time, so that the server limits the rate.
//!
//! A request is signed once and then repeated. Its body is not hashed.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::TcpStream,
    time::SystemTime,
};

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

pub(crate) const ACCESS_KEY: &str = "benchmark";
pub(crate) const SECRET_KEY: &str = "benchmark-secret";
pub(crate) const REGION: &str = "us-east-1";
pub(crate) const BUCKET: &str = "benchmark";

/// The bytes of a request with Signature Version 4. It is valid for 15 minutes.
pub(crate) struct Request(Vec<u8>);

impl Request {
    /// Signs a request. `path` must have no characters that need to be encoded.
    pub(crate) fn new(host: &str, method: &str, path: &str, body: &[u8]) -> Self {
        Self::with_headers(host, method, path, "", body)
    }

    /// Signs a put that fails if the object exists.
    pub(crate) fn put_if_absent(host: &str, path: &str, body: &[u8]) -> Self {
        Self::with_headers(host, "PUT", path, "if-none-match:*\n", body)
    }

    /// Signs a request that also has the header lines `unsigned`.
    fn with_headers(host: &str, method: &str, path: &str, unsigned: &str, body: &[u8]) -> Self {
        let time = humantime::format_rfc3339_seconds(SystemTime::now()).to_string().replace(['-', ':'], "");
        let scope = format!("{}/{REGION}/s3/aws4_request", &time[..8]);
        let names = "host;x-amz-content-sha256;x-amz-date";
        let headers = format!("host:{host}\nx-amz-content-sha256:UNSIGNED-PAYLOAD\nx-amz-date:{time}\n");
        let canonical = format!("{method}\n/{path}\n\n{headers}\n{names}\nUNSIGNED-PAYLOAD");
        let text = format!("AWS4-HMAC-SHA256\n{time}\n{scope}\n{}", hex(&Sha256::digest(canonical)));
        let key =
            scope.split('/').fold(format!("AWS4{SECRET_KEY}").into_bytes(), |key, part| hmac(&key, part));
        let head = format!(
            "{method} /{path} HTTP/1.1\n{headers}{unsigned}content-length:{}\nauthorization:AWS4-HMAC-SHA256 \
             Credential={ACCESS_KEY}/{scope}, SignedHeaders={names}, Signature={}\n\n",
            body.len(),
            hex(&hmac(&key, &text)),
        );
        Self([head.replace('\n', "\r\n").as_bytes(), body].concat())
    }
}

/// An HTTP/1.1 connection.
pub(crate) struct Connection(BufReader<TcpStream>);

impl Connection {
    pub(crate) fn open(address: &str) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Ok(Self(BufReader::with_capacity(256 << 10, stream)))
    }

    /// Sends `request`, discards the body of the response, and returns its size.
    ///
    /// # Errors
    /// Returns an error if the connection fails, or if the status is not a success.
    pub(crate) fn send(&mut self, request: &Request) -> io::Result<u64> {
        self.0.get_mut().write_all(&request.0)?;
        let mut lines = (&mut self.0).lines();
        let status = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??;
        if !status.starts_with("HTTP/1.1 2") {
            return Err(io::Error::other(status));
        }
        let mut size = 0;
        while let Some((name, value)) = lines.next().ok_or(io::ErrorKind::UnexpectedEof)??.split_once(':') {
            if name.eq_ignore_ascii_case("content-length") {
                size = value.trim().parse().map_err(io::Error::other)?;
            }
        }
        let mut received = 0;
        while received < size {
            let available = self.0.fill_buf()?.len();
            if available == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.0.consume(available);
            received += available as u64;
        }
        Ok(received)
    }
}

fn hmac(key: &[u8], text: &str) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("a key can have any length");
    mac.chain_update(text).finalize().into_bytes().to_vec()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
