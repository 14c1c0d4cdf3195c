//! The command and the coordinators under the documented rules of cloud services.
//!
//! The fault proxy imitates a service in front of our S3 server, or of Azurite.
//! `docs/buckets.md` explains how to run the same checks on a real bucket.

use std::{collections::BTreeSet, fs, thread, time::Duration};

use leasehold::{Environment, Store};
use leasehold_fault_proxy::{ErrorResponse, Fault, FaultProxy, Rates, RequestMatcher, Service};
use leasehold_s3_server::{S3Server, ServerHandle};
use leasehold_testkit::{coordinators, effort};
use serde_json::Value;
use tokio::runtime::Runtime;

use crate::support::{Outcome, leasehold, log_faults, run};

/// A part of a bucket that one test uses.
struct Bucket {
    url: String,
    /// `None` for a real bucket. The server is `None` if it is another process.
    imitation: Option<(Option<ServerHandle>, FaultProxy)>,
    runtime: Runtime,
}

impl Bucket {
    fn r2(second: Duration) -> Self {
        let url = format!("r2://account/bucket?throttling_backoff={}us", second.as_micros());
        Self::imitate(Service::R2 { second }, &url)
    }

    fn aws() -> Self {
        let url =
            "s3://bucket?region=eu-west-1&kms_key=alias/data&conditional_delete=true&throttling_backoff=5ms";
        Self::imitate(Service::Aws, url)
    }

    #[cfg(feature = "gcs")]
    fn google() -> Self {
        Self::imitate(Service::Google { second: SHORT_SECOND }, "gs://bucket?anonymous=true")
    }

    #[cfg(feature = "azure")]
    fn azure() -> Option<Self> {
        let Ok(address) = std::env::var("LEASEHOLD_TEST_AZURITE") else {
            leasehold_testkit::skip("azurite", "run it with `scripts/servers run`");
            return None;
        };
        let runtime = Runtime::new().unwrap();
        let proxy = runtime.block_on(async { FaultProxy::start(address.parse().unwrap()) });
        proxy.imitate(Service::Azure);
        let prefix = Environment::default().random_id();
        let url = format!("az://leasehold/{prefix}?account=tests&endpoint={}/tests", proxy.url());
        Some(Self { url, imitation: Some((None, proxy)), runtime })
    }

    fn imitate(service: Service, url: &str) -> Self {
        let runtime = Runtime::new().unwrap();
        let (server, proxy) = runtime.block_on(async {
            let server = S3Server::new(leasehold::open("mem:").await.unwrap()).anonymous().bucket("bucket");
            let server = server.bind("127.0.0.1:0").await.unwrap();
            let proxy = FaultProxy::start(server.address());
            (server, proxy)
        });
        proxy.imitate(service);
        Self {
            url: format!("{url}&endpoint={}", proxy.url()),
            imitation: Some((Some(server), proxy)),
            runtime,
        }
    }

    /// Returns the URL of the keys under `name`.
    fn url(&self, name: &str) -> String {
        with_prefix(&self.url, name)
    }

    /// Runs a command that must succeed, with the keys under `name` as its store.
    fn run(&self, name: &str, arguments: &[&str]) -> Outcome {
        self.try_run(name, arguments).expect(0)
    }

    fn try_run(&self, name: &str, arguments: &[&str]) -> Outcome {
        let mut command = leasehold(arguments);
        if self.imitation.is_some() {
            command.env("AWS_ACCESS_KEY_ID", "id").env("AWS_SECRET_ACCESS_KEY", "secret");
            command.env("AWS_EC2_METADATA_DISABLED", "true");
            command.envs(
                std::env::var("LEASEHOLD_TEST_AZURITE_KEY").map(|key| ("AZURE_STORAGE_ACCOUNT_KEY", key)),
            );
        }
        run(command.env("LEASEHOLD_STORE", self.url(name)))
    }

    /// Runs a command `times` times in each of `processes` loops. Returns the printed numbers.
    fn contend(&self, processes: usize, times: usize, arguments: &[&str]) -> Vec<usize> {
        let repeat = || (0..times).map(|_| self.run("contended", arguments)).collect::<Vec<_>>();
        let outcomes: Vec<Outcome> = thread::scope(|scope| {
            let loops: Vec<_> = (0..processes).map(|_| scope.spawn(repeat)).collect();
            loops.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
        });
        outcomes.iter().map(|outcome| outcome.stdout.trim().parse().unwrap()).collect()
    }

    /// Runs `check`, while `fault` hits every fifth of the first puts whose path contains `path`.
    fn with_fault(&self, path: &str, fault: Fault, check: impl FnOnce()) {
        let (_, proxy) = self.imitation.as_ref().unwrap();
        let script = (1..=15).map(|put| if put % 5 == 0 { fault.clone() } else { Fault::Pass });
        proxy.script(RequestMatcher::method("PUT").path_contains(path), script);
        check();
        assert_eq!(proxy.requests().iter().filter(|it| !matches!(it.fault, Fault::Pass)).count(), 3);
    }

