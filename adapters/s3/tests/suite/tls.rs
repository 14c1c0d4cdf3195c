//! Connections over TLS, with a certificate that `AWS_CA_BUNDLE` names.

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use leasehold_conformance::{Effort, Fixture, Options, Subject, run};
use leasehold_core::{ErrorKind, Store};
use leasehold_memory::Memory;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedKey, IsCa, KeyPair, date_time_ymd,
    generate_simple_self_signed,
};
use rustls::{
    ServerConfig,
    crypto::{GetRandomFailed, SecureRandom, ring},
};
use tokio::{
    io::copy_bidirectional,
    net::{TcpListener, TcpStream},
};
use tokio_rustls::TlsAcceptor;

use crate::support::{bucket, run_in_child, serve, server_url_from_parent};

/// More bytes than the socket buffers of both ends can hold.
const LARGE: usize = 24 << 20;

/// Starts a TLS server in front of `backend`, with a certificate for `127.0.0.1` and `s3.example`.
///
/// Returns the certificate, the URL, and the number of connections.
pub(crate) async fn start_tls(backend: SocketAddr) -> (CertifiedKey<KeyPair>, String, Arc<AtomicUsize>) {
    let names = ["127.0.0.1".to_owned(), "s3.example".to_owned()];
    start_tls_with(backend, generate_simple_self_signed(names).unwrap()).await
}

async fn start_tls_with(
    backend: SocketAddr,
    certified: CertifiedKey<KeyPair>,
) -> (CertifiedKey<KeyPair>, String, Arc<AtomicUsize>) {
    #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
    let mut config = ServerConfig::builder_with_provider(ring::default_provider().into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certified.cert.der().clone()],
            certified.signing_key.serialize_der().try_into().unwrap(),
        )
        .unwrap();
    // TLS records without application data arrive before the first response.
    config.send_tls13_tickets = 300;
    let acceptor = TlsAcceptor::from(Arc::new(config));

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let connections = Arc::new(AtomicUsize::new(0));
    let connection_count = connections.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let acceptor = acceptor.clone();
            connection_count.fetch_add(1, Ordering::SeqCst);
            tokio::spawn(async move {
                // Fails if the client does not trust the certificate.
                let Ok(mut stream) = acceptor.accept(stream).await else { return };
                let mut backend = TcpStream::connect(backend).await.unwrap();
                let _ = copy_bidirectional(&mut stream, &mut backend).await;
            });
        }
    });
    (certified, url, connections)
}

