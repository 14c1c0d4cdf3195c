//! Sends requests above each limit to servers whose memory is limited.

use std::time::UNIX_EPOCH;

use base64::{Engine, prelude::BASE64_STANDARD};
use hmac::{Hmac, KeyInit, Mac};
use leasehold::{Bytes, Clock, SystemClock};
use leasehold_grpc::{Calls, Certificates, Request};
use rustix::process::{Pid, Resource, Rlimit, prlimit};

use crate::support::{
    Running,
    site::{Site, exchange, start, token},
};

const MIB: usize = 1 << 20;

/// Starts a server that aborts if it needs `free_bytes` more than at its start.
fn start_capped(site: &Site, arguments: &str, free_bytes: usize) -> (Running, String) {
    let mut command = site.command(&format!("{arguments} --json"));
    // Otherwise the stacks and the heaps of the threads would depend on the number of cores.
    command.env("TOKIO_WORKER_THREADS", "2").env("MALLOC_ARENA_MAX", "1");
    let (server, address) = start(command);
    let status = std::fs::read_to_string(format!("/proc/{}/status", server.id())).unwrap();
    let used = status.lines().find_map(|line| line.strip_prefix("VmData:")?.strip_suffix("kB")).unwrap();
    let cap = Some(used.trim().parse::<u64>().unwrap() * 1_024 + free_bytes as u64);
    prlimit(Pid::from_raw(server.id() as i32), Resource::Data, Rlimit { current: cap, maximum: cap })
        .unwrap();
    (server, address)
}

/// A batch whose operations are encoded already.
#[derive(Clone, PartialEq, prost::Message)]
struct Batch {
    #[prost(bool, tag = "2")]
    atomic: bool,
    #[prost(bytes = "bytes", repeated, tag = "3")]
    operations: Vec<Bytes>,
}

impl Request for Batch {
    const PATH: &'static str = "/leasehold.v1.Store/Batch";
    type Response = leasehold::remote::protocol::WriteResponse;
}

/// Returns a field with the number `number` that contains `content`.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![number << 3 | 2];
    prost::encode_length_delimiter(content.len(), &mut bytes).unwrap();
    [&bytes, content].concat()
}

#[test]
fn store_and_member_survive_requests_above_their_limits() {
    let (site, runtime) = (Site::new(), tokio::runtime::Runtime::new().unwrap());
    site.write("tokens.toml", &token("hush", "member"));
    site.write("a.toml", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'\ntokens = 'tokens.toml'");
    site.run_with_token("hush", "node init a.toml").expect(0);
    site.run("init fs:data").expect(0);
    let serve = "serve store --store fs:data --listen 127.0.0.1:0 --tokens tokens.toml";
    for arguments in [serve, "node run a.toml"] {
        let (_server, address) = start_capped(&site, arguments, 600 * MIB);
        runtime.block_on(async {
            let store = leasehold::Store::new(
                leasehold::remote::Remote::connect([&address]).token("hush").await.unwrap(),
            );
            store.put("k", vec![b'x'; 1_000_000]).await.unwrap();
            let endpoint = Certificates::default().endpoint(&address, 0, false).unwrap();
            let calls = Calls::new(endpoint.connect_lazy(), 128 * MIB);
            let calls = calls.with_metadata("authorization", "Bearer hush".parse().unwrap());
            let send = |operation: Vec<u8>, count| {
                calls.clone().unary(Batch { atomic: false, operations: vec![operation.into(); count] })
            };
            let get = |key: &[u8]| field(1, &field(1, key));
            for (operation, count, words) in [
                (get(&vec![b'k'; MIB]), 65, "too large"),
                (get(&vec![1; 8 * MIB]), 1, "is not a key"),
                (get(b"k"), 300_000, "at most 262144 operations"),
                (field(2, &field(1, &field(4, b"").repeat(2_100_000))), 1, "attributes"),
            ] {
                let status = send(operation, count).await.unwrap_err();
                assert!(
                    status.message().contains(words) && status.message().len() < 2_000,
                    "{arguments}: {status}"
                );
            }
            // The request has 7 kB, and reads 1 GB.
            let results = send(get(b"k"), 1_000).await.unwrap().results;
            assert_eq!(results.iter().filter(|result| result.is_too_large).count(), 1_000 - 16);
            if arguments == serve {
                let atomic = Batch { atomic: true, operations: vec![get(b"k").into(); 1_000] };
                let status = calls.clone().unary(atomic).await.unwrap_err();
                assert!(status.message().contains("reads more than"), "{status}");
            }
            assert!(store.head("k").await.unwrap().is_some());
        });
    }
}

/// Returns a request with a presigned URL of version 2, which does not cover the body.
fn presigned(method: &str, resource: &str, header: &str, body: &str) -> String {
    let expires = SystemClock.wall().duration_since(UNIX_EPOCH).unwrap().as_secs() + 3_600;
    let mut mac = Hmac::<sha1::Sha1>::new_from_slice(b"hush").unwrap();
    mac.update(format!("{method}\n\n\n{expires}\n{resource}").as_bytes());
    let signature =
        BASE64_STANDARD.encode(mac.finalize().into_bytes()).replace('+', "%2B").replace('=', "%3D");
    let separator = if resource.contains('?') { '&' } else { '?' };
    format!(
        "{method} {resource}{separator}AWSAccessKeyId=access&Expires={expires}&Signature={signature} HTTP/1.1\r\n\
         host: localhost\r\nconnection: close\r\n{header}\r\n\r\n{body}"
    )
}

#[test]
fn s3_server_survives_requests_above_its_limits() {
    let site = Site::new();
    let (_server, address) = start_capped(
        &site,
        "serve s3 --store mem: --listen 127.0.0.1:0 --bucket data --bucket other",
        80 * MIB,
    );
    let length = |bytes: usize| format!("content-length: {bytes}");
    let whole = |method, resource, body: &str| presigned(method, resource, &length(body.len()), body);
    let parts = format!("<CompleteMultipartUpload>{}</CompleteMultipartUpload>", "<Part/>".repeat(590_000));
    let objects = |count| format!("<Delete>{}</Delete>", "<Object><Key>k</Key></Object>".repeat(count));
    let endless = format!("40000000\r\n{}", " ".repeat(5 * MIB));
    for (request, words) in [
        (presigned("PUT", "/data/k", &length(1 << 30), "x"), "EntityTooLarge"),
        (presigned("POST", "/data?delete", &length(1 << 30), "x"), "MaxMessageLengthExceeded"),
        (
            presigned("POST", "/data?delete", "transfer-encoding: chunked", &endless),
            "MaxMessageLengthExceeded",
        ),
        (presigned("PUT", "/other", &length(1 << 30), &endless), "MaxMessageLengthExceeded"),
        (whole("POST", "/data/k?uploadId=1", &parts), "MaxMessageLengthExceeded"),
        (whole("POST", "/data?delete", &objects(30_000)), "1 to 1000 objects"),
        (whole("PUT", "/data/k", "x"), "200 OK"),
    ] {
        let response = exchange(&address, request.as_bytes());
        assert!(response.contains(words), "{}: {response}", request.lines().next().unwrap());
    }
    // The server closes this connection at once, so its response can be lost.
    let response =
        exchange(&address, presigned("GET", "/data/k", &format!("x: {}", "x".repeat(MIB)), "").as_bytes());
    assert!(response.is_empty() || response.starts_with("HTTP/1.1 431"), "{response}");
    assert!(exchange(&address, whole("GET", "/data/k", "").as_bytes()).ends_with("\r\n\r\nx"));
}
