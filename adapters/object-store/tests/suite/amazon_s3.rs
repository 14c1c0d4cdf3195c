//! Coordination through a program's own `AmazonS3`, mostly on MinIO.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use leasehold_conformance::{Effort, Options, Subject, run};
use leasehold_coordination::{Elections, Leases, Locks, Node, Token, Ttl, Wait, test_conditional_writes};
use leasehold_core::{Capability, ErrorKind, Store};
use leasehold_fault_proxy::{Bug, ErrorResponse, Fault, FaultProxy, Rates, RequestMatcher, Until};
use leasehold_memory::Memory;
use leasehold_object_store::{AsObjectStore, ObjectStoreAdapter, StoreProfile, renew_in_background};
use leasehold_s3::S3;
use leasehold_s3_server::{S3Server, ServerHandle};
use leasehold_testkit::{
    coordinators,
    minio::{ACCESS_KEY_ID, BUCKET, Minio, SECRET_ACCESS_KEY},
};
use object_store::{
    ClientConfigKey, ObjectStore, ObjectStoreExt, PutMode, RetryConfig,
    aws::{AmazonS3Builder, AmazonS3ConfigKey},
    path::Path,
};

use crate::support::install_tls_provider;

fn builder(server: SocketAddr) -> AmazonS3Builder {
    install_tls_provider();
    AmazonS3Builder::new()
        .with_endpoint(format!("http://{server}"))
        .with_allow_http(true)
        .with_bucket_name(BUCKET)
        .with_access_key_id(ACCESS_KEY_ID)
        .with_secret_access_key(SECRET_ACCESS_KEY)
}

fn default_store(builder: AmazonS3Builder) -> Store {
    Store::new(ObjectStoreAdapter::new(Arc::new(builder.build().unwrap()), StoreProfile::s3()))
}

/// The recipe of the crate's documentation.
pub(crate) fn store_for_leases(builder: AmazonS3Builder) -> Store {
    let builder = client_without_retries(builder);
    let credentials = renew_in_background(builder.clone().build().unwrap().credentials().clone());
    without_retries(builder.with_credentials(credentials))
}

pub(crate) fn client_without_retries(builder: AmazonS3Builder) -> AmazonS3Builder {
    builder
        .with_config(AmazonS3ConfigKey::Client(ClientConfigKey::PoolMaxIdlePerHost), "0")
        .with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() })
}

pub(crate) fn without_retries(builder: AmazonS3Builder) -> Store {
    let profile = StoreProfile::s3().without_internal_retries();
    Store::new(ObjectStoreAdapter::new(Arc::new(builder.build().unwrap()), profile))
}

/// Starts a server that does not verify signatures.
pub(crate) async fn anonymous_server() -> ServerHandle {
    let server = S3Server::new(Store::new(Memory::new())).anonymous().bucket(BUCKET);
    server.bind("127.0.0.1:0").await.unwrap()
}

pub(crate) fn node(number: usize) -> Node {
    Node::new(format!("node-{number}")).unwrap()
}

/// Something that one holder at a time may use, in the order of the fencing tokens.
#[derive(Default)]
struct Resource {
    is_used: AtomicBool,
    last_token: AtomicU64,
}

impl Resource {
    async fn use_with(&self, token: Token) {
        assert!(!self.is_used.swap(true, Ordering::SeqCst), "there are two holders");
        assert!(self.last_token.swap(token.get(), Ordering::SeqCst) < token.get());
        tokio::time::sleep(Duration::from_millis(50)).await;
        self.is_used.store(false, Ordering::SeqCst);
    }
}

/// Lets four nodes take a lease, a lock and a leadership in turn.
async fn contend(store: &Store) {
    let [by_lease, by_lock, by_leader] = &<[Resource; 3]>::default();
    let run_node = async |number| {
        let leases = Leases::connect(store.clone(), node(number)).await.unwrap();
        let locks = Locks::connect(store.clone(), node(number)).await.unwrap();
        let elections = Elections::connect(store.clone(), node(number)).await.unwrap();
        for _ in 0..2 {
            let lease = leases.acquire("lease").await.unwrap();
            by_lease.use_with(lease.token()).await;
            lease.release().await.unwrap();
            let lock = locks.exclusive("lock").await.unwrap();
            by_lock.use_with(lock.token()).await;
            lock.release().await.unwrap();
            let leadership = elections.campaign("leader").await.unwrap();
            by_leader.use_with(leadership.term()).await;
            leadership.resign().await.unwrap();
        }
    };
    join_all((0..4).map(|number| Box::pin(run_node(number)))).await;
}

