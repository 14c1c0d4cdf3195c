//! Compares S3 clients, and S3 servers.
//!
//! ```console
//! cargo bench --manifest-path benches/Cargo.toml --bench bucket [put|get]
//! scripts/servers run --only ministack -- \
//!     cargo bench --manifest-path benches/Cargo.toml --bench bucket server
//! scripts/servers run --only minio -- \
//!     cargo bench --manifest-path benches/Cargo.toml --bench bucket folders
//! ```
//!
//! `put` and `get` compare clients. They use a server that returns a fixed response, so that it
//! needs little CPU time. `server` compares `leasehold-s3-server`, with a
//! store in memory, with MiniStack. `folders` lists one level on MinIO. The servers run in other
//! processes.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use aws_sdk_s3::config::{
    BehaviorVersion, Credentials, Region, RequestChecksumCalculation, ResponseChecksumValidation,
};
use bytes::Bytes;
use futures_util::future::join;
use http_body_util::{BodyExt, Full};
use hyper::{Method, Request, Response, body::Incoming, service::service_fn};
use hyper_util::rt::TokioIo;
use leasehold::{
    Store,
    memory::Memory,
    s3::{S3, S3Builder},
};
use leasehold_benches::{Comparison, Metric, ServerProcess, is_selected, print_summary, runtime, scaled};
use leasehold_s3_server::S3Server;
use leasehold_testkit::minio::{self, Minio};
use object_store::{ObjectStore, ObjectStoreExt, aws::AmazonS3Builder, path::Path as ObjectPath};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    runtime::Runtime,
};

const VALUE_BYTES: usize = 4096;
/// The number of different objects.
const OBJECTS: usize = 512;
const ACCESS_KEY_ID: &str = minio::ACCESS_KEY_ID;
const SECRET_ACCESS_KEY: &str = minio::SECRET_ACCESS_KEY;

fn main() {
    if let Some(kind) = ServerProcess::settings() {
        return serve(&kind);
    }
    let runtime = runtime().unwrap();
    let mut all_goals_met = true;
    for operation in [S3Operation::Put, S3Operation::Get] {
        if is_selected(operation.name()) {
            let server = ServerProcess::start("fixed-response").unwrap();
            for tasks in [16, 64, 256] {
                all_goals_met &= compare_clients(&runtime, &server, operation, 6_000, tasks);
            }
        }
    }
    if is_selected("server") {
        all_goals_met &= compare_servers(&runtime);
    }
    if is_selected("folders") {
        all_goals_met &= compare_folders(&runtime);
    }
    print_summary(all_goals_met);
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum S3Operation {
    Put,
    Get,
}

impl S3Operation {
    fn name(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
        }
    }
}

/// An S3 client that is compared.
trait Client: Clone + Send + Sync + 'static {
    /// Reads or writes the object `number`.
    fn call(&self, operation: S3Operation, number: usize) -> impl Future<Output = ()> + Send;
}

fn compare_clients(
    runtime: &Runtime,
    server: &ServerProcess,
    operation: S3Operation,
    operations: usize,
    tasks: usize,
) -> bool {
    let (leasehold, aws, objects, opendal) = runtime.block_on(async {
        // The fixed response would fail the test of the server. AWS is not tested either.
        (
            open(leasehold(&server.address).documented()).await,
            aws(&server.address),
            object_store(&server.address),
            opendal(&server.address),
        )
    });
    Comparison::new(format!("client: {}, 4 KiB", operation.name()), operations, tasks)
        .contender("leasehold", work(runtime, operation, leasehold))
        .contender("object_store", work(runtime, operation, objects))
        .contender("opendal", work(runtime, operation, opendal))
        .contender("aws-sdk-s3", work(runtime, operation, aws))
        .contender("raw HTTP/1.1", work(runtime, operation, RawClient::new(&server.address)))
        .goal("object_store", Metric::CpuTime, 0.75)
        .goal("aws-sdk-s3", Metric::CpuTime, 0.3)
        .run()
}

/// Compares two servers with the client of Leasehold.
fn compare_servers(runtime: &Runtime) -> bool {
    let ministack_url = std::env::var("LEASEHOLD_TEST_S3_MINISTACK").expect("scripts/servers has started it");
    let server = ServerProcess::start("leasehold").unwrap();
    let mut all_goals_met = true;
    for operation in [S3Operation::Put, S3Operation::Get] {
        for tasks in [16, 64] {
            let (leasehold_client, ministack_client) =
                runtime.block_on(join(open(leasehold(&server.address)), open(leasehold(&ministack_url))));
            runtime.block_on(async {
                for number in 0..OBJECTS {
                    leasehold_client.call(S3Operation::Put, number).await;
                    ministack_client.call(S3Operation::Put, number).await;
                }
            });
            all_goals_met &= Comparison::new(format!("server: {}, 4 KiB", operation.name()), 4_000, tasks)
                .contender("leasehold serve s3", work(runtime, operation, leasehold_client))
                .contender("MiniStack", work(runtime, operation, ministack_client))
                .goal("MiniStack", Metric::Rate, 3.0)
                .run();
        }
    }
    all_goals_met
}

