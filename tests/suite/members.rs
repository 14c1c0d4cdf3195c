//! Members of combined stores that fail, or that a program opens alone.
#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "the helpers of tests panic like the tests")]

use std::fs;

use leasehold::{
    ErrorKind, OpenStack, Stack, Store,
    coordination::{Leases, Node},
    layers::{Migration, Mirror, Partitioned, Route, Tiered, route::RouteChange, tiered::TierChange},
};
use leasehold_core::safety::Refusal;
use leasehold_testkit::text;
use tempfile::TempDir;

const TIERED: &str = r#"store = { hot = "fs:a?durable=false", cold = "fs:b?durable=false", min-idle = "0s", min-bytes = "100" }"#;
const MIRROR: &str = r#"store = { home = "fs:a?durable=false", copies = ["fs:b?durable=false"] }"#;
const ROUTE: &str =
    r#"store = [{ keys = "a/**", url = "fs:a?durable=false" }, { url = "fs:b?durable=false" }]"#;
const GEO: &str = r#"store = { region = "a", regions = [{ name = "a", url = "fs:a?durable=false", keys = "a/**" }, { name = "b", url = "fs:b?durable=false" }] }"#;

/// A directory with stack files and their stores.
struct Host(TempDir);

impl Host {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> String {
        self.0.path().join(name).to_str().unwrap().to_owned()
    }

    async fn try_open(&self, text: &str) -> leasehold::Result<OpenStack> {
        fs::write(self.path("stack.toml"), text).unwrap();
        Stack::load(self.path("stack.toml"))?.create().await
    }

    async fn open(&self, text: &str) -> OpenStack {
        self.try_open(text).await.unwrap()
    }

    async fn alone(&self, name: &str) -> Store {
        leasehold::create(&self.path(name)).await.unwrap()
    }

    fn rename(&self, from: &str, to: &str) {
        fs::rename(self.path(from), self.path(to)).unwrap();
    }

    /// Writes a file again, as `cp` does: without its attributes.
    fn strip_attributes(&self, name: &str) {
        fs::write(self.path("stripped"), fs::read(self.path(name)).unwrap()).unwrap();
        self.rename("stripped", name);
    }
}

async fn keys(store: &Store) -> Vec<String> {
    let entries = store.list("").await.unwrap();
    entries.iter().map(|entry| entry.key.to_string()).filter(|key| !key.starts_with('_')).collect()
}

#[tokio::test]
async fn unmounted_member_stops_only_its_own_keys() {
    for stack in [TIERED, MIRROR, ROUTE, GEO] {
        let host = Host::new();
        host.open(stack).await;
        host.rename("b", "disk");
        fs::create_dir(host.path("b")).unwrap();

        let opened = host.open(stack).await;
        opened.store.put("a/1", "v").await.unwrap();
        assert_eq!(text(&opened.store, "a/1").await.unwrap(), "v");
        let failure = async || match (opened.tiered.first(), opened.mirrors.first()) {
            (Some(tiered), _) => tiered.run().await.err(),
            (_, Some(mirror)) if stack == MIRROR => mirror.run().await.err(),
            _ => opened.store.put("b/1", "v").await.err(),
        };
        let error = failure().await.unwrap();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{error}");
        assert!(error.to_string().contains(&host.path("b")), "{error}");
        assert_eq!(fs::read_dir(host.path("b")).unwrap().count(), 0, "{stack}");

        host.rename("disk", "b");
        // The first call can share an attempt to open the store that the replication began earlier.
        _ = failure().await;
        assert!(failure().await.is_none(), "{stack}");
    }
}

#[tokio::test]
async fn unmounted_partition_or_old_store_stops_only_its_keys() {
    let partitions = r#"store = { partitions = ["fs:a?durable=false", "fs:b?durable=false"] }"#;
    for stack in [partitions, r#"store = { old = "fs:b?durable=false", new = "fs:a?durable=false" }"#] {
        let host = Host::new();
        host.alone("b").await;
        let store = host.open(stack).await.store;
        let keys: Vec<_> = (0..40).map(|index| format!("k{index}")).collect();
        for key in &keys {
            store.put(key, "v").await.unwrap();
        }
        host.rename("b", "disk");
        let store = host.open(stack).await.store;
        let in_a = |key: &&String| fs::exists(host.path(&format!("a/{key}"))).unwrap();
        assert!(keys.iter().any(|key| in_a(&key)));
        for key in &keys {
            assert_eq!(store.get(key).await.is_ok_and(|found| found.is_some()), in_a(&key), "{stack}");
        }
        assert_eq!(store.list("").await.unwrap_err().kind(), ErrorKind::Unavailable, "{stack}");
        host.rename("disk", "b");
        assert_eq!(store.list("k").await.unwrap().len(), keys.len());
    }
}