#[tokio::test]
async fn client_with_retries_passes_the_test_of_the_store() {
    let profile = StoreProfile::in_memory().with_internal_retries();
    let store = Store::new(ObjectStoreAdapter::new(Arc::new(object_store::memory::InMemory::new()), profile));
    Leases::connect(store, node(0)).await.unwrap().acquire("job").await.unwrap().release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn default_client_has_one_holder_at_a_time() {
    let Some(minio) = Minio::start().await else { return };
    let proxy = FaultProxy::start(minio.address());
    proxy.set_latency(Duration::from_millis(30));
    contend(&default_store(builder(proxy.address()))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_responses_never_give_two_holders() {
    let Some(minio) = Minio::start().await else { return };
    for (name, open) in [("default", default_store as fn(_) -> _), ("own", store_for_leases)] {
        let proxy = FaultProxy::start(minio.address());
        proxy.random(7, Rates { lose_reply: 0.05, answer_applied: 0.05, ..Rates::default() });
        contend(&open(builder(proxy.address())).namespace(name).unwrap()).await;
    }
}

#[tokio::test]
async fn server_that_ignores_conditions_is_refused() {
    for bug in [Bug::IgnoresIfMatch, Bug::IgnoresIfNoneMatch] {
        let server = anonymous_server().await;
        let proxy = FaultProxy::start(server.address());
        proxy.plant(bug, 1);
        let store = default_store(builder(proxy.address()).with_skip_signature(true));
        let tested = test_conditional_writes(&store).await.unwrap_err();
        for error in [tested, Leases::connect(store, node(0)).await.unwrap_err()] {
            assert_eq!(error.kind(), ErrorKind::Unsupported(Capability::ConditionalPut), "{bug:?}: {error}");
        }
    }
}

#[tokio::test]
async fn closed_connection_is_a_transient_error() {
    let server = anonymous_server().await;
    let proxy = FaultProxy::start(server.address());
    proxy.always(RequestMatcher::any(), Fault::LoseReply);
    let error = store_for_leases(builder(proxy.address())).get("key").await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.is_retryable(), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn own_client_carries_all_coordinators() {
    let Some(minio) = Minio::start().await else { return };
    coordinators::check(&store_for_leases(builder(minio.address()))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow"]
async fn profile_passes_the_conformance_suite() {
    let server = anonymous_server().await;
    let store = store_for_leases(builder(server.address()).with_skip_signature(true));
    let reason = "the bridge sends `expires` as metadata, and this server reserves that name for the header";
    let options = Options::default()
        .effort(Effort::Light)
        .skip("put_replaces_all_previous_attributes", reason)
        .skip("attributes_with_standard_and_custom_names_coexist", reason);
    let report = run(&Subject::shared(store), &options).await;
    assert_eq!(report.failures().count(), 0, "{report}");
}

// The runtime of this test has one thread, so it drives no connection while it is blocked.
#[tokio::test]
async fn own_client_renews_while_the_runtime_is_blocked() {
    let Some(minio) = Minio::start().await else { return };
    let ttl = Ttl::new(Duration::from_secs(6)).unwrap();
    let leases = Leases::connect(store_for_leases(builder(minio.address())), node(0)).await.unwrap();
    let lease = leases.acquire("job").ttl(ttl).await.unwrap();
    #[expect(clippy::disallowed_methods, reason = "the test blocks its runtime")]
    std::thread::sleep(ttl.get() * 2);
    assert!(lease.is_valid(), "{:?}", lease.renewal_error());
    lease.release().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn download_of_the_program_outlives_its_leases() {
    let Some(minio) = Minio::start().await else { return };
    let (builder, path) = (builder(minio.address()), Path::from("large"));
    let program = builder.clone().with_retry(RetryConfig { max_retries: 0, ..RetryConfig::default() });
    let (program, value) = (program.build().unwrap(), vec![7; 16 << 20]);
    program.put(&path, value.clone().into()).await.unwrap();

    let leases = Leases::connect(store_for_leases(builder), node(0)).await.unwrap();
    let (first, lease) = (leases.acquire("first").await.unwrap(), leases.acquire("second").await.unwrap());
    // With a shared pool, these would take all connections. The release would then open one on the
    // runtime of the leases, and the last download would use it.
    let mut downloads = join_all([(); 12].map(|()| program.get(&path))).await;
    first.release().await.unwrap();
    downloads.push(program.get(&path).await);
    lease.release().await.unwrap();
    drop(leases);
    for download in downloads {
        assert!(download.unwrap().bytes().await.unwrap() == value);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn close_waits_until_a_cancelled_campaign_has_resigned() {
    let server = anonymous_server().await;
    let proxy = FaultProxy::start(server.address());
    let connect =
        |address| Elections::connect(store_for_leases(builder(address).with_skip_signature(true)), node(0));
    let (observer, elections) =
        (connect(server.address()).await.unwrap(), connect(proxy.address()).await.unwrap());
    proxy.set_latency(Duration::from_millis(30));
    proxy.script(RequestMatcher::method("PUT"), [Fault::HoldReply(Until::ClientGone)]);
    tokio::select! {
        won = elections.campaign("writer").into_future() => panic!("{won:?}"),
        view = observer.changed("writer", None, Wait::Forever) => assert!(view.unwrap().unwrap().is_led()),
    }
    elections.close().await;
    assert!(!observer.observe("writer").await.unwrap().unwrap().is_led());
}

#[tokio::test]
async fn folders_of_a_bucket_pass_through_a_server_and_the_bridge() {
    let memory = Store::new(Memory::new());
    let server = S3Server::new(memory.clone()).anonymous().bucket(BUCKET).bind("127.0.0.1:0").await.unwrap();
    let values = memory.namespace(format!("{BUCKET}/{BUCKET}")).unwrap();
    let proxy = FaultProxy::start(server.address());
    let open = async |url| {
        Store::new(S3::bucket(BUCKET).region("us-east-1").endpoint(url).anonymous().await.unwrap())
    };
    let bucket = open(proxy.url()).await;
    let gateway = S3Server::new(bucket.clone()).anonymous().bucket(BUCKET).bind("127.0.0.1:0").await.unwrap();
    let served = open(gateway.url()).await;
    for key in ["_object_store/uploads/1/1", "a//b", "a/b/1", "a/b/2", "a/c", "d"] {
        values.put(key, "v").await.unwrap();
    }
    let levels = RequestMatcher::any().query_contains("delimiter");
    for prefix in [None, Some(Path::from("a")), Some(Path::from("_object_store"))] {
        proxy.clear_requests();
        let names = async |store: &Store| {
            let level = AsObjectStore::new(store.clone()).list_with_delimiter(prefix.as_ref()).await.unwrap();
            (level.common_prefixes, Vec::from_iter(level.objects.into_iter().map(|it| it.location)))
        };
        assert_eq!(names(&served).await, names(&values).await);
        assert_eq!(proxy.count_of(&levels), 1);
    }
}

/// The comparison in the README.
#[tokio::test]
async fn applied_create_with_status_500_is_found_applied() {
    let server = anonymous_server().await;
    let proxy = FaultProxy::start(server.address());
    let builder = builder(proxy.address()).with_skip_signature(true);
    let plain = builder.clone().build().unwrap();
    let own = S3::bucket(BUCKET).region("us-east-1").endpoint(proxy.url()).anonymous().await.unwrap();
    let stores = [("own", Store::new(own)), ("bridged", default_store(builder))];
    let lose_next_response = || {
        proxy.script(RequestMatcher::method("PUT"), [Fault::ReplaceReply(ErrorResponse::internal_error())])
    };
    for number in 0..10 {
        lose_next_response();
        let path = Path::from(format!("plain-{number}"));
        let result = plain.put_opts(&path, "mine".into(), PutMode::Create.into()).await;
        assert!(matches!(result, Err(object_store::Error::AlreadyExists { .. })), "{result:?}");
        for (name, store) in &stores {
            lose_next_response();
            store.put(format!("{name}-{number}"), "mine").if_absent().await.unwrap();
        }
        assert_eq!(proxy.scripted_left(), 0);
    }
}
