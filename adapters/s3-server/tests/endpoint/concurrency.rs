//! Concurrent conditional requests, of which exactly one must succeed.

use aws_sdk_s3::{Client, primitives::ByteStream};
use futures_util::future::join_all;
use leasehold_conformance::Effort;
use leasehold_core::Store;
use leasehold_fs::Fs;

use crate::support::{ACCESS_KEY, BUCKET, SECRET_KEY, TestServer, client, status_and_code};

const CLIENTS: usize = 32;
const ROUNDS: usize = 20;

async fn servers() -> Vec<(TestServer, Option<tempfile::TempDir>)> {
    let directory = tempfile::tempdir().unwrap();
    let store = Fs::open(directory.path()).create(true).durable(false).await.unwrap();
    vec![(TestServer::new().await, None), (TestServer::with_store(Store::new(store)).await, Some(directory))]
}

async fn put(
    client: Client,
    key: String,
    body: String,
    if_match: Option<String>,
) -> Result<String, (u16, String)> {
    let put = client.put_object().bucket(BUCKET).key(key).body(ByteStream::from(body.into_bytes()));
    let put = match if_match {
        Some(tag) => put.if_match(tag),
        None => put.if_none_match("*"),
    };
    put.send().await.map(|put| put.e_tag.unwrap_or_default()).map_err(|error| status_and_code(&error))
}

fn precondition_failed() -> (u16, String) {
    (412, "PreconditionFailed".into())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_creates_one_succeeds() {
    for (server, _directory) in servers().await {
        for round in 0..Effort::from_environment().rounds(ROUNDS) {
            let key = format!("create-{round}");
            let writes = (0..CLIENTS)
                .map(|name| tokio::spawn(put(server.client.clone(), key.clone(), name.to_string(), None)));
            let results: Vec<_> = join_all(writes).await.into_iter().map(Result::unwrap).collect();
            let successes: Vec<_> = results.iter().enumerate().filter(|(_, result)| result.is_ok()).collect();
            assert_eq!(successes.len(), 1, "round {round}: {results:?}");
            assert!(
                results
                    .iter()
                    .all(|result| result.as_ref().err().is_none_or(|error| *error == precondition_failed()))
            );
            assert_eq!(server.get(&key).await.unwrap(), successes[0].0.to_string().into_bytes());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_updates_of_one_version_one_succeeds() {
    for (server, _directory) in servers().await {
        let mut tag = server.put("k", "begin").await;
        for round in 0..Effort::from_environment().rounds(ROUNDS) {
            let write =
                |name: usize| put(server.client.clone(), "k".into(), name.to_string(), Some(tag.clone()));
            let results = join_all((0..CLIENTS).map(|name| tokio::spawn(write(name)))).await;
            let results: Vec<_> = results.into_iter().map(Result::unwrap).collect();
            let mut successes = results.iter().filter_map(|result| result.as_ref().ok());
            let success = successes.next().cloned();
            assert!(success.is_some() && successes.next().is_none(), "round {round}: {results:?}");
            assert!(
                results
                    .iter()
                    .all(|result| result.as_ref().err().is_none_or(|error| *error == precondition_failed()))
            );
            tag = success.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_delete_and_update_one_succeeds() {
    for (server, _directory) in servers().await {
        for round in 0..100 {
            let tag = server.put("k", "begin").await;
            let write =
                tokio::spawn(put(server.client.clone(), "k".into(), "written".into(), Some(tag.clone())));
            let delete = server.client.delete_object().bucket(BUCKET).key("k").if_match(tag).send();
            let delete = tokio::spawn(async move { delete.await.map_err(|error| status_and_code(&error)) });
            let (written, deleted) = (write.await.unwrap(), delete.await.unwrap());
            match (&written, &deleted) {
                (Ok(_), Err(error)) => {
                    assert_eq!(*error, precondition_failed());
                    assert_eq!(server.get("k").await.unwrap(), b"written");
                }
                (Err(error), Ok(_)) => {
                    assert!([412, 404].contains(&error.0), "{error:?}");
                    assert_eq!(server.get("k").await, None);
                }
                both => panic!("round {round}: {both:?}"),
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counter_shared_by_two_servers_loses_no_update() {
    const STEPS: usize = 12;
    let server = TestServer::new().await;
    let other = TestServer::with_store(server.store.clone()).await;
    server.put("counter", "0").await;
    let clients = (0..8).map(|name| {
        let server = if name % 2 == 0 { &server.handle } else { &other.handle };
        let client = client(&server.url(), ACCESS_KEY, SECRET_KEY);
        tokio::spawn(async move {
            let mut done = 0;
            while done < STEPS {
                let object = client.get_object().bucket(BUCKET).key("counter").send().await.unwrap();
                let tag = object.e_tag().unwrap().to_owned();
                let bytes = object.body.collect().await.unwrap().to_vec();
                let next = String::from_utf8(bytes).unwrap().parse::<usize>().unwrap() + 1;
                match put(client.clone(), "counter".into(), next.to_string(), Some(tag)).await {
                    Ok(_) => done += 1,
                    Err(error) => assert_eq!(error, precondition_failed()),
                }
            }
        })
    });
    for client in join_all(clients).await {
        client.unwrap();
    }
    assert_eq!(server.get("counter").await.unwrap(), (8 * STEPS).to_string().into_bytes());
}