/// Lists 200 folders of 300 keys each, in a store that is opened by its URL.
fn compare_folders(runtime: &Runtime) -> bool {
    let server = runtime.block_on(Minio::start()).expect("scripts/servers has installed it");
    let endpoint = format!("http://{}", server.address());
    let url = format!("s3://bucket?endpoint={endpoint}&region=us-east-1");
    let store = runtime.block_on(leasehold::open(&url)).unwrap();
    let values = (0..scaled(60_000)).map(|number| (format!("{:03}/{}", number % 200, number / 200), ""));
    assert!(runtime.block_on(store.put_many(values)).iter().all(Result::is_ok));
    let ObjectStoreClient(objects) = object_store(&endpoint);
    let repeat = |lists, count: &dyn Fn() -> usize| (0..lists).for_each(|_| assert_eq!(count(), 200));
    let level = || runtime.block_on(store.list("").delimiter('/').allow_empty_prefixes().into_future());
    let folders = || {
        let folders = runtime.block_on(objects.list_with_delimiter(None)).unwrap().common_prefixes;
        // The test of the server has left its record.
        folders.iter().filter(|folder| folder.as_ref() != "_leasehold").count()
    };
    Comparison::new("a list of 200 folders of 300 keys", 20, 1)
        .contender("leasehold", |lists, _| repeat(lists, &|| level().unwrap().len()))
        .contender("object_store", |lists, _| repeat(lists, &folders))
        .goal("object_store", Metric::Rate, 1.0 / 1.5)
        .run()
}

/// Returns the work of a contender: calls of `client` from concurrent tasks.
fn work<'a>(
    runtime: &'a Runtime,
    operation: S3Operation,
    client: impl Client,
) -> impl FnMut(usize, usize) + 'a {
    move |operations, tasks| {
        runtime.block_on(async {
            let running: Vec<_> = (0..tasks)
                .map(|task| {
                    let client = client.clone();
                    tokio::spawn(async move {
                        for number in (task..operations).step_by(tasks) {
                            client.call(operation, number % OBJECTS).await;
                        }
                    })
                })
                .collect();
            for task in running {
                task.await.unwrap();
            }
        });
    }
}

fn value() -> Bytes {
    Bytes::from_static(&[7; VALUE_BYTES])
}

// --- the clients ---------------------------------------------------------------------------------

fn leasehold(url: &str) -> S3Builder {
    S3::bucket("bucket").region("us-east-1").endpoint(url).access_key(ACCESS_KEY_ID, SECRET_ACCESS_KEY)
}

async fn open(bucket: S3Builder) -> Store {
    Store::new(bucket.create(true).await.unwrap())
}

impl Client for Store {
    async fn call(&self, operation: S3Operation, number: usize) {
        let key = format!("objects/{number}");
        match operation {
            S3Operation::Put => drop(self.put(key, value()).await.unwrap()),
            S3Operation::Get => {
                let read = self.get(key).await.unwrap().unwrap().bytes().await.unwrap();
                assert_eq!(read.len(), VALUE_BYTES);
            }
        }
    }
}

/// Creates a client that computes checksums only where S3 requires them.
fn aws(url: &str) -> aws_sdk_s3::Client {
    let config = aws_sdk_s3::Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .region(Region::new("us-east-1"))
        .credentials_provider(Credentials::new(ACCESS_KEY_ID, SECRET_ACCESS_KEY, None, None, "bench"))
        .endpoint_url(url)
        .force_path_style(true)
        .request_checksum_calculation(RequestChecksumCalculation::WhenRequired)
        .response_checksum_validation(ResponseChecksumValidation::WhenRequired)
        .build();
    aws_sdk_s3::Client::from_conf(config)
}

impl Client for aws_sdk_s3::Client {
    async fn call(&self, operation: S3Operation, number: usize) {
        let key = format!("objects/{number}");
        match operation {
            S3Operation::Put => {
                let put = self.put_object().bucket("bucket").key(key).body(value().into());
                drop(Box::pin(put.send()).await.unwrap());
            }
            S3Operation::Get => {
                let get = self.get_object().bucket("bucket").key(key);
                let read = Box::pin(get.send()).await.unwrap().body.collect().await.unwrap().into_bytes();
                assert_eq!(read.len(), VALUE_BYTES);
            }
        }
    }
}

#[derive(Clone)]
struct ObjectStoreClient(Arc<object_store::aws::AmazonS3>);

