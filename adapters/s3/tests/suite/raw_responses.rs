//! Unusual but valid HTTP responses, and broken ones, sent byte by byte.

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use leasehold_core::{ErrorKind, Store};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
};

use crate::support::bucket;

/// More bytes than the socket buffers of both ends can hold.
const LARGE: usize = 48 << 20;

const VALUE: &str = "HTTP/1.1 200 OK\r\netag: \"1\"\r\ncontent-length: 5\r\n\r\nvalue";
const PUT_RESPONSE: &str = "HTTP/1.1 200 OK\r\netag: \"1\"\r\ncontent-length: 0\r\n\r\n";
const LIST: &str = "<?xml version=\"1.0\"?><ListBucketResult><EncodingType>url</EncodingType><IsTruncated>false</IsTruncated><Contents><Key>k</Key>\
        <ETag>\"1\"</ETag><Size>5</Size><LastModified>2026-11-22T00:00:00Z</LastModified></Contents></ListBucketResult>";

/// A scripted response.
#[derive(Clone)]
struct Response {
    /// Sent before the body of the request is read.
    early_bytes: Vec<u8>,
    reads_request_body: bool,
    /// Sent one after the other, in separate packets.
    chunks: Vec<Vec<u8>>,
    closes_connection: bool,
}

fn response(text: impl AsRef<[u8]>) -> Response {
    Response {
        early_bytes: Vec::new(),
        reads_request_body: true,
        chunks: vec![text.as_ref().to_vec()],
        closes_connection: false,
    }
}

impl Response {
    fn byte_by_byte(self) -> Self {
        Self { chunks: self.chunks.concat().iter().map(|byte| vec![*byte]).collect(), ..self }
    }

    fn then_close(self) -> Self {
        Self { closes_connection: true, ..self }
    }

    fn with_early_bytes(self, bytes: impl AsRef<[u8]>) -> Self {
        Self { early_bytes: bytes.as_ref().to_vec(), ..self }
    }

    fn without_reading_request_body(self) -> Self {
        Self { reads_request_body: false, ..self }
    }
}

/// A server that sends scripted responses, one for each request.
struct ScriptedServer {
    store: Store,
    connections: Arc<AtomicUsize>,
    unused_responses: Arc<AtomicUsize>,
}

impl ScriptedServer {
    async fn start(script: Vec<Response>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let connections = Arc::new(AtomicUsize::new(0));
        let unused_responses = Arc::new(AtomicUsize::new(script.len()));
        let (connection_count, unused) = (connections.clone(), unused_responses.clone());
        tokio::spawn(async move {
            let mut script = script.into_iter();
            let mut open_connections = Vec::new();
            while unused.load(Ordering::SeqCst) > 0 {
                let (mut stream, _) = listener.accept().await.unwrap();
                connection_count.fetch_add(1, Ordering::SeqCst);
                stream.set_nodelay(true).unwrap();
                // Only the newest connection is read. Earlier ones stay open.
                while respond(&mut stream, &mut script, &unused).await {}
                open_connections.push(stream);
            }
        });
        let store = Store::new(bucket(url).part_bytes(2 * LARGE as u64).await.unwrap());
        Self { store, connections, unused_responses }
    }

    fn connections(&self) -> usize {
        self.connections.load(Ordering::SeqCst)
    }
}

/// Reads a value from a server that sends these responses, and checks that it needs all of them.
async fn read_value(script: Vec<Response>) -> leasehold_core::Result<Vec<u8>> {
    let server = ScriptedServer::start(script).await;
    let value = server.store.get("k").await?.unwrap().bytes().await;
    assert_eq!(server.unused_responses.load(Ordering::SeqCst), 0, "some responses were not requested");
    value.map(|bytes| bytes.to_vec())
}

