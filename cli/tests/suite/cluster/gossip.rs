//! The command `cluster` with gossip, in processes on loopback.

use std::{
    collections::BTreeSet, fs, net::UdpSocket, os::unix::fs::PermissionsExt, path::PathBuf, process::Command,
};

use serde_json::Value;
use tempfile::TempDir;

use crate::support::{Running, TestStore, leasehold, run, wait_for};

/// A key file. Each test has its own key, because the system reuses ports.
struct Key(TempDir);

impl Key {
    fn new(digit: char) -> Self {
        let key = Self(tempfile::tempdir().unwrap());
        fs::write(key.path(), digit.to_string().repeat(64)).unwrap();
        fs::set_permissions(key.path(), fs::Permissions::from_mode(0o600)).unwrap();
        key
    }

    fn path(&self) -> PathBuf {
        self.0.path().join("gossip.key")
    }

    /// Returns a `cluster` command with this key.
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = leasehold([&["cluster"], arguments].concat());
        command.arg("--key-file").arg(self.path());
        command
    }

    /// Starts a node, and returns it with its address when it has joined.
    fn join(&self, name: &str, options: &[&str]) -> (Running, String) {
        let node =
            Running::start(self.command(&[&["join", "--node", name, "--ttl", "6s"], options].concat()));
        let line = node.next_line();
        let address = line.strip_prefix(&format!("joined as {name}, gossiping at ")).unwrap().to_owned();
        (node, address)
    }

    fn members(&self, seed: &str) -> Vec<Value> {
        let status = run(&mut self.command(&["status", "--json", "--seed", seed])).expect(0).json();
        status["members"].as_array().unwrap().clone()
    }

    /// Waits until each seed lists this many nodes as alive and as dead.
    fn wait_for_counts<'a>(&self, seeds: impl IntoIterator<Item = &'a String>, alive: usize, dead: usize) {
        for seed in seeds {
            wait_for(&format!("{seed} lists {alive} nodes as alive and {dead} as dead"), || {
                let members = self.members(seed);
                let count = |state| members.iter().filter(|member| member["state"] == state).count();
                (count("alive") == alive && count("dead") == dead).then_some(())
            });
        }
    }
}

/// Reads the lines of `cluster watch --json` until each of `changes` has appeared.
fn wait_for_changes(watch: &Running, changes: &[&str]) {
    let mut missing: BTreeSet<_> = changes.iter().copied().collect();
    while !missing.is_empty() {
        let line: Value = serde_json::from_str(&watch.next_line()).unwrap();
        let member = &line["member"];
        let words = [&member["node"], &member["state"]].map(|word| word.as_str().unwrap());
        missing.remove(words.join(" ").as_str());
    }
}

/// Waits for a line on stderr that has all of `words`.
fn wait_for_warning(node: &Running, words: &[&str]) {
    wait_for(&format!("a warning has {words:?}"), || {
        node.stderr().lines().any(|line| words.iter().all(|word| line.contains(word))).then_some(())
    });
}

#[test]
fn twenty_seven_processes_notice_kills_pauses_and_exits() {
    let key = Key::new('1');
    let (mut nodes, mut addresses) = (Vec::new(), Vec::<String>::new());
    for number in 0..27 {
        // Each node knows only the one before it.
        let options = addresses.last().map_or(["--listen", "127.0.0.1:0"], |seed| ["--seed", seed]);
        let (node, address) = key.join(&format!("n{number}"), &options);
        nodes.push(node);
        addresses.push(address);
    }
    key.wait_for_counts(&addresses, 27, 0);
    let watch =
        Running::start(key.command(&["watch", "--json", "--every", "500ms", "--seed", &addresses[1]]));
    watch.next_line();

    let (leaving, killed, paused) = (nodes.pop().unwrap(), nodes.pop().unwrap(), nodes.pop().unwrap());
    leaving.signal("TERM");
    assert_eq!(leaving.wait().expect(0).stdout, "n26 left: interrupted\n");
    drop(killed);
    paused.signal("STOP");
    wait_for_changes(&watch, &["n25 dead", "n24 dead"]);
    key.wait_for_counts(&addresses[..24], 24, 2);

    paused.signal("CONT");
    let (_restarted, address) = key.join("n25", &["--seed", &addresses[0]]);
    wait_for_changes(&watch, &["n25 alive", "n24 alive"]);
    key.wait_for_counts(addresses[..25].iter().chain([&address]), 26, 0);
    watch.signal("INT");
    watch.wait().expect(0);
}