fn object_store(url: &str) -> ObjectStoreClient {
    let store = AmazonS3Builder::new()
        .with_bucket_name("bucket")
        .with_region("us-east-1")
        .with_endpoint(url)
        .with_allow_http(true)
        .with_access_key_id(ACCESS_KEY_ID)
        .with_secret_access_key(SECRET_ACCESS_KEY)
        .build()
        .unwrap();
    ObjectStoreClient(Arc::new(store))
}

impl Client for ObjectStoreClient {
    async fn call(&self, operation: S3Operation, number: usize) {
        let path = ObjectPath::from(format!("objects/{number}"));
        match operation {
            S3Operation::Put => drop(self.0.put(&path, value().into()).await.unwrap()),
            S3Operation::Get => {
                let read = self.0.get(&path).await.unwrap().bytes().await.unwrap();
                assert_eq!(read.len(), VALUE_BYTES);
            }
        }
    }
}

fn opendal(url: &str) -> opendal::Operator {
    opendal::install_default();
    let service = opendal::services::S3::default()
        .bucket("bucket")
        .region("us-east-1")
        .endpoint(url)
        .access_key_id(ACCESS_KEY_ID)
        .secret_access_key(SECRET_ACCESS_KEY)
        .disable_config_load()
        .disable_ec2_metadata();
    opendal::Operator::new(service).unwrap()
}

impl Client for opendal::Operator {
    async fn call(&self, operation: S3Operation, number: usize) {
        let path = format!("objects/{number}");
        match operation {
            S3Operation::Put => drop(self.write(&path, value()).await.unwrap()),
            S3Operation::Get => assert_eq!(self.read(&path).await.unwrap().len(), VALUE_BYTES),
        }
    }
}

/// Sends minimal HTTP requests over idle connections, as a lower bound for the cost of a client.
#[derive(Clone)]
struct RawClient {
    address: String,
    idle: Arc<Mutex<Vec<TcpStream>>>,
}

impl RawClient {
    fn new(url: &str) -> Self {
        Self { address: url.trim_start_matches("http://").to_owned(), idle: Arc::default() }
    }
}

impl Client for RawClient {
    async fn call(&self, operation: S3Operation, number: usize) {
        let idle = self.idle.lock().unwrap().pop();
        let mut stream = match idle {
            Some(stream) => stream,
            None => {
                let stream = TcpStream::connect(&self.address).await.unwrap();
                stream.set_nodelay(true).unwrap();
                stream
            }
        };
        let (method, request_bytes, response_bytes) = match operation {
            S3Operation::Put => ("PUT", VALUE_BYTES, 0),
            S3Operation::Get => ("GET", 0, VALUE_BYTES),
        };
        let mut request = format!(
            "{method} /bucket/{number} HTTP/1.1\r\nhost: x\r\ncontent-length: {request_bytes}\r\n\r\n"
        )
        .into_bytes();
        request.resize(request.len() + request_bytes, 7);
        stream.write_all(&request).await.unwrap();
        let mut response = Vec::with_capacity(2 * VALUE_BYTES);
        loop {
            let headers_end = response.windows(4).position(|bytes| bytes == b"\r\n\r\n");
            if headers_end.is_some_and(|end| response.len() >= end + 4 + response_bytes) {
                break;
            }
            assert!(stream.read_buf(&mut response).await.unwrap() > 0);
        }
        self.idle.lock().unwrap().push(stream);
    }
}

// --- the servers ---------------------------------------------------------------------------------

/// Runs a server: `leasehold` or `fixed-response`.
fn serve(kind: &str) {
    let runtime = runtime().unwrap();
    if kind == "leasehold" {
        let server = S3Server::new(Store::new(Memory::new()))
            .credentials(leasehold_s3_server::Credentials::new(ACCESS_KEY_ID, SECRET_ACCESS_KEY))
            .bucket("bucket")
            .bind("127.0.0.1:0");
        let server = runtime.block_on(server).unwrap();
        ServerProcess::serve(&server.url());
        return runtime.block_on(server.stop());
    }
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    runtime.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            stream.set_nodelay(true).unwrap();
            tokio::spawn(
                hyper::server::conn::http1::Builder::new()
                    .serve_connection(TokioIo::new(stream), service_fn(respond)),
            );
        }
    });
    ServerProcess::serve(&url);
}

/// Reads the request and returns a fixed response.
async fn respond(request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let is_get = request.method() == Method::GET;
    let mut body = request.into_body();
    while let Some(Ok(_)) = body.frame().await {}
    let response = Response::builder()
        .header("etag", "\"0123456789abcdef0123456789abcdef\"")
        .header("last-modified", "Sat, 21 Nov 2026 12:00:00 GMT")
        .header("content-type", "binary/octet-stream");
    Ok(response.body(if is_get { value().into() } else { Full::default() }).unwrap())
}