/// Sends the next response. Returns whether the connection accepts another request.
async fn respond(
    stream: &mut TcpStream,
    script: &mut impl Iterator<Item = Response>,
    unused_responses: &AtomicUsize,
) -> bool {
    let mut request = Vec::new();
    let head_len = loop {
        if let Some(index) = request.windows(4).position(|end| end == b"\r\n\r\n") {
            break index + 4;
        }
        if stream.read_buf(&mut request).await.unwrap_or(0) == 0 {
            return false;
        }
    };
    let Some(response) = script.next() else { return false };
    unused_responses.fetch_sub(1, Ordering::SeqCst);
    let head = String::from_utf8(request[..head_len].to_vec()).unwrap();
    let body_len = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let body_len: usize = body_len.map_or(0, |length| length.parse().unwrap());
    stream.write_all(&response.early_bytes).await.unwrap();
    while response.reads_request_body && request.len() < head_len + body_len {
        assert!(stream.read_buf(&mut request).await.unwrap() > 0);
    }
    for chunk in response.chunks {
        stream.write_all(&chunk).await.unwrap();
        tokio::task::yield_now().await;
    }
    if response.closes_connection {
        stream.shutdown().await.unwrap();
    }
    !response.closes_connection && response.reads_request_body
}

#[tokio::test]
async fn response_split_into_packets_is_read() {
    let text = format!("HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 102 Processing\r\nx: y\r\n\r\n{VALUE}");
    assert_eq!(read_value(vec![response(&text)]).await.unwrap(), b"value");
    assert_eq!(read_value(vec![response(&text).byte_by_byte()]).await.unwrap(), b"value");
}

/// Sends `head` to the first client, and then `chunk` after each `delay`, at most `count` times.
async fn serve_endlessly(head: String, chunk: &'static [u8], delay: Duration, count: usize) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(head.as_bytes()).await.unwrap();
        for _ in 0..count {
            if stream.write_all(chunk).await.is_err() {
                return;
            }
            if !delay.is_zero() {
                tokio::time::sleep(delay).await;
            }
        }
    });
    url
}

#[tokio::test]
async fn endless_interim_responses_close_the_connection() {
    let interim = b"HTTP/1.1 100 Continue\r\n\r\n";
    let url = serve_endlessly(String::new(), interim, Duration::ZERO, usize::MAX).await;
    let store = Store::new(bucket(url).max_attempts(1).await.unwrap());
    let error = store.get("k").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable, "not a timeout: {error}");
}

#[tokio::test]
async fn value_that_arrives_byte_by_byte_times_out() {
    let timeout = Duration::from_millis(400);
    let head = format!("HTTP/1.1 200 OK\r\netag: \"1\"\r\ncontent-length: {LARGE}\r\n\r\n");
    // If the client waited longer, it would report a broken connection.
    let url = serve_endlessly(head, b"x", timeout / 8, 100).await;
    let store = Store::new(bucket(url).timeout(timeout).retry_time(Duration::ZERO).await.unwrap());
    let value = store.get("k").await.unwrap().unwrap();
    let error = value.bytes().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Timeout, "{error}");
}

#[tokio::test]
async fn document_of_unknown_length_is_read_to_its_end() {
    let (first, second) = LIST.split_at(100);
    let chunked = format!(
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n{:x}\r\n{first}\r\n{:X};a=b\r\n{second}\r\n0\r\nx: y\r\n\r\n",
        first.len(),
        second.len()
    );
    let server = ScriptedServer::start(vec![
        response(&chunked),
        response(&chunked).byte_by_byte(),
        response(format!("HTTP/1.1 200 OK\r\n\r\n{LIST}")).then_close(),
        response(format!("HTTP/1.0 200 OK\r\ncontent-length: {}\r\n\r\n{LIST}", LIST.len())).then_close(),
        response(&chunked),
    ])
    .await;
    for connections in [1, 1, 1, 2, 3] {
        assert_eq!(server.store.list("").await.unwrap().len(), 1);
        assert_eq!(server.connections(), connections);
    }
}

#[tokio::test]
async fn extra_response_is_not_used_for_next_request() {
    let extra = "HTTP/1.1 200 OK\r\netag: \"9\"\r\ncontent-length: 5\r\n\r\nwrong";
    let server = ScriptedServer::start(vec![response(format!("{VALUE}{extra}")), response(VALUE)]).await;
    for connections in 1..=2 {
        assert_eq!(server.store.get("k").await.unwrap().unwrap().bytes().await.unwrap(), "value");
        assert_eq!(server.connections(), connections);
    }
}

