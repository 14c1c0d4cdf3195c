//! Commands that wait, on servers that stop, are locked, or have no clock.
//!
//! `LEASEHOLD_TEST_OUTAGE` sets the length of an outage, such as `2m`. The default is longer than
//! the retries of a single call.

use std::{
    env, fs,
    net::TcpListener,
    process::{Command, Stdio},
    time::Duration,
};

use leasehold::{
    Clock, Store, SystemClock,
    coordination::{
        Leases, Node, Wait,
        membership::Members,
        shards::{LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent, ShardGuard},
    },
    layers::FaultInjection,
};
use leasehold_testkit::{etcd::Cluster, postgres::Server};

use crate::support::{Outcome, Running, TestStore, leasehold, run, send_signal, wait_for};

const OUTAGE_MESSAGE: &str = "the store is unavailable";

/// Returns the command `leasehold` with the arguments in `line`, which spaces separate.
fn command(url: &str, line: &str) -> Command {
    leasehold(["--store", url].into_iter().chain(line.split(' ')))
}

fn call(url: &str, line: &str) -> Outcome {
    run(&mut command(url, line))
}

/// Starts `line` with a command that prints `held` and runs until stdin is closed.
fn start(url: &str, line: &str) -> Running {
    let mut command = command(url, line);
    command.args(["--", "sh", "-c", "echo held; exec cat"]).stdin(Stdio::piped());
    Running::start(command)
}

async fn etcd() -> Option<(Cluster, String)> {
    let cluster = Cluster::start(1).await?;
    cluster.store().await;
    let url = format!("etcd://{}", cluster.address(0));
    call(&url, "init").expect(0);
    Some((cluster, url))
}

async fn postgres() -> Option<(Server, String)> {
    let server = Server::start(&["-A", "trust"], &["-c", "fsync=off"])?;
    server.open("jobs").await;
    let url = server.url("jobs");
    Some((server, url))
}

/// Joins with each shard coordinator, as the only node of a cluster with one shard.
async fn join_clusters(store: Store, name: &str) -> [Box<dyn ShardCoordinator>; 2] {
    let (node, ttl) = (Node::new(name).unwrap(), "6s".parse().unwrap());
    let cluster = |kind: &str| store.namespace(format!("{name}-{kind}")).unwrap();
    let lease = || LeaseCoordinator::join(cluster("lease"), node.clone(), 1).ttl(ttl);
    let leader = || LeaderCoordinator::join(cluster("leader"), node.clone(), 1).ttl(ttl);
    let (lease, leader) = tokio::join!(
        Wait::Forever.retry(store.environment(), lease),
        Wait::Forever.retry(store.environment(), leader),
    );
    [Box::new(lease.unwrap()), Box::new(leader.unwrap())]
}

/// Waits until `node` has a valid guard of its shard.
async fn next_shard(node: &dyn ShardCoordinator) -> ShardGuard {
    loop {
        match tokio::time::timeout(Duration::from_secs(120), node.next_event()).await.unwrap().unwrap() {
            ShardEvent::Assigned(guard) if guard.is_valid() => return guard,
            ShardEvent::Failed(error) => panic!("an outage is reported as a permanent error: {error}"),
            _ => {}
        }
    }
}

/// Stops the server under holders and waiting processes, and starts more of them meanwhile.
async fn check_outage(url: &str, mut set_running: impl FnMut(bool)) {
    let length = env::var("LEASEHOLD_TEST_OUTAGE").unwrap_or_else(|_| "20s".into());
    let lines =
        ["elect boss --ttl 6s --proclaim here", "lock job --ttl 6s", "semaphore pool --permits 1 --ttl 6s"];
    let holders = lines.map(|line| start(url, line));
    for holder in &holders {
        assert_eq!(holder.next_line(), "held");
    }
    let standbys = lines.map(|line| start(url, line));
    call(url, "put config 1").expect(0);
    let observers = ["watch config", "leader boss --watch --json", "cluster watch"];
    let observers = observers.map(|line| Running::start(command(url, line)));
    let [watch, leader, cluster] = &observers;
    assert_eq!(watch.next_line(), "1");
    let term = || serde_json::from_str::<serde_json::Value>(&leader.next_line()).unwrap()["term"].clone();
    let first_term = term();
    assert!(cluster.next_line().contains("election boss"));
    for line in ["locks job", "locks pool"] {
        wait_for("a process waits", || call(url, line).stdout.contains("waiting 1").then_some(()));
    }
    let store = leasehold::open(url).await.unwrap();
    let nodes = join_clusters(store.clone(), "early").await;
    let guards = [next_shard(&*nodes[0]).await, next_shard(&*nodes[1]).await];

    set_running(false);
    let end = SystemClock.monotonic() + humantime::parse_duration(&length).unwrap();
    let late_nodes = tokio::spawn(join_clusters(store, "late"));
    let late_member = Running::start(command(url, "cluster join --node late"));
    for holder in holders {
        holder.wait().expect(70);
    }
    for guard in guards {
        guard.ended().await;
    }
    let latecomers = ["elect other", "lock other"].map(|line| start(url, line));
    call(url, "lock -n other -- true").expect(4);
    let waiting: Vec<Running> = standbys.into_iter().chain(latecomers).collect();
    for process in waiting.iter().chain(&observers).chain([&late_member]) {
        wait_for("the outage is logged", || process.stderr().contains(OUTAGE_MESSAGE).then_some(()));
    }
    SystemClock.sleep(end.saturating_sub(SystemClock.monotonic())).await;
    set_running(true);

    for process in waiting {
        assert_eq!(process.next_line(), "held");
        let stderr = process.close().expect(0).stderr;
        assert_eq!(stderr.matches(OUTAGE_MESSAGE).count(), 1, "{stderr}");
    }
    call(url, "put config 2").expect(0);
    assert_eq!(watch.next_line(), "2");
    assert_eq!(watch.stderr().matches(OUTAGE_MESSAGE).count(), 1, "{}", watch.stderr());
    while term() == first_term {}
    assert_eq!(late_member.next_line(), "joined as late");
    while !cluster.next_line().contains("node late") {}
    for node in nodes.iter().chain(&late_nodes.await.unwrap()) {
        drop(next_shard(&**node).await);
    }
}

