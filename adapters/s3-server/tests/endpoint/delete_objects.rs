//! Deletes of several objects with one request.

use aws_sdk_s3::{
    primitives::DateTime,
    types::{Delete, ObjectIdentifier},
};

use crate::support::{BUCKET, TestServer, assert_error, status_and_code};

fn object(key: &str) -> ObjectIdentifier {
    ObjectIdentifier::builder().key(key).build().unwrap()
}

fn batch(objects: Vec<ObjectIdentifier>, quiet: bool) -> Delete {
    Delete::builder().set_objects(Some(objects)).quiet(quiet).build().unwrap()
}

#[tokio::test]
async fn delete_objects_returns_each_result() {
    let server = TestServer::new().await;
    let stale = server.put("stale", "1").await;
    server.put("stale", "2").await;
    let exact = server.put("exact", "x").await;
    server.put("plain", "x").await;
    let matching = |key: &str, tag: &str| ObjectIdentifier::builder().key(key).e_tag(tag).build().unwrap();
    let objects = vec![
        object("plain"),
        object("absent"),
        object("dir/"),
        matching("exact", &exact),
        matching("stale", &stale),
        matching("gone", &exact),
        ObjectIdentifier::builder().key("stale").version_id("1").build().unwrap(),
    ];
    let output =
        server.client.delete_objects().bucket(BUCKET).delete(batch(objects, false)).send().await.unwrap();
    let deleted: Vec<_> = output.deleted().iter().map(|deleted| deleted.key().unwrap()).collect();
    assert_eq!(deleted, ["plain", "absent", "dir/", "exact"]);
    let errors: Vec<_> =
        output.errors().iter().map(|error| (error.key().unwrap(), error.code().unwrap())).collect();
    assert_eq!(
        errors,
        [("stale", "PreconditionFailed"), ("gone", "PreconditionFailed"), ("stale", "NotImplemented")]
    );
    let remaining = server.store.list("bucket/").await.unwrap();
    assert_eq!(remaining.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["bucket/stale"]);
}

#[tokio::test]
async fn delete_evaluates_time_and_size() {
    let server = TestServer::new().await;
    let delete = || server.client.delete_object().bucket(BUCKET).key("k");
    for is_batch in [false, true] {
        server.put("k", "body").await;
        let head = server.client.head_object().bucket(BUCKET).key("k").send().await.unwrap();
        let written = *head.last_modified().unwrap();
        let earlier = DateTime::from_secs(written.secs() - 1);
        // The last condition is met. Afterwards, the object is missing, which is no error.
        for (time, size, succeeds) in [
            (None, Some(5), false),
            (Some(earlier), None, false),
            (Some(earlier), Some(4), false),
            (Some(written), Some(4), true),
            (Some(earlier), Some(5), true),
        ] {
            let outcome = if is_batch {
                let object = ObjectIdentifier::builder().key("k").set_last_modified_time(time).set_size(size);
                let batch = batch(vec![object.build().unwrap()], false);
                let output =
                    server.client.delete_objects().bucket(BUCKET).delete(batch).send().await.unwrap();
                output.errors().first().map(|error| error.code().unwrap().to_owned())
            } else {
                let delete = delete().set_if_match_last_modified_time(time).set_if_match_size(size);
                delete.send().await.err().map(|error| status_and_code(&error).1)
            };
            let expected = if succeeds { None } else { Some("PreconditionFailed") };
            assert_eq!(outcome.as_deref(), expected, "{time:?} {size:?}");
        }
        assert_eq!(server.get("k").await, None);
    }
}

#[tokio::test]
async fn delete_objects_quiet_returns_only_errors() {
    let server = TestServer::new().await;
    let tag = server.put("k", "x").await;
    let absent = ObjectIdentifier::builder().key("absent").e_tag(tag).build().unwrap();
    let output = server
        .client
        .delete_objects()
        .bucket(BUCKET)
        .delete(batch(vec![object("k"), absent], true))
        .send()
        .await
        .unwrap();
    assert_eq!((output.deleted().len(), output.errors().len()), (0, 1));
    assert_eq!(server.get("k").await, None);
}

#[tokio::test]
async fn delete_objects_over_limit_is_rejected() {
    let server = TestServer::new().await;
    let keys: Vec<_> = (0..1_000).map(|number| format!("k{number}")).collect();
    assert!(
        server
            .store
            .put_many(keys.iter().map(|key| (format!("{BUCKET}/{key}"), "x")))
            .await
            .iter()
            .all(Result::is_ok)
    );
    let objects = || keys.iter().map(|key| object(key)).collect::<Vec<_>>();
    let mut many = objects();
    many.push(object("one more"));
    let result = server.client.delete_objects().bucket(BUCKET).delete(batch(many, false)).send().await;
    assert_error(result, 400, "MalformedXML");
    let output =
        server.client.delete_objects().bucket(BUCKET).delete(batch(objects(), false)).send().await.unwrap();
    assert_eq!(output.deleted().len(), 1_000);
    assert!(server.store.list("bucket/").await.unwrap().is_empty());
}

#[tokio::test]
async fn delete_objects_wrong_md5_deletes_nothing() {
    let server = TestServer::new().await;
    server.put("k", "x").await;
    let delete = server.client.delete_objects().bucket(BUCKET).delete(batch(vec![object("k")], false));
    let delete = delete.customize().mutate_request(|request| {
        request.headers_mut().insert("content-md5", "AAAAAAAAAAAAAAAAAAAAAA==");
    });
    assert_error(delete.send().await, 400, "BadDigest");
    assert!(server.get("k").await.is_some());
}
