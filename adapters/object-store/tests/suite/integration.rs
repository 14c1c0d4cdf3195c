//! The integration tests of `object_store` on several stores.

use std::sync::Arc;

use leasehold_core::Store;
use leasehold_fs::Fs;
use leasehold_memory::Memory;
use leasehold_object_store::{AsObjectStore, ObjectStoreAdapter, StoreProfile};
use leasehold_s3::S3;
use leasehold_s3_server::{Credentials, S3Server};
use object_store::{
    list::{PaginatedListOptions, PaginatedListStore},
    memory::InMemory,
};
use tempfile::TempDir;

use crate::integration_suite::integration_suite;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_passes_object_store_tests() {
    integration_suite(Store::new(Memory::new())).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directory_passes_object_store_tests() {
    let directory = TempDir::new().unwrap();
    integration_suite(Store::new(Fs::open(directory.path()).create(true).durable(false).await.unwrap()))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bucket_passes_object_store_tests() {
    let server = S3Server::new(Store::new(Memory::new())).credentials(Credentials::new("id", "secret"));
    let server = server.bucket("bucket").bind("127.0.0.1:0").await.unwrap();
    let bucket = S3::bucket("bucket").region("us-east-1").endpoint(server.url()).access_key("id", "secret");
    integration_suite(Store::new(bucket.await.unwrap())).await;
    server.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn namespace_passes_object_store_tests() {
    integration_suite(Store::new(Memory::new()).namespace("tenant/7").unwrap()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_bridges_pass_object_store_tests() {
    integration_suite(Store::new(ObjectStoreAdapter::new(
        Arc::new(InMemory::new()),
        StoreProfile::in_memory(),
    )))
    .await;
    let inner = AsObjectStore::new(Store::new(Memory::new()));
    let outer = Store::new(ObjectStoreAdapter::new(Arc::new(inner), StoreProfile::in_memory()));
    // Both `AsObjectStore` stage parts under the same prefix, so one of them needs a namespace.
    integration_suite(outer.namespace("outer").unwrap()).await;
}

#[tokio::test]
async fn empty_page_is_rejected() {
    let store = Store::new(Memory::new());
    store.put("a", "v").await.unwrap();
    let objects = AsObjectStore::new(store);
    let page = |keys| PaginatedListOptions { max_keys: Some(keys), ..PaginatedListOptions::default() };
    objects.list_paginated(None, page(0)).await.unwrap_err();
    assert_eq!(objects.list_paginated(None, page(1)).await.unwrap().result.objects.len(), 1);
}
