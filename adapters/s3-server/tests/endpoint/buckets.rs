//! Creating, listing and deleting buckets.

use aws_sdk_s3::types::{BucketLocationConstraint, CreateBucketConfiguration};
use aws_sigv4::http_request::SignableBody;

use crate::{
    raw_http::{Connection, Request},
    support::{BUCKET, TestServer, assert_error},
};

#[tokio::test]
async fn bucket_create_list_delete() {
    let server = TestServer::new().await;
    let client = &server.client;
    client.create_bucket().bucket("another").send().await.unwrap();
    assert_error(client.create_bucket().bucket("another").send().await, 409, "BucketAlreadyOwnedByYou");
    let listed = client.list_buckets().send().await.unwrap();
    let names: Vec<_> = listed.buckets().iter().filter_map(|bucket| bucket.name()).collect();
    assert_eq!(names, ["another", BUCKET]);
    assert!(listed.buckets()[0].creation_date().is_some());
    client.head_bucket().bucket("another").send().await.unwrap();
    let location = client.get_bucket_location().bucket("another").send().await.unwrap();
    assert!(location.location_constraint().is_none_or(|location| location.as_str().is_empty()));

    server.put("k", "x").await;
    assert_error(client.delete_bucket().bucket(BUCKET).send().await, 409, "BucketNotEmpty");
    client.delete_object().bucket(BUCKET).key("k").send().await.unwrap();
    client.delete_bucket().bucket(BUCKET).send().await.unwrap();
    assert_error(client.delete_bucket().bucket(BUCKET).send().await, 404, "NoSuchBucket");
    assert_error(client.get_object().bucket(BUCKET).key("k").send().await, 404, "NoSuchBucket");
    let head = client.head_bucket().bucket(BUCKET).send().await.unwrap_err();
    assert_eq!(head.raw_response().unwrap().status().as_u16(), 404);
}

#[tokio::test]
async fn server_with_a_bucket_refuses_all_others() {
    let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
    let server = TestServer::with_options(store, |options| options.bucket(BUCKET)).await;
    server.put("k", "x").await;
    assert_error(server.client.create_bucket().bucket("secrets").send().await, 403, "AccessDenied");
}

#[tokio::test]
async fn list_buckets_returns_pages() {
    let server = TestServer::new().await;
    for name in ["b-one", "b-two", "c-one"] {
        server.client.create_bucket().bucket(name).send().await.unwrap();
    }
    let mut names = Vec::new();
    let mut token = None;
    loop {
        let page = server
            .client
            .list_buckets()
            .prefix("b-")
            .max_buckets(1)
            .set_continuation_token(token)
            .send()
            .await
            .unwrap();
        names.extend(page.buckets().iter().filter_map(|bucket| bucket.name().map(str::to_owned)));
        match page.continuation_token() {
            Some(next) => token = Some(next.to_owned()),
            None => break,
        }
    }
    assert_eq!(names, ["b-one", "b-two"]);
}

#[tokio::test]
async fn create_bucket_existing_values_become_objects() {
    let server = TestServer::new().await;
    server.store.put("older/a/b", "existing").await.unwrap();
    server.client.create_bucket().bucket("older").send().await.unwrap();
    let object = server.client.get_object().bucket("older").key("a/b").send().await.unwrap();
    assert_eq!(object.body.collect().await.unwrap().to_vec(), b"existing");
}

#[tokio::test]
async fn create_bucket_invalid_name_is_rejected() {
    let server = TestServer::new().await;
    for name in ["_s3", "AB", "ab", "Upper", "a..b", "a-.b", "a.-b", "192.168.0.1", &"a".repeat(64)] {
        let result = server.client.create_bucket().bucket(name).send().await;
        assert_error(result, 400, "InvalidBucketName");
    }
    assert!(
        server.store.list("").all().await.unwrap().iter().all(|entry| &*entry.key == "_s3/buckets/bucket")
    );
}

#[tokio::test]
async fn internal_records_are_not_accessible() {
    let server = TestServer::new().await;
    assert_error(
        server.client.get_object().bucket("_s3").key("buckets/bucket").send().await,
        400,
        "InvalidBucketName",
    );
    assert_error(server.client.list_objects_v2().bucket("_s3").send().await, 400, "InvalidBucketName");
}

#[tokio::test]
async fn bucket_location_is_stored() {
    let server = TestServer::new().await;
    let configuration =
        CreateBucketConfiguration::builder().location_constraint(BucketLocationConstraint::EuWest1).build();
    server
        .client
        .create_bucket()
        .bucket("far")
        .create_bucket_configuration(configuration)
        .send()
        .await
        .unwrap();
    let location = server.client.get_bucket_location().bucket("far").send().await.unwrap();
    assert_eq!(location.location_constraint(), Some(&BucketLocationConstraint::EuWest1));
    assert_eq!(server.client.get_bucket_versioning().bucket("far").send().await.unwrap().status(), None);
}

#[tokio::test]
async fn delete_bucket_during_write_is_rejected() {
    let server = TestServer::new().await;
    let length = (1 << 20).to_string();
    let head = Request {
        method: "PUT",
        path: "/bucket/k",
        headers: &[("content-length", &length), ("expect", "100-continue")],
        payload: SignableBody::UnsignedPayload,
        ..Request::default()
    };
    let mut connection = Connection::open(&server.handle).await;
    connection.write(head.signed(&server.handle)).await;
    assert_eq!(connection.read_response().await.unwrap().status, 100, "the server requests the body");
    let delete = || server.client.delete_bucket().bucket(BUCKET).send();
    assert_error(delete().await, 409, "OperationAborted");
    assert_eq!(connection.send("", vec![0; 1 << 20]).await.status, 200);
    assert_eq!(server.get("k").await.unwrap().len(), 1 << 20);
    assert_error(delete().await, 409, "BucketNotEmpty");
    server.client.delete_object().bucket(BUCKET).key("k").send().await.unwrap();
    delete().await.unwrap();
}

#[tokio::test]
async fn acl_of_a_bucket_is_private() {
    let server = TestServer::new().await;
    let acl = server.client.get_bucket_acl().bucket(BUCKET).send().await.unwrap();
    let [grant] = acl.grants() else { panic!("{acl:?}") };
    assert_eq!(grant.grantee().unwrap().id(), acl.owner().unwrap().id());
    assert_error(server.client.get_bucket_acl().bucket("missing").send().await, 404, "NoSuchBucket");
}
