//! The test of a server, its saved findings, and the checks that follow from them.

use std::time::Duration;

use futures_util::future::try_join_all;
use leasehold_core::{Attributes, Capability, ErrorKind, Key, Precondition, PutOptions, Store, Version};
use leasehold_testkit::{CapturedLog, TestClock};

use crate::odd_server::{OddServer, State, error};

const UNSUPPORTED: ErrorKind = ErrorKind::Unsupported(Capability::ConditionalPut);

/// Starts a server with the faults of MinIO, and saves its findings.
async fn like_minio() -> OddServer {
    let server =
        OddServer::start(State { hides_nested: true, matches_missing_key: true, ..State::default() }).await;
    server.store().await.put("first", "").await.unwrap();
    server.requests();
    server
}

fn methods(server: &OddServer) -> String {
    let mut methods =
        Vec::from_iter(server.requests().iter().map(|it| it.split(' ').next().unwrap().to_owned()));
    methods.sort();
    methods.join(" ")
}

#[tokio::test]
async fn later_client_reads_the_findings_once() {
    let server = OddServer::start(State::default()).await;
    let first = server.store().await;
    try_join_all((0..20).map(|number| first.put(format!("k{number}"), "").into_future())).await.unwrap();
    assert_eq!(
        server.requests().iter().filter(|it| it.starts_with("PUT") && it.ends_with("/nested")).count(),
        1
    );
    assert_eq!(server.state().objects.len(), 21, "only the record stays");

    let later = server.store().await;
    later.put("a/b", "").if_absent().await.unwrap();
    later.put("a", "").await.unwrap();
    assert_eq!(methods(&server), "GET PUT PUT");
    assert_eq!(later.list("").all().await.unwrap().len(), 22, "the record is not listed");
}

#[tokio::test]
async fn reads_and_lists_write_nothing() {
    let server = OddServer::start(State::default()).await;
    server.state().objects.insert("a//b".to_owned(), ("value".into(), "1".to_owned()));
    let store = server.store().await;
    assert_eq!(store.get("a//b").await.unwrap().unwrap().text().await.unwrap(), "value");
    assert_eq!(store.list("").await.unwrap().len(), 1);
    assert_eq!(methods(&server), "GET GET GET GET");
}

#[tokio::test]
async fn test_writes_only_below_its_prefix() {
    let server = OddServer::start(State { hides_nested: true, ..State::default() }).await;
    server.script(|request| (!request.contains("team/a/")).then(|| error(403, "AccessDenied")));
    let log = CapturedLog::start(tracing::Level::WARN);
    let store =
        Store::new(server.builder().test_prefix("team/a").await.unwrap()).namespace("team/a").unwrap();
    store.put("k", "").await.unwrap();
    assert!(store.put("k/1", "").await.unwrap_err().message().contains("has \"k\""));
    assert_eq!((store.list("").all().await.unwrap().len(), log.text().as_str()), (1, ""));
}

#[tokio::test]
async fn record_of_another_server_is_not_used() {
    let exact = OddServer::start(State::default()).await;
    exact.store().await.put("k", "").await.unwrap();
    let objects = exact.state().objects.clone();
    let copy = OddServer::start(State { ignores_conditions: true, objects, ..State::default() }).await;
    assert_eq!(copy.store().await.put("k", "").if_absent().await.unwrap_err().kind(), UNSUPPORTED);
}

#[tokio::test]
async fn saved_refusal_is_tested_again() {
    let server = OddServer::start(State { ignores_conditions: true, ..State::default() }).await;
    assert_eq!(server.store().await.increment("n", 1).await.unwrap_err().kind(), UNSUPPORTED);
    server.state().ignores_conditions = false;
    assert_eq!(server.store().await.increment("n", 1).await.unwrap(), 1);
}

