//! Runs nodes as processes, on a replicated store.

use std::{
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    process::{Child, Command, Stdio},
    sync::atomic::{AtomicUsize, Ordering},
    thread,
    time::Duration,
};

use leasehold::log::Log;
use leasehold_testkit::{raft::Cluster, wait_for_at_most};
use serde_json::{Value, json};
use usearch::{Index, IndexOptions, MetricKind, ScalarKind};

const VECTORS: usize = 800;
const DIMENSIONS: usize = 16;
const CLIENTS: usize = 8;
const K: usize = 10;
const TIMEOUT: Duration = Duration::from_secs(180);

#[test]
fn killed_owner_loses_no_vector() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let group = runtime.block_on(Cluster::start(3));
    let url = format!("leasehold://{}", [0, 1, 2].map(|member| group.address(member)).join(","));
    let mut nodes = Vec::from(["0", "1", "2"].map(|name| Node::start(&url, name)));
    let addresses: Vec<_> = nodes.iter().map(|node| node.address.clone()).collect();
    let (vectors, acknowledged) = (random_vectors(1, VECTORS), AtomicUsize::new(0));

    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let (vectors, acknowledged, mut addresses) = (&vectors, &acknowledged, addresses.iter().cycle());
            scope.spawn(move || {
                for (id, vector) in vectors.iter().enumerate().skip(client).step_by(CLIENTS) {
                    let put = json!({ "put": { "collection": "c", "id": id, "vector": vector } });
                    wait_for_at_most(TIMEOUT, "a put", || succeeded(addresses.next().unwrap(), &put));
                    acknowledged.fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        let owner: usize = wait_for_at_most(TIMEOUT, "an owner under writes", || {
            let is_busy = acknowledged.load(Ordering::Relaxed) > VECTORS / 4;
            let status = is_busy.then(|| succeeded(&addresses[0], &json!("status")))??;
            status["shards"][0]["owner"].as_str()?.parse().ok()
        });
        nodes.remove(owner);
    });

    // A new node cannot read the first messages any more, so it needs the checkpoints.
    let log = runtime.block_on(Log::open(&group.store(0), "vectors")).unwrap();
    wait_for_at_most(TIMEOUT, "a trim", || {
        let partitions = runtime.block_on(log.status()).ok()?.partitions;
        partitions.iter().any(|partition| partition.first.offset > 0).then_some(())
    });
    nodes.push(Node::start(&url, "3"));
    let local_recall = recall(&vectors, local_index(&vectors));
    for node in &nodes {
        for (id, vector) in vectors.iter().enumerate() {
            let read = if id == 0 { "strong" } else { "eventual" };
            let found = node.call(json!({ "get": { "collection": "c", "id": id, "read": read } }));
            assert_eq!(found["vector"], json!(vector), "vector {id}");
        }
        let recall = recall(&vectors, |query| {
            let search =
                json!({ "search": { "collection": "c", "vector": query, "k": K, "read": "eventual" } });
            let found = node.call(search);
            found["neighbors"].as_array().unwrap().iter().map(|it| it["id"].as_u64().unwrap()).collect()
        });
        assert!(recall >= local_recall - 0.01, "{recall} against {local_recall}");
        let status = node.call(json!("status"));
        assert!(status["shards"].as_array().unwrap().iter().all(|shard| shard["lag"] == 0), "{status}");
    }

    // Another node returns a write when it receives the response to that write.
    for id in 0..20 {
        let get = |read| nodes[1].call(json!({ "get": { "collection": "c", "id": id, "read": read } }));
        let vector = vec![1.0; DIMENSIONS];
        let written = nodes[0].call(json!({ "put": { "collection": "c", "id": id, "vector": vector } }));
        assert_eq!(get(written)["vector"], json!(vector));
        nodes[0].call(json!({ "delete": { "collection": "c", "id": id } }));
        assert_eq!(get(json!("strong"))["vector"], Value::Null);
    }
}

