//! Tests of the command `ui`, over HTTP and in a browser.

#[cfg(feature = "raft")]
mod cost;

use std::{
    collections::BTreeMap,
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use base64::{Engine, engine::general_purpose::STANDARD};
use leasehold::{
    Clock, SystemClock,
    coordination::{
        Node,
        shards::{LeaseCoordinator, ShardCoordinator, ShardEvent},
    },
};
use leasehold_testkit::minio::{ACCESS_KEY_ID, BUCKET, Minio, SECRET_ACCESS_KEY};
use serde_json::json;
use tempfile::TempDir;

use crate::support::{
    Running, TestStore,
    browser::Browser,
    leasehold, run, send_signal,
    ui::{HEALTHY, Ui},
    wait_for,
};

const HOSTILE: &str = "\"'><img src=x onerror=document.title=1><script>";

/// A stack file that combines the empty stores `a` and `b`.
struct Combined(TempDir);

impl Combined {
    fn new(store: &str) -> Self {
        let combined = Self(tempfile::tempdir().unwrap());
        fs::write(combined.0.path().join("stack.toml"), format!("store = {store}")).unwrap();
        combined.run(&["init", "fs:a"]);
        combined.run(&["init", "fs:b"]);
        combined
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = leasehold(arguments);
        command.current_dir(&self.0).env("LEASEHOLD_STORE", "stack.toml");
        command
    }

    #[track_caller]
    fn run(&self, arguments: &[&str]) {
        run(&mut self.command(arguments)).expect(0);
    }
}

/// Starts a command that holds a lock or leads until it is dropped.
fn hold(store: &TestStore, arguments: &[&str]) -> Running {
    let mut command = store.command([arguments, &["--", "sh", "-c", "echo; exec cat"]].concat());
    command.stdin(Stdio::piped());
    let running = Running::start(command);
    running.next_line();
    running
}

/// Returns the content of all files in a directory.
fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let entries = walkdir::WalkDir::new(directory).into_iter().map(Result::unwrap);
    let files = entries.filter(|entry| entry.file_type().is_file());
    files.map(|file| (file.path().to_owned(), fs::read(file.path()).unwrap())).collect()
}

#[test]
fn ui_writes_nothing_and_shows_no_values() {
    let (store, repository) = (TestStore::new(), TestStore::new());
    store.run(["put", "private-key", "private-value"]).expect(0);
    store.run(["snapshot", "create", &repository.url()]).expect(0);
    let before = [files(&store.path()), files(&repository.path())];
    let ui = Ui::start(store.command(["ui", "--snapshots", &repository.url()]));
    ui.wait_for(&[HEALTHY, ">complete<"]);
    assert_eq!([files(&store.path()), files(&repository.path())], before);

    let _leader = hold(&store, &["elect", "scheduler", "--proclaim", "private-address"]);
    assert!(!ui.wait_for(&[">scheduler<"]).contains("private"));
}

#[test]
fn ui_shows_the_lag_and_the_problems_of_groups() {
    let store = TestStore::new();
    let log = |line: &str| store.run(["log"].into_iter().chain(line.split(' '))).expect(0);
    store.run_with_stdin(["log", "append", "jobs"], &b"private\n".repeat(38)).expect(0);
    let ui = Ui::start(store.command(["ui"]));
    ui.wait_for(&[HEALTHY, ">no group<", ">38<"]);
    log("consume jobs --group mailer --ttl 10m --count 1 -- true");
    assert!(!ui.wait_for(&["<h1>1 warning</h1>", ">mailer<", ">no worker<", ">37<"]).contains("private"));
    let worker = Running::start(
        store.command("log consume jobs --group mailer --grace-period 0s -- sleep 600".split(' ')),
    );
    ui.wait_for(&[HEALTHY, ">behind<"]);
    worker.signal("TERM");
    worker.wait();
    log("trim jobs --before 3 --force");
    ui.wait_for(&["has missed 2 messages", ">stopped<"]);
}