#[tokio::test]
async fn server_that_needs_unquoted_etags_has_exact_swaps() {
    let server = OddServer::start(State { needs_unquoted_etag: true, ..State::default() }).await;
    let first = server.store().await.put("k", "1").await.unwrap();
    let store = server.store().await;
    let longer = Version::new(format!("{}0", first.as_str()));
    assert!(store.put("k", "2").if_match(longer).await.unwrap_err().is_lost_race());
    store.put("k", "2").if_match(first.clone()).await.unwrap();
    assert!(store.put("k", "3").if_match(first).await.unwrap_err().is_lost_race());
    assert_eq!(store.increment("k", 1).await.unwrap(), 3);
    leasehold_coordination::test_conditional_writes(&store).await.unwrap();
}

#[tokio::test]
async fn denied_test_warns_once_and_locks_still_refuse() {
    for denied in ["_leasehold/server/", "list-type"] {
        let server = OddServer::start(State { ignores_conditions: true, ..State::default() }).await;
        server.script(move |request| request.contains(denied).then(|| error(403, "AccessDenied")));
        let (log, store) = (CapturedLog::start(tracing::Level::WARN), server.store().await);
        store.put("a", "").await.unwrap();
        server.requests();
        store.put("b", "").await.unwrap();
        assert_eq!((methods(&server).as_str(), log.text().matches("not checked").count()), ("PUT", 1));
        let refusal = leasehold_coordination::test_conditional_writes(&store).await.unwrap_err();
        assert_eq!(refusal.kind(), UNSUPPORTED);
    }
}

#[tokio::test]
async fn failed_test_fails_the_write_and_is_not_remembered() {
    for (status, code, key) in [
        (500, "InternalError", ""),
        (403, "InvalidAccessKeyId", ""),
        (507, "", "/missing"),
        (507, "", "/nested/a"),
    ] {
        let server = OddServer::start(State { ignores_conditions: true, ..State::default() }).await;
        server.script(move |request| {
            (request.starts_with("PUT") && request.ends_with(key)).then(|| error(status, code))
        });
        let store = server.store().await;
        let error = store.put("k", "").if_absent().await.unwrap_err();
        assert!(!error.is_indeterminate() && error.kind() != UNSUPPORTED, "{error}");
        server.state().script = None;
        assert_eq!(store.put("k", "").if_absent().await.unwrap_err().kind(), UNSUPPORTED);
    }
}

#[tokio::test]
async fn gateway_that_fails_for_odd_paths_refuses_only_such_keys() {
    for status in [307, 403, 502] {
        let server = OddServer::start(State::default()).await;
        server.script(move |request| request.contains('\\').then(|| error(status, "")));
        let store = server.store().await;
        store.put("k", "").if_absent().await.unwrap();
        assert!(store.put("a\\b", "").await.unwrap_err().message().contains("with a backslash"));
    }
}