/// Runs `test` in a child process that trusts the certificate of its server, or another one.
/// Returns the number of connections.
async fn run_with_tls_server(test: &str, trusts_server: bool) -> usize {
    let server = serve(Store::new(Memory::new())).await;
    let (certified, url, connections) = start_tls(server.address()).await;
    let other = generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let ca_bundle = tempfile::NamedTempFile::new().unwrap();
    let certificate = if trusts_server { certified.cert.pem() } else { other.cert.pem() };
    std::fs::write(&ca_bundle, certificate).unwrap();
    run_in_child(test, &url, &[("AWS_CA_BUNDLE", ca_bundle.path().to_str().unwrap())]).await;
    connections.load(Ordering::SeqCst)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sequential_requests_reuse_one_tls_connection() {
    let Some(url) = server_url_from_parent() else {
        let test = "tls::sequential_requests_reuse_one_tls_connection";
        assert_eq!(run_with_tls_server(test, true).await, 1);
        return;
    };
    // A larger value would be read through several connections.
    let store = Store::new(bucket(url).part_bytes(LARGE as u64).await.unwrap());
    for bytes in [0, 1, 4 << 10, 1 << 20, 16 << 20, 1] {
        let value = vec![7; bytes];
        store.put("k", value.clone()).await.unwrap();
        assert!(store.get("k").await.unwrap().unwrap().bytes().await.unwrap() == value, "{bytes} bytes");
        assert_eq!(store.list("").await.unwrap().len(), 1);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn client_uses_the_installed_provider() {
    #[derive(Debug)]
    struct CountedRandom(&'static dyn SecureRandom);
    static CALLS: AtomicUsize = AtomicUsize::new(0);
    impl SecureRandom for CountedRandom {
        fn fill(&self, buffer: &mut [u8]) -> Result<(), GetRandomFailed> {
            CALLS.fetch_add(1, Ordering::SeqCst);
            self.0.fill(buffer)
        }
    }
    let Some(url) = server_url_from_parent() else {
        assert_eq!(run_with_tls_server("tls::client_uses_the_installed_provider", true).await, 1);
        return;
    };
    #[expect(deprecated, reason = "the other provider, aws-lc, takes minutes to compile")]
    let mut provider = ring::default_provider();
    provider.secure_random = Box::leak(Box::new(CountedRandom(provider.secure_random)));
    provider.install_default().unwrap();
    Store::new(bucket(url).await.unwrap()).head("k").await.unwrap();
    assert!(CALLS.load(Ordering::SeqCst) > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bucket_over_tls_passes_conformance_suite() {
    let Some(url) = server_url_from_parent() else {
        assert!(run_with_tls_server("tls::bucket_over_tls_passes_conformance_suite", true).await > 0);
        return;
    };
    let next_namespace = AtomicUsize::new(0);
    let subject = Subject::new("S3 over TLS", move || {
        let (url, namespace) = (url.clone(), next_namespace.fetch_add(1, Ordering::SeqCst));
        let fixture = Fixture::new(move || {
            let builder = bucket(url.clone());
            async move { Store::new(builder.await?).namespace(format!("place-{namespace}")) }
        });
        async move { Ok(fixture) }
    });
    // TLS transfers the same requests. With little effort, only large values are tested.
    let filter = if Effort::from_environment() == Effort::Full { "" } else { "large" };
    let report = run(&subject, &Options::default().effort(Effort::Light).filter(filter)).await;
    assert!(report.passed(), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn server_with_untrusted_certificate_gets_no_request() {
    let Some(url) = server_url_from_parent() else {
        let test = "tls::server_with_untrusted_certificate_gets_no_request";
        assert!(run_with_tls_server(test, false).await > 0);
        return;
    };
    let store = Store::new(bucket(url).await.unwrap());
    let error = store.put("k", "v").await.unwrap_err();
    assert_eq!((error.kind(), error.is_indeterminate()), (ErrorKind::Unavailable, false), "{error}");
    assert!(error.to_string().contains("is not trusted"), "{error}");
}

/// `openssl req -x509` marks its certificate as that of a CA.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn self_signed_ca_needs_its_host_and_validity() {
    let Some(url) = server_url_from_parent() else {
        let server = serve(Store::new(Memory::new())).await;
        for (host, last_year, expected) in [
            ("127.0.0.1", 2999, "Ok(None)"),
            ("s3.example", 2999, "NotValidForName"),
            ("127.0.0.1", 2020, "Expired"),
        ] {
            let mut parameters = CertificateParams::new([host.to_owned()]).unwrap();
            parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            parameters.not_after = date_time_ymd(last_year, 1, 1);
            let signing_key = KeyPair::generate().unwrap();
            let certified = CertifiedKey { cert: parameters.self_signed(&signing_key).unwrap(), signing_key };
            let ca_bundle = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&ca_bundle, certified.cert.pem()).unwrap();
            let (_, url, _) = start_tls_with(server.address(), certified).await;
            let variables = [("AWS_CA_BUNDLE", ca_bundle.path().to_str().unwrap()), ("EXPECTED", expected)];
            run_in_child("tls::self_signed_ca_needs_its_host_and_validity", &url, &variables).await;
        }
        return;
    };
    let result = format!("{:?}", Store::new(bucket(url).max_attempts(1).await.unwrap()).head("k").await);
    assert!(result.contains(&std::env::var("EXPECTED").unwrap()), "{result}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn endpoint_with_wrong_scheme_is_explained() {
    let Some(url) = server_url_from_parent() else {
        run_with_tls_server("tls::endpoint_with_wrong_scheme_is_explained", true).await;
        return;
    };
    let plain = serve(Store::new(Memory::new())).await;
    for (endpoint, words) in [
        (url.replace("https:", "http:"), "https://"),
        (format!("https://{}", plain.address()), "does not speak TLS; use http://"),
    ] {
        let store = Store::new(bucket(endpoint).max_attempts(1).await.unwrap());
        let error = store.get("k").await.unwrap_err();
        assert!(error.message().contains(words), "{error}");
    }
}

#[tokio::test]
async fn invalid_ca_bundle_is_rejected_when_opening() {
    // The parent passes the expected text instead of a URL.
    let Some(expected) = server_url_from_parent() else {
        let test = "tls::invalid_ca_bundle_is_rejected_when_opening";
        let empty = tempfile::NamedTempFile::new().unwrap();
        let empty = empty.path().to_str().unwrap();
        for (path, problem) in [("/nowhere/ca.pem", "cannot be read"), (empty, "holds no certificate")] {
            let expected = format!("AWS_CA_BUNDLE names {path:?}, which {problem}");
            run_in_child(test, &expected, &[("AWS_CA_BUNDLE", path)]).await;
        }
        return;
    };
    let error = bucket("https://127.0.0.1:1".to_owned()).await.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidInput && error.to_string().contains(&expected), "{error}");
}