    fn check_lock(&self, processes: usize, times: usize) {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("count");
        fs::write(&file, "0").unwrap();
        // Without exclusion, two processes would print the same number.
        let script = r#"n=$(($(cat "$0") + 1)); echo $n >"$0"; echo $n"#;
        let arguments = ["lock", "job", "--ttl", "60s", "--", "sh", "-c", script, file.to_str().unwrap()];
        assert_each_once(&self.contend(processes, times, &arguments));
    }

    fn check_counter(&self, processes: usize, times: usize) {
        assert_each_once(&self.contend(processes, times, &["incr", "counter"]));
        assert_eq!(self.run("contended", &["get", "counter"]).stdout.trim(), (processes * times).to_string());
    }

    /// Runs the cases whose names contain `filter`. Only R2 fails one: it merges Unicode spellings.
    fn check_conformance(&self, filter: &str) {
        let arguments =
            ["conformance", "--effort", "light", "--timeout", "30m", "--json", "--filter", filter];
        let outcome = self.try_run("conformance", &arguments);
        let report: Value = serde_json::from_str(&outcome.stdout).unwrap();
        let is_failed = |case: &&Value| case["outcome"] != "passed" && case["outcome"] != "skipped";
        let failed: Vec<_> = report["cases"].as_array().unwrap().iter().filter(is_failed).collect();
        if self.url.starts_with("r2:") && "similar_keys_store_separate_values".contains(filter) {
            assert!(
                matches!(failed[..], [only] if only.to_string().contains("confuses [\\\"é")),
                "{failed:#?}"
            );
        } else {
            outcome.expect(0);
        }
    }

    /// Opens the keys under `name` in this process.
    async fn open(&self, name: &str) -> Store {
        // An imitation accepts any signature, but this process has no credentials.
        let url = match &self.imitation {
            Some(_) => {
                self.url.replace("r2://account/bucket?", "s3://bucket?region=auto&") + "&anonymous=true"
            }
            None => self.url.clone(),
        };
        leasehold::open(&with_prefix(&url, name)).await.unwrap()
    }

    fn check_coordinators(&self) {
        self.runtime.block_on(async { coordinators::check(&self.open("coordinators").await).await });
    }

    fn check_logs(&self) {
        self.runtime.block_on(async { log_faults::check(&self.open("logs").await).await });
    }

    fn check_demo(&self, ttl: &str) {
        let directory = tempfile::tempdir().unwrap();
        for number in 0..12 {
            fs::write(directory.path().join(number.to_string()), number.to_string()).unwrap();
        }
        let input = directory.path().to_str().unwrap();
        for coordinator in ["lease", "leader"] {
            self.run(
                "demo",
                &["demo", "--input", input, "--shards", "4", "--ttl", ttl, "--coordinator", coordinator],
            );
        }
    }

    #[cfg(any(feature = "gcs", feature = "azure"))]
    fn check_commands(&self) {
        self.check_lock(3, 2);
        self.check_counter(3, 2);
        self.check_copies();
        self.check_demo("3s");
    }

    /// Passes values through the jobs. R2 lists the first key after the second one.
    fn check_copies(&self) {
        for key in ["report", "report.gz"] {
            self.run("old", &["put", key, "42 orders", "--if-absent"]);
        }
        self.run("old", &["migrate", &self.url("old"), &self.url("new"), "--offline", "--verify"]);

        let directory = tempfile::tempdir().unwrap();
        let stack = directory.path().join("stack.toml");
        let (home, copy) = (self.url("new"), self.url("copy"));
        fs::write(&stack, format!("store = {{ home = {home:?}, copies = [{copy:?}] }}")).unwrap();
        let stack = stack.to_str().unwrap();
        self.run("new", &["mirror", "run", stack]);
        self.run("new", &["mirror", "verify", stack, "--contents"]);

        self.run("new", &["maintain", stack]);
        self.run("new", &["check", stack]);
        for _ in 0..2 {
            self.run("new", &["snapshot", "create", &self.url("backup")]);
        }
        self.run("new", &["snapshot", "prune", &self.url("backup"), "--keep", "1"]);
        self.run("restored", &["snapshot", "restore", &self.url("backup")]);
        for name in ["copy", "restored"] {
            assert_eq!(self.run(name, &["get", "report"]).stdout, "42 orders");
        }
        assert_eq!(self.run("restored", &["ls"]).stdout, "report\nreport.gz\n");
        self.run("restored", &["del", "--recursive", "report", "report.gz"]);
        assert_eq!(self.run("restored", &["ls"]).stdout, "");
    }

