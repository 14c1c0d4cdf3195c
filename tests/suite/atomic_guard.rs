//! Stores that are used through the layer `Atomic`, and programs that open them without it.
#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "the helpers of tests panic like the tests")]

use std::{fmt::Debug, fs};

use leasehold::{
    Error, ErrorKind, Result, Store,
    coordination::{Leases, Node},
    layers::{Atomic, Encrypt, KeyRing},
    snapshots::SnapshotRepository,
};
use tempfile::TempDir;

const ATOMIC: &str = "\n[[layer]]\natomic = {}";

/// A directory with stores and stack files.
struct Host(TempDir);

impl Host {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    async fn open(&self) -> Store {
        leasehold::create(&format!("fs:{}/a?durable=false", self.0.path().display())).await.unwrap()
    }

    async fn open_stack(&self, text: &str) -> Store {
        let file = self.0.path().join("stack.toml");
        fs::write(&file, text).unwrap();
        leasehold::create(file.to_str().unwrap()).await.unwrap()
    }
}

/// Adds 1 to the keys `x` and `y`, and returns their sum.
async fn count(store: &Store) -> Result<u64> {
    let sum = store.transaction(|tx| async move {
        let mut sum = 0;
        for key in ["x", "y"] {
            let next = tx.get_json::<u64>(key).await?.unwrap_or(0) + 1;
            tx.put_json(key, &next)?;
            sum += next;
        }
        Ok::<_, Error>(sum)
    });
    let sum = sum.await?;
    store.flush().await.map(|()| sum)
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T>, words: &str) {
    let error = result.unwrap_err();
    assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains(words), "{error}");
}

#[tokio::test]
async fn plain_calls_on_a_store_with_the_layer_are_refused() {
    let host = Host::new();
    let store = host.open().await.layer(Atomic::new());
    assert_eq!(count(&store).await.unwrap(), 2);
    let plain = host.open().await;
    for key in ["x", "missing"] {
        assert_refused(plain.get(key).await, "layer Atomic");
        assert_refused(plain.head(key).await, "layer Atomic");
        assert_refused(plain.put(key, "1").await, "layer Atomic");
        assert_refused(plain.delete(key).await, "layer Atomic");
        assert_refused(plain.increment(key, 1).await, "layer Atomic");
        assert_refused(plain.get_many([key]).await.remove(0), "layer Atomic");
        assert_refused(plain.put_many([(key, "1")]).await.remove(0), "layer Atomic");
    }
    assert_refused(plain.list("").all().await, "layer Atomic");
    assert_eq!(count(&host.open().await.layer(Atomic::new())).await.unwrap(), 4);
}

#[tokio::test]
async fn handle_from_before_the_layer_returns_no_header() {
    for below in ["", "\n[[layer]]\nverify = {}", "\n[[layer]]\nnamespace = { name = 'bank' }"] {
        let (host, stack) = (Host::new(), format!("store = 'fs:a?durable=false'{below}"));
        let early = host.open_stack(&stack).await;
        // A value of a program can look like a header.
        early.put("text", "leasehold-atomic is a format\n").await.unwrap();
        early.get("text").await.unwrap().unwrap().bytes().await.unwrap();
        early.delete("text").await.unwrap();
        count(&host.open_stack(&(stack + ATOMIC)).await).await.unwrap();
        assert_refused(async { early.get("x").await?.unwrap().bytes().await }.await, "layer Atomic");
        assert_refused(early.get_many(["x"]).await.remove(0), "layer Atomic");
    }
}

#[tokio::test]
async fn lease_is_the_same_with_and_without_the_layer() {
    let host = Host::new();
    let store = host.open().await.layer(Atomic::new());
    count(&store).await.unwrap();
    let leases = async |store, name| Leases::connect(store, Node::new(name).unwrap()).await.unwrap();
    let (plain, layered) = (leases(host.open().await, "plain").await, leases(store, "layered").await);
    let first = plain.acquire("job").await.unwrap();
    let token = first.token();
    first.release().await.unwrap();
    assert!(layered.acquire("job").await.unwrap().token() > token);
}

#[tokio::test]
async fn layer_over_a_namespace_guards_only_its_keys() {
    let host = Host::new();
    let open_bank = async || {
        let encrypt = Encrypt::new(KeyRing::new("1", [7; 32]).unwrap());
        host.open().await.namespace("apps/bank").unwrap().layer(encrypt).layer(Atomic::new())
    };
    count(&open_bank().await).await.unwrap();
    let plain = host.open().await;
    assert_refused(plain.put("apps/bank/x", "1").await, "over the namespace \"apps/bank\"");
    assert_refused(plain.namespace("apps/bank").unwrap().get("x").await, "layer Atomic");
    for key in ["x", "apps/bank", "apps/banks/x"] {
        plain.put(key, "1").await.unwrap();
    }
    // A layer at another depth would lock out the first one.
    for name in ["apps", "apps/bank/inner"] {
        let other = host.open().await.namespace(name).unwrap().layer(Atomic::new());
        assert_refused(other.put("z", "1").await, "over the namespace \"apps/bank\"");
    }
    assert_refused(count(&host.open().await.layer(Atomic::new())).await, "at the same place");
    assert_eq!(count(&open_bank().await).await.unwrap(), 4);

    // An operator has removed the whole namespace with other tools.
    fs::remove_dir_all(host.0.path().join("a/apps%/bank%")).unwrap();
    host.open().await.put("apps/bank/x", "1").await.unwrap();
}

