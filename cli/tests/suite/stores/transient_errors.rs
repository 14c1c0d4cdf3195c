//! Runs each job on a bucket once for each of its requests, and fails that request.

use std::{collections::BTreeSet, fs, iter, path::Path};

use leasehold::{
    Attributes, Bytes, Key, Store,
    layers::{self, FaultInjection, OperationKind},
    memory::Memory,
    safety::InternalFolder,
};
use leasehold_conformance::ContentVersions;
use leasehold_fault_proxy::{ErrorResponse, Fault, FaultProxy, RecordedRequest, RequestMatcher};
use leasehold_s3_server::{S3Server, ServerHandle};
use leasehold_testkit::effort;
use tempfile::TempDir;
use tokio::runtime::Runtime;
use walkdir::WalkDir;

use crate::support::{Outcome, leasehold, run};

/// The keys, contents and attributes of a bucket.
type Content = Vec<(Key, Bytes, Attributes)>;

/// A bucket behind a proxy, with a stack file for each of its stores.
struct Site {
    /// Its versions depend only on the content, so a restored content is no clone.
    backend: Store,
    /// The faults below the server.
    faults: FaultInjection,
    proxy: FaultProxy,
    directory: TempDir,
    _server: ServerHandle,
    runtime: Runtime,
}

impl Site {
    /// Starts a server, and runs the commands of `setup`.
    fn start(setup: &[&str]) -> Self {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
        let (backend, faults) = (Store::new(ContentVersions::new(Memory::new())), FaultInjection::new());
        let server = S3Server::new(backend.clone().layer(faults.clone())).anonymous().bucket("bucket");
        let server = runtime.block_on(async { server.bind("127.0.0.1:0").await.unwrap() });
        let proxy = runtime.block_on(async { FaultProxy::start(server.address()) });
        let directory = tempfile::tempdir().unwrap();
        let settings = "region=auto&anonymous=true&conditional_delete=true&throttling_backoff=1ms";
        let [a, b, c] =
            ["a", "b", "c"].map(|it| format!("s3://bucket/{it}?{settings}&endpoint={}", proxy.url()));
        let tiers = format!(
            "hot = \"fs:hot?durable=false\", cold = {b:?}, min-idle = \"0s\", min-bytes = \"1B\", grace = \"0s\""
        );
        for name in ["files", "hot", "saved"] {
            fs::create_dir(directory.path().join(name)).unwrap();
        }
        for (name, content) in [
            ("a.toml", format!("store = {a:?}")),
            ("b.toml", format!("store = {b:?}")),
            ("c.toml", format!("store = {c:?}")),
            ("tier.toml", format!("store = {{ {tiers} }}")),
            ("mirror.toml", format!("store = {{ home = {a:?}, copies = [{b:?}] }}")),
            ("files/one", "the first value, which is longer than a stub of a tiered store".to_owned()),
            ("files/two", "the second value, which is longer than a stub of a tiered store".to_owned()),
        ] {
            fs::write(directory.path().join(name), content).unwrap();
        }
        let site = Self { backend, faults, proxy, directory, _server: server, runtime };
        for command in setup {
            site.run(command).expect(0);
        }
        site
    }

    /// Runs a command, by default on the store `a`. Its input is one line.
    fn run(&self, command: &str) -> Outcome {
        let input = fs::File::open(self.directory.path().join("files/one")).unwrap();
        let mut command = leasehold(command.split(' '));
        command.env("LEASEHOLD_STORE", "a.toml").env("AWS_EC2_METADATA_DISABLED", "true");
        run(command.current_dir(&self.directory).stdin(input))
    }

    fn content(&self) -> Content {
        self.runtime.block_on(async {
            let mut content = Vec::new();
            for entry in self.backend.list("").all().await.unwrap() {
                let object = self.backend.get(&entry.key).await.unwrap().unwrap();
                let attributes = object.metadata.attributes.clone();
                content.push((entry.key, object.bytes().await.unwrap(), attributes));
            }
            content
        })
    }

    /// Makes the directory `to` equal to `from`. Hard links keep the versions of the values.
    fn link_files(&self, from: &str, to: &str) {
        let [from, to] = [from, to].map(|name| self.directory.path().join(name));
        let paths = |root: &Path| {
            // With a new directory `.leasehold`, the store would be a clone.
            let entries = WalkDir::new(root).min_depth(1).into_iter();
            let entries = entries.filter_entry(|entry| entry.file_name() != ".leasehold");
            entries.map(|entry| entry.unwrap().into_path()).collect::<Vec<_>>()
        };
        for path in paths(&to).into_iter().rev() {
            if path.is_dir() { fs::remove_dir(path) } else { fs::remove_file(path) }.unwrap();
        }
        for path in paths(&from) {
            let link = to.join(path.strip_prefix(&from).unwrap());
            if path.is_dir() { fs::create_dir(link) } else { fs::hard_link(path, link) }.unwrap();
        }
    }

