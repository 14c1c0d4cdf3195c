//! Stores that have recorded their layers, and programs that open them in other ways.
#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "the helpers of tests panic like the tests")]

use std::{fs, os::unix::fs::PermissionsExt};

use leasehold::{
    BatchOptions, ErrorKind, Key, Layer, Operation, PutOptions, Store,
    coordination::{Leases, Node},
    layers::{Cache, Compress, Encrypt, KeyRing, Mirror, Verify},
};
use tempfile::TempDir;

const RECORD: &str = "_leasehold/frames";
const ENCRYPT: &str = "{ encrypt = { keys = [{ id = '2026', file = 'key' }] } }";

/// A directory with the store `data`, and a key of zeros.
struct Host(TempDir);

impl Host {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let key = directory.path().join("key");
        fs::write(&key, "0".repeat(64)).unwrap();
        fs::set_permissions(&key, fs::Permissions::from_mode(0o600)).unwrap();
        Self(directory)
    }

    fn url(&self) -> String {
        format!("fs:{}/data?durable=false", self.0.path().display())
    }

    async fn plain(&self) -> Store {
        leasehold::create(&self.url()).await.unwrap()
    }

    async fn stack(&self, url: &str, layers: &str) -> Store {
        let file = self.0.path().join("stack.toml");
        fs::write(&file, format!("store = '{url}'\nlayer = [{layers}]")).unwrap();
        leasehold::create(file.to_str().unwrap()).await.unwrap()
    }
}

fn encrypt() -> Encrypt {
    Encrypt::new(KeyRing::new("2026", [0; 32]).unwrap())
}

async fn text(store: &Store, key: &str) -> String {
    store.get(key).await.unwrap().unwrap().text().await.unwrap()
}

#[tokio::test]
async fn open_of_missing_store_creates_nothing() {
    let host = Host::new();
    let error = leasehold::open(&host.url()).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StoreNotFound);
    assert!(error.message().contains("in Rust, call create"), "{error}");
    assert!(!host.0.path().join("data").exists());
}

#[tokio::test]
async fn layers_in_code_write_to_a_recorded_store() {
    let host = Host::new();
    let stack = host.stack(&host.url(), &format!("{{ verify = {{}} }}, {ENCRYPT}")).await;
    let in_code = host.plain().await.layer(Verify::new()).layer(encrypt()).layer(Compress::default());
    in_code.put("small", "1").await.unwrap();
    in_code.put("large", vec![7; 20 << 20]).await.unwrap();
    assert_eq!(in_code.increment("small", 1).await.unwrap(), 2);
    assert_eq!(text(&stack, "small").await.trim(), "2");

    let put = Operation::Put(Key::new("k").unwrap(), "v".into(), PutOptions::default());
    let plain = host.plain().await;
    assert!(plain.batch(vec![put], BatchOptions::default()).await[0].is_err());
    let error = plain.clone().layer(Verify::new()).put("k", "v").await.unwrap_err();
    assert!(error.message().contains("layer encrypt") && !error.is_indeterminate(), "{error}");
    // A plain handle returns the stored bytes, and may copy them.
    let stored = plain.get("small").await.unwrap().unwrap().bytes().await.unwrap();
    plain.put("small", stored).await.unwrap();
}

#[tokio::test]
async fn other_key_in_code_is_refused() {
    let other = || Encrypt::new(KeyRing::new("2026", [1; 32]).unwrap());
    let host = Host::new();
    let stack = host.stack(&host.url(), &format!("{{ namespace = {{ name = 'app' }} }}, {ENCRYPT}")).await;
    stack.put("k", "kept").await.unwrap();
    let plain = host.plain().await;
    let error = plain.namespace("app").unwrap().layer(other()).put("k", "lost").await.unwrap_err();
    assert!(error.message().contains("another key"), "{error}");
    assert_eq!(text(&stack, "k").await, "kept");
    plain.namespace("elsewhere").unwrap().layer(other()).put("k", "v").await.unwrap();
    host.plain().await.namespace("app").unwrap().layer(encrypt()).put("k", "new").await.unwrap();
}

#[tokio::test]
async fn checks_reach_layers_through_a_wrapper() {
    let host = Host::new();
    host.stack(&host.url(), ENCRYPT).await.put("k", "kept").await.unwrap();
    let wrapped = Store::new(host.plain().await.adapter().clone());
    let other =
        wrapped.clone().layer(|inner| Encrypt::new(KeyRing::new("2026", [1; 32]).unwrap()).layer(inner));
    assert!(other.put("k", "lost").await.unwrap_err().message().contains("another key"));
    assert!(wrapped.put("k", "lost").await.unwrap_err().message().contains("layer encrypt"));
    wrapped.layer(encrypt()).put("k", "new").await.unwrap();
}

#[tokio::test]
async fn other_key_above_atomic_is_refused() {
    let host = Host::new();
    let stack = host.stack(&host.url(), &format!("{{ atomic = {{}} }}, {ENCRYPT}")).await;
    stack.put("k", "kept").await.unwrap();
    let atomic = host.plain().await.layer(leasehold::layers::Atomic::new());
    let other = atomic.clone().layer(Encrypt::new(KeyRing::new("2026", [1; 32]).unwrap()));
    assert!(other.put("k", "lost").await.unwrap_err().message().contains("another key"));
    atomic.layer(encrypt()).put("k", "new").await.unwrap();
}

