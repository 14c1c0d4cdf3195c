//! Google Cloud Storage and Azure Blob Storage, against a local HTTP server with fixed responses.

use std::{sync::Arc, time::Duration};

use leasehold_core::{Capability, ErrorKind, Store};
use leasehold_object_store::{Azure, Google};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    task::AbortHandle,
};

use crate::support::install_tls_provider;

const BACKOFF: Duration = Duration::from_micros(100);

/// An HTTP server that sends the same response to every request.
struct FixedResponseServer {
    url: String,
    request_lines: Arc<Mutex<Vec<String>>>,
    task: AbortHandle,
}

impl FixedResponseServer {
    /// Starts a server. If `status` is empty, it closes each connection without a response.
    async fn start(status: &'static str, body: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let url = format!("http://{}", listener.local_addr().expect("the listener is bound"));
        let request_lines = Arc::<Mutex<Vec<String>>>::default();
        let recorded = request_lines.clone();
        let task = tokio::spawn(async move {
            while let Ok((connection, _)) = listener.accept().await {
                let _ = respond(connection, &recorded, status, body).await;
            }
        });
        Self { url, request_lines, task: task.abort_handle() }
    }

    /// Returns the first lines of all requests since the last call.
    fn take_request_lines(&self) -> Vec<String> {
        std::mem::take(&mut *self.request_lines.lock())
    }

    async fn google(&self) -> Store {
        install_tls_provider();
        let bucket = Google::bucket("photos")
            .endpoint(&self.url)
            .anonymous()
            .timeout(Duration::from_secs(5))
            .throttling_backoff(BACKOFF);
        Store::new(bucket.await.expect("the settings are valid"))
    }

    async fn azure(&self) -> Store {
        install_tls_provider();
        let container = Azure::container("photos")
            .account("acme")
            .endpoint(&self.url)
            .anonymous()
            .throttling_backoff(BACKOFF);
        Store::new(container.timeout(Duration::from_secs(5)).await.expect("the settings are valid"))
    }
}

impl Drop for FixedResponseServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Reads one request with a short body, and sends the response.
async fn respond(
    mut connection: TcpStream,
    request_lines: &Mutex<Vec<String>>,
    status: &str,
    body: &str,
) -> std::io::Result<()> {
    let mut request = Vec::new();
    while !request.windows(4).any(|window| window == b"\r\n\r\n") {
        if connection.read_buf(&mut request).await? == 0 {
            return Ok(());
        }
    }
    let request = String::from_utf8_lossy(&request);
    request_lines.lock().push(request.lines().next().unwrap_or_default().to_owned());
    if status.is_empty() {
        return Ok(());
    }
    let body = if request.starts_with("HEAD") { "" } else { body };
    let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\nconnection: close\r\n\r\n", body.len());
    connection.write_all(head.as_bytes()).await?;
    connection.write_all(body.as_bytes()).await?;
    connection.shutdown().await
}

#[tokio::test]
async fn server_error_is_indeterminate_and_not_retried() {
    for (status, kind) in [
        ("500 Internal Server Error", ErrorKind::Unavailable),
        ("503 Service Unavailable", ErrorKind::Throttled),
        ("", ErrorKind::Unavailable),
    ] {
        let server = FixedResponseServer::start(status, "<Error><Code>Busy</Code></Error>").await;
        for store in [server.google().await, server.azure().await] {
            let error = store.put("k", "v").await.unwrap_err();
            let requests = server.take_request_lines();
            let puts = requests.iter().filter(|line| line.starts_with("PUT")).count();
            assert_eq!(puts, 1, "{status:?}: {requests:?}");
            assert!(error.is_indeterminate(), "{status:?}: {error}");
            assert_eq!(error.kind(), kind, "{status:?}: {error}");
        }
    }
}

#[tokio::test]
async fn rejected_write_is_not_applied() {
    for (status, kind, requests) in [
        ("403 Forbidden", ErrorKind::PermissionDenied, 1),
        ("429 Too Many Requests", ErrorKind::Throttled, 61),
    ] {
        let server = FixedResponseServer::start(status, "").await;
        for store in [server.google().await, server.azure().await] {
            let error = store.put("k", "v").await.unwrap_err();
            assert!(error.kind() == kind && !error.is_indeterminate(), "{status}: {error}");
            assert_eq!(server.take_request_lines().len(), requests, "{status}");
        }
    }
}