    fn reset(&self, content: &Content) {
        self.link_files("saved", "hot");
        self.proxy.clear_faults();
        self.runtime.block_on(async {
            self.proxy.idle().await;
            for entry in self.backend.list("").all().await.unwrap() {
                self.backend.delete(entry.key).await.unwrap();
            }
            for (key, bytes, attributes) in content {
                self.backend.put(key, bytes.clone()).attributes(attributes.clone()).await.unwrap();
            }
        });
        self.proxy.clear_requests();
    }

    /// Returns what a job has left: each key without its ids, and the size of a user's value.
    fn result(&self) -> Vec<(String, Option<usize>)> {
        let shape = |(key, bytes, _): (Key, Bytes, _)| {
            let size = InternalFolder::of(&key).is_none().then_some(bytes.len());
            let (store, name) = key.split_at("bucket/a".len());
            (store.to_owned() + &name.replace(|it: char| it.is_ascii_hexdigit(), ""), size)
        };
        // The records that a process leaves of its session and its tests of the store expire.
        let is_trace = |key: &Key| InternalFolder::Locks.contains(key) || key.contains("_leasehold/server/");
        let content = self.content().into_iter().filter(|(key, ..)| !is_trace(key));
        let mut result: Vec<_> = content.map(shape).collect();
        result.sort();
        result
    }

    /// Fails each request of `command` once. Returns the writes after which the command has
    /// reported an unknown outcome. All other runs must succeed, with the result of a sound one.
    fn fail_each_request(&self, command: &str) -> Vec<String> {
        let before = self.content();
        self.link_files("hot", "saved");
        self.reset(&before);
        self.run(command).expect(0);
        let (expected, requests) = (self.result(), self.proxy.requests());
        let (mut unknown, mut chosen, mut runs) = (BTreeSet::new(), 0, 0);
        // The test of the server is the same for each command.
        let all = requests.iter().enumerate().filter(|it| command == IMPORT || !is_test_of_server(it.1));
        for (index, request) in effort::cells(all, |_, (index, request)| is_sampled(request, *index)) {
            chosen += 1;
            // The order of concurrent requests varies, so only those of the same kind are counted.
            let mut kind = RequestMatcher::method(request.method.as_str());
            if request.method == "GET" {
                kind = if is_list(request) {
                    kind.query_contains("list-type")
                } else {
                    kind.path_contains("/bucket/")
                };
            }
            let is_same_kind =
                |it: &&RecordedRequest| it.method == request.method && is_list(it) == is_list(request);
            let skipped = requests[..index].iter().filter(is_same_kind).count();
            for fault in faults(request, index) {
                self.reset(&before);
                self.proxy.script(kind.clone(), iter::repeat_n(Fault::Pass, skipped).chain([fault.clone()]));
                let outcome = self.run(command);
                let failed = self.proxy.requests().into_iter().find(|it| !matches!(it.fault, Fault::Pass));
                runs += usize::from(failed.is_some());
                let failed = failed.map_or_else(String::new, |it| format!("{} {}", it.method, it.path));
                match outcome.code {
                    0 => assert_eq!(self.result(), expected, "{command}: {fault:?} of {failed}"),
                    3 => drop(unknown.insert(failed)),
                    _ => panic!("{command}: {fault:?} of {failed}: {outcome:?}"),
                }
            }
        }
        assert!(runs >= chosen, "{command}: {runs} failures of {chosen} requests");
        println!("{command}: {} requests, {runs} runs", requests.len());
        Vec::from_iter(unknown)
    }
}

fn is_list(request: &RecordedRequest) -> bool {
    request.query.as_ref().is_some_and(|query| query.contains("list-type"))
}

fn is_test_of_server(request: &RecordedRequest) -> bool {
    request.path.contains("_leasehold/server/")
}

/// Returns whether the request number `index` fails with light effort: each write of the command,
/// and each seventh other one. That shares no factor with the number of faults, so they take turns.
fn is_sampled(request: &RecordedRequest, index: usize) -> bool {
    index.is_multiple_of(7) || !request.method.is_safe() && !is_test_of_server(request)
}

/// Returns the faults for the request number `index`. With light effort, they take turns.
fn faults(request: &RecordedRequest, index: usize) -> Vec<Fault> {
    let is_write = !request.method.is_safe();
    let mut faults = vec![
        Fault::Reject(ErrorResponse::internal_error()),
        Fault::Reject(ErrorResponse::slow_down()),
        Fault::ReplaceReply(ErrorResponse::internal_error()),
        Fault::Reset,
        Fault::LoseReply,
    ];
    // In the response to a read of a value, the error would be that value.
    if is_write || is_list(request) {
        faults.push(Fault::Reject(ErrorResponse::new(200, "InternalError", "Try again.")));
    }
    match effort::is_full() {
        true => faults,
        false if is_write => vec![faults[0].clone(), faults[1 + index % (faults.len() - 1)].clone()],
        false => vec![faults[index % faults.len()].clone()],
    }
}

