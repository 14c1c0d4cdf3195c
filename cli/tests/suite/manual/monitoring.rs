//! Tests of the logs, health checks and metrics of servers, and of `lock` and `elect`.

use std::{
    collections::BTreeSet,
    fs,
    os::unix::net::UnixDatagram,
    process::{Command, Stdio},
    time::Duration,
};

use leasehold_fault_proxy::{ReservedPort, TcpRelay};
use serde_json::{Value, json};

use crate::support::{
    Running, TestStore,
    admin::{Admin, DOCUMENT, OPTIONS},
    children, run,
    site::{Site, exchange, tls, token},
    wait_for,
};

/// Returns the complete lines of a log in JSON.
fn log(server: &Running) -> Vec<Value> {
    let text = server.stderr();
    let lines = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
    lines.map(|line| serde_json::from_str(line).expect(line)).collect()
}

/// Waits for a line of the log that has these fields.
#[track_caller]
fn wait_for_line(server: &Running, fields: &Value) -> Value {
    let matches = |line: &Value| fields.as_object().unwrap().iter().all(|(name, value)| line[name] == *value);
    wait_for(&fields.to_string(), || log(server).into_iter().find(matches))
}

#[test]
fn group_reports_failed_members_and_a_lost_majority() {
    let site = Site::with_token();
    let mut group = site.start_group_with(OPTIONS, |_| String::new());
    let (c, b, a) = (group.members.remove(2), group.members.remove(1), group.members.remove(0));
    let (admin, check) = (Admin::of(&a), || site.run("node status a.toml --check"));
    wait_for_line(&b, &json!({"message": "a leader was elected", "level": "info"}));
    wait_for("c is logged as a voter", || {
        let is_change = |line: &Value| line["member"] == "c" && line["role"] == "voter";
        let is_first = |line: &Value| line["members"].as_str().is_some_and(|all| all.contains("c (voter"));
        log(&a).into_iter().find(|line| is_change(line) || is_first(line))
    });
    wait_for("all voters respond", || (check().code == 0).then_some(()));
    admin.wait_for_status("/readyz", 200);

    drop(c);
    wait_for_line(&b, &json!({"message": "a member does not respond", "member": "c", "level": "warn"}));
    admin.wait_for_metrics(&["leasehold_group_member_up{member=\"c\"} 0", "leasehold_group_has_leader 1"]);
    let outcome = wait_for("c is named", || Some(check()).filter(|outcome| outcome.stderr.contains("“c”")));
    assert_eq!(outcome.code, 1);
    wait_for("the default ignores c", || (site.run("node status a.toml").code == 0).then_some(()));

    // The last member is a follower, unless there was another election.
    drop(a);
    let admin = Admin::of(&b);
    admin.wait_for_metrics(&["leasehold_group_has_leader 0"]);
    admin.wait_for_status("/readyz", 503);
    admin.wait_for_status("/healthz", 200);
    wait_for("the majority is missed", || b.stderr().contains("no leader responds").then_some(()));

    let _a = site.start("node run a.toml");
    wait_for_line(&b, &json!({"message": "a member responds again", "member": "a"}));
    wait_for_line(&b, &json!({"message": "a leader responds again"}));
    admin.wait_for_status("/readyz", 200);
    wait_for("c is removed", || {
        site.run("node remove b.toml c");
        b.stderr().contains("a member was removed").then_some(())
    });
    admin.wait_for("/metrics", 200, |text| !text.contains("member=\"c\""));
}

#[test]
fn refused_clients_are_counted_and_logged_with_a_limit() {
    let site = Site::new();
    site.run("init fs:data").expect(0);
    site.write("tokens.toml", &token("hush-read", "read-only"));
    let (server, address) = site
        .start(&format!("serve store --store fs:data --listen 127.0.0.1:0 --tokens tokens.toml{OPTIONS}"));
    let admin = Admin::of(&server);
    site.run_with_token("hush-read", &format!("put k v --store leasehold://{address}")).expect(4);
    admin.wait_for_metrics(&["leasehold_requests_total{operation=\"put\",outcome=\"denied\"} 1"]);
    let line = wait_for_line(&server, &json!({"message": "a client was refused", "reason": "permission"}));
    assert!(line["client"].as_str().unwrap().starts_with("127.0.0.1:"), "{line}");

    tokio::runtime::Runtime::new().unwrap().block_on(async {
        for _ in 0..50 {
            leasehold::remote::Remote::connect([&address]).token("hush-wrong").await.unwrap_err();
        }
    });
    admin.wait_for_metrics(&["leasehold_refusals_total{reason=\"credentials\"} 5"]);
    server.signal("TERM");
    let text = server.wait().expect(0).stderr;
    let lines = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let refusals: Vec<_> = lines.filter(|line| line["message"] == "a client was refused").collect();
    let omitted: u64 = refusals.iter().filter_map(|line| line["omitted"].as_u64()).sum();
    assert!(omitted > 0 && refusals.len() as u64 + omitted >= 51 && !text.contains("hush"), "{text}");
}

