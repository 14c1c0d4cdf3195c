//! Uploads, imports and counters on a bucket.

use std::{fs, process::Command};

use futures_util::{StreamExt, TryStreamExt};
use leasehold::{
    Attributes, BoxStream, Entry, ListOptions, Middleware, StorageAdapter, Store, Version, memory::Memory,
};
use leasehold_fault_proxy::{ErrorResponse, Fault, FaultProxy, RequestMatcher};
use leasehold_s3_server::{S3Server, ServerHandle};
use leasehold_testkit::wait_for;
use md5::{Digest, Md5};
use tokio::runtime::Runtime;

use crate::support::{Running, leasehold, run};

/// Lists the ETag that S3 has for an upload in one part. Our server allows no tag without a hyphen.
struct Md5InLists(Store);

impl Middleware for Md5InLists {
    fn list(
        &self,
        inner: &dyn StorageAdapter,
        options: ListOptions,
    ) -> BoxStream<'static, leasehold::Result<Entry>> {
        let store = self.0.clone();
        let with_md5 = move |mut entry: Entry| {
            let store = store.clone();
            async move {
                let digest = Md5::digest(store.get(&entry.key).await?.unwrap().bytes().await?);
                let digest = u128::from_be_bytes(Md5::digest(digest).into());
                entry.metadata.version = Version::new(format!("{digest:032x}-1"));
                Ok(entry)
            }
        };
        inner.list(options).and_then(with_md5).boxed()
    }
}

struct Bucket {
    proxy: FaultProxy,
    /// The store behind the server.
    store: Store,
    _server: ServerHandle,
    runtime: Runtime,
}

impl Bucket {
    fn start() -> Self {
        Self::start_with(|store| store.clone().layer(Md5InLists(store).into_layer()))
    }

    fn start_with(served: impl FnOnce(Store) -> Store) -> Self {
        let (runtime, store) = (Runtime::new().unwrap(), Store::new(Memory::new()));
        let server = S3Server::new(served(store.clone())).anonymous().bucket("bucket");
        let server = runtime.block_on(async { server.bind("127.0.0.1:0").await }).unwrap();
        let proxy = runtime.block_on(async { FaultProxy::start(server.address()) });
        Self { proxy, store, _server: server, runtime }
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let url =
            format!("s3://bucket?anonymous=true&part_bytes=5MiB&retry_time=1m&endpoint={}", self.proxy.url());
        leasehold([&["--store", &url], arguments].concat())
    }

    fn count(&self, method: &str) -> usize {
        self.proxy.count_of(&RequestMatcher::method(method))
    }
}

#[test]
fn interrupted_put_aborts_its_upload() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len(6 << 20).unwrap();
    for signal in ["INT", "TERM"] {
        let bucket = Bucket::start();
        run(&mut bucket.command(&["put", "tested", ""])).expect(0);
        bucket.proxy.clear_requests();
        bucket.proxy.always(RequestMatcher::method("PUT"), Fault::BlackHole);
        let put = Running::start(bucket.command(&["put", "k", &format!("@{}", file.path().display())]));
        wait_for("both parts are sent", || (bucket.count("PUT") == 2).then_some(()));
        put.signal(signal);
        put.wait();
        assert_eq!(bucket.count("DELETE"), 1, "{signal}");
    }
}