// The test blocks its thread, and the connections of the shard coordinators need another one.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn standby_leads_after_outage_of_etcd() {
    let Some((mut cluster, url)) = etcd().await else { return };
    check_outage(&url, |runs| if runs { cluster.restart(0) } else { cluster.kill(0) }).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn standby_leads_after_outage_of_postgres() {
    let Some((mut server, url)) = postgres().await else { return };
    check_outage(&url, |runs| if runs { server.restart() } else { server.stop() }).await;
}

#[test]
fn time_limit_holds_on_frozen_server() {
    // The kernel accepts connections, as it does for a stopped process.
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = frozen.local_addr().unwrap();
    // With this limit, only that of the command can end the attempt.
    let postgres = format!("postgres://app@{address}/db?connect_timeout=600");
    let bucket = format!("s3://bucket?region=auto&anonymous=true&endpoint=http://{address}");
    let (directory, copy) = (tempfile::tempdir().unwrap(), TestStore::new());
    let mirror = |name: &str, primary: &str| {
        let path = directory.path().join(name);
        fs::write(&path, format!("store = {{ home = {primary:?}, copies = [{:?}] }}", copy.url())).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let processes = [
        start(&postgres, "lock -n job"),
        start(&postgres, "semaphore -w 1 pool --permits 2"),
        start(&postgres, "elect -n boss"),
        start(&bucket, "lock -n job"),
        start(&mirror("postgres.toml", &postgres), "lock -n job"),
        start(&mirror("bucket.toml", &bucket), "lock -n job"),
    ];
    for process in processes {
        process.wait().expect_error(4, "did not respond in time, so the command was not started");
    }
}

#[tokio::test]
async fn time_limit_leaves_time_for_each_member() {
    let Some((cluster, _)) = etcd().await else { return };
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("etcd://{0},{0},{1}", frozen.local_addr().unwrap(), cluster.address(0));
    // Together, the silent members take longer than the limit for a single server.
    call(&url, "lock -n job -- true").expect(0);
}

#[tokio::test]
async fn time_limit_holds_on_locked_table() {
    let Some((server, url)) = postgres().await else { return };
    let client = server.connect().await.unwrap();
    client.batch_execute("BEGIN; LOCK TABLE jobs").await.unwrap();
    for line in ["lock -n job", "lock -w 1 job", "elect -n boss"] {
        // Only the limit of the command gives this message.
        start(&url, line).wait().expect_error(4, "did not respond in time");
    }
}

#[tokio::test]
async fn no_wait_replaces_dead_holder_without_store_clock() {
    let Some((_cluster, url)) = etcd().await else { return };
    for line in ["lock job --ttl 5s -n", "elect boss --ttl 5s -n"] {
        let holder = start(&url, line);
        assert_eq!(holder.next_line(), "held");
        let attempt = format!("{line} -- true");
        call(&url, &attempt).expect(75);
        send_signal(holder.supervisor(), "KILL");
        holder.wait().expect(70);
        call(&url, &attempt).expect(0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn live_holder_with_a_long_ttl_delays_no_command() {
    let Some((_cluster, url)) = etcd().await else { return };
    let holders =
        ["lock a", "elect b", "semaphore c --permits 1"].map(|it| start(&url, &format!("{it} --ttl 1h")));
    assert!(holders.iter().all(|holder| holder.next_line() == "held"));
    let leases = Leases::connect(leasehold::open(&url).await.unwrap(), Node::new("other").unwrap());
    let request = leases.await.unwrap().acquire("leasehold-maintain").ttl("1h".parse().unwrap());
    let _maintenance = request.await.unwrap();
    // Each of these would wait for a renewal, and so exceed the time limit of the test.
    for line in ["lock a -n", "lock a -w 1ms", "lock a d -n", "elect b -n", "elect b -w 1ms"] {
        start(&url, line).wait().expect(75);
    }
    start(&url, "semaphore c --permits 2 -n").wait().expect(2);
    Running::start(command(&url, "maintain")).wait().expect(75);
}

#[tokio::test(flavor = "multi_thread")]
async fn maintain_observes_dead_workers_together() {
    let Some((_cluster, url)) = etcd().await else { return };
    call(&url, "log create jobs").expect(0);
    let store = leasehold::open(&url).await.unwrap();
    let group = |number| store.namespace(format!("_cluster/logs/jobs/0/groups/group-{number}")).unwrap();
    for number in 0..16 {
        drop(
            Members::join(group(number), Node::new("dead").unwrap())
                .ttl("5s".parse().unwrap())
                .await
                .unwrap(),
        );
        group(number).put("_cluster/members/heartbeats/dead", "id 0").await.unwrap();
    }
    // One after another, they need 85 s.
    let start = tokio::time::Instant::now();
    assert_eq!(call(&url, "maintain").expect(0).stdout.matches("removed 1 dead worker").count(), 16);
    assert!(start.elapsed() < Duration::from_secs(60));
}

#[tokio::test(flavor = "multi_thread")]
async fn timers_run_after_each_kill_without_store_clock() {
    let Some((_cluster, url)) = etcd().await else { return };
    let jobs = [
        ("lock a", "lock a -n"),
        ("lock b", "lock b -w 100ms"),
        ("semaphore c --permits 1", "semaphore c --permits 1 -n"),
        ("semaphore d --permits 2", "semaphore d --permits 3"),
        ("lock e --once-per 1d", "lock e --once-per 1d -n"),
        ("elect f", "elect f -w 100ms"),
        // Nothing but `maintain` removes this session.
        ("lock g", "lock h"),
    ];
    for (line, _) in jobs {
        let holder = start(&url, &format!("{line} --ttl 4s"));
        assert_eq!(holder.next_line(), "held");
        send_signal(holder.supervisor(), "KILL");
        holder.wait().expect(70);
    }
    // A process that loses its connection leaves the same records as one that is killed.
    let network = FaultInjection::new();
    let store = leasehold::open(&url).await.unwrap().layer(network.clone());
    let (node, ttl) = (Node::new("dead").unwrap(), "1s".parse().unwrap());
    let leases = Leases::connect(store.clone(), node.clone()).await.unwrap();
    let _maintenance = leases.acquire("leasehold-maintain").ttl(ttl).await.unwrap();
    call(&url, "log create jobs").expect(0);
    let group = store.namespace("_cluster/logs/jobs/0/groups/mailer").unwrap();
    let _worker = Members::join(group, node).ttl(ttl).await.unwrap();
    network.set_disconnected(true);
    // The worker is long dead after ten times to live.
    tokio::time::sleep(Duration::from_secs(10)).await;

    let runs = jobs.map(|(_, line)| Running::start(command(&url, &format!("{line} -- echo ran"))));
    for run in runs {
        assert_eq!(run.next_line(), "ran");
        run.wait().expect(0);
    }
    call(&url, "maintain").expect(0);
    let keys = call(&url, "ls --all").expect(0).stdout;
    assert!(!keys.contains("/.sessions/") && !keys.contains("/members/"), "{keys}");
}

#[tokio::test]
async fn periodic_job_runs_once_without_store_clock() {
    let Some((_cluster, url)) = etcd().await else { return };
    let job = |period| call(&url, &format!("lock job --once-per {period} -- echo ran")).expect(0).stdout;
    assert_eq!([job("1d"), job("1d"), job("1ms")], ["ran\n", "", "ran\n"]);
}

#[tokio::test]
async fn periodic_job_ignores_host_clock_that_is_behind() {
    let Some(library) = crate::support::faketime::faketime_library() else { return };
    let Some((_server, url)) = postgres().await else { return };
    let line = "lock job --once-per 1h -- echo ran";
    assert_eq!(call(&url, line).expect(0).stdout, "ran\n");
    let mut behind = command(&url, line);
    behind.env("LD_PRELOAD", library).env("FAKETIME", "-2h").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    assert_eq!(run(&mut behind).expect(0).stdout, "");
}