#[test]
fn server_is_not_ready_while_its_store_is_down() {
    let site = Site::with_token();
    site.write("a.toml", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'");
    site.run("node init a.toml").expect(0);
    let (store, address) = site.start("node run a.toml");
    let (server, _) =
        site.start(&format!("serve s3 --store leasehold://{address} --listen 127.0.0.1:0{OPTIONS}"));
    let admin = Admin::of(&server);
    admin.wait_for_status("/readyz", 200);
    store.signal("STOP");
    admin.wait_for("/readyz", 503, |reason| !reason.contains(&address));
    wait_for_line(&server, &json!({"message": "the server is not ready"}));
    store.signal("CONT");
    admin.wait_for_status("/readyz", 200);
    admin.wait_for_status("/other", 404);
}

#[test]
fn slow_disk_is_logged() {
    let site = Site::with_token();
    site.write("a.toml", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'");
    site.run("node init a.toml").expect(0);
    let (member, address) = site.start("node run a.toml");
    let put = || site.command(&format!("put k v --store leasehold://{address}"));
    run(&mut put()).expect(0);
    let script =
        "exec strace -f -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_exit=600000 -p $0 2>&1";
    let mut strace = Command::new("sh");
    strace.args(["-c", script, &member.id().to_string()]);
    let strace = Running::start(strace);
    if !strace.next_line().contains("attached") {
        return leasehold_testkit::skip("strace", "install it, and allow it to attach to processes");
    }
    let _writer = Running::start(put());
    wait_for("the disk is reported", || member.stderr().contains("the disk is slow").then_some(()));
}

#[test]
fn last_error_has_the_format_of_the_log() {
    let outcome = Site::new().run("node run missing.toml --log-format json").expect_error(2, "missing.toml");
    assert_eq!(serde_json::from_str::<Value>(&outcome.stderr).unwrap()["level"], "error");
}

#[test]
fn servers_notify_systemd_of_their_start_and_their_stop() {
    let site = Site::with_token();
    site.write("a.toml", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'");
    site.write("tokens.toml", &token("hush", "read-write"));
    site.run("node init a.toml").expect(0);
    let systemd = UnixDatagram::bind(site.path("notify")).unwrap();
    systemd.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let receive = || {
        let mut message = [0; 64];
        let length = wait_for("a message arrives", || systemd.recv(&mut message).ok());
        String::from_utf8_lossy(&message[..length]).into_owned()
    };
    let serve = "--store mem: --listen 127.0.0.1:0";
    for arguments in [
        "node run a.toml",
        &format!("serve s3 {serve}"),
        &format!("serve store {serve} --tokens tokens.toml"),
    ] {
        let mut command = site.command(arguments);
        command.env("NOTIFY_SOCKET", site.path("notify"));
        let server = Running::start(command);
        assert_eq!(receive(), "READY=1");
        server.signal("TERM");
        assert_eq!(receive(), "STOPPING=1");
        server.wait().expect(0);
    }
}

/// Starts `cat` under a lock or a leadership.
fn hold(site: &Site, command: &str) -> (Running, Admin) {
    let mut command =
        site.command(&format!("{command} --store fs:data --ttl 5m --admin-listen 127.0.0.1:0 -- cat"));
    command.stdin(Stdio::piped());
    let running = Running::start(command);
    let admin = Admin::of(&running);
    (running, admin)
}

#[test]
fn only_the_holder_is_ready() {
    let site = Site::new();
    site.run("init fs:data").expect(0);
    for command in ["lock job", "elect job"] {
        let (first, admin) = hold(&site, command);
        admin.wait_for_status("/readyz", 200);
        let (second, admin) = hold(&site, command);
        admin.wait_for_status("/healthz", 200);
        admin.wait_for_status("/readyz", 503);
        admin.wait_for_metrics(&["leasehold_lease_held 0"]);
        first.close().expect(0);
        admin.wait_for_status("/readyz", 200);
        second.close().expect(0);
    }
}

/// Returns the name, the type and the labels of each metric in the text format.
fn families(text: &str) -> Vec<[String; 3]> {
    let family = |line: &str| {
        let (name, kind) = line.strip_prefix("# TYPE ")?.split_once(' ')?;
        assert!(text.contains(&format!("# HELP {name} ")), "{name} has no description");
        let series = if kind == "histogram" { format!("{name}_count{{") } else { format!("{name}{{") };
        let labels = text.lines().find_map(|line| line.strip_prefix(&series)).unwrap_or_default();
        let labels: Vec<_> = labels.split(',').filter_map(|label| Some(label.split_once('=')?.0)).collect();
        Some([name.to_owned(), kind.to_owned(), labels.join(", ")])
    };
    text.lines().filter_map(family).collect()
}

/// Returns the metrics of a log whose first message has a job that does not end.
fn metrics_of_a_running_job() -> String {
    let store = TestStore::new();
    store.run_with_stdin(["log", "append", "jobs"], b"a\nb\n").expect(0);
    let worker = "log consume jobs --group g --node w -- sleep 600";
    let worker = Running::start(store.command(worker.split(' ')));
    let ui = Running::start(store.command("ui --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0".split(' ')));
    wait_for("the job runs", || (!children(worker.id()).is_empty()).then_some(()));
    let text = Admin::of(&ui).wait_for_metrics(&[
        "leasehold_logs_readable 1",
        "leasehold_log_lag_messages{log=\"jobs\",group=\"g\"} 2",
        "leasehold_log_partition_owner{log=\"jobs\",group=\"g\",partition=\"0/0\",node=\"w\"} 1",
    ]);
    assert!(!text.contains("leasehold_log_lag_seconds{log=\"jobs\",group=\"g\"} 0\n"), "{text}");
    worker.signal("TERM");
    worker.wait();
    text
}

#[test]
fn metrics_and_rules_of_the_document_are_real() {
    let site = Site::with_token();
    for arguments in ["init fs:data", "cert init", "cert member a 127.0.0.1"] {
        site.run(arguments).expect(0);
    }
    site.write("a.toml", &format!("name = 'a\"b'\ndirectory = 'a'\nlisten = '127.0.0.1:0'\n{}", tls("a")));
    site.run("node init a.toml").expect(0);
    let (member, address) = site.start(&format!("node run a.toml{OPTIONS}"));
    let admin = Admin::of(&member);
    site.run(&format!("put k v --store leasehold://{address}?ca=ca.crt&cert=a.crt&key=a.key")).expect(0);
    exchange(&address, b"GET / HTTP/1.1\r\n\r\n");
    site.write("a.key", "damaged");
    let mut exports = vec![admin.wait_for_metrics(&[
        "leasehold_requests_total{operation=\"put\",outcome=\"ok\"} 1",
        "leasehold_refusals_total{reason=\"tls\"} 1",
        "leasehold_reload_failed 1",
        "leasehold_group_values 1",
        // Each key counts with 64 more bytes.
        "leasehold_group_state_bytes 66",
        "leasehold_group_member_up{",
        "leasehold_group_member_lag_entries{",
    ])];
    let (s3, address) =
        site.start(&format!("serve s3 --store mem: --listen 127.0.0.1:0 --bucket data{OPTIONS}"));
    site.run(&format!("put k v --store s3://data?endpoint=http://{address}")).expect(0);
    exchange(&address, b"GET /data/k HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n");
    wait_for_line(&s3, &json!({"message": "a client was refused", "reason": "credentials"}));
    let put = "leasehold_requests_total{operation=\"PutObject\",outcome=\"ok\"} 1";
    exports.push(Admin::of(&s3).wait_for_metrics(&[put, "leasehold_connections 0"]));
    let (holder, admin) = hold(&site, "lock job");
    exports.push(admin.wait_for_metrics(&["leasehold_lease_held 1"]));
    holder.close().expect(0);
    exports.push(metrics_of_a_running_job());

    let document = fs::read_to_string(DOCUMENT).unwrap();
    let is_row = |line: &&str| {
        line.starts_with("| `leasehold_")
            || line.starts_with("| `process_") && (cfg!(target_os = "linux") || !line.contains("Linux"))
    };
    let cells = |row: &str| [1, 2, 3].map(|index| row.split('|').nth(index).unwrap().trim().replace('`', ""));
    let documented: BTreeSet<_> = document.lines().filter(is_row).map(cells).collect();
    assert_eq!(exports.iter().flat_map(|text| families(text)).collect::<BTreeSet<_>>(), documented);
    let rules = document.split_once("```yaml\n").unwrap().1.split_once("```").unwrap().0;
    let words = rules.split(|char: char| !char.is_ascii_lowercase() && char != '_');
    for word in words.filter(|word| word.starts_with("leasehold_")) {
        assert!(documented.iter().any(|[name, ..]| name == word.trim_end_matches("_bucket")), "{word}");
    }

    if Command::new("promtool").arg("--version").output().is_err() {
        return leasehold_testkit::skip("promtool", "install Prometheus");
    }
    for text in exports {
        fs::write(site.path("metrics"), text).unwrap();
        let file = fs::File::open(site.path("metrics")).unwrap();
        run(Command::new("promtool").args(["check", "metrics"]).stdin(file)).expect(0);
    }
    fs::write(site.path("rules.yml"), rules).unwrap();
    run(Command::new("promtool").args(["check", "rules", &site.path("rules.yml")])).expect(0);
}

#[test]
fn status_with_a_certificate_of_another_authority_names_it() {
    let site = Site::new();
    site.create_certificates(".");
    site.run("cert init --directory other").expect(0);
    site.run("cert admin ops --directory other").expect(0);
    site.write("a.toml", &format!("name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'\n{}", tls("a")));
    site.run("node init a.toml").expect(0);
    let (_member, address) = site.start("node run a.toml");
    site.write("ops.toml", &format!("address = '{address}'\n{}", tls("other/ops")));
    // The error depends on whether the client has sent its call before the server closes.
    for _ in 0..10 {
        site.run("node status ops.toml").expect_error(4, "certificate");
    }
}

#[test]
fn check_uses_the_id_and_the_sizes_of_the_group() {
    let site = Site::with_token();
    // Only the limit of `b` is low, and the keys fill it.
    let limit = |name: &str| if name == "b" { "max_state = '4KiB'".to_owned() } else { String::new() };
    let group = site.start_group(limit);
    let status = |name: &str| site.run(&format!("node status {name}.toml --json")).json();
    assert!(status("a")["group_id"].is_string() && status("a")["group_id"] == status("b")["group_id"]);
    for number in 0..8 {
        let key = format!("{}{number}", "k".repeat(400));
        site.run(&format!("put {key} v --store leasehold://{}", group.addresses[0])).expect(0);
    }
    assert_eq!(status("a")["state_bytes"], 8 * (401 + 64 + 1));
    wait_for("b is almost full", || site.run("node status a.toml --check").stderr.find("of its 4.0 KiB"));

    // The removed member still runs for a moment, and `a` has it as a peer.
    let peers = format!("peers = {:?}", &group.addresses[1..]);
    site.write("a.toml", &site.read("a.toml").replace("peers = []", &peers));
    site.run("node remove a.toml c").expect(0);
    let check = site.run("node status a.toml --check").expect(1);
    assert!(!check.stderr.contains("another cluster"), "{check:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn member_that_the_leader_does_not_reach_is_not_ready() {
    let (site, port) = (Site::with_token(), ReservedPort::new().unwrap());
    site.write("a.toml", "name = 'a'\ndirectory = 'a'\nlisten = '127.0.0.1:0'");
    site.run("node init a.toml").expect(0);
    let (_a, leader) = site.start("node run a.toml");
    let relay = TcpRelay::start(port.address());
    let addresses = format!("listen = '{}'\naddress = '{}'", port.address(), relay.address());
    site.write("b.toml", &format!("name = 'b'\ndirectory = 'b'\n{addresses}\npeers = ['{leader}']"));
    let (b, _) = site.start(&format!("node run b.toml{OPTIONS}"));
    Admin::of(&b).wait_for_status("/readyz", 200);

    // The member still reaches the leader, and there is no write that it could miss.
    drop(relay);
    Admin::of(&b).wait_for("/readyz", 503, |reason| reason.contains("no leader reaches this member"));
    wait_for("the reason is logged", || b.stderr().find("the leader does not reach this member"));
}
