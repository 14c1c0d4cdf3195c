//! A program's own `AmazonS3` whose source of credentials fails.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{collections::VecDeque, sync::Arc, time::Duration};

use leasehold_coordination::{Elections, Leases};
use leasehold_core::Store;
use leasehold_memory::Memory;
use leasehold_object_store::renew_in_background;
use leasehold_s3_server::{Credentials, S3Server, ServerHandle};
use leasehold_testkit::minio::BUCKET;
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use parking_lot::Mutex;
use tempfile::NamedTempFile;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
    task::JoinSet,
};

use crate::{
    amazon_s3::{client_without_retries, node, store_for_leases, without_retries},
    support::install_tls_provider,
};

const THROTTLING: (u16, &str) =
    (400, "<ErrorResponse><Error><Code>Throttling</Code></Error></ErrorResponse>");
// The provider does not keep these credentials, as in the last minutes before an expiry.
const FIRST: (u16, &str) =
    (200, r#"{"AccessKeyId":"1","SecretAccessKey":"s","Token":"t","Expiration":"2020-01-01T00:00:00Z"}"#);
const SECOND: (u16, &str) =
    (200, r#"{"AccessKeyId":"2","SecretAccessKey":"s","Token":"t","Expiration":"2020-01-01T00:00:00Z"}"#);

/// Starts a server that accepts the credentials [`FIRST`].
async fn start_server() -> ServerHandle {
    let server =
        S3Server::new(Store::new(Memory::new())).credentials(Credentials::new("1", "s").session_token("t"));
    server.bucket(BUCKET).bind("127.0.0.1:0").await.unwrap()
}

/// The endpoint for the credentials of a container.
struct Source {
    /// The next statuses and bodies. The last one repeats.
    responses: Arc<Mutex<VecDeque<(u16, &'static str)>>>,
    builder: AmazonS3Builder,
    _token: NamedTempFile,
    _task: JoinSet<()>,
}

impl Source {
    async fn start(bucket_url: String) -> Self {
        install_tls_provider();
        let (listener, token) =
            (TcpListener::bind("127.0.0.1:0").await.unwrap(), NamedTempFile::new().unwrap());
        let url = format!("http://{}", listener.local_addr().unwrap());
        let builder = AmazonS3Builder::new()
            .with_endpoint(bucket_url)
            .with_allow_http(true)
            .with_bucket_name(BUCKET)
            .with_config(AmazonS3ConfigKey::ContainerCredentialsFullUri, url)
            .with_config(AmazonS3ConfigKey::ContainerAuthorizationTokenFile, token.path().to_str().unwrap());
        let responses = Arc::new(Mutex::new(VecDeque::from([FIRST])));
        let (next, mut task) = (responses.clone(), JoinSet::new());
        task.spawn(async move {
            while let Ok((mut socket, _)) = listener.accept().await {
                let mut lines = BufReader::new(&mut socket).lines();
                while lines.next_line().await.ok().flatten().is_some_and(|line| !line.is_empty()) {}
                let (status, body) = {
                    let mut next = next.lock();
                    if next.len() > 1 { next.pop_front().unwrap() } else { next[0] }
                };
                let head =
                    format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}", body.len());
                let _ = socket.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await;
            }
        });
        Self { responses, builder, _token: token, _task: task }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn throttled_source_does_not_end_a_campaign() {
    let server = start_server().await;
    let source = Source::start(server.url()).await;
    let store = without_retries(client_without_retries(source.builder.clone()));
    let elections = Elections::connect(store, node(0)).await.unwrap();
    *source.responses.lock() = [THROTTLING, FIRST].into();
    elections.campaign("writer").await.unwrap().resign().await.unwrap();
    assert_eq!(source.responses.lock().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lease_is_written_during_an_outage_of_the_source() {
    let server = start_server().await;
    let source = Source::start(server.url()).await;
    let store = store_for_leases(source.builder.clone());
    let lease = Leases::connect(store.clone(), node(0)).await.unwrap().acquire("job").await.unwrap();
    *source.responses.lock() = [(503, ""); 3].into();
    let write_until_two_failures = async {
        while source.responses.lock().len() > 1 {
            store.put("k", "v").await.unwrap();
        }
    };
    tokio::time::timeout(Duration::from_secs(20), write_until_two_failures).await.unwrap();
    lease.release().await.unwrap();
}

#[tokio::test]
async fn credentials_of_a_background_renewal_are_used() {
    let server = start_server().await;
    let source = Source::start(server.url()).await;
    let client = client_without_retries(source.builder.clone()).build().unwrap();
    let provider = renew_in_background(client.credentials().clone());
    assert_eq!(provider.get_credential().await.unwrap().key_id, "1");
    *source.responses.lock() = [THROTTLING, (503, ""), SECOND].into();
    let renewed = async {
        while provider.get_credential().await.unwrap().key_id != "2" {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), renewed).await.unwrap();
}
