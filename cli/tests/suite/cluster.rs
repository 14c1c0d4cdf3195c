//! The command `cluster`.

#[cfg(feature = "gossip")]
mod gossip;

use std::sync::Arc;

use leasehold::{
    Error, ErrorKind, Store,
    coordination::{
        Node, Wait,
        shards::{LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent, ShardId},
    },
    fs::Fs,
    memory::Memory,
    shard_data::ShardStores,
};
use serde_json::{Value, json};

use crate::support::{self, Running, TestStore, wait_for};

/// Starts a node and waits until it has joined.
///
/// With the short TTL it soon notices changes. It is dead to an observer if it stops for that long.
fn join(store: &TestStore, node: &str, options: &[&str]) -> Running {
    let ttl: &[&str] = if options.contains(&"--ttl") { &[] } else { &["--ttl", "1s"] };
    let running =
        Running::start(store.command([&["cluster", "join", "--node", node], ttl, options].concat()));
    assert_eq!(running.next_line(), format!("joined as {node}"));
    running
}

fn members(store: &TestStore) -> Vec<Value> {
    store.run(["cluster", "members", "--json"]).expect(0).json_lines()
}

#[test]
fn member_is_listed_with_metadata_until_it_leaves() {
    let store = TestStore::new();
    let metadata =
        ["--address", "10.0.0.1:80", "--zone", "a", "--weight", "3", "--role", "observer", "--ttl", "30s"];
    let node = join(&store, "one", &metadata);
    let other = join(&store, "two", &["--ttl", "30s"]);
    let members_seen = members(&store);
    assert_eq!(members_seen.len(), 2);
    assert_eq!(
        (&members_seen[0]["node"], &members_seen[0]["state"], &members_seen[0]["role"]),
        (&"one".into(), &"alive".into(), &"observer".into())
    );
    assert_eq!(members_seen[0]["metadata"], json!({"address": "10.0.0.1:80", "zone": "a", "weight": 3}));
    let text = store.run(["cluster", "members"]).expect(0).stdout;
    let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[1], ["one", "alive", "observer", "10.0.0.1:80", "a", "3"]);
    assert_eq!(rows[2], ["two", "alive", "follower"]);
    for (node, signal) in [(node, "TERM"), (other, "INT")] {
        node.signal(signal);
        assert!(node.wait().expect(0).stdout.contains("left: interrupted"));
    }
    assert!(members(&store).is_empty());
    assert_eq!(store.run(["cluster", "members"]).expect(0).stdout, "");
}

#[test]
fn drained_node_leaves() {
    let store = TestStore::new();
    let node = join(&store, "one", &[]);
    store.run(["cluster", "drain", "two"]).expect_error(1, "there is no node \"two\"");
    let drained = store.run(["cluster", "drain", "one", "--json"]).expect(0).json();
    assert_eq!(drained, json!({"node": "one", "draining": true}));
    assert_eq!(node.wait().expect(0).stdout, "one left: drained\n");
    assert!(members(&store).is_empty());
    // A request can be withdrawn before the node notices it.
    let node = Running::start(store.command(["cluster", "join", "--node", "slow", "--json"]));
    assert!(serde_json::from_str::<Value>(&node.next_line()).unwrap()["joined"]["incarnation"].is_string());
    store.run(["cluster", "drain", "slow"]).expect(0);
    assert_eq!(members(&store)[0]["state"], "draining");
    store.run(["cluster", "drain", "slow", "--undo"]).expect(0);
    assert_eq!(members(&store)[0]["state"], "alive");
    node.signal("TERM");
    node.wait().expect(0);
}

#[test]
fn replaced_or_removed_node_exits_with_70() {
    let store = TestStore::new();
    let first = join(&store, "one", &[]);
    let second = join(&store, "one", &[]);
    let end = first.wait().expect_error(70, "no longer a member");
    assert!(end.stderr.contains("--node"), "{end:?}");
    let removed = store.run(["cluster", "remove", "one", "--json"]).expect(0).json();
    assert_eq!(removed, json!({"node": "one", "removed": true}));
    second.wait().expect_error(70, "no longer a member");
    store.run(["cluster", "remove", "one"]).expect_error(1, "there is no node \"one\"");
    store.run(["cluster", "remove", "a/b"]).expect_error(2, "a/b");
    store.run(["cluster", "join", "--role", "king"]).expect(2);
    store.run(["cluster", "join", "--ttl", "1ms"]).expect_error(2, "100ms");
}

