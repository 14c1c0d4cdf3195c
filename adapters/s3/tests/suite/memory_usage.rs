//! The memory that is needed to write and read large values.
//!
//! The test runs in a child process, because it measures the memory of the whole process.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, Full, StreamBody, combinators::UnsyncBoxBody};
use hyper::{
    Method, Request, Response,
    body::{Frame, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use leasehold_core::{Body, Store};
use tokio::net::TcpListener;

use crate::support::{bucket, run_in_child, server_url_from_parent};

/// Returns the size of a value that is several times larger than the memory that it may need.
fn large_bytes() -> u64 {
    leasehold_testkit::effort::choose(320 << 20, 1 << 30)
}

/// The largest value with a precondition on a server without conditional multipart uploads.
const MAX_CONDITIONAL_BYTES: u64 = 256 << 20;
const CHUNK_BYTES: usize = 64 << 10;
const MAX_EXTRA_KIB: u64 = 88 << 10;

/// Writing `5` to this file resets the peak memory usage of the process.
const CLEAR_REFS: &str = "/proc/self/clear_refs";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_values_need_little_memory() {
    if server_url_from_parent().is_none() {
        let test = "memory_usage::large_values_need_little_memory";
        return run_in_child(test, "starts its own server", &[]).await;
    }
    if std::fs::write(CLEAR_REFS, "5").is_err() {
        leasehold_testkit::skip("clear-refs", "run it on Linux");
        return;
    }
    let store = Store::new(bucket(start_server().await).await.unwrap());
    // Allocates the connections, buffers and threads that every request needs.
    store.put("small", vec![7; 100]).await.unwrap();
    for size in [Some(large_bytes()), None] {
        let used_kib = reset_peak();
        store.put("k", Body::from_stream(chunks(large_bytes()).boxed(), size)).await.unwrap();
        check_peak(used_kib, 0, "a large value was written");
    }
    for size in [Some(MAX_CONDITIONAL_BYTES), None] {
        let used_kib = reset_peak();
        let body = Body::from_stream(chunks(MAX_CONDITIONAL_BYTES).boxed(), size);
        store.put("k", body).if_absent().await.unwrap();
        // The value is sent in one request, so it is in memory once.
        check_peak(used_kib, MAX_CONDITIONAL_BYTES >> 10, "256 MiB were written conditionally");
    }
    let used_kib = reset_peak();
    let mut body = store.get("k").await.unwrap().unwrap().body.into_stream();
    let mut bytes = 0;
    while let Some(chunk) = body.next().await {
        bytes += chunk.unwrap().len() as u64;
    }
    assert_eq!(bytes, large_bytes());
    check_peak(used_kib, 0, "a large value was read");
}

/// Returns a stream of `size` bytes. Each chunk has its own memory, like chunks from a network.
fn chunks<E>(size: u64) -> impl futures_util::Stream<Item = Result<Bytes, E>> + Send {
    stream::repeat_with(|| Ok(Bytes::from(vec![7; CHUNK_BYTES]))).take((size / CHUNK_BYTES as u64) as usize)
}

/// Returns a field of `/proc/self/status` in KiB.
fn memory_kib(field: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix(field)).unwrap();
    line.trim_start_matches(':').trim().trim_end_matches("kB").trim().parse().unwrap()
}

/// Resets the peak memory usage. Returns the current usage in KiB.
fn reset_peak() -> u64 {
    std::fs::write(CLEAR_REFS, "5").unwrap();
    memory_kib("VmRSS")
}

/// Checks that the memory usage has grown by little more than `value_kib`.
fn check_peak(used_kib: u64, value_kib: u64, action: &str) {
    let grown_kib = memory_kib("VmHWM").saturating_sub(used_kib);
    println!("{action} with {} MiB of memory", grown_kib >> 10);
    assert!(grown_kib < value_kib + MAX_EXTRA_KIB, "{action} with {} MiB of memory", grown_kib >> 10);
}

/// Starts a server that discards all uploads, and returns 1 GiB for every key.
async fn start_server() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service_fn(respond)));
        }
    });
    url
}

async fn respond(
    request: Request<Incoming>,
) -> Result<Response<UnsyncBoxBody<Bytes, Infallible>>, Infallible> {
    let (method, query) = (request.method().clone(), request.uri().query().unwrap_or_default().to_owned());
    let mut body = request.into_body();
    while let Some(Ok(_)) = body.frame().await {}
    let document = |text: &'static str| Full::from(text).boxed_unsync();
    let content = match method {
        Method::POST if query.starts_with("uploads") => {
            document("<InitiateMultipartUploadResult><UploadId>1</UploadId></InitiateMultipartUploadResult>")
        }
        Method::POST => {
            document("<CompleteMultipartUploadResult><ETag>\"1\"</ETag></CompleteMultipartUploadResult>")
        }
        Method::GET => {
            StreamBody::new(chunks(large_bytes()).map(|chunk| chunk.map(Frame::data))).boxed_unsync()
        }
        _ => Full::default().boxed_unsync(),
    };
    let mut response = Response::builder().header("etag", "\"1\"");
    if method == Method::GET {
        response = response.header("content-length", large_bytes());
    }
    Ok(response.body(content).unwrap())
}