#[tokio::test]
async fn missing_bucket_fails_and_missing_key_is_none() {
    for (code, bucket_exists) in
        [("NoSuchBucket", false), ("ContainerNotFound", false), ("NoSuchKey", true), ("BlobNotFound", true)]
    {
        let document =
            format!("<?xml version='1.0'?><Error><Code>{code}</Code><Message>no</Message></Error>");
        let server = FixedResponseServer::start("404 Not Found", document.leak()).await;
        for store in [server.google().await, server.azure().await] {
            let error = store.list("").all().await.unwrap_err();
            assert_eq!(error.kind(), ErrorKind::StoreNotFound, "{error}");
            match store.get("k").await {
                Ok(value) => assert!(bucket_exists && value.is_none(), "{code}"),
                Err(error) => {
                    assert!(!bucket_exists && error.kind() == ErrorKind::StoreNotFound, "{code}: {error}");
                }
            }
        }
    }
}

#[tokio::test]
async fn opened_store_claims_capabilities_of_service() {
    let server = FixedResponseServer::start("500 Internal Server Error", "").await;
    for store in [server.google().await, server.azure().await] {
        for capability in [
            Capability::Linearizable,
            Capability::Durable,
            Capability::ConditionalPut,
            Capability::UniqueVersions,
            Capability::Attributes,
        ] {
            assert!(store.capabilities().supports(capability), "{store}: {capability:?}");
        }
    }
    assert!(server.take_request_lines().is_empty(), "opening sent a request");
}

#[tokio::test]
async fn token_is_not_sent_without_encryption() {
    let errors = [
        Google::bucket("photos").endpoint("http://10.0.0.1:4443").await.unwrap_err(),
        Azure::container("photos").account("acme").endpoint("http://10.0.0.1:10000/acme").await.unwrap_err(),
    ];
    for error in errors {
        assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("https://"), "{error}");
    }
}

#[tokio::test]
async fn invalid_settings_fail_without_secrets_in_error() {
    install_tls_provider();
    let google = |name: &str| Google::bucket(name).anonymous();
    let azure = |name: &str| Azure::container(name).account("acme").anonymous();
    let errors = [
        google("a/b").await.unwrap_err(),
        google("photos").timeout(Duration::ZERO).await.unwrap_err(),
        google("photos").endpoint("http://id:hush@host").await.unwrap_err(),
        azure("Photos").await.unwrap_err(),
        azure("photos").connect_timeout(Duration::ZERO).await.unwrap_err(),
        azure("photos").endpoint("https://host/?sig=hush").await.unwrap_err(),
        azure("photos").account("hush.example.com/").await.unwrap_err(),
    ];
    for error in errors {
        let text = format!("{error} {error:?}");
        assert!(error.kind() == ErrorKind::InvalidInput && !text.contains("hush"), "{text}");
    }
    let builders = (google("photos").endpoint("http://hush"), azure("photos").endpoint("http://hush"));
    assert!(!format!("{builders:?}").contains("hush"));
    azure("$web").await.unwrap();
}

#[tokio::test]
async fn failed_tls_handshake_names_the_certificate() {
    install_tls_provider();
    // A server with a P-521 key sends this alert, because the client offers no signature for it.
    const HANDSHAKE_FAILURE: [u8; 7] = [21, 3, 3, 0, 2, 2, 40];
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let bucket = Google::bucket("photos").endpoint(format!("https://{}", listener.local_addr().unwrap()));
    let store = Store::new(bucket.anonymous().throttling_backoff(BACKOFF).await.unwrap());
    let refuse = async {
        loop {
            let (mut connection, _) = listener.accept().await.unwrap();
            connection.write_all(&HANDSHAKE_FAILURE).await.unwrap();
            _ = connection.read_to_end(&mut Vec::new()).await;
        }
    };
    tokio::select! {
        () = refuse => {}
        result = store.head("key") => {
            let error = result.unwrap_err();
            assert!(error.kind() == ErrorKind::Unavailable && error.message().contains("P-521"), "{error}");
        }
    }
}