#[test]
fn counter_is_printed_and_compared_as_its_number() {
    let bucket = Bucket::start();
    let stdout = |arguments: &[&str]| run(&mut bucket.command(arguments)).expect(0).stdout;
    stdout(&["incr", "n"]);
    assert_eq!(stdout(&["get", "n"]), "1");
    assert!(stdout(&["get", "n", "--json"]).contains(r#""value":"1""#));
    stdout(&["cas", "n", "1", "0"]);
    assert_eq!(stdout(&["incr", "n", "5"]), "5\n");
}

#[test]
fn repeated_import_downloads_only_changed_files() {
    let (bucket, directory) = (Bucket::start(), tempfile::tempdir().unwrap());
    for name in 10..50 {
        fs::write(directory.path().join(name.to_string()), "old").unwrap();
    }
    let import = || {
        bucket.proxy.clear_requests();
        let arguments = ["import", directory.path().to_str().unwrap(), "--replace", "--json"];
        let totals = run(&mut bucket.command(&arguments)).expect(0).json();
        let is_of_value = |path: &str| (10..50).any(|name| path.ends_with(&format!("/{name}")));
        let requests = bucket.proxy.requests();
        assert!(requests.iter().filter(|it| it.method == "GET" && is_of_value(&it.path)).count() < 10);
        ["copied", "replaced", "unchanged"].map(|name| totals[name].as_u64().unwrap())
    };
    assert_eq!(import(), [40, 0, 0]);
    fs::write(directory.path().join("30"), "new").unwrap();
    assert_eq!(import(), [1, 1, 39]);
}

#[test]
fn import_compares_a_key_that_its_list_has_missed() {
    struct Unlisted;
    impl Middleware for Unlisted {
        fn list(
            &self,
            _: &dyn StorageAdapter,
            _: ListOptions,
        ) -> BoxStream<'static, leasehold::Result<Entry>> {
            futures_util::stream::empty().boxed()
        }
    }
    let (bucket, directory) =
        (Bucket::start_with(|store| store.layer(Unlisted.into_layer())), tempfile::tempdir().unwrap());
    for name in 10..50 {
        fs::write(directory.path().join(name.to_string()), "file").unwrap();
    }
    for (key, value) in [("20", "file"), ("30", "other")] {
        run(&mut bucket.command(&["put", key, value])).expect(0);
    }
    let import = |option: &str, code: i32| {
        let totals =
            run(&mut bucket.command(&["import", directory.path().to_str().unwrap(), "--json", option]));
        let totals = totals.expect(code).json();
        ["copied", "replaced", "unchanged", "skipped"].map(|name| totals[name].as_u64().unwrap())
    };
    assert_eq!(import("--prefix=", 1), [38, 0, 1, 1]);
    assert_eq!(import("--replace", 0), [1, 1, 39, 0]);
}

#[test]
fn repeated_export_downloads_only_changed_values() {
    let (bucket, directory) = (Bucket::start(), tempfile::tempdir().unwrap());
    let put = |key: &str, value: &str| run(&mut bucket.command(&["put", key, value])).expect(0);
    let export = || {
        bucket.proxy.clear_requests();
        run(&mut bucket.command(&["export", directory.path().to_str().unwrap(), "--replace"])).expect(0);
        let is_read = |key: &&str| bucket.proxy.requests().iter().any(|it| it.path.ends_with(key));
        Vec::from_iter(["same", "changed", "edited"].into_iter().filter(is_read))
    };
    for key in ["same", "changed", "edited"] {
        put(key, "old");
    }
    assert_eq!(export().len(), 3);
    assert!(export().is_empty());
    put("changed", "new");
    fs::write(directory.path().join("edited"), "new").unwrap();
    assert_eq!(export(), ["changed", "edited"]);
    assert_eq!(
        ["changed", "edited"].map(|it| fs::read(directory.path().join(it)).unwrap()),
        [b"new", b"old"]
    );
}

#[test]
fn import_replaces_a_value_with_large_foreign_metadata() {
    let (bucket, directory) = (Bucket::start(), tempfile::tempdir().unwrap());
    fs::write(directory.path().join("k"), "new").unwrap();
    let foreign = Attributes::new().with("notes", &"x".repeat(1_900)).unwrap().with("owner", "ada").unwrap();
    bucket.runtime.block_on(async { bucket.store.put("bucket/k", "old").attributes(foreign).await }).unwrap();
    let import = ["import", directory.path().to_str().unwrap(), "--replace"];
    let stderr = run(&mut bucket.command(&import)).expect(0).stderr;
    assert!(stderr.contains(r#"loses the attribute "notes""#), "{stderr}");
    assert_eq!(run(&mut bucket.command(&["get", "k"])).expect(0).stdout, "new");
    assert!(run(&mut bucket.command(&["stat", "k"])).expect(0).stdout.contains("ada"));
}

#[test]
fn import_and_export_outlast_an_outage() {
    let (bucket, directory) = (Bucket::start(), tempfile::tempdir().unwrap());
    let [source, target] = ["source", "target"].map(|name| directory.path().join(name));
    fs::create_dir(&source).unwrap();
    fs::write(source.join("key"), "value").unwrap();
    for (command, path, method) in [("import", &source, "PUT"), ("export", &target, "GET")] {
        bucket.proxy.clear_requests();
        let requests = || RequestMatcher::method(method).path_contains("/key");
        bucket.proxy.always(requests(), Fault::Reject(ErrorResponse::unavailable()));
        let transfer = Running::start(bucket.command(&[command, path.to_str().unwrap(), "--replace"]));
        // One call sends at most five requests.
        wait_for("a second call", || (bucket.proxy.count_of(&requests()) > 5).then_some(()));
        bucket.proxy.clear_faults();
        transfer.wait().expect(0);
    }
    assert_eq!(fs::read_to_string(target.join("key")).unwrap(), "value");
}

#[test]
fn only_the_first_lock_of_a_prefix_prints_a_note() {
    let bucket = Bucket::start();
    for (name, has_note) in [("a", true), ("a", false), ("b", false)] {
        let stderr = run(&mut bucket.command(&["lock", name, "--", "true"])).expect(0).stderr;
        assert_eq!(stderr.contains("first lock"), has_note, "{name}: {stderr}");
    }
}

#[test]
fn export_skips_an_archived_object() {
    let (bucket, directory) = (Bucket::start(), tempfile::tempdir().unwrap());
    for key in ["archived", "plain"] {
        run(&mut bucket.command(&["put", key, "1"])).expect(0);
    }
    let refusal = Fault::Reject(ErrorResponse::new(403, "InvalidObjectState", "It is in an archive."));
    bucket.proxy.always(RequestMatcher::method("GET").path_contains("archived"), refusal);
    let stderr = run(&mut bucket.command(&["export", directory.path().to_str().unwrap()])).expect(1).stderr;
    assert!(stderr.contains(r#"skipped "archived""#), "{stderr}");
    assert!(directory.path().join("plain").exists());
}
