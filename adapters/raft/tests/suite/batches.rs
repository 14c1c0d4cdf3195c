//! Batches as a client in another language sends them, without splitting them first.

use leasehold_core::{Body, GetOptions, Key, Operation, PutOptions};
use leasehold_grpc::{Calls, Request};
use leasehold_remote::protocol::{BatchRequest, WriteId, to_message};
use leasehold_testkit::raft::Cluster;

/// The request and the response of the call that starts a session.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Connect {
    #[prost(fixed64, tag = "1")]
    pub(crate) session: u64,
}

impl Request for Connect {
    const PATH: &'static str = "/leasehold.v1.Store/Connect";
    type Response = Self;
}

#[tokio::test(flavor = "multi_thread")]
async fn mixed_batch_performs_each_write_once() {
    let cluster = Cluster::start(1).await;
    let endpoint = tonic::transport::Endpoint::from_shared(format!("http://{}", cluster.address(0))).unwrap();
    let calls = Calls::new(endpoint.connect_lazy(), 1 << 20);
    let session = calls.clone().unary(Connect::default()).await.unwrap().session;
    let key = |name| Key::new(name).unwrap();
    let put = |name| Operation::Put(key(name), Body::from("value"), PutOptions::default());
    let mut operations = Vec::new();
    for operation in [put("a"), Operation::Get(key("a"), GetOptions::default()), put("b"), put("c")] {
        operations.push(to_message(operation, 100).await.unwrap());
    }
    let id = Some(WriteId { session, number: 0, first_open: 0 });
    let request = BatchRequest { id, atomic: false, operations, ..BatchRequest::default() };
    let results = calls.clone().unary(request.clone()).await.unwrap().results;
    assert_eq!(results[1].value.as_ref().unwrap().content, "value");
    // The response was lost.
    calls.unary(request).await.unwrap();
    for (name, result) in [("a", &results[0]), ("b", &results[2]), ("c", &results[3])] {
        assert_eq!(cluster.store(0).head(name).await.unwrap().unwrap().version.as_str(), result.version);
    }
}