#[tokio::test]
async fn namespaces_record_matches_the_sample() {
    let host = Host::new();
    let (plain, key) = (host.open().await, "_cluster/atomic/namespaces");
    plain.put(key, r#"{"format":1,"prefixes":["a/"]}"#).await.unwrap();
    count(&host.open().await.namespace("b").unwrap().layer(Atomic::new())).await.unwrap();
    let stored = plain.get(key).await.unwrap().unwrap().text().await.unwrap();
    assert_eq!(stored, r#"{"format":1,"prefixes":["a/","b/"]}"#);
    plain.put(key, r#"{"format":2}"#).await.unwrap();
    assert_refused(host.open().await.get("c").await, "upgrade this program");
}

#[tokio::test]
async fn reads_through_a_layer_added_by_mistake_change_nothing() {
    let host = Host::new();
    host.open().await.put("x", "1").await.unwrap();
    let mistaken = host.open().await.layer(Atomic::new());
    assert_eq!(mistaken.get_json("x").await.unwrap(), Some(1));
    assert_eq!(mistaken.list("").all().await.unwrap().len(), 1);
    assert_eq!(host.open().await.increment("x", 1).await.unwrap(), 2);
}

#[tokio::test]
async fn stack_file_that_has_lost_the_layer_is_refused() {
    const A: &str = "'fs:a?durable=false'";
    const B: &str = "'fs:b?durable=false'";
    for stack in [
        format!("store = {A}\n[[layer]]\nverify = {{}}"),
        format!("store = {A}\n[[layer]]\nnamespace = {{ name = 'bank' }}"),
        format!("store = {A}\n[[layer]]\ncache = {{ mode = 'revalidate', capacity = '1MiB' }}"),
        format!("store = {A}\n[[layer]]\nbatch = {{ mode = 'group-commit', wait = '1ms' }}"),
        format!("store = [{{ keys = 'x', url = {A} }}, {{ url = {B} }}]"),
        format!("store = {{ partitions = [{A}, {B}] }}"),
        format!("store = {{ home = {A}, copies = [{B}] }}"),
        format!("store = {{ hot = {A}, cold = {B} }}"),
    ] {
        let host = Host::new();
        for sum in [2, 4] {
            assert_eq!(
                count(&host.open_stack(&(stack.clone() + ATOMIC)).await).await.unwrap(),
                sum,
                "{stack}"
            );
            let plain = host.open_stack(&stack).await;
            assert_refused(plain.get("x").await, "atomic = {}");
            assert_refused(plain.put("y", "0").await, "atomic = {}");
        }
    }
}

#[cfg(feature = "remote")]
#[tokio::test]
async fn clients_of_a_served_store_use_its_layer() {
    use leasehold::remote::StoreServer;

    let host = Host::new();
    let store = host.open().await.layer(Atomic::new());
    assert_eq!(count(&store).await.unwrap(), 2);
    let server = StoreServer::new(store.clone()).anonymous().bind("127.0.0.1:0").await.unwrap();
    let url = format!("leasehold://{}", server.address());
    let client = leasehold::open(&url).await.unwrap();
    assert_eq!(count(&client).await.unwrap(), 4);
    client.put("x", "7").await.unwrap();
    assert_eq!(client.list("").all().await.unwrap().len(), 2);

    let doubled = leasehold::open(&url).await.unwrap().layer(Atomic::new());
    assert_refused(doubled.put("x", "8").await, "has the layer Atomic already");
    assert_refused(count(&doubled).await, "has the layer Atomic already");
    assert_eq!(store.get_json("x").await.unwrap(), Some(7));
    server.stop().await;
}

#[tokio::test]
async fn snapshot_is_created_only_through_the_layer() {
    let store = leasehold::open("mem:").await.unwrap();
    let repository = SnapshotRepository::new(leasehold::open("mem:").await.unwrap()).unwrap();
    let bank = store.namespace("bank").unwrap().layer(Atomic::new());
    count(&bank).await.unwrap();
    // The layer has used this handle, so only the snapshot itself can refuse it.
    assert_refused(repository.create(&store).await, "Atomic over the namespace \"bank\"");
    let snapshot = repository.create(&bank).await.unwrap();
    let restored = leasehold::open("mem:").await.unwrap();
    repository.restore(&snapshot, &restored).await.unwrap();
    assert_eq!(count(&restored).await.unwrap(), 4);
}
