//! The command `serve s3`. The client is the same binary with an S3 store.

#[cfg(feature = "raft")]
mod access;
#[cfg(all(feature = "raft", target_os = "linux"))]
mod memory_limit;
#[cfg(feature = "raft")]
mod s3_tls;
mod stacks;

use std::{fs, net::TcpStream, process::Command};

use crate::support::{
    Outcome, Running, TestStore,
    bucket::{with_credentials, without_credentials},
    leasehold, run, send_signal, wait_for,
};

const ACCESS: &str = "access";

const SECRET: &str = "secret/with+signs";

/// A running server.
struct Server {
    running: Running,
    url: String,
    address: String,
}

impl Server {
    fn from_command(command: Command) -> Self {
        let running = Running::start(command);
        let printed: serde_json::Value =
            serde_json::from_str(&running.next_line()).expect("one line of JSON");
        let text = |name: &str| printed[name].as_str().expect("a text").to_owned();
        Self { url: text("url"), address: text("address"), running }
    }

    fn start(store: &TestStore) -> Self {
        let arguments = ["serve", "s3", "--listen", "127.0.0.1:0", "--bucket", "photos", "--json"];
        Self::from_command(with_credentials(store.command(arguments), store, ACCESS, SECRET))
    }

    /// Runs a command on the bucket with this access key and secret key.
    fn run_client(&self, store: &TestStore, keys: (&str, &str), arguments: &[&str]) -> Outcome {
        let bucket_url = format!("s3://photos?endpoint={}", self.url);
        let arguments = [&["--store", &bucket_url], arguments].concat();
        run(&mut with_credentials(leasehold(arguments), store, keys.0, keys.1))
    }
}

#[test]
fn frames_of_a_recorded_layer_are_served_only_with_raw() {
    let (store, value) = (TestStore::new(), "1".repeat(2_000));
    let file = store.path().with_extension("toml");
    fs::write(&file, format!("store = {:?}\nlayer = [{{ compress = {{}} }}]", store.url())).unwrap();
    for (key, value) in [("photos/packed", &*value), ("photos/small", "1")] {
        run(&mut leasehold(["--store", file.to_str().unwrap(), "put", key, value])).expect(0);
    }
    let server = Server::start(&store);
    server.run_client(&store, (ACCESS, SECRET), &["get", "small"]).expect(0);
    let refused = server.run_client(&store, (ACCESS, SECRET), &["get", "packed", "--raw", "-o", "/dev/null"]);
    refused.expect_error(2, "layer compress");
    let arguments = ["serve", "s3", "--listen", "127.0.0.1:0", "--json", "--raw"];
    let raw = Server::from_command(with_credentials(store.command(arguments), &store, ACCESS, SECRET));
    raw.run_client(&store, (ACCESS, SECRET), &["get", "packed", "--raw", "-o", "/dev/null"]).expect(0);
}

/// It cannot load another key pair from its environment, so systemd must start it again.
#[test]
fn server_reports_hup_as_a_failure() {
    let server = Server::start(&TestStore::new());
    server.running.signal("HUP");
    server.running.wait().expect(129);
}

#[test]
fn lock_does_not_end_its_credential_process() {
    let store = TestStore::new();
    let server = Server::start(&store);
    let directory = tempfile::tempdir().unwrap();
    // The credentials expire soon, so a renewal of the lock runs the provider again. That run lasts
    // longer than a leftover of the command may.
    let provider = format!(
        r#"if rm started 2>/dev/null; then touch providing; sleep 2; fi
        echo '{{"Version":1,"AccessKeyId":"{ACCESS}","SecretAccessKey":"{SECRET}","Expiration":"EXPIRATION"}}'"#
    );
    let expiration = leasehold::Clock::wall(&leasehold::SystemClock) + std::time::Duration::from_secs(100);
    let provider = provider.replace("EXPIRATION", &humantime::format_rfc3339_seconds(expiration).to_string());
    fs::write(directory.path().join("provider"), provider).unwrap();
    let config = directory.path().join("config");
    fs::write(&config, "[default]\ncredential_process = sh provider\n").unwrap();
    let url = format!("s3://photos?endpoint={}", server.url);
    let script = "touch started; until [ -e providing ]; do sleep 0.02; done";
    let lock = leasehold(["--store", &url, "lock", "job", "--ttl", "12s", "--", "sh", "-c", script]);
    let mut lock = without_credentials(lock, &store);
    lock.env("AWS_CONFIG_FILE", config).current_dir(directory.path());
    let stderr = Running::start(lock).wait().expect(0).stderr;
    assert!(stderr.lines().all(|line| line.contains("the first lock")), "{stderr}");
}