#[tokio::test]
async fn failed_combined_member_stops_only_its_own_keys() {
    let outer = r#"store = [{ keys = "a/**", url = "inner.toml" }, { url = "fs:c?durable=false" }]"#;
    let partitions = r#"store = { partitions = ["fs:a?durable=false", "fs:b?durable=false"] }"#;
    let migration = r#"store = { old = "fs:b?durable=false", new = "fs:a?durable=false" }"#;
    let all_down = [TIERED, MIRROR, ROUTE, GEO, partitions, migration].map(|inner| (inner, &["a", "b"][..]));
    for (inner, down) in all_down.into_iter().chain([(partitions, &["a"][..])]) {
        let host = Host::new();
        host.alone("b").await;
        fs::write(host.path("inner.toml"), format!("{inner}\n[[layer]]\nverify = {{}}")).unwrap();
        host.open(outer).await.store.put("a/1", "inner").await.unwrap();
        for name in down {
            host.rename(name, &format!("disk-{name}"));
        }

        let store = host.open(outer).await.store;
        store.put("c/1", "v").await.unwrap();
        assert_eq!(text(&store, "c/1").await.unwrap(), "v");
        let error = store.put("a/1", "lost").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unavailable, "{inner}: {error}");
        assert!(error.to_string().contains(&host.path("a")), "{error}");
        assert!(store.list("").await.is_err() && !fs::exists(host.path("a")).unwrap(), "{inner}");

        for name in down {
            host.rename(&format!("disk-{name}"), name);
        }
        assert_eq!(text(&store, "a/1").await.unwrap(), "inner", "{inner}");
        assert_eq!(keys(&store).await, ["a/1", "c/1"], "{inner}");
    }
}

// The names of the attributes of marks depend on the number of combined stores in the cold one.
#[tokio::test]
async fn failed_combined_cold_store_exposes_no_stub() {
    for layer in ["", "[[layer]]\nnamespace = { name = \"app\" }"] {
        let host = Host::new();
        let outer = TIERED.replace("fs:a", "fs:hot").replace("fs:b?durable=false", "cold.toml");
        let cold = MIRROR.replace("fs:a?durable=false", "home.toml").replace("fs:b", "fs:c");
        fs::write(host.path("cold.toml"), cold).unwrap();
        fs::write(host.path("home.toml"), format!("{ROUTE}\n{layer}")).unwrap();
        let (opened, value) = (host.open(&outer).await, "x".repeat(100));
        opened.store.put("moved", value.clone()).await.unwrap();
        opened.tiered[0].run().await.unwrap();
        for name in ["a", "b", "c"] {
            host.rename(name, &format!("disk-{name}"));
        }

        let store = host.open(&outer).await.store;
        assert_eq!(store.head("moved").await.unwrap().unwrap().size, 100);
        assert_eq!(store.get("moved").await.unwrap_err().kind(), ErrorKind::Unavailable);
        for name in ["a", "b", "c"] {
            host.rename(&format!("disk-{name}"), name);
        }
        assert_eq!(text(&store, "moved").await.unwrap(), value);
    }
}

#[tokio::test]
async fn other_store_in_place_of_a_failed_member_is_refused() {
    let host = Host::new();
    host.open(ROUTE).await;
    host.rename("b", "disk");
    let opened = host.open(ROUTE).await;
    let other = host.alone("b").await;
    assert_eq!(opened.store.put("b/1", "v").await.unwrap_err().kind(), ErrorKind::InvalidInput);
    assert_eq!(other.list("").await.unwrap(), []);
}

#[tokio::test]
async fn missing_deciding_store_is_not_created() {
    for stack in [TIERED, MIRROR, r#"store = { partitions = ["fs:a", "fs:b"] }"#] {
        let host = Host::new();
        host.open(stack).await;
        host.rename("a", "disk");
        let put = async { host.try_open(stack).await?.store.put("k", "v").await };
        assert_eq!(put.await.unwrap_err().kind(), ErrorKind::Unavailable, "{stack}");
        assert!(!fs::exists(host.path("a")).unwrap(), "{stack}");
    }
}

