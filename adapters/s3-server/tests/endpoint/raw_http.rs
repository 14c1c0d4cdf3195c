//! Raw HTTP connections, and requests that are signed with the AWS signing crate.

use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::{
    http_request::{
        PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
        UriPathNormalizationMode, sign,
    },
    sign::v4::SigningParams,
};
use leasehold_core::{Clock, SystemClock};
use leasehold_s3_server::ServerHandle;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

use crate::support::{ACCESS_KEY, SECRET_KEY};

/// A request before it is signed.
pub(crate) struct Request<'r> {
    pub(crate) method: &'r str,
    pub(crate) path: &'r str,
    /// The value of the header `host`. By default, this is the address of the server.
    pub(crate) host: Option<&'r str>,
    pub(crate) region: &'r str,
    pub(crate) headers: &'r [(&'r str, &'r str)],
    /// Headers that the signature does not cover.
    pub(crate) unsigned_headers: &'r [(&'r str, &'r str)],
    pub(crate) payload: SignableBody<'r>,
    /// The number of seconds by which the client's clock is ahead of the server's.
    pub(crate) clock_offset: i64,
}

impl Default for Request<'_> {
    fn default() -> Self {
        Self {
            method: "GET",
            path: "/",
            host: None,
            region: "us-east-1",
            headers: &[],
            unsigned_headers: &[],
            payload: SignableBody::Bytes(b""),
            clock_offset: 0,
        }
    }
}

impl Request<'_> {
    /// Signs the request and returns its request line and headers, with the empty line at the end.
    pub(crate) fn signed(self, server: &ServerHandle) -> String {
        let host = self.host.map_or_else(|| server.address().to_string(), str::to_owned);
        let now = SystemClock.wall();
        let offset = Duration::from_secs(self.clock_offset.unsigned_abs());
        let time: SystemTime = if self.clock_offset < 0 { now - offset } else { now + offset };
        let identity = Credentials::new(ACCESS_KEY, SECRET_KEY, None, None, "test").into();
        let mut settings = SigningSettings::default();
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        let params = SigningParams::builder()
            .identity(&identity)
            .region(self.region)
            .name("s3")
            .time(time)
            .settings(settings)
            .build()
            .expect("all parameters are set")
            .into();
        let headers = self.headers.iter().copied().chain([("host", host.as_str())]);
        let uri = format!("http://{host}{}", self.path);
        let request =
            SignableRequest::new(self.method, &uri, headers, self.payload).expect("a valid request");
        let (signature, _) = sign(request, &params).expect("the request can be signed").into_parts();
        let mut head = format!("{} {} HTTP/1.1\r\nhost: {host}\r\n", self.method, self.path);
        for (name, value) in self.headers.iter().chain(self.unsigned_headers) {
            head += &format!("{name}: {value}\r\n");
        }
        for (name, value) in signature.headers() {
            head += &format!("{name}: {value}\r\n");
        }
        head + "\r\n"
    }
}

#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    /// The status line and the headers.
    pub(crate) head: String,
    pub(crate) body: String,
}

impl Response {
    /// Asserts that this is an error with this HTTP status and S3 error code.
    #[track_caller]
    pub(crate) fn assert_error(&self, status: u16, code: &str) {
        assert_eq!(self.status, status, "{self:?}");
        assert!(self.body.contains(&format!("<Code>{code}</Code>")), "{self:?}");
    }
}

/// A client connection.
pub(crate) struct Connection(TcpStream);

impl Connection {
    pub(crate) async fn open(server: &ServerHandle) -> Self {
        Self(TcpStream::connect(server.address()).await.expect("the server listens"))
    }

    pub(crate) async fn write(&mut self, bytes: impl AsRef<[u8]>) {
        self.0.write_all(bytes.as_ref()).await.expect("the server reads");
        self.0.flush().await.expect("the server reads");
    }

    /// Reads a response. Returns `None` if the connection is closed before the response is
    /// complete.
    pub(crate) async fn read_response(&mut self) -> Option<Response> {
        let mut head = Vec::new();
        while !head.ends_with(b"\r\n\r\n") {
            match self.0.read_u8().await {
                Ok(byte) => head.push(byte),
                Err(_) => return None,
            }
        }
        let head = String::from_utf8(head).expect("the headers are text");
        let status = head.split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status");
        let length = head.lines().find_map(|line| {
            let (name, value) = line.split_once(": ")?;
            name.eq_ignore_ascii_case("content-length").then(|| value.parse::<usize>().expect("a length"))
        });
        let mut body = vec![0; if status == 100 { 0 } else { length.unwrap_or(0) }];
        self.0.read_exact(&mut body).await.ok()?;
        Some(Response { status, head, body: String::from_utf8_lossy(&body).into_owned() })
    }

    /// Reads a chunk of a chunked body. Returns `None` after the last one.
    pub(crate) async fn read_chunk(&mut self) -> Option<String> {
        let mut line = Vec::new();
        while !line.ends_with(b"\r\n") {
            line.push(self.0.read_u8().await.ok()?);
        }
        let size = String::from_utf8(line).expect("the size is text");
        let size = usize::from_str_radix(size.trim(), 16).expect("a size");
        let mut bytes = vec![0; size + 2];
        self.0.read_exact(&mut bytes).await.ok()?;
        bytes.truncate(size);
        (size > 0).then(|| String::from_utf8(bytes).expect("the body is text"))
    }

    /// Closes the connection for writing, and waits for a response or for the server to close it.
    pub(crate) async fn shut_down(mut self) -> Option<Response> {
        self.0.shutdown().await.expect("the connection is open");
        self.read_response().await
    }

    /// Sends a request and reads the response.
    pub(crate) async fn send(&mut self, head: &str, body: impl AsRef<[u8]>) -> Response {
        self.write(head).await;
        self.write(body).await;
        self.read_response().await.expect("a response")
    }
}

/// Signs a request, sends it over a new connection, and reads the response.
pub(crate) async fn send(server: &ServerHandle, request: Request<'_>, body: impl AsRef<[u8]>) -> Response {
    let head = request.signed(server);
    Connection::open(server).await.send(&head, body).await
}