#[test]
fn invalid_requests_are_rejected_and_stop_no_replica() {
    let node = Node::start("mem:", "0");
    let put = |id: u32, vector: Value| json!({ "put": { "collection": "c", "id": id, "vector": vector } });
    node.call(put(0, json!([1, 2])));
    for (request, expected) in [
        (put(0, json!([1, 2, 3])), "have 2 numbers, not 3"),
        (put(0, json!([])), "1 to 4096 finite numbers"),
        (put(0, json!([1e300, 0])), "out of range"),
        (json!({ "search": { "collection": "c", "vector": [1], "k": 1, "read": "strong" } }), "length"),
        (json!({ "get": { "collection": "c", "id": 0, "read": { "after": { "9": 1 } } } }), "does not exist"),
        (json!({ "putt": {} }), "not valid"),
    ] {
        let response = send(&node.address, &request).unwrap();
        assert!(response["error"].as_str().is_some_and(|error| error.contains(expected)), "{response}");
    }
    let read = node.call(put(0, json!([3, 4])));
    let found = node.call(json!({ "search": { "collection": "c", "vector": [0, 0], "k": 5, "read": read } }));
    assert_eq!(found, json!({ "neighbors": [{ "id": 0, "distance": 25.0 }] }));
}

/// A process, which is killed when this value is dropped.
struct Node {
    process: Child,
    address: String,
}

impl Node {
    fn start(url: &str, name: &str) -> Self {
        let mut command = Command::new(env!("CARGO_BIN_EXE_vector-service"));
        let mut process = command.args([url, name]).stdout(Stdio::piped()).spawn().unwrap();
        let address = BufReader::new(process.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        Self { process, address }
    }

    /// Repeats a request until it succeeds.
    fn call(&self, request: Value) -> Value {
        wait_for_at_most(TIMEOUT, &request.to_string(), || succeeded(&self.address, &request))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        _ = self.process.kill();
        _ = self.process.wait();
    }
}

fn send(address: &str, request: &Value) -> Option<Value> {
    let mut connection = TcpStream::connect(address).ok()?;
    connection.write_all(format!("{request}\n").as_bytes()).ok()?;
    serde_json::from_reader(BufReader::new(connection)).ok()
}

fn succeeded(address: &str, request: &Value) -> Option<Value> {
    send(address, request).filter(|response| response.get("error").is_none())
}

/// Returns vectors of small integers, which JSON represents exactly.
fn random_vectors(seed: u64, count: usize) -> Vec<Vec<f32>> {
    let mut random = fastrand::Rng::with_seed(seed);
    (0..count).map(|_| (0..DIMENSIONS).map(|_| random.u8(..).into()).collect()).collect()
}

fn local_index(vectors: &[Vec<f32>]) -> impl Fn(&[f32]) -> Vec<u64> {
    let (dimensions, metric, quantization) = (DIMENSIONS, MetricKind::L2sq, ScalarKind::F32);
    let index = Index::new(&IndexOptions { dimensions, metric, quantization, ..Default::default() }).unwrap();
    index.reserve(vectors.len()).unwrap();
    vectors.iter().zip(0..).for_each(|(vector, id)| index.add(id, vector).unwrap());
    move |query| index.search(query, K).unwrap().keys
}

/// Returns the share of the true nearest neighbors that `search` finds.
fn recall(vectors: &[Vec<f32>], search: impl Fn(&[f32]) -> Vec<u64>) -> f64 {
    let (queries, mut hits) = (random_vectors(2, 100), 0);
    for query in &queries {
        let distance = |id: &u64| {
            query.iter().zip(&vectors[*id as usize]).map(|(a, b)| (a - b).powi(2)).sum::<f32>() as u32
        };
        let mut ids: Vec<_> = (0..vectors.len() as u64).collect();
        ids.sort_by_cached_key(distance);
        hits += search(query).iter().filter(|id| ids[..K].contains(id)).count();
    }
    hits as f64 / (queries.len() * K) as f64
}
