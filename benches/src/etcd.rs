//! Compares with etcd: starts a server and sends the few requests that the benchmarks need.
//!
//! The messages are defined here instead of being generated, so that no protobuf compiler is
//! needed. Their names and field numbers are those of `rpc.proto` and `v3lock.proto` of etcd.

use std::{
    io,
    net::TcpListener,
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use http::uri::PathAndQuery;
use prost::Message;
use tonic::{
    Status,
    client::Grpc,
    transport::{Channel, Endpoint},
};
use tonic_prost::ProstCodec;

/// The time to live of a client's lease, in seconds. It is longer than any benchmark.
const LEASE_TTL_SECONDS: i64 = 600;

/// A member of an etcd cluster. It is killed when this value is dropped.
pub struct EtcdServer {
    process: Child,
    endpoint: String,
}

impl EtcdServer {
    /// Starts a single member with its data in `path`. Returns `None` if etcd is not installed.
    ///
    /// # Errors
    /// Returns an error if there is no free port or the process cannot be started.
    pub fn start(path: &Path) -> io::Result<Option<Self>> {
        Ok(Self::start_cluster(path, 1)?.and_then(|mut members| members.pop()))
    }

    /// Starts `count` members of one cluster, like [`start`](Self::start).
    ///
    /// # Errors
    /// Returns an error if there is no free port or a process cannot be started.
    pub fn start_cluster(path: &Path, count: usize) -> io::Result<Option<Vec<Self>>> {
        // All ports are open at the same time, so they differ.
        let ports =
            (0..2 * count).map(|_| TcpListener::bind("127.0.0.1:0")).collect::<io::Result<Vec<_>>>()?;
        let urls = ports.into_iter().map(|port| Ok(format!("http://{}", port.local_addr()?)));
        let urls = urls.collect::<io::Result<Vec<_>>>()?;
        let (client_urls, peer_urls) = urls.split_at(count);
        let peers: Vec<_> = peer_urls.iter().enumerate().map(|(name, url)| format!("{name}={url}")).collect();
        let start = |number: usize| {
            let (name, client_url, peer_url) = (number.to_string(), &client_urls[number], &peer_urls[number]);
            let process = Command::new("etcd")
                .args(["--name", &name, "--data-dir"])
                .arg(path.join(&name))
                .args(["--listen-client-urls", client_url, "--advertise-client-urls", client_url])
                .args(["--listen-peer-urls", peer_url, "--initial-advertise-peer-urls", peer_url])
                .args(["--initial-cluster", &peers.join(","), "--log-level", "error"])
                .stdin(Stdio::null())
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()?;
            Ok(Self { process, endpoint: client_url.clone() })
        };
        match (0..count).map(start).collect::<io::Result<_>>() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            members => members.map(Some),
        }
    }

    /// Returns the address of the server, `127.0.0.1:PORT`.
    pub fn address(&self) -> &str {
        self.endpoint.trim_start_matches("http://")
    }

    /// Waits until the server is ready, and connects a client.
    ///
    /// # Errors
    /// Returns the last error if the server is not ready after about ten seconds.
    pub async fn connect(&self) -> Result<EtcdClient, Status> {
        let mut last_error = Status::unavailable("etcd does not accept connections");
        for _ in 0..100 {
            if let Ok(endpoint) = Endpoint::from_shared(self.endpoint.clone())
                && let Ok(channel) = endpoint.connect().await
            {
                let mut client = EtcdClient { grpc: Grpc::new(channel), lease: 0 };
                match client.grant_lease().await {
                    Ok(()) => return Ok(client),
                    Err(error) => last_error = error,
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(last_error)
    }
}

impl Drop for EtcdServer {
    fn drop(&mut self) {
        // Fails if the process has already exited.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

/// A client with its own connection and its own lease, on which its locks depend.
#[derive(Clone)]
pub struct EtcdClient {
    grpc: Grpc<Channel>,
    lease: i64,
}

impl EtcdClient {
    async fn call<M, R>(&mut self, path: &'static str, message: M) -> Result<R, Status>
    where
        M: Message + Send + Sync + 'static,
        R: Message + Default + Send + Sync + 'static,
    {
        self.grpc.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
        let path = PathAndQuery::from_static(path);
        let response = self.grpc.unary(tonic::Request::new(message), path, ProstCodec::default()).await?;
        Ok(response.into_inner())
    }

    async fn grant_lease(&mut self) -> Result<(), Status> {
        let request = LeaseGrantRequest { ttl: LEASE_TTL_SECONDS };
        let response: LeaseGrantResponse = self.call("/etcdserverpb.Lease/LeaseGrant", request).await?;
        self.lease = response.id;
        Ok(())
    }

    /// Returns whether the member of this client is the leader.
    ///
    /// # Errors
    /// Returns the error of etcd.
    pub async fn is_leader(&mut self) -> Result<bool, Status> {
        let status: StatusResponse = self.call("/etcdserverpb.Maintenance/Status", ()).await?;
        Ok(status.header.is_some_and(|header| header.member_id == status.leader))
    }

    /// Returns the revision and the value of `key`, or `None` if it does not exist.
    ///
    /// # Errors
    /// Returns the error of etcd.
    pub async fn get(&mut self, key: &str) -> Result<Option<(i64, Vec<u8>)>, Status> {
        self.range(RangeRequest { key: key.into(), serializable: false }).await
    }

    /// Works like [`get`](Self::get), but the member does not ask the others.
    ///
    /// # Errors
    /// Returns the error of etcd.
    pub async fn get_serializable(&mut self, key: &str) -> Result<Option<(i64, Vec<u8>)>, Status> {
        self.range(RangeRequest { key: key.into(), serializable: true }).await
    }

    async fn range(&mut self, request: RangeRequest) -> Result<Option<(i64, Vec<u8>)>, Status> {
        let mut response: RangeResponse = self.call("/etcdserverpb.KV/Range", request).await?;
        Ok(response.kvs.pop().map(|found| (found.mod_revision, found.value)))
    }

    /// Waits for the lock `name` and acquires it. Returns the key that releases it.
    ///
    /// # Errors
    /// Returns the error of etcd.
    pub async fn lock(&mut self, name: &str) -> Result<Vec<u8>, Status> {
        let request = LockRequest { name: name.into(), lease: self.lease };
        let response: LockResponse = self.call("/v3lockpb.Lock/Lock", request).await?;
        Ok(response.key)
    }

    /// Releases the lock that returned `key`.
    ///
    /// # Errors
    /// Returns the error of etcd.
    pub async fn unlock(&mut self, key: Vec<u8>) -> Result<(), Status> {
        let _: UnlockResponse = self.call("/v3lockpb.Lock/Unlock", UnlockRequest { key }).await?;
        Ok(())
    }

    /// Replaces the value of `key`.
    ///
    /// # Errors
    /// Returns the error of etcd.
    pub async fn put(&mut self, key: &str, value: &[u8]) -> Result<(), Status> {
        let request = PutRequest { key: key.into(), value: value.into() };
        let _: PutResponse = self.call("/etcdserverpb.KV/Put", request).await?;
        Ok(())
    }

    /// Replaces the value of `key` with the transaction that Leasehold's adapter uses: it has a
    /// condition, and stores the id of the write in another key.
    ///
    /// # Errors
    /// Returns the error of etcd.
    pub async fn put_with_slot(&mut self, key: &str, value: &[u8]) -> Result<(), Status> {
        let is_missing = Compare { result: 0, target: 2, key: "missing".into(), mod_revision: Some(0) };
        let put = |key: &str, value: &[u8]| RequestOp {
            put: Some(PutRequest { key: key.into(), value: value.into() }),
        };
        let success = vec![put(key, value), put("slots/00", b"0123456789abcdef-1234")];
        let request = TxnRequest { compare: vec![is_missing], success };
        let _: TxnResponse = self.call("/etcdserverpb.KV/Txn", request).await?;
        Ok(())
    }

    /// Adds one to the number at `key` with compare-and-swap, and repeats this after conflicts.
    ///
    /// # Errors
    /// Returns the error of etcd.
    pub async fn increment(&mut self, key: &str) -> Result<(), Status> {
        loop {
            let (revision, value) = match self.get(key).await? {
                Some((revision, value)) => {
                    (revision, String::from_utf8_lossy(&value).parse::<u64>().unwrap_or(0))
                }
                // The revision of a missing key is 0.
                None => (0, 0),
            };
            let put = PutRequest { key: key.into(), value: (value + 1).to_string().into_bytes() };
            let is_unchanged = Compare {
                result: 0, // EQUAL
                target: 2, // MOD
                key: key.into(),
                mod_revision: Some(revision),
            };
            let request =
                TxnRequest { compare: vec![is_unchanged], success: vec![RequestOp { put: Some(put) }] };
            let response: TxnResponse = self.call("/etcdserverpb.KV/Txn", request).await?;
            if response.succeeded {
                return Ok(());
            }
        }
    }
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<ResponseHeader>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ResponseHeader {
    #[prost(uint64, tag = "2")]
    member_id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct UnlockResponse {}

#[derive(Clone, PartialEq, Message)]
struct LeaseGrantRequest {
    #[prost(int64, tag = "1")]
    ttl: i64,
}

#[derive(Clone, PartialEq, Message)]
struct LeaseGrantResponse {
    #[prost(int64, tag = "2")]
    id: i64,
}

#[derive(Clone, PartialEq, Message)]
struct LockRequest {
    #[prost(bytes = "vec", tag = "1")]
    name: Vec<u8>,
    #[prost(int64, tag = "2")]
    lease: i64,
}

#[derive(Clone, PartialEq, Message)]
struct LockResponse {
    #[prost(bytes = "vec", tag = "2")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct UnlockRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bool, tag = "7")]
    serializable: bool,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(bytes = "vec", tag = "5")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "vec", tag = "1")]
    key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    value: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct PutResponse {}

#[derive(Clone, PartialEq, Message)]
struct Compare {
    #[prost(int32, tag = "1")]
    result: i32,
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "vec", tag = "3")]
    key: Vec<u8>,
    // Part of a `oneof`, so it must also be encoded if it is 0.
    #[prost(int64, optional, tag = "6")]
    mod_revision: Option<i64>,
}

#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnRequest {
    #[prost(message, repeated, tag = "1")]
    compare: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    success: Vec<RequestOp>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
}