#[tokio::test]
async fn plain_and_encrypted_handles_share_a_store() {
    let host = Host::new();
    let plain = host.plain().await;
    for (name, store) in [("secret", plain.clone().layer(encrypt())), ("public", plain.clone())] {
        store.put(name, name).await.unwrap();
        let leases = Leases::connect(store.clone(), Node::new(name).unwrap()).await.unwrap();
        leases.acquire(name).await.unwrap().release().await.unwrap();
        assert_eq!(text(&store, name).await, name);
        assert_eq!(store.list(RECORD).await.unwrap().is_empty(), name == "secret");
    }
    assert_eq!(
        text(&plain, RECORD).await,
        r#"{"format":1,"revision":1,"namespaces":{"":{"layers":["encrypt"]}}}"#
    );
}

#[tokio::test]
async fn levels_have_the_layers_of_the_file_and_of_the_program() {
    let host = Host::new();
    let primary = host.stack(&host.url(), &format!("{ENCRYPT}, {{ namespace = {{ name = 'a/b' }} }}")).await;
    let primary = primary.layer(Compress::default()).layer(|inner| inner);
    let mirror = Mirror::new(primary)
        .copy(leasehold::open("mem:").await.unwrap().allow_plain_text())
        .open()
        .await
        .unwrap();
    let [level] = &mirror.store().levels()[..] else { panic!("a mirror is one level") };
    let names = |index: usize| Vec::from_iter(level.members[index].levels.iter().map(|it| it.name.as_str()));
    assert_eq!((&*level.name, &*level.members[1].role, names(1)), ("mirror", "copy 1", vec!["mem:"]));
    assert_eq!(names(0)[1..], ["encrypt", "namespace", "compress", "unknown"]);
}

#[tokio::test]
async fn layer_record_matches_the_sample() {
    let (host, sample) = (Host::new(), include_str!("../samples/0.2.0/frames.json").trim_end());
    host.stack(&host.url(), &format!("{ENCRYPT}, {{ compress = {{}} }}")).await;
    assert_eq!(text(&host.plain().await, RECORD).await, sample);

    let host = Host::new();
    host.plain().await.put(RECORD, sample).await.unwrap();
    assert_eq!(host.plain().await.put("k", "v").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    host.stack(&host.url(), ENCRYPT).await.put("k", "v").await.unwrap();

    host.plain().await.put(RECORD, r#"{"format":2}"#).await.unwrap();
    let error = host.plain().await.put("k", "v").await.unwrap_err();
    assert!(error.message().contains("upgrade this program"), "{error}");
}

#[cfg(feature = "remote")]
#[tokio::test]
async fn layers_work_on_either_side_of_a_server() {
    let serve = async |store| {
        let server =
            leasehold::remote::StoreServer::new(store).anonymous().bind("127.0.0.1:0").await.unwrap();
        (format!("leasehold://{}", server.address()), server)
    };
    let host = Host::new();
    let (url, server) = serve(host.stack(&host.url(), "{ verify = {} }").await).await;
    leasehold::open(&url).await.unwrap().put("plain", "1").await.unwrap();
    host.stack(&url, ENCRYPT).await.put("secret", "2").await.unwrap();
    server.stop().await;

    let host = Host::new();
    let (url, server) = serve(host.plain().await).await;
    host.stack(&url, ENCRYPT).await.put("secret", "2").await.unwrap();
    assert!(leasehold::open(&url).await.unwrap().put("plain", "1").await.is_err());
    assert_eq!(text(&host.stack(&host.url(), ENCRYPT).await, "secret").await, "2");
    server.stop().await;
}

#[tokio::test]
async fn cache_above_encrypt_keeps_values_off_its_disk() {
    for is_disk_encrypted in [false, true] {
        let disk = leasehold::open("mem:").await.unwrap();
        let layered = if is_disk_encrypted { disk.clone().layer(encrypt()) } else { disk.clone() };
        let cache = Cache::revalidate(1 << 20).max_value_bytes(0).on_disk(layered, 1 << 30);
        let store = leasehold::open("mem:").await.unwrap().layer(encrypt()).layer(cache.clone());
        store.put("k", "classified").await.unwrap();
        for _ in 0..3 {
            assert_eq!(text(&store, "k").await, "classified");
        }
        cache.wait_for_disk().await;
        assert_eq!(!disk.list("").all().await.unwrap().is_empty(), is_disk_encrypted);
    }
}

#[tokio::test]
async fn deleting_all_listed_keys_leaves_the_lease_held() {
    let store = leasehold::open("mem:").await.unwrap();
    let leases = async |name| Leases::connect(store.clone(), Node::new(name).unwrap()).await.unwrap();
    let _lease = leases("first").await.acquire("job").await.unwrap();
    store.put("a", "1").await.unwrap();
    for entry in store.list("").await.unwrap() {
        store.delete(entry.key).await.unwrap();
    }
    assert!(store.list("").delimiter('/').await.unwrap().is_empty());
    for list in [store.list("").all(), store.list("_locks"), store.list("_locks/j")] {
        assert!(list.await.unwrap().iter().any(|entry| entry.key.as_str() == "_locks/job"));
    }
}