#[tokio::test]
async fn only_a_new_store_of_partitions_is_created() {
    let host = Host::new();
    host.open(r#"store = { partitions = ["fs:a", "fs:b"] }"#).await;
    let three = r#"store = { partitions = ["fs:a", "fs:b", "fs:c"] }"#;
    host.open(three).await;
    host.rename("b", "disk");
    host.open(three).await;
    assert!(fs::exists(host.path("c")).unwrap() && !fs::exists(host.path("b")).unwrap());
}

#[cfg(feature = "postgres")]
#[tokio::test]
async fn copy_in_a_database_that_is_down_does_not_stop_primary() {
    let host = Host::new();
    host.open(MIRROR).await;
    // No server has a socket in this directory.
    let url = format!("postgres:///db?host={}&user=app", host.path(""));
    let opened = host.open(&MIRROR.replace("fs:b?durable=false", &url)).await;
    opened.store.put("k", "v").await.unwrap();
    assert_eq!(text(&opened.store, "k").await.unwrap(), "v");
    assert!(opened.mirrors[0].run().await.unwrap_err().to_string().contains("postgres://"));
}

#[cfg(all(feature = "s3", feature = "remote"))]
#[tokio::test]
async fn silent_replica_or_region_does_not_stop_a_start() {
    // The system accepts connections to this socket, and no program responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let bucket = format!("s3://bucket?endpoint=http://{address}&region=us-east-1&anonymous=true");
    for url in [bucket, format!("leasehold://{address}")] {
        for stack in [MIRROR, GEO] {
            let host = Host::new();
            host.open(stack).await.store.put("a/k", "v").await.unwrap();
            let stack =
                stack.replace("fs:b?durable=false", &url).replacen("{ ", r#"{ read-timeout = "1s", "#, 1);
            fs::write(host.path("stack.toml"), stack).unwrap();
            let stack = Stack::load(host.path("stack.toml")).unwrap();
            // The client of a bucket alone would try for almost a minute.
            let opened = tokio::time::timeout(std::time::Duration::from_secs(20), stack.open()).await;
            assert_eq!(text(&opened.unwrap().unwrap().store, "a/k").await.unwrap(), "v");
        }
    }
}

#[tokio::test]
async fn region_keeps_the_record_of_its_layers_itself() {
    let host = Host::new();
    let stack = "store = { region = 'eu', regions = [{ name = 'us', url = 'fs:a?durable=false' }, \
                 { name = 'eu', url = 'fs:b?durable=false', keys = 'eu/**' }] }\nlayer = [{ verify = {} }]";
    let opened = host.open(stack).await;
    // So no write waits for the other region.
    assert!(host.alone("b").await.head("_leasehold/frames").await.unwrap().is_some());
    opened.mirrors[0].run().await.unwrap();
    assert!(host.alone("a").await.head("_leasehold/frames").await.unwrap().is_some());
}

#[tokio::test]
async fn hot_store_alone_returns_no_stub() {
    let host = Host::new();
    let opened = host.open(TIERED).await;
    let same_size = "x".repeat(42);
    opened.store.put("moved", vec![7; 100]).await.unwrap();
    opened.store.put("small", same_size.clone()).await.unwrap();
    opened.tiered[0].run().await.unwrap();
    for has_attributes in [true, false] {
        if !has_attributes {
            host.strip_attributes("a/moved");
        }
        let hot = host.alone("a").await;
        // A backup reads all keys that a list returns.
        for entry in hot.list("").await.unwrap() {
            assert_eq!(hot.get(&entry.key).await.is_err(), entry.key.as_str() == "moved");
        }
        assert_eq!(keys(&hot).await, ["moved", "small"]);
        assert!(hot.get("moved").await.unwrap_err().message().contains("stack file"));
        assert!(hot.head("moved").await.is_err() && hot.get("moved").range(1..5).await.is_err());
        assert!(hot.get_many(["moved"]).await[0].is_err());
        assert_eq!(text(&hot, "small").await.unwrap(), same_size);
    }
}

#[tokio::test]
async fn hot_store_alone_returns_no_emptied_stub() {
    let host = Host::new();
    let opened = host.open(TIERED).await;
    opened.store.put("moved", vec![7; 100]).await.unwrap();
    opened.tiered[0].run().await.unwrap();
    opened.store.put("empty", "").await.unwrap();
    fs::write(host.path("a/moved"), "").unwrap();
    let hot = host.alone("a").await;
    assert!(hot.get("moved").await.is_err() && hot.head("moved").await.is_err());
    assert_eq!(text(&hot, "empty").await.unwrap(), "");
}

#[tokio::test]
async fn copy_alone_has_no_deleted_key() {
    let host = Host::new();
    let mirror = Mirror::new(host.alone("a").await).copy(host.alone("b").await).wait_for_copies();
    let mirror = mirror.open().await.unwrap();
    for key in ["deleted", "kept", "returned"] {
        mirror.store().put(key, "1").await.unwrap();
    }
    for key in ["deleted", "returned"] {
        mirror.store().delete(key).await.unwrap();
    }
    // The mirror sees the tombstones, although its stores were opened by URL.
    mirror.store().put("returned", "2").await.unwrap();
    assert_eq!(fs::read(host.path("b/deleted")).unwrap().len(), 42);
    for has_attributes in [true, false] {
        if !has_attributes {
            host.strip_attributes("b/deleted");
        }
        let copy = host.alone("b").await;
        assert_eq!(keys(&copy).await, ["kept", "returned"]);
        assert_eq!((text(&copy, "deleted").await, copy.head("deleted").await.unwrap()), (None, None));
        assert_eq!(text(&copy, "returned").await.unwrap(), "2");
    }
    let copy = host.alone("b").await;
    assert_eq!(copy.put("deleted", "3").if_absent().await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn old_store_of_a_migration_refuses_writes_and_locks() {
    let layered = "store = \"fs:a\"\n[[layer]]\nnamespace = { name = \"app\" }";
    for old in ["store = \"fs:a\"", layered, ROUTE] {
        let host = Host::new();
        fs::write(host.path("old.toml"), old).unwrap();
        host.alone("old.toml").await.put("k", "1").await.unwrap();
        let migration = Migration::new(host.alone("old.toml").await, host.alone("new").await);
        migration.open().await.unwrap().store().put("k", "2").await.unwrap();

        let old = host.alone("old.toml").await;
        assert!(old.put("k", "3").await.unwrap_err().message().contains("old store"));
        assert!(old.delete("k").await.is_err() && old.increment("k", 1).await.is_err());
        assert!(old.put_many([("k", "3")]).await[0].is_err());
        let lock = async { Leases::connect(old.clone(), Node::new("n")?).await?.acquire("job").await };
        assert!(Box::pin(lock).await.is_err());
        assert_eq!(text(&old, "k").await.unwrap(), "1");
    }
}

#[tokio::test]
async fn reading_the_role_does_not_end_its_checks() {
    let host = Host::new();
    let opened = host.open(TIERED).await;
    opened.store.put("cold", vec![b'v'; 200]).await.unwrap();
    opened.tiered[0].run().await.unwrap();

    let hot = host.alone("a").await;
    assert!(leasehold::layers::is_member(&hot).await.unwrap());
    assert!(hot.get("_leasehold/composite").await.unwrap().is_some());
    assert_eq!(hot.get("cold").await.unwrap_err().kind(), ErrorKind::InvalidInput);
}

#[tokio::test]
async fn values_never_move_from_a_disk_into_memory() {
    let host = Host::new();
    let (disk, memory) = (host.alone("a").await, leasehold::open("mem:").await.unwrap());
    disk.put("sessions/a", "precious").await.unwrap();

    let route = Route::new(disk.clone()).keys("sessions/**", memory.clone()).unwrap();
    let new_hot = Tiered::new(memory.clone(), host.alone("b").await);
    for refusal in [
        RouteChange::plan(Route::new(disk.clone()), route).await.err(),
        Tiered::new(disk.clone(), memory.clone()).open().await.err(),
        TierChange::move_hot(new_hot, disk.clone()).apply().await.err(),
        Migration::new(disk.clone(), memory.clone()).open().await.err(),
        Partitioned::new(disk.clone()).store(memory.clone()).open().await.err(),
        Partitioned::new(memory.clone()).store(disk.clone()).open().await.err(),
    ] {
        assert_eq!(Refusal::of(&refusal.unwrap()), Some(Refusal::Volatile));
    }
    // No record was written, which would keep the store from being used alone.
    assert_eq!(disk.list("").await.unwrap().len(), 1);
    assert_eq!(text(&disk, "sessions/a").await.unwrap(), "precious");
}