const IMPORT: &str = "import files";
const CREATE: &str = "snapshot create b.toml";
const RESTORE: &str = "--store c.toml snapshot restore b.toml";
const NONE: [&str; 0] = [];

#[test]
fn snapshot_jobs_outlast_each_failed_request() {
    assert_eq!(Site::start(&[IMPORT]).fail_each_request(CREATE), NONE);
    let site = Site::start(&[IMPORT, CREATE, "put one 1", "put two 2", CREATE]);
    assert_eq!(site.fail_each_request("snapshot prune b.toml --keep 1"), NONE);
    let unknown = Site::start(&[IMPORT, CREATE]).fail_each_request(RESTORE);
    assert!(unknown.iter().all(|request| request == "PUT /bucket/c/_snapshots/restoring"), "{unknown:?}");
}

// A gateway can deliver the request after its response.
#[test]
fn request_that_can_still_arrive_is_reported() {
    let timeout = Fault::Reject(ErrorResponse::new(504, "GatewayTimeout", "Try again."));
    for (fault, code) in [(timeout, 3), (Fault::Reject(ErrorResponse::internal_error()), 0)] {
        let site = Site::start(&[IMPORT, CREATE, "put d/1 1", "put d/2 2", "put e/1 1"]);
        site.proxy.script(RequestMatcher::method("POST"), [fault.clone()]);
        site.run("del --recursive d").expect(code);
        site.proxy.script(RequestMatcher::method("DELETE"), [fault.clone()]);
        site.run("del --recursive e").expect(code);
        assert_eq!(site.run("ls").stdout, "one\ntwo\n");
        site.proxy.script(RequestMatcher::method("PUT").path_contains("/restoring"), [fault]);
        site.run(RESTORE).expect(code);
    }
}

#[test]
fn tier_run_outlasts_each_failed_request() {
    let (import, tier_run) = ("--store tier.toml import files", "tier run tier.toml");
    assert_eq!(Site::start(&["init tier.toml", import]).fail_each_request(tier_run), NONE);
    // This run deletes a cold value.
    let site = Site::start(&["init tier.toml", import, tier_run, "--store tier.toml del one"]);
    let cold_values = || site.result().iter().filter(|(_, size)| size.is_some()).count();
    assert_eq!(cold_values(), 2);
    assert_eq!(site.fail_each_request(tier_run), NONE);
    assert_eq!(cold_values(), 1);
}

#[test]
fn mirror_run_outlasts_each_failed_request() {
    let mirror_run = "mirror run mirror.toml";
    let site = Site::start(&[IMPORT, mirror_run, "del one", "put two 2", "put three 3"]);
    assert_eq!(site.fail_each_request(mirror_run), NONE);
}

#[test]
fn import_and_migration_outlast_each_failed_request() {
    assert_eq!(Site::start(&[]).fail_each_request(IMPORT), NONE);
    assert_eq!(Site::start(&[IMPORT]).fail_each_request("migrate a.toml b.toml --offline"), NONE);
}

#[test]
fn lock_and_append_outlast_each_failed_request() {
    assert_eq!(Site::start(&[]).fail_each_request("lock job -- true"), NONE);
    assert_eq!(Site::start(&[]).fail_each_request("log append events"), NONE);
}

#[test]
fn recursive_del_outlasts_each_failed_request_and_key() {
    let setup = ["put d/1 1", "put d/2 2", "put e/1 1"];
    for command in ["del --recursive d", "del --recursive e"] {
        // After a lost response, the command deletes all keys and reports the late request.
        let unknown = Site::start(&setup).fail_each_request(command);
        assert!(unknown.iter().all(|it| it.starts_with("POST") || it.starts_with("DELETE")), "{unknown:?}");
    }
    let site = Site::start(&setup);
    // The server reports `InternalError` for the first key, and `ServiceUnavailable` for the other.
    site.faults.next_on("bucket/a/d/1", OperationKind::Delete, layers::Fault::LoseReply).unwrap();
    site.faults.next_on("bucket/a/d/2", OperationKind::Delete, layers::Fault::LoseRequest).unwrap();
    site.run("del --recursive d").expect(0);
    assert_eq!((site.faults.injected().lost_requests, &*site.run("ls").stdout), (1, "e/1\n"));

    site.proxy.always(RequestMatcher::method("DELETE"), Fault::Reset);
    site.run("del --recursive e").expect(3);
}

// Other processes write these keys too, and a second copy of the write could undo theirs.
#[test]
fn other_writes_without_a_condition_stay_unknown() {
    for (setup, command, unknown) in [
        (&[][..], "put k v", &["PUT /bucket/a/k"][..]),
        (&[IMPORT], "del one", &["DELETE /bucket/a/one"]),
        (&[IMPORT], "del one two", &["POST /bucket"]),
        (&[IMPORT, CREATE, "put one 1"], "snapshot restore b.toml --replace", &["PUT /bucket/a/one"]),
    ] {
        assert_eq!(Site::start(setup).fail_each_request(command), unknown, "{command}");
    }
}
