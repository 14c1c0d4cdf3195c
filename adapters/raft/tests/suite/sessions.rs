//! Write ids and their outcomes, as a client in another language uses them.

use std::collections::HashMap;

use leasehold_core::{
    BatchOptions, Body, ErrorKind, GetOptions, GetResult, Key, Operation, Outcome, PutOptions, Result, Store,
};
use leasehold_grpc::{Calls, Request};
use leasehold_memory::Memory;
use leasehold_raft::Node;
use leasehold_remote::{
    AccessToken, Remote, StoreServer,
    protocol::{
        BatchRequest, BatchResult, OutcomeRequest, PutTarget, WriteId, WriteResponse, to_error, to_header,
        to_message,
    },
};
use leasehold_testkit::raft::{Cluster, wait_until};
use metrics_util::debugging::{DebugValue, DebuggingRecorder};

use crate::batches::Connect;

const MAX_OUTCOME_BYTES: u64 = 4 << 20;
/// The number of batches whose outcomes exceed that by half.
const BATCHES: usize = 100;

#[derive(Clone, PartialEq, prost::Message)]
struct Put {
    #[prost(message, optional, tag = "1")]
    start: Option<PutStart>,
    #[prost(string, tag = "2")]
    content: String,
    #[prost(bool, tag = "3")]
    is_last: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
struct PutStart {
    #[prost(message, optional, tag = "1")]
    id: Option<WriteId>,
    #[prost(message, optional, tag = "2")]
    target: Option<PutTarget>,
}

impl Request for Put {
    const PATH: &'static str = "/leasehold.v1.Store/Put";
    type Response = WriteResponse;
}

fn connect(address: &str) -> Calls {
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{address}")).unwrap();
    Calls::new(endpoint.connect_lazy(), 1 << 20)
}

async fn send<R: Request>(calls: &Calls, request: R) -> Result<R::Response> {
    calls.clone().unary(request).await.map_err(to_error)
}

/// Starts a session, and returns the id of its first write.
async fn first_id(calls: &Calls) -> Option<WriteId> {
    let session = send(calls, Connect::default()).await.unwrap().session;
    Some(WriteId { session, number: 0, first_open: 0 })
}

fn get(key: &str) -> Operation {
    Operation::Get(Key::new(key).unwrap(), GetOptions::default())
}

/// Returns the only batch of a new client. It reads `large`, and puts `small`.
async fn large_batch(calls: &Calls) -> BatchRequest {
    let put = Operation::Put(Key::new("small").unwrap(), Body::from("1"), PutOptions::default());
    let operations = vec![to_message(get("large"), 1).await.unwrap(), to_message(put, 1).await.unwrap()];
    BatchRequest { id: first_id(calls).await, atomic: true, operations, ..BatchRequest::default() }
}

/// Sends an atomic batch, and returns the result of its last operation.
async fn send_batch(calls: &Calls, batch: BatchRequest) -> Result<BatchResult> {
    let result = send(calls, batch).await?.results.pop().unwrap();
    result.error.clone().map_or(Ok(result), |error| Err(error.into()))
}

fn gauges(node: &Node) -> HashMap<String, f64> {
    let recorder = DebuggingRecorder::new();
    metrics::with_local_recorder(&recorder, || node.monitor().record_gauges());
    let all = recorder.snapshotter().snapshot().into_vec().into_iter();
    all.filter_map(|(key, _, _, value)| match value {
        DebugValue::Gauge(value) => Some((key.key().name().to_owned(), value.0)),
        _ => None,
    })
    .collect()
}

fn outcome_bytes(node: &Node) -> u64 {
    gauges(node)["leasehold_group_outcome_bytes"] as u64
}

#[tokio::test(flavor = "multi_thread")]
async fn outcomes_of_many_clients_stay_within_the_limit() {
    let mut cluster = Cluster::start_with(1, 1, |builder| builder.snapshot_interval(150)).await;
    wait_until("the formats are known", || cluster.node(0).status().members[1].format.is_some()).await;
    cluster.store(0).put("large", vec![7; 60_000]).await.unwrap();
    let (calls, mut batches) = (connect(&cluster.address(1)), Vec::new());
    for _ in 0..BATCHES {
        batches.push(large_batch(&calls).await);
        send_batch(&calls, batches.last().unwrap().clone()).await.unwrap();
    }
    let version = cluster.store(0).head("small").await.unwrap().unwrap().version;
    // One member continues from its memory, and the other one from a snapshot and its log.
    wait_until("there is a snapshot", || cluster.node(0).status().snapshot > 0).await;
    cluster.restart(0).await;
    cluster.store(0).head("small").await.unwrap();

    let (first, last) = (batches.remove(0), batches.pop().unwrap());
    let outcome = send(&calls, OutcomeRequest { id: first.id }).await.unwrap();
    assert!(outcome.error.is_some_and(|error| error.is_indeterminate), "the first outcome is still there");
    assert!(send_batch(&calls, first).await.unwrap_err().is_indeterminate());
    assert_eq!(send_batch(&calls, last).await.unwrap().version, version.as_str());
    for member in [0, 1] {
        assert_eq!(cluster.store(member).head("small").await.unwrap().unwrap().version, version);
    }
    let bytes = outcome_bytes(cluster.node(0));
    assert!((MAX_OUTCOME_BYTES / 2..=MAX_OUTCOME_BYTES).contains(&bytes), "{bytes}");
    assert_eq!(outcome_bytes(cluster.node(1)), bytes);
    let status = cluster.builders[0].client().unwrap().status().await.unwrap();
    assert!(status.snapshot_bytes.unwrap() < MAX_OUTCOME_BYTES + 70_000, "{status:?}");
    assert!(gauges(cluster.node(0)).contains_key("leasehold_group_sync_stalled_seconds"));
}

#[tokio::test(flavor = "multi_thread")]
async fn eviction_needs_the_format_of_every_member() {
    let mut cluster = Cluster::start_with(1, 1, |builder| builder).await;
    // The second member could run an older program now.
    cluster.kill(1);
    cluster.restart(0).await;
    cluster.store(0).put("large", vec![7; 60_000]).await.unwrap();
    let calls = connect(&cluster.address(0));
    let first = large_batch(&calls).await;
    send_batch(&calls, first.clone()).await.unwrap();
    let mut refusal = None;
    for _ in 0..BATCHES {
        refusal = send_batch(&calls, large_batch(&calls).await).await.err();
    }
    let refusal = refusal.expect("the outcomes do not grow without end");
    assert!(refusal.kind() == ErrorKind::StorageFull && !refusal.is_indeterminate(), "{refusal}");
    assert!(refusal.message().contains("node-1"), "{refusal}");
    cluster.store(0).put("other", "writes continue").await.unwrap();
    assert!(send(&calls, OutcomeRequest { id: first.id }).await.unwrap().applied.is_some());

    cluster.restart(1).await;
    wait_until("the formats are known", || cluster.node(0).status().members[1].format.is_some()).await;
    send_batch(&calls, large_batch(&calls).await).await.unwrap();
    assert!(outcome_bytes(cluster.node(0)) <= MAX_OUTCOME_BYTES);
}

#[tokio::test(flavor = "multi_thread")]
async fn write_id_with_another_request_is_refused() {
    let (cluster, single) = (Cluster::start(1).await, Store::new(Memory::new()));
    let server = StoreServer::new(single.clone()).anonymous().bind("127.0.0.1:0").await.unwrap();
    for (address, store) in [(cluster.address(0), cluster.store(0)), (server.address().to_string(), single)] {
        let calls = connect(&address);
        let id = first_id(&calls).await.map(|id| WriteId { number: 5, ..id });
        let put = |id, key: &str, content: &str| {
            let target = Some(PutTarget { key: key.to_owned(), ..PutTarget::default() });
            Put { start: Some(PutStart { id, target }), content: content.to_owned(), is_last: true }
        };
        let version = send(&calls, put(id, "a", "1")).await.unwrap().version;
        for other in [put(id, "b", "1"), put(id, "a", "2")] {
            let error = send(&calls, other).await.unwrap_err();
            assert!(error.kind() == ErrorKind::InvalidInput && !error.is_indeterminate(), "{error}");
        }
        let later = id.map(|id| WriteId { first_open: 5, ..id });
        assert_eq!(send(&calls, put(later, "a", "1")).await.unwrap().version, version);
        let stored = store.list("").all().await.unwrap();
        assert_eq!((stored.len(), stored[0].metadata.version.as_str()), (1, version.as_str()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_token_adds_no_log_entry() {
    let reader = || AccessToken::new("reader").read_only();
    let cluster = Cluster::start_with(1, 0, |builder| builder.token("member").accept_token(reader())).await;
    cluster.store(0).put("key", "value").await.unwrap();
    let log_end = async || {
        cluster.store(0).head("key").await.unwrap();
        gauges(cluster.node(0))["leasehold_group_log_bytes"]
    };
    let before = log_end().await;

    let calls = connect(&cluster.address(0)).with_metadata("authorization", to_header("reader").unwrap());
    let id = first_id(&calls).await;
    let outcome = send(&calls, OutcomeRequest { id }).await;
    let client = Store::new(Remote::connect([cluster.address(0)]).token("reader").await.unwrap());
    let mut options = BatchOptions::default();
    options.atomic = true;
    let results = client.adapter().batch(vec![get("key"), get("missing")], options).await;
    assert!(matches!(
        results[..],
        [Ok(Outcome::Got(GetResult::Found(_))), Ok(Outcome::Got(GetResult::NotFound))]
    ));
    assert_eq!(client.put("key", "new").await.unwrap_err().kind(), ErrorKind::PermissionDenied);
    assert_eq!(log_end().await, before);
    assert_eq!(outcome.unwrap_err().kind(), ErrorKind::PermissionDenied);
}