#[test]
fn objects_and_store_values_are_the_same() {
    let store = TestStore::new();
    let server = Server::start(&store);
    assert_eq!(server.url, format!("http://{}", server.address));
    assert!(!server.address.ends_with(":0"), "the port is the selected one");
    let client = |arguments: &[&str]| server.run_client(&store, (ACCESS, SECRET), arguments);

    client(&["put", "2026/cat.jpg", "meow"]).expect(0);
    assert_eq!(store.run(["get", "photos/2026/cat.jpg"]).expect(0).stdout, "meow");
    store.run(["put", "photos/dog.jpg", "woof"]).expect(0);
    assert_eq!(client(&["get", "dog.jpg"]).expect(0).stdout, "woof");
    assert_eq!(client(&["ls"]).expect(0).stdout, store.run(["ls", "photos/"]).stdout.replace("photos/", ""));

    // The bucket and the store have the same versions.
    client(&["put", "dog.jpg", "again", "--if-absent"]).expect(1);
    let version = store.run(["put", "photos/dog.jpg", "newer"]).expect(0).stdout;
    client(&["put", "dog.jpg", "newest", "--if-match", version.trim()]).expect(0);
    client(&["put", "dog.jpg", "too late", "--if-match", version.trim()]).expect(1);
    assert_eq!(store.run(["get", "photos/dog.jpg"]).stdout, "newest");
    client(&["del", "dog.jpg"]).expect(0);
    store.run(["get", "photos/dog.jpg"]).expect(1);

    server.run_client(&store, (ACCESS, "wrong"), &["get", "2026/cat.jpg"]).expect_error(4, "");
    server.run_client(&store, ("unknown", SECRET), &["get", "2026/cat.jpg"]).expect_error(4, "");
}

#[test]
fn lock_on_bucket_is_exclusive() {
    let store = TestStore::new();
    let server = Server::start(&store);
    let bucket_url = format!("s3://photos/app?endpoint={}", server.url);
    let lock = |options: &[&str], command: &[&str]| {
        let arguments = [&["--store", &bucket_url, "lock", "nightly"], options, &["--"], command].concat();
        with_credentials(leasehold(arguments), &store, ACCESS, SECRET)
    };
    let mut held = lock(&[], &["cat"]);
    held.stdin(std::process::Stdio::piped());
    let mut holder = Running::start(held);
    holder.write_stdin("held\n");
    assert_eq!(holder.next_line(), "held");
    run(&mut lock(&["--no-wait"], &["true"])).expect(75);
    holder.close().expect(0);
    let echo = ["sh", "-c", "echo $LEASEHOLD_LOCK"];
    assert_eq!(run(&mut lock(&["--wait", "30s"], &echo)).expect(0).stdout, "nightly\n");
}

#[test]
fn dead_holder_on_bucket_is_replaced_by_a_new_process() {
    let store = TestStore::new();
    let server = Server::start(&store);
    let bucket_url = format!("s3://photos/app?endpoint={}", server.url);
    let lock = |command: &str| {
        let arguments =
            ["--store", &bucket_url, "lock", "nightly", "--ttl", "5s", "--no-wait", "--", command];
        with_credentials(leasehold(arguments), &store, ACCESS, SECRET)
    };
    let mut held = lock("cat");
    held.stdin(std::process::Stdio::piped());
    let mut holder = Running::start(held);
    holder.write_stdin("held\n");
    assert_eq!(holder.next_line(), "held");
    send_signal(holder.supervisor(), "KILL");
    // Each attempt is a new process that looks once. It must learn from the store that the record
    // is old.
    wait_for("the lock is taken over", || (run(&mut lock("true")).code == 0).then_some(()));
}

#[test]
fn served_store_passes_conformance_with_long_keys() {
    let store = TestStore::new();
    let server = Server::start(&store);
    let conformance = ["conformance", "--effort", "light", "--filter", "long_keys", "--json"];
    let bucket_url = format!("s3://photos?endpoint={}", server.url);
    let arguments = [&conformance[..], &[&bucket_url]].concat();
    let report = run(&mut with_credentials(leasehold(arguments), &store, ACCESS, SECRET)).expect(0).json();
    assert_eq!((&report["passed"], &report["failed"]), (&1.into(), &0.into()), "{report}");
}