#[test]
fn killed_node_is_dead_after_settle_time() {
    let store = TestStore::new();
    let dead = join(&store, "dead", &[]);
    let _alive = join(&store, "alive", &["--ttl", "30s"]);
    dead.signal("KILL");
    let nodes = store.run(["cluster", "members", "--json", "--settle", "2s"]).expect(0).json_lines();
    // The store knows the time of the last heartbeat, so the second command needs no time.
    for nodes in [nodes, members(&store)] {
        let states: Vec<&str> = nodes.iter().map(|member| member["state"].as_str().unwrap()).collect();
        assert_eq!(states, ["alive", "dead"]);
    }
    store.run(["cluster", "remove", "dead"]).expect(0);
    assert_eq!(members(&store).len(), 1);
}

#[test]
fn watch_prints_each_change() {
    let store = TestStore::new();
    let one = join(&store, "one", &["--ttl", "30s"]);
    let mut watch = vec!["cluster", "watch", "--every", "100ms"];
    let text = Running::start(store.command(&watch));
    watch.push("--json");
    let watch = Running::start(store.command(watch));
    let next = || serde_json::from_str::<Value>(&watch.next_line()).unwrap();
    let change = next();
    assert_eq!((&change["change"], &change["member"]["node"]), (&"present".into(), &"one".into()));
    assert!(change["time"].as_str().unwrap().ends_with('Z'));
    assert!(text.next_line().contains("present  node one is alive as follower"));
    let two = join(&store, "two", &[]);
    let change = next();
    assert_eq!((&change["change"], &change["member"]["node"]), (&"added".into(), &"two".into()));
    two.signal("KILL");
    let change = next();
    assert_eq!((&change["change"], &change["member"]["state"]), (&"changed".into(), &"dead".into()));
    store.run(["elect", "boss", "--node", "chief", "--", "true"]).expect(0);
    let election =
        wait_for("the election is printed", || Some(next()).filter(|change| change["election"].is_object()));
    assert_eq!(election["election"]["leader"], "chief");
    one.signal("TERM");
    one.wait().expect(0);
    wait_for("the node is removed", || {
        Some(next()).filter(|change| change["change"] == "removed" && change["member"]["node"] == "one")
    });
    for watch in [watch, text] {
        watch.signal("INT");
        watch.wait().expect(0);
    }
}

#[test]
fn status_prints_nodes_leaders_and_locks() {
    let store = TestStore::new();
    let node = join(&store, "one", &["--address", "10.0.0.1:80", "--ttl", "30s"]);
    let under = ["--node", "worker", "--", "sh", "-c"];
    let script = "\"$LH\" cluster status --json; \"$LH\" cluster status";
    let nested = format!("\"$LH\" elect boss --node chief --proclaim here -- sh -c '{script}'");
    let stdout = store.run([&["lock", "nightly"], &under[..], &[&nested]].concat()).expect(0).stdout;
    let (json, text) = stdout.split_once('\n').unwrap();
    let status: Value = serde_json::from_str(json).unwrap();
    assert_eq!(status["members"][0]["node"], "one");
    assert_eq!(
        (&status["elections"][0]["leader"], &status["elections"][0]["proclaimed"]),
        (&"chief".into(), &"here".into())
    );
    assert_eq!(
        (&status["locks"][0]["name"], &status["locks"][0]["holders"][0]["node"]),
        (&"nightly".into(), &"worker".into())
    );
    for words in ["Nodes: 1 alive", "10.0.0.1:80", "Elections: 1", "chief", "Locks held: 1", "nightly"] {
        assert!(text.contains(words), "{text}");
    }
    node.signal("TERM");
    node.wait().expect(0);
    store.run(["cluster", "status"]).expect(0);
}