#[test]
fn status_shows_metadata_free_space_and_round_trips() {
    let key = Key::new('2');
    let (_first, seed) = key.join("a", &["--listen", "127.0.0.1:0"]);
    let disk = key.0.path().to_str().unwrap();
    let options = ["--address", "b:80", "--zone", "z", "--weight", "3", "--role", "observer", "--disk", disk];
    let _second = key.join("b", &[&options[..], &["--seed", &seed]].concat());
    let member = wait_for("the round trip is measured", || {
        key.members(&seed).into_iter().find(|member| member["round_trip_us"].is_u64())
    });
    assert!(
        member["metadata"]["capacity_bytes"].as_u64().unwrap()
            >= member["metadata"]["free_bytes"].as_u64().unwrap()
    );
    let text = run(&mut key.command(&["status", "--seed", &seed])).expect(0).stdout;
    let row: Vec<_> = text.lines().last().unwrap().split_whitespace().collect();
    assert_eq!([&row[..1], &row[2..6]].concat(), ["b", "observer", "b:80", "z", "3"], "{text}");
}

#[test]
fn node_whose_name_another_process_takes_exits_with_70() {
    let key = Key::new('3');
    let (_seed, seed) = key.join("seed", &["--listen", "127.0.0.1:0"]);
    let (first, _) = key.join("a", &["--seed", &seed]);
    key.wait_for_counts([&seed], 2, 0);
    let _second = key.join("a", &["--seed", &seed]);
    assert!(first.wait().expect(70).stderr.contains("use --node"));
}

#[test]
fn node_with_a_wrong_address_says_so_and_is_named() {
    let key = Key::new('5');
    let (first, seed) = key.join("a", &["--listen", "127.0.0.1:0"]);
    let unused = UdpSocket::bind("127.0.0.1:0").unwrap();
    let address = unused.local_addr().unwrap().to_string();
    let (wrong, _) = key.join("b", &["--seed", &seed, "--listen", "127.0.0.1:0", "--advertise", &address]);
    wait_for_warning(&wrong, &["do not reach this node", &address]);
    wait_for_warning(&first, &["member is dead", &address]);
}

#[test]
fn seed_with_a_wrong_key_says_that_it_is_alone() {
    let (key, wrong_key) = (Key::new('6'), Key::new('7'));
    let (first, seed) = key.join("a", &["--listen", "127.0.0.1:0"]);
    // The node finds its own address among the seeds, so it does not wait for the other one.
    let mapped = UdpSocket::bind("127.0.0.1:0").unwrap();
    let own = mapped.local_addr().unwrap().to_string();
    let options = ["--listen", "127.0.0.1:0", "--advertise", &own, "--seed", &seed, "--seed", &own];
    let (wrong, _) = wrong_key.join("b", &options);
    wait_for_warning(&wrong, &["this node is alone", "same key", &seed]);
    wait_for_warning(&first, &["another key"]);
}

#[test]
fn mistaken_options_are_refused_with_a_next_step() {
    let key = Key::new('4');
    run(&mut leasehold(["cluster", "join", "--listen", "0.0.0.0:0"])).expect_error(2, "has no key");
    run(&mut key.command(&["join", "--listen", "0.0.0.0:0"])).expect_error(2, "advertise the address");
    run(&mut key.command(&["status", "--seed", "127.0.0.1"])).expect_error(2, "HOST:PORT");
    let missing = key.0.path().join("missing");
    run(key.command(&["join", "--listen", "127.0.0.1:0"]).arg("--disk").arg(missing))
        .expect_error(2, "--disk");
    // The store must not be used silently instead.
    run(key.command(&["status"]).env("LEASEHOLD_STORE", TestStore::new().url()))
        .expect_error(2, "add --seed");
    fs::set_permissions(key.path(), fs::Permissions::from_mode(0o644)).unwrap();
    run(&mut key.command(&["join", "--listen", "127.0.0.1:0"])).expect_error(2, "chmod 600");
}