#[tokio::test]
async fn connection_close_header_ends_reuse() {
    let last = "HTTP/1.1 200 OK\r\netag: \"1\"\r\nConnection: Close\r\ncontent-length: 0\r\n\r\n";
    let server = ScriptedServer::start(vec![response(last), response(PUT_RESPONSE)]).await;
    for connections in 1..=2 {
        server.store.put("k", "v").await.unwrap();
        assert_eq!(server.connections(), connections);
    }
}

#[tokio::test]
async fn truncated_response_is_requested_again() {
    let truncated = &VALUE[..VALUE.len() - 2];
    let script = vec![response(truncated).then_close(), response(VALUE)];
    assert_eq!(read_value(script).await.unwrap(), b"value");
    // The server closes the connection without a response.
    let script = vec![response("").then_close(), response(VALUE)];
    assert_eq!(read_value(script).await.unwrap(), b"value");
}

#[tokio::test]
async fn put_rejected_during_upload_returns_the_error() {
    let document = "<Error><Code>AccessDenied</Code><Message>not you</Message></Error>";
    let rejection = format!("HTTP/1.1 403 Forbidden\r\ncontent-length: {}\r\n\r\n{document}", document.len());
    let script = vec![response(rejection).without_reading_request_body(), response(PUT_RESPONSE)];
    let server = ScriptedServer::start(script).await;
    let error = server.store.put("k", vec![7; LARGE]).await.unwrap_err();
    assert_eq!((error.kind(), error.is_indeterminate()), (ErrorKind::PermissionDenied, false), "{error}");
    server.store.put("k", "v").await.unwrap();
    assert_eq!(server.connections(), 2);
}

#[tokio::test]
async fn error_body_after_complete_upload_is_read() {
    let document = "<Error><Code>QuotaExceeded</Code><Message>enough</Message></Error>";
    let head = format!("HTTP/1.1 403 Forbidden\r\ncontent-length: {}\r\n\r\n", document.len());
    let script = vec![response(document).with_early_bytes(head), response(PUT_RESPONSE)];
    let server = ScriptedServer::start(script).await;
    let error = server.store.put("k", vec![7; LARGE]).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StorageFull);
    server.store.put("k", vec![7; LARGE]).await.unwrap();
    assert_eq!(server.connections(), 1);
}

#[tokio::test]
async fn put_with_invalid_response_is_indeterminate() {
    let two_lengths = "HTTP/1.1 200 OK\r\netag: \"1\"\r\ncontent-length: 5\r\ncontent-length: 0\r\n\r\n";
    let server = ScriptedServer::start(vec![response(two_lengths); 16]).await;
    let error = server.store.put("k", "v").await.unwrap_err();
    assert!(error.is_indeterminate() && error.to_string().contains("check that the endpoint"), "{error}");
}

#[tokio::test]
async fn value_without_length_is_an_error() {
    let without_length = "HTTP/1.1 200 OK\r\netag: \"1\"\r\n\r\nvalue";
    let compressed =
        "HTTP/1.1 200 OK\r\netag: W/\"1\"\r\ncontent-encoding: gzip\r\ncontent-length: 2\r\n\r\ngz";
    // The second request accepts encodings.
    for second in [without_length, compressed] {
        let script = [without_length, second].map(|text| response(text).then_close());
        let error = read_value(script.into()).await.unwrap_err();
        assert!(error.to_string().contains("did not send the length"), "{error}");
    }
}

#[tokio::test]
async fn encoded_value_that_is_replaced_is_read_again() {
    let decompressed = "HTTP/1.1 200 OK\r\netag: W/\"0\"\r\n\r\nold";
    let compressed = "HTTP/1.1 200 OK\r\netag: W/\"1\"\r\ncontent-encoding: gzip\r\n\r\ngz";
    let script = [decompressed, compressed, VALUE].map(|text| response(text).then_close());
    assert_eq!(read_value(script.into()).await.unwrap(), b"value");
}
