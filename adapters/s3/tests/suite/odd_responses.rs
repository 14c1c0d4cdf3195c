//! Responses of servers on which other clients work, and hostile ones.

use leasehold_core::{DeleteOptions, ErrorKind, Key, Operation, Outcome, Result, Store};

use crate::odd_server::{OddServer, Reply, State, error, reply, with_header};

/// Starts a server with the keys `a` and `b`, which has `script` for the requests with `words`.
async fn server_with(
    words: &'static str,
    script: impl Fn(&str) -> Reply + Send + 'static,
) -> (OddServer, Store) {
    let objects = ["a", "b"].map(|key| (key.to_owned(), ("value".into(), "1".to_owned()))).into();
    let server = OddServer::start(State { objects, ..State::default() }).await;
    server.script(move |request| request.contains(words).then(|| script(request)));
    let store = server.store().await;
    (server, store)
}

async fn delete_all(store: &Store, keys: &[&str]) -> Vec<Result<Outcome>> {
    let deletes = keys.iter().map(|key| Operation::Delete(Key::new(key).unwrap(), DeleteOptions::default()));
    store.batch(deletes.collect(), Default::default()).await
}

#[tokio::test]
async fn list_without_encoding_keeps_each_name() {
    let server = OddServer::start(State::default()).await;
    let (store, keys) = (server.store().await, [" a ", "100%25", "a+b"]);
    for key in keys {
        store.put(key, "").await.unwrap();
    }
    assert_eq!(Vec::from_iter(store.list("").await.unwrap().iter().map(|it| it.key.as_str())), keys);
}

#[tokio::test]
async fn list_without_a_usable_etag_reads_the_version() {
    let page = "<ListBucketResult><Contents><Key>a</Key><Size>5</Size></Contents>\
                <Contents><Key>b</Key><ETag>\u{1b}[2J</ETag><Size>5</Size></Contents></ListBucketResult>";
    let (_server, store) = server_with("list-type", move |_| reply(200, page)).await;
    assert_eq!(
        Vec::from_iter(store.list("").await.unwrap().iter().map(|it| it.metadata.version.as_str())),
        ["1", "1"]
    );
}

#[tokio::test]
async fn list_with_alternating_tokens_ends_with_an_error() {
    let page = |request: &str| {
        let token = if request.contains("token=A") { "B" } else { "A" };
        let rest =
            format!("<IsTruncated>true</IsTruncated><NextContinuationToken>{token}</NextContinuationToken>");
        reply(200, format!("<ListBucketResult>{rest}</ListBucketResult>"))
    };
    let (_server, store) = server_with("list-type", page).await;
    assert!(store.list("").await.unwrap_err().message().contains("does not return the rest"));
}

#[tokio::test]
async fn level_with_one_folder_on_each_page_ends_with_an_error() {
    let page = |request: &str| {
        let token = request.split(['=', '&']).nth(1).and_then(|it| it.parse().ok()).unwrap_or(0) + 1;
        let rest =
            format!("<IsTruncated>true</IsTruncated><NextContinuationToken>{token}</NextContinuationToken>");
        let folder = "<CommonPrefixes><Prefix>a/</Prefix></CommonPrefixes>";
        reply(200, format!("<ListBucketResult>{rest}{folder}</ListBucketResult>"))
    };
    let (server, store) = server_with("list-type", page).await;
    let error = store.list("").delimiter('/').allow_empty_prefixes().await.unwrap_err();
    assert!(error.message().contains("does not return the rest"), "{error}");
    assert!(server.requests().len() > 100, "a large folder can have many pages");
}

#[tokio::test]
async fn deletes_go_singly_without_a_bulk_delete() {
    let (server, store) = server_with("?delete", |_| error(501, "NotImplemented")).await;
    assert!(delete_all(&store, &["a", "b"]).await.iter().all(Result::is_ok));
    assert!(server.state().objects.is_empty());
}

#[tokio::test]
async fn bulk_delete_reads_alternating_results() {
    let results = "<DeleteResult><Deleted><Key>a</Key></Deleted><Error><Key>b</Key><Code>AccessDenied</Code></Error>\
                   <Deleted><Key>c</Key></Deleted></DeleteResult>";
    let (_server, store) = server_with("?delete", move |_| reply(200, results)).await;
    let kinds = delete_all(&store, &["a", "b", "c"]).await.into_iter().map(|it| it.err().map(|it| it.kind()));
    assert_eq!(Vec::from_iter(kinds), [None, Some(ErrorKind::PermissionDenied), None]);
}

#[tokio::test]
async fn get_without_a_length_must_have_the_stored_size() {
    for content in ["value", "val"] {
        let chunked = move |_: &str| {
            with_header(with_header(reply(200, content), "etag", "1"), "transfer-encoding", "chunked")
        };
        let (_server, store) = server_with("GET /bucket/a", chunked).await;
        let text = async { store.get("a").await?.unwrap().text().await }.await;
        assert_eq!(text.ok().as_deref(), (content == "value").then_some(content));
    }
}

#[tokio::test]
async fn errors_name_their_remedy() {
    for (status, code, remedy) in [
        (400, "ExpiredToken", "have expired"),
        (403, "SecondLevelDomainForbidden", "path_style"),
        (403, "ExpiredRequest", "have expired"),
    ] {
        let (_server, store) = server_with("/bucket/a", move |_| error(status, code)).await;
        let error = if status == 400 {
            store.head("a").await.unwrap_err()
        } else {
            store.get("a").await.unwrap_err()
        };
        assert!(error.message().contains(remedy), "{error}");
    }
}

#[tokio::test]
async fn error_text_cannot_control_a_terminal() {
    let (_server, store) = server_with("/bucket/a", |_| error(400, "\u{1b}[2JBad\u{9b}")).await;
    let error = store.get("a").await.unwrap_err();
    let text = format!("{error} {}", std::error::Error::source(&error).unwrap());
    assert!(text.contains("Bad") && !text.contains(char::is_control), "{text:?}");
}

#[tokio::test]
async fn existing_bucket_is_not_created_again() {
    let server = OddServer::start(State::default()).await;
    server.builder().create(true).await.unwrap();
    assert_eq!(server.requests(), ["HEAD /bucket"]);
}