    /// Runs the commands of `real_bucket_passes_all_checks` more briefly, while 1 % of the requests
    /// fail.
    fn check_with_transient_errors(&self, seed: u64) {
        let (_, proxy) = self.imitation.as_ref().unwrap();
        // The suite must see each outcome of its own writes.
        self.check_conformance("similar_keys");
        self.check_conformance("list_returns_keys");
        // Without a response, these writes can have an unknown outcome, so that a command exits
        // with 3: an increment that loses a race, the start of a restore, and a delete of keys.
        for request in [
            RequestMatcher::method("PUT").path_contains("contended/counter"),
            RequestMatcher::method("PUT").path_contains("_snapshots/restoring"),
            RequestMatcher::method("POST").query_contains("delete"),
        ] {
            proxy.always(request, Fault::Pass);
        }
        proxy.clear_requests();
        let rates = Rates {
            answer: 0.004,
            answer_applied: 0.002,
            reset: 0.002,
            lose_reply: 0.002,
            answers: vec![ErrorResponse::internal_error(), ErrorResponse::unavailable()],
            ..Rates::default()
        };
        proxy.random(seed, rates);
        self.check_lock(3, 2);
        self.check_counter(3, 2);
        self.check_demo("3s");
        self.check_copies();
        let errors = proxy.requests().iter().filter(|it| !matches!(it.fault, Fault::Pass)).count();
        assert!(errors >= 5, "{errors} of {} requests have failed", proxy.count());
        println!("{errors} of {} requests have failed", proxy.count());
    }
}

fn with_prefix(url: &str, prefix: &str) -> String {
    let (path, query) = url.split_at(url.find('?').unwrap_or(url.len()));
    format!("{}/{prefix}{query}", path.trim_end_matches('/'))
}

#[track_caller]
fn assert_each_once(numbers: &[usize]) {
    assert_eq!(numbers.iter().copied().collect::<BTreeSet<_>>(), (1..=numbers.len()).collect());
}

const SHORT_SECOND: Duration = Duration::from_millis(20);

#[test]
fn lock_starts_on_a_new_bucket_of_r2() {
    Bucket::r2(Duration::from_secs(1)).check_lock(2, 1);
}

#[test]
fn commands_outlast_transient_errors_on_r2() {
    Bucket::r2(SHORT_SECOND).check_with_transient_errors(1);
}

#[test]
#[ignore = "slow"]
fn commands_outlast_transient_errors_on_aws() {
    Bucket::aws().check_with_transient_errors(2);
}

#[test]
#[ignore = "slow"]
fn logs_keep_each_message_once_on_r2() {
    Bucket::r2(SHORT_SECOND).check_logs();
}

#[test]
#[ignore = "slow"]
fn logs_keep_each_message_once_on_aws() {
    Bucket::aws().check_logs();
}

#[test]
fn eight_processes_share_one_lock_on_r2() {
    let bucket = Bucket::r2(SHORT_SECOND);
    bucket.with_fault("/job", Fault::LoseReply, || bucket.check_lock(8, effort::choose(2, 20)));
}

#[test]
fn six_processes_share_one_counter_on_r2() {
    let bucket = Bucket::r2(SHORT_SECOND);
    bucket.with_fault("/counter", Fault::Reject(ErrorResponse::too_many_requests()), || {
        bucket.check_counter(6, effort::choose(4, 20))
    });
}

#[test]
#[ignore = "slow"]
fn r2_and_aws_pass_conformance_suite() {
    Bucket::r2(Duration::from_millis(2)).check_conformance("_");
    Bucket::aws().check_conformance("_");
}

#[test]
#[ignore = "slow"]
fn coordinators_and_demo_work_on_r2_and_aws() {
    for bucket in [Bucket::r2(SHORT_SECOND), Bucket::aws()] {
        bucket.check_coordinators();
        bucket.check_counter(4, 5);
        bucket.check_demo("2s");
    }
}

// The tests of `leasehold-object-store` run the coordinators on these two services.
#[cfg(feature = "gcs")]
#[test]
fn commands_work_on_google() {
    Bucket::google().check_commands();
}

#[cfg(feature = "azure")]
#[test]
fn commands_work_on_azure() {
    let Some(bucket) = Bucket::azure() else { return };
    bucket.check_commands();
    let missing = Bucket { url: bucket.url.replace("az://leasehold", "az://missing"), ..bucket };
    let advice = "az storage container create --name missing --account-name tests --blob-endpoint http://";
    missing.try_run("new", &["init"]).expect_error(2, advice);
}

#[test]
#[ignore = "needs an account"]
fn real_bucket_passes_all_checks() {
    let url = std::env::var("LEASEHOLD_TEST_BUCKET").expect("LEASEHOLD_TEST_BUCKET has the URL of a bucket");
    let url = with_prefix(&url, &format!("leasehold-test-{}", Environment::default().random_id()));
    let bucket = Bucket { url, imitation: None, runtime: Runtime::new().unwrap() };
    bucket.check_lock(8, 20);
    bucket.check_counter(6, 20);
    bucket.check_coordinators();
    bucket.check_demo("10s");
    bucket.check_copies();
    bucket.check_conformance("_");
}