#[test]
fn demo_on_bucket_is_verified() {
    let (store, input) = (TestStore::new(), TestStore::missing());
    let server = Server::start(&store);
    fs::create_dir_all(input.path()).expect("the directory is created");
    for number in 0..20 {
        fs::write(input.path().join(format!("f{number}")), format!("line {number}\n").repeat(number))
            .expect("the file is written");
    }
    let input = input.path();
    let input = input.to_str().expect("a path in UTF-8");
    let demo = ["demo", "--json", "--input", input, "--ttl", "1s", "--shards", "6"];
    let report = server.run_client(&store, (ACCESS, SECRET), &demo).expect(0).json();
    assert_eq!((&report["ok"], &report["lost"]), (&true.into(), &0.into()), "{report}");
    assert!(report["takeovers"].as_u64() > Some(0), "{report}");
}

#[test]
fn signal_stops_server_and_closes_port() {
    for signal in ["TERM", "INT"] {
        let store = TestStore::new();
        let server = Server::start(&store);
        drop(TcpStream::connect(&server.address).expect("the server listens"));
        server.running.signal(signal);
        let ended = server.running.wait().expect(0);
        assert!(ended.stdout.is_empty() && ended.stderr.ends_with("the server is stopping\n"), "{ended:?}");
        assert!(TcpStream::connect(&server.address).is_err(), "the port is closed");
    }
}

#[test]
fn next_server_reads_previous_writes() {
    let store = TestStore::new();
    let first = Server::start(&store);
    first.run_client(&store, (ACCESS, SECRET), &["put", "k", "kept"]).expect(0);
    first.running.signal("TERM");
    first.running.wait().expect(0);
    let second = Server::start(&store);
    assert_eq!(second.run_client(&store, (ACCESS, SECRET), &["get", "k"]).expect(0).stdout, "kept");
}

#[test]
fn delayed_writes_are_stored_before_exit() {
    let store = TestStore::new();
    let file = store.path().with_extension("toml");
    let layer = "[[layer]]\nbatch = { mode = \"write-behind\", wait = \"1h\" }\n";
    fs::write(&file, format!("store = {:?}\n{layer}", store.url())).expect("the stack is written");
    let file = file.to_str().expect("the path is text");
    let serve = ["--config", file, "serve", "s3", "--listen", "127.0.0.1:0", "--bucket", "photos", "--json"];
    let server = Server::from_command(with_credentials(store.command(serve), &store, ACCESS, SECRET));
    server.run_client(&store, (ACCESS, SECRET), &["put", "k", "kept"]).expect(0);
    server.running.signal("TERM");
    server.running.wait().expect(0);
    assert_eq!(store.run(["get", "photos/k"]).expect(0).stdout, "kept");
}

#[test]
fn credentials_file_replaces_environment() {
    let store = TestStore::new();
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "[default]\naws_access_key_id = a\naws_secret_access_key = b\n\
                [other]\naws_access_key_id = c\naws_secret_access_key = d\n";
    fs::write(file.path(), text).unwrap();
    let path = file.path().to_str().unwrap();
    let arguments =
        ["serve", "s3", "--listen", "127.0.0.1:0", "--bucket", "photos", "--json", "--credentials", path];
    let server = Server::from_command(with_credentials(store.command(arguments), &store, ACCESS, SECRET));
    for keys in [("a", "b"), ("c", "d")] {
        server.run_client(&store, keys, &["put", "k", "x"]).expect(0);
    }
    for keys in [("a", "d"), (ACCESS, SECRET)] {
        server.run_client(&store, keys, &["put", "k", "y"]).expect_error(4, "");
    }
}

#[test]
fn client_reaches_only_the_named_buckets() {
    let store = TestStore::new();
    store.run(["put", "payroll/ada", "secret"]).expect(0);
    let create = |server: Server| {
        let url = format!("s3://payroll?endpoint={}", server.url);
        run(&mut with_credentials(leasehold(["init", &url]), &store, ACCESS, SECRET))
    };
    create(Server::start(&store)).expect_error(4, "may not use the bucket");
    let unconfined = store.command(["serve", "s3", "--listen", "127.0.0.1:0", "--json"]);
    create(Server::from_command(with_credentials(unconfined, &store, ACCESS, SECRET))).expect(0);
}

#[test]
fn credentials_file_restricts_key_pairs() {
    let store = TestStore::new();
    let file = tempfile::NamedTempFile::new().unwrap();
    let text = "[reader]\naws_access_key_id = a\naws_secret_access_key = b\nleasehold_access = read-only\n\
                [other]\naws_access_key_id = c\naws_secret_access_key = d\nleasehold_buckets = music, films\n";
    fs::write(file.path(), text).unwrap();
    let path = file.path().to_str().unwrap();
    let arguments =
        ["serve", "s3", "--listen", "127.0.0.1:0", "--bucket", "photos", "--json", "--credentials", path];
    let server = Server::from_command(with_credentials(store.command(arguments), &store, ACCESS, SECRET));
    store.run(["put", "photos/k", "x"]).expect(0);
    assert_eq!(server.run_client(&store, ("a", "b"), &["get", "k"]).expect(0).stdout, "x");
    server.run_client(&store, ("a", "b"), &["put", "k", "y"]).expect_error(4, "may only read");
    server.run_client(&store, ("c", "d"), &["get", "k"]).expect_error(4, "may not use the bucket");
}