#[test]
fn ui_never_combines_stores() {
    for (store, section) in [
        ("{ old = 'fs:a', new = 'fs:b' }", ">running<"),
        ("{ hot = 'fs:a', cold = 'fs:b' }", ">never run<"),
        ("{ home = 'fs:a', copies = ['fs:b'] }", "<h2>Mirrors</h2><table>"),
        ("{ partitions = ['fs:a', 'fs:b'] }", ">in place<"),
        ("[{ keys = 'x/**', url = 'fs:a' }, { url = 'fs:b' }]", ">responds<"),
    ] {
        let combined = Combined::new(store);
        let before = files(combined.0.path());
        let ui = Ui::start(combined.command(&["ui"]));
        ui.wait_for(&["is not part of the combined store", "The store cannot be read"]);
        assert_eq!(files(combined.0.path()), before, "{store}");
        drop(ui);

        combined.run(&["put", "k", "v"]);
        let before = files(combined.0.path());
        let page = Ui::start(combined.command(&["ui"])).wait_for(&[section, "Not in use: nodes"]);
        assert!(!page.contains("cannot be read"), "{page}");
        assert_eq!(files(combined.0.path()), before, "{store}");
    }
}

#[test]
fn ui_shows_ended_migration() {
    let combined = Combined::new("{ old = 'fs:a', new = 'fs:b' }");
    combined.run(&["put", "k", "v", "--store", "fs:a"]);
    combined.run(&["migrate", "fs:a", "fs:b", "--offline"]);
    let before = files(combined.0.path());
    Ui::start(combined.command(&["ui"])).wait_for(&[HEALTHY, ">ended<"]);
    assert_eq!(files(combined.0.path()), before);
}

#[test]
fn ui_with_missing_copy_shows_the_rest() {
    let combined = Combined::new("{ home = 'fs:a', copies = ['fs:b'] }");
    combined.run(&["elect", "scheduler", "--", "true"]);
    combined.run(&["mirror", "run"]);
    let (copy, unmounted) = (combined.0.path().join("b"), combined.0.path().join("unmounted"));
    fs::rename(&copy, &unmounted).unwrap();
    let ui = Ui::start(combined.command(&["ui"]));
    ui.wait_for(&["Store “copy 1” cannot be read", "does not follow the primary", ">scheduler<"]);
    fs::rename(&unmounted, &copy).unwrap();
    ui.wait_for(&[HEALTHY, ">complete as of "]);
    fs::rename(&copy, &unmounted).unwrap();
    assert!(!ui.wait_for(&["Store “copy 1” cannot be read"]).contains(">complete as of "));
}

#[test]
fn ui_follows_a_change_of_the_replicas() {
    let combined = Combined::new("{ home = 'fs:a', copies = ['fs:b'] }");
    combined.run(&["mirror", "run"]);
    let ui = Ui::start(combined.command(&["ui"]));
    for (lost, new) in [("b", "b"), ("b", "c")] {
        ui.wait_for(&[HEALTHY, ">complete as of "]);
        fs::remove_dir_all(combined.0.path().join(lost)).unwrap();
        ui.wait_for(&["does not follow the primary"]);
        let store = format!("store = {{ home = 'fs:a', copies = ['fs:{new}'] }}");
        fs::write(combined.0.path().join("stack.toml"), store).unwrap();
        combined.run(&["init", &format!("fs:{new}")]);
        combined.run(&["mirror", "set-copies"]);
        combined.run(&["mirror", "run"]);
    }
    ui.wait_for(&[HEALTHY, "/c<"]);
}

#[test]
fn ui_judges_the_snapshots_of_its_own_store() {
    let [store, other, repository] = [(); 3].map(|()| TestStore::new());
    let save = |store: &TestStore| {
        store.run(["put", "key", "value"]).expect(0);
        store.run(["snapshot", "create", &repository.url()]).expect(0);
    };
    save(&other);
    let ui = Ui::start(store.command(["ui", "--snapshots", &repository.url()]));
    ui.wait_for(&["<h1>1 problem</h1>", "has no snapshot of this store", "1 snapshot of other stores"]);
    save(&store);
    ui.wait_for(&[HEALTHY, ">complete<"]);
    fs::remove_dir_all(repository.path().join("_snapshots%/index%")).unwrap();
    ui.wait_for(&["<h1>1 problem</h1>", "lacks its index", ">damaged<"]);
}

