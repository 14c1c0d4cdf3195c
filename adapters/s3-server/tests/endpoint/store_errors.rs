//! Responses to requests that fail in the store.

use aws_sdk_s3::primitives::ByteStream;
use leasehold_core::Store;
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use leasehold_memory::Memory;

use crate::support::{BUCKET, TestServer, assert_error};

#[tokio::test]
async fn unknown_outcome_returns_internal_error() {
    let faults = FaultInjection::new();
    let server = TestServer::with_store(Store::new(Memory::new()).layer(faults.clone())).await;
    let put = || server.client.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"x"));
    faults.next(OperationKind::Put, Fault::LoseReply);
    assert_error(put().if_none_match("*").send().await, 500, "InternalError");
    assert_eq!(server.get("k").await.unwrap(), b"x", "the write was applied");
    faults.next(OperationKind::Put, Fault::ApplyLate);
    assert_error(put().send().await, 500, "InternalError");
    faults.next(OperationKind::Delete, Fault::LoseReply);
    assert_error(server.client.delete_object().bucket(BUCKET).key("k").send().await, 500, "InternalError");
    assert_eq!(server.get("k").await, None);
}

#[tokio::test]
async fn request_not_applied_returns_service_unavailable() {
    let faults = FaultInjection::new();
    let server = TestServer::with_store(Store::new(Memory::new()).layer(faults.clone())).await;
    let put = || server.client.put_object().bucket(BUCKET).key("k").body(ByteStream::from_static(b"x"));
    faults.next(OperationKind::Put, Fault::LoseRequest);
    assert_error(put().send().await, 503, "ServiceUnavailable");
    assert_eq!(server.get("k").await, None);
    faults.next(OperationKind::Get, Fault::LoseRequest);
    assert_error(server.client.get_object().bucket(BUCKET).key("k").send().await, 503, "ServiceUnavailable");
    faults.next(OperationKind::List, Fault::LoseRequest);
    assert_error(server.client.list_objects_v2().bucket(BUCKET).send().await, 503, "ServiceUnavailable");
}

#[tokio::test]
async fn full_store_returns_insufficient_storage() {
    let server = TestServer::with_store(Store::new(Memory::new().capacity_bytes(10_000))).await;
    let put = server.client.put_object().bucket(BUCKET).key("k").body(ByteStream::from(vec![0; 20_000]));
    assert_error(put.send().await, 507, "InsufficientStorage");
}