/// On a MinIO with several erasure sets, the pair of the test can be the only one listed.
#[tokio::test]
async fn findings_of_an_outdated_test_are_replaced() {
    let server = OddServer::start(State::default()).await;
    server.store().await.put("a", "").await.unwrap();
    let record = server.state().objects.keys().next().unwrap().clone();
    let saved = || String::from_utf8(server.state().objects[&record].0.to_vec()).unwrap();
    let outdated = saved().replace(r#""revision":1,"#, "");
    server.state().objects.get_mut(&record).unwrap().0 = outdated.into();
    // Behind a gateway, only a query reaches the server unchanged.
    server.script(|request| {
        (request.starts_with("GET") && request.contains("/./"))
            .then(|| error(400, "XMinioInvalidResourceName"))
    });
    assert!(server.store().await.put("a/b", "").await.unwrap_err().message().contains("has \"a\""));
    assert!(saved().contains(r#""revision":1,"hides_nested":true"#), "{}", saved());
}

#[tokio::test]
async fn delete_marker_is_in_the_way_of_a_new_key() {
    let server = like_minio().await;
    server.state().delete_markers.push("old".to_owned());
    let error = server.store().await.put("old/new", "").await.unwrap_err();
    assert!(error.message().contains("has \"old\""), "{error}");
}

#[tokio::test]
async fn check_of_a_new_key_remembers_folders_for_a_minute() {
    let (server, clock) = (like_minio().await, TestClock::manual());
    let store = Store::new(server.builder().environment(clock.environment()).await.unwrap());
    let version = store.put("a/b/1", "").await.unwrap();
    assert_eq!(methods(&server), "GET GET HEAD HEAD PUT", "the record, a list, and two folders");
    store.put("a/b/2", "").await.unwrap();
    assert_eq!(methods(&server), "GET PUT");
    store.put("a/b/1", "").if_match(version).await.unwrap();
    assert_eq!(methods(&server), "HEAD PUT", "only the read of the key");
    clock.advance(Duration::from_secs(60));
    store.put("a/b/3", "").await.unwrap();
    assert_eq!(methods(&server), "GET HEAD HEAD PUT");
}

#[tokio::test]
async fn own_records_need_no_check() {
    let server = like_minio().await;
    let store = server.store().await;
    let version = store.put(Key::new("_locks/backup/db").unwrap(), "").if_absent().await.unwrap();
    assert_eq!(
        store.put(Key::new("_locks/backup").unwrap(), "").if_absent().await.unwrap_err().kind(),
        ErrorKind::InvalidInput
    );
    server.requests();
    store.put(Key::new("_locks/backup/db").unwrap(), "").if_match(version).await.unwrap();
    store.put("_cluster/logs/a/0/0/slots/1", "").if_absent().await.unwrap();
    store.put("_snapshots/data/1/2", "").await.unwrap();
    assert_eq!(methods(&server), "PUT PUT PUT");
}

#[tokio::test]
async fn job_checks_its_keys_with_one_list() {
    let server = like_minio().await;
    server.store().await.put("a/50/below", "").await.unwrap();
    let store = server.store().await;
    let put = async |key: String| {
        let options = PutOptions::of_job(Precondition::Absent, Attributes::new());
        store.adapter().put(&Key::new(key)?, "".into(), options).await
    };
    server.requests();
    try_join_all((0..50).map(|number| put(format!("a/{number}")))).await.unwrap();
    assert_eq!(methods(&server).replace(" PUT", ""), "GET GET HEAD", "the record, a list, and the folder");
    assert!(put("a/50".to_owned()).await.unwrap_err().message().contains("a/50/below"));
    assert!(put("a/49/below".to_owned()).await.unwrap_err().message().contains("a/49"));
}

#[tokio::test]
async fn caller_that_may_only_write_leaves_one_key() {
    let server = like_minio().await;
    let version = server.store().await.head("first").await.unwrap().unwrap().version;
    let store = server.store().await;
    store.put("second", "").await.unwrap();
    server.script(|request| (!request.starts_with("PUT")).then(|| error(403, "AccessDenied")));
    store.put("first", "").if_match(version).await.unwrap();
    for _ in 0..3 {
        server.store().await.put("first", "").await.unwrap();
    }
    assert_eq!(server.state().objects.len(), 4, "two values, the record and the probe");
}

#[tokio::test]
async fn folder_marker_is_deleted_from_a_full_bucket() {
    let server = OddServer::start(State::default()).await;
    server.state().objects.insert("a/".to_owned(), ("".into(), "1".to_owned()));
    server.script(|request| request.starts_with("PUT").then(|| error(507, "")));
    server.store().await.delete("a/").await.unwrap();
    assert!(server.state().objects.is_empty());
}

#[tokio::test]
async fn level_on_a_tested_server_starts_near_its_name() {
    let server = like_minio().await;
    let store = server.store().await;
    store.put("k", "").await.unwrap();
    store.list("").start_after("img-5").delimiter('/').allow_empty_prefixes().await.unwrap();
    assert!(server.requests().pop().unwrap().contains("start-after=img-4"));
}