#[test]
fn log_has_a_line_for_each_request_without_secrets() {
    let store = TestStore::new();
    let arguments = ["serve", "s3", "--listen", "127.0.0.1:0", "--bucket", "photos", "--json", "--log"];
    let server = Server::from_command(with_credentials(store.command(arguments), &store, ACCESS, SECRET));
    server.run_client(&store, (ACCESS, SECRET), &["put", "a b", "x"]).expect(0);
    server.run_client(&store, ("unknown", SECRET), &["get", "a b"]).expect_error(4, "");
    server.running.signal("TERM");
    let log = server.running.wait().expect(0).stderr;
    // The test of the server also lists and deletes.
    let lines =
        || log.lines().filter(|line| line.contains(" /photos/") && !line.contains("_leasehold/server/"));
    let line = |words: &[&str]| lines().filter(|line| words.iter().all(|word| line.contains(word))).count();
    assert_eq!(
        line(&["PUT /photos/a%20b", "status=200", "operation=PutObject", "access_key=access", "request_id="]),
        1,
        "{log}"
    );
    assert_eq!(line(&["GET /photos/a%20b", "status=403", "access_key=-"]), 1, "{log}");
    // Before its first write, the client reads the role and the layers of the store.
    assert_eq!(line(&["GET /photos/_leasehold/"]), 2, "{log}");
    // Each client reads two records to find out whether the layer `Atomic` is used.
    assert_eq!(line(&["GET /photos/_cluster/atomic/"]), 4, "{log}");
    assert_eq!(line(&["status="]), 8, "{log}");
    assert!(!log.contains("secret") && !log.to_lowercase().contains("signature"), "{log}");
}

#[test]
fn invalid_credentials_are_refused() {
    let store = TestStore::new();
    let serve = ["serve", "s3", "--listen", "127.0.0.1:0"];
    run(&mut without_credentials(store.command(serve), &store)).expect_error(2, "needs credentials");
    run(&mut with_credentials(store.command(serve), &store, ACCESS, "")).expect_error(2, "needs credentials");
    let refuse = |path: &str, words: &str| {
        let arguments = [&serve[..], &["--credentials", path]].concat();
        let outcome = run(&mut with_credentials(store.command(arguments), &store, ACCESS, SECRET))
            .expect_error(2, words);
        assert!(!outcome.stderr.contains("hush"), "{outcome:?}");
    };
    refuse("/no/such/file", "cannot be read");
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, words) in [
        ("", "no profile"),
        ("[default]\nhush-hush\n", "line 2"),
        ("[default]\naws_secret_access_key = hush-hush\n", "aws_access_key_id"),
        ("[default]\naws_access_key_id = a/b\naws_secret_access_key = hush-hush\n", "access key"),
    ] {
        fs::write(file.path(), text).unwrap();
        refuse(file.path().to_str().unwrap(), words);
    }
}

#[test]
fn invalid_address_or_bucket_is_refused() {
    let store = TestStore::new();
    let server = Server::start(&store);
    let start = |arguments: &[&str]| {
        run(&mut with_credentials(
            store.command([&["serve", "s3"], arguments].concat()),
            &store,
            ACCESS,
            SECRET,
        ))
    };
    start(&["--listen", &server.address]).expect_error(4, "listen");
    start(&["--listen", "127.0.0.1:0", "--bucket", "Not A Bucket"]).expect_error(2, "bucket");
    start(&["--listen", "127.0.0.1:0", "--domain", "http://nas"]).expect_error(2, "host name");
    start(&["--listen", "nonsense"]).expect(4);
}

#[test]
fn server_prints_example_command() {
    let store = TestStore::new();
    let arguments = ["serve", "s3", "--listen", "127.0.0.1:0"];
    let running = Running::start(with_credentials(store.command(arguments), &store, ACCESS, SECRET));
    let line = running.next_line();
    assert!(line.contains("--endpoint-url http://127.0.0.1:"), "{line}");
    assert!(!line.contains(SECRET), "{line}");
    running.signal("TERM");
    running.wait().expect(0);
}