#[test]
fn ui_finds_holders_among_4000_released_names() {
    // They are more than the page lists in other folders.
    let store = TestStore::new();
    store.run(["lock", "first", "--", "true"]).expect(0);
    let released = fs::read(store.path().join("_locks%/first")).unwrap();
    (0..4_000)
        .for_each(|number| fs::write(store.path().join(format!("_locks%/job-{number}")), &released).unwrap());
    let (_live, dead) = (
        hold(&store, &["lock", "z-live", "--ttl", "60s"]),
        hold(&store, &["lock", "z-dead", "--node", "one"]),
    );
    send_signal(dead.supervisor(), "KILL");
    let ui = Ui::start(store.command(["ui"]));
    ui.wait_for(&["<h1>1 warning</h1>", "“z-dead” was abandoned by one", ">z-live<"]);
    let Some(mut browser) = Browser::start() else { return };
    browser.call("Page.navigate", json!({"url": format!("http://{}/", ui.address)}));
    browser.wait_for_text("“z-dead” was abandoned by one");
}

#[test]
fn ui_responds_beside_idle_connections() {
    let store = TestStore::new();
    let ui = Ui::start(store.command(["ui"]));
    let start = SystemClock.monotonic();
    let mut idle = Vec::from_iter((0..140).map(|_| TcpStream::connect(&ui.address).unwrap()));
    // The server would close an idle connection after 60 s.
    idle.iter().for_each(|stream| stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap());
    idle[139].write_all(b"GET /page.css HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    assert_eq!([139, 0].map(|index| idle[index].read(&mut [0]).unwrap()), [1, 0]);
    // In a burst, the first connections need time to send their requests.
    assert!(SystemClock.monotonic() >= start + Duration::from_millis(500));
}

#[test]
fn ui_with_damaged_records_shows_the_rest() {
    let store = TestStore::new();
    let _holder = hold(&store, &["lock", "nightly"]);
    for name in ["_locks/damaged", "_cluster/members/nodes/damaged"] {
        store.run(["put", "--force", name, "?"]).expect(0);
    }
    let ui = Ui::start(store.command(["ui"]));
    ui.wait_for(&["The record of “damaged” cannot be read", "Nodes cannot be read", ">nightly<"]);
}

#[test]
fn ui_continues_after_store_is_replaced() {
    let store = TestStore::new();
    let ui = Ui::start(store.command(["ui"]));
    ui.wait_for(&["<h1>1 warning</h1>", "Nothing found here"]);
    fs::remove_dir_all(store.path()).unwrap();
    ui.wait_for(&["<b>The store cannot be read</b> <span>open in fs:"]);
    store.run(["init"]).expect(0);
    store.run(["lock", "released", "--", "true"]).expect(0);
    ui.wait_for(&[HEALTHY]);
}

#[test]
fn ui_in_browser_is_green_only_for_a_healthy_store() {
    let Some(mut browser) = Browser::start() else { return };
    let store = TestStore::new();
    let ui = Ui::start(store.command(["ui"]));
    browser.call("Page.navigate", json!({"url": format!("http://{}/", ui.address)}));
    store.run(["put", "folder/key", "value"]).expect(0);
    browser.wait_for_text("No problems found");
    for line in ["lock shard-1 -- true", "elect ended -- true"] {
        store.run(line.split(' ')).expect(0);
    }
    store.run_with_stdin(["log", "append", "events"], b"one\n").expect(0);
    browser.wait_for_text("no group");
    browser.wait_for_text("No problems found");
    fs::rename(store.path(), store.path().with_extension("away")).unwrap();
    browser.wait_for_text("The store cannot be read");
}

#[test]
fn ui_with_a_long_interval_gives_a_new_page_the_present_state() {
    let store = TestStore::new();
    store.run(["put", "key", "value"]).expect(0);
    let ui = Ui::start(store.command(["ui", "--interval", "10m"]));
    ui.wait_for(&[HEALTHY]);
    fs::remove_dir_all(store.path()).unwrap();
    ui.wait_for(&["The store cannot be read"]);
}

#[test]
fn ui_in_browser_names_a_forgotten_prefix_of_a_bucket() {
    let Some(server) = tokio::runtime::Runtime::new().unwrap().block_on(Minio::start()) else { return };
    let Some(mut browser) = Browser::start() else { return };
    let command = |prefix: &str, line: &str| {
        let url = format!("s3://{BUCKET}/{prefix}?region=us-east-1&endpoint=http://{}", server.address());
        let mut command = leasehold(["--store", &url].into_iter().chain(line.split(' ')));
        command.envs([("AWS_ACCESS_KEY_ID", ACCESS_KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET_ACCESS_KEY)]);
        command
    };
    for line in ["init", "log create orders", "lock shard-1 -- true"] {
        run(&mut command("app/shop", line)).expect(0);
    }
    for (prefix, text) in [("app", "logs of “shop” are not shown"), ("app/shop", "No problems found")] {
        let ui = Ui::start(command(prefix, "ui"));
        browser.call("Page.navigate", json!({"url": format!("http://{}/", ui.address)}));
        browser.wait_for_text(text);
    }
}

#[test]
fn ui_names_a_forgotten_namespace_beside_a_mirror() {
    let combined = Combined::new("{ home = 'fs:a', copies = ['fs:b'] }");
    let file = "store = { home = 'fs:a', copies = ['fs:b'] }\nlayer = [{ namespace = { name = 'shop' } }]";
    fs::write(combined.0.path().join("shop.toml"), file).unwrap();
    combined.run(&["log", "create", "orders", "--store", "shop.toml"]);
    combined.run(&["maintain"]);
    Ui::start(combined.command(&["ui"])).wait_for(&["<h1>1 warning</h1>", "logs of “shop” are not shown"]);
}

#[test]
fn ui_shows_a_lock_with_a_waiter_first() {
    let store = TestStore::new();
    let _held = ["a", "z"].map(|name| hold(&store, &["lock", name, "--ttl", "60s"]));
    let _waiter = Running::start(store.command(["lock", "z", "--node", "waiter", "--", "true"]));
    let page = Ui::start(store.command(["ui"])).wait_for(&[">waiter<", ">a<"]);
    assert!(page.find(">z<") < page.find(">a<"));
}

#[test]
fn ui_metrics_need_the_token_of_the_page() {
    let (store, port) = (TestStore::new(), leasehold_fault_proxy::ReservedPort::new().unwrap());
    let mut command = store.command(["ui", "--admin-listen", &port.address().to_string()]);
    command.env("LEASEHOLD_UI_TOKEN", "0123456789abcdef");
    let admin = Ui { address: port.address().to_string(), ..Ui::start(command) };
    for (path, password, status) in
        [("metrics", "", 401), ("metrics", "0123456789abcdef", 200), ("readyz", "", 200)]
    {
        let credentials = STANDARD.encode(format!("any:{password}"));
        let response =
            admin.request(&format!("GET /{path} HTTP/1.1\r\nHost: a\r\nAuthorization: Basic {credentials}"));
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{response}");
    }
}

#[test]
fn ui_shows_stopped_holder_leader_and_node() {
    let store = TestStore::new();
    let holder = hold(&store, &["lock", "nightly", "--node", "one", "--ttl", "5s"]);
    let leader = hold(&store, &["elect", "scheduler", "--ttl", "5s"]);
    let node = Running::start(store.command(["cluster", "join", "--node", "two", "--ttl", "5s"]));
    node.next_line();
    let in_table = hold(&store, &["lock", "--table", "orders", "7", "--ttl", "5s"]);
    let ui = Ui::start(store.command(["ui"]));
    ui.wait_for(&[HEALTHY, ">held<", ">led<", ">alive<", ">7 (table orders)<"]);
    for supervisor in [holder.supervisor(), in_table.supervisor(), leader.supervisor()] {
        send_signal(supervisor, "KILL");
    }
    drop(node);
    ui.wait_for(&[
        "“nightly” was abandoned by one",
        "“7 (table orders)” was abandoned",
        "has not renewed",
        "“two” is dead",
    ]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ui_draws_a_square_for_each_shard() {
    let store = TestStore::new();
    let client = leasehold::open(&store.url()).await.unwrap();
    let shards = LeaseCoordinator::join(client, Node::new("one").unwrap(), 3).await.unwrap();
    let mut guards = Vec::new();
    while guards.len() < 3 {
        if let Some(ShardEvent::Assigned(guard)) = shards.next_event().await {
            guards.push(guard);
        }
    }
    let page = Ui::start(store.command(["ui"])).wait_for(&[HEALTHY, ">owned<", "Not in use: leaders, locks"]);
    assert_eq!(page.matches("title=\"shard ").count(), 3);
}

#[cfg(feature = "raft")]
#[test]
fn ui_shows_group_until_its_member_ends() {
    let (store, port) = (TestStore::new(), leasehold_fault_proxy::ReservedPort::new().unwrap());
    let file = store.path().with_file_name("a.toml");
    fs::write(&file, format!("name = 'a'\ndirectory = 'a'\nlisten = '{}'", port.address())).unwrap();
    let file = file.to_str().unwrap();
    run(&mut leasehold(["node", "init", file])).expect(0);
    let member = Running::start(leasehold(["node", "run", file]));
    member.next_line();
    let url = format!("leasehold://{}", port.address());
    let ui = Ui::start(leasehold(["ui", "--node", file, "--store", &url]));
    ui.wait_for(&["<h1>1 warning</h1>", "has 1 voter", ">leader<"]);
    assert!(
        run(&mut leasehold(["node", "status", file, "--check"])).expect(1).stderr.contains("has 1 voter")
    );

    // This store does not know whether a process is running, so only the TTL shows its end.
    let holder = hold(&store, &["lock", "nightly", "--ttl", "5s", "--store", &url]);
    let leader = hold(&store, &["elect", "scheduler", "--ttl", "5s", "--store", &url]);
    ui.wait_for(&["<h1>1 warning</h1>", ">held<", ">led<"]);
    for supervisor in [holder.supervisor(), leader.supervisor()] {
        send_signal(supervisor, "KILL");
    }
    ui.wait_for(&[">abandoned<", ">expired<"]);

    drop(member);
    ui.wait_for(&["Raft cluster cannot be read", "Locks cannot be read"]);
}

#[cfg(feature = "raft")]
#[test]
fn ui_asks_a_peer_if_its_member_is_down() {
    let (site, store) = (crate::support::site::Site::with_token(), TestStore::new());
    let mut group = site.start_group(|_| String::new());
    group.members.pop();
    let ui = Ui::start(store.command(["ui", "--node", &site.path("c.toml")]));
    ui.wait_for(&["Member “c” does not respond", ">leader<"]);
}

#[test]
fn ui_checks_host_token_and_method() {
    const TOKEN: &str = "0123456789abcdef";
    let store = TestStore::new();
    let mut command =
        store.command(["ui", "--allow-host", "status.example", "--allow-host", "proxy.example:8443"]);
    command.env("LEASEHOLD_UI_TOKEN", TOKEN);
    let ui = Ui::start(command);
    for (method, host, password, status) in [
        ("GET", "localhost:1", TOKEN, "200"),
        ("GET", "[::1]:1", TOKEN, "200"),
        ("GET", "status.example", TOKEN, "200"),
        ("GET", "proxy.example:8443", TOKEN, "200"),
        ("GET", "other.example", TOKEN, "421"),
        ("GET", "localhost.example", TOKEN, "421"),
        ("GET", "localhost", "", "401"),
        ("GET", "localhost", "0123456789abcdeX", "401"),
        ("DELETE", "localhost", TOKEN, "405"),
    ] {
        let credentials = STANDARD.encode(format!("any:{password}"));
        let response =
            ui.request(&format!("{method} / HTTP/1.1\r\nHost: {host}\r\nAuthorization: Basic {credentials}"));
        assert!(response.starts_with(&format!("HTTP/1.1 {status}")), "{host} {password}: {response}");
        assert_eq!(response.contains("<h1>"), status == "200");
        assert!(response.contains("content-security-policy: default-src 'none'"));
    }
    assert!(ui.request("GET / HTTP/1.1\r\nHost: localhost").starts_with("HTTP/1.1 401"));
}

#[test]
fn ui_without_store_fails_and_creates_none() {
    let store = TestStore::missing();
    store.run(["ui", "--listen", "127.0.0.1:0"]).expect_error(2, "leasehold init");
    assert!(!store.path().exists());
}

#[test]
fn ui_in_browser_is_readable_and_reports_old_data() {
    let Some(mut browser) = Browser::start() else { return };
    let store = TestStore::new();
    let port = leasehold_fault_proxy::ReservedPort::new().unwrap();
    let start = || Ui::start(store.command(["ui", "--listen", &port.address().to_string()]));
    let ui = start();
    browser.call("Page.navigate", json!({"url": format!("http://{}/", ui.address)}));
    browser.wait_for_text("Nothing found here");

    // The page updates itself, and names stay text.
    let _hostile = hold(&store, &["lock", HOSTILE, "--ttl", "60s"]);
    let _long = hold(&store, &["lock", &"W".repeat(128), "--ttl", "60s"]);
    browser.wait_for_text(HOSTILE);
    browser.wait_for_text("WWW");
    assert_eq!(browser.evaluate("document.querySelectorAll('body img, body script').length"), 0);

    browser.wait_for_text("No problems found");
    let time = browser.evaluate("getSelection().selectAllChildren(document.querySelector('td')); document.querySelector('time').textContent");
    wait_for("the page is updated", || {
        (browser.evaluate("document.querySelector('time').textContent") != time).then_some(())
    });
    assert_eq!(browser.evaluate("getSelection().toString()"), HOSTILE);

    let phone = json!({"width": 360, "height": 740, "deviceScaleFactor": 1, "mobile": true});
    browser.call("Emulation.setDeviceMetricsOverride", phone);
    let fits = "[...document.querySelectorAll('main *')].every(e => e.getBoundingClientRect().right <= 360)";
    assert_eq!(browser.evaluate(fits), true);

    for (scheme, is_dark) in [("light", false), ("dark", true)] {
        let features = json!({"features": [{"name": "prefers-color-scheme", "value": scheme}]});
        browser.call("Emulation.setEmulatedMedia", features);
        let red = "getComputedStyle(document.body).backgroundColor.match(/\\d+/)[0]";
        assert_eq!(browser.evaluate(&format!("{red} < 128")), is_dark);
    }

    // The script runs without a pause, so no other update starts between its steps.
    let requests_while_hidden_and_after = "(() => {
        if (isUpdating) return null;
        const [send, counts] = [fetch, []];
        let count = 0;
        fetch = (...request) => (count++, send(...request));
        for (const value of [true, false]) {
            Object.defineProperty(document, 'hidden', { value, configurable: true });
            value ? update() : document.dispatchEvent(new Event('visibilitychange'));
            counts.push(count);
        }
        return counts;
    })()";
    let counts =
        wait_for("no update runs", || browser.evaluate(requests_while_hidden_and_after).as_array().cloned());
    assert_eq!(counts, [0, 1]);

    ui.process.signal("STOP");
    browser.wait_for_text("Out of date: the update is late");
    drop(ui);
    browser.wait_for_text("Out of date: leasehold ui does not respond");
    let _ui = start();
    let is_current = "document.getElementById('stale').hidden && !document.title.includes('Out of date')";
    wait_for("the page is current", || (browser.evaluate(is_current) == true).then_some(()));
}