#[tokio::test]
async fn shards_shows_unavailable_data_until_its_loss_is_accepted() {
    let store = TestStore::new();
    let cluster = Store::new(Fs::open(store.path()).create(true).durable(false).await.unwrap());
    let join = LeaseCoordinator::join(cluster.clone(), Node::new("one").unwrap(), 1);
    let shards = join.on_request_only().await.unwrap();
    let connect = async |_| Err(Error::new(ErrorKind::Unavailable, "no route"));
    let start =
        |host: &str| ShardStores::connect(cluster.clone(), host, Store::new(Memory::new()), connect).unwrap();
    let guard = shards.acquire(ShardId::new(0), Wait::Try).await.unwrap().unwrap();
    start("a").open(&guard).await.unwrap().put("k", "v").await.unwrap();
    assert!(store.run(["cluster", "shards"]).expect(0).stdout.contains("on a\n"));
    let refused = store.run(["cluster", "accept-loss", "0"]).expect(2).stderr;
    assert!(refused.contains("available on a"), "{refused}");
    guard.release().await.unwrap();

    let guard = shards.acquire(ShardId::new(0), Wait::Try).await.unwrap().unwrap();
    let b = start("b");
    b.open(&guard).await.unwrap_err();
    let text = store.run(["cluster", "shards"]).expect(0).stdout;
    assert!(text.contains("on a, unavailable: no route"), "{text}");
    store.run(["cluster", "accept-loss", "0"]).expect(0);
    assert_eq!(b.open(&guard).await.unwrap().get("k").await.unwrap(), None);
    assert!(store.run(["cluster", "shards"]).expect(0).stdout.contains("on b\n"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn shards_lists_owners_for_both_coordinators() {
    for has_leader in [false, true] {
        let store = TestStore::new();
        let client = Store::new(Fs::open(store.path()).create(true).durable(false).await.unwrap());
        let node = Node::new("one").unwrap();
        let shards: Arc<dyn ShardCoordinator> = if has_leader {
            Arc::new(LeaderCoordinator::join(client, node, 3).await.unwrap())
        } else {
            Arc::new(LeaseCoordinator::join(client, node, 3).await.unwrap())
        };
        let mut guards = Vec::new();
        while guards.len() < 3 {
            if let Some(ShardEvent::Assigned(guard)) = shards.next_event().await {
                guards.push(guard);
            }
        }
        let shards_json = store.run(["cluster", "shards", "--json"]).expect(0).json_lines();
        let tokens = [0, 1, 2].map(|shard: usize| shards_json[shard]["token"].clone());
        let owner = |shard: usize| json!({"shard": shard, "node": "one", "token": tokens[shard], "moving_to": null, "data": null});
        assert_eq!(shards_json, [owner(0), owner(1), owner(2)]);
        let text = store.run(["cluster", "shards"]).expect(0).stdout;
        let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
        assert_eq!(
            rows,
            [
                &["SHARD", "NODE", "TOKEN", "MOVING", "TO", "DATA"][..],
                &["0", "one", &tokens[0].to_string()],
                &["1", "one", &tokens[1].to_string()],
                &["2", "one", &tokens[2].to_string()]
            ]
        );
        shards.leave().await.unwrap();
        for guard in guards {
            guard.release().await.unwrap();
        }
        let watched = shards.watch(None, Wait::Try).await.unwrap();
        if !has_leader {
            assert!(watched.unwrap().shards.is_empty());
            assert!(store.run(["cluster", "shards", "--json"]).expect(0).json_lines().is_empty());
        }
    }
}

#[test]
fn store_in_memory_is_refused() {
    let store = TestStore::missing();
    let mut command = store.command(["cluster", "members"]);
    support::run(command.env("LEASEHOLD_STORE", "mem:")).expect_error(2, "cannot open mem:");
}

#[test]
fn remove_works_beyond_the_limit_of_nodes() {
    let store = TestStore::new();
    drop(join(&store, "a", &[]));
    let heartbeats = store.path().join("_cluster%/members%/heartbeats%");
    std::fs::create_dir_all(&heartbeats).unwrap();
    (0..10_001).for_each(|number| std::fs::write(heartbeats.join(number.to_string()), "beat").unwrap());
    store.run(["cluster", "members"]).expect_error(2, "remove dead nodes");
    store.run(["cluster", "remove", "a"]).expect(0);
    store.run(["cluster", "remove", "a"]).expect(1);
}
