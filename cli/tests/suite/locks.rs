//! The commands `lock`, `semaphore` and `locks` with several processes.

use std::{
    fs,
    process::{Command, Stdio},
};

use serde_json::{Value, json};

use crate::support::{self, Outcome, Running, TestStore, send_signal, wait_for};

/// Starts a holder and waits until it has the lock. It holds the lock until stdin is closed.
fn holder(store: &TestStore, arguments: &[&str]) -> Running {
    let running = waiter(store, arguments);
    running.next_line();
    running
}

/// Starts a process that prints its token when it has the lock, and holds it until stdin is closed.
fn waiter(store: &TestStore, arguments: &[&str]) -> Running {
    let mut command =
        store.command([arguments, &["--", "sh", "-c", "echo $LEASEHOLD_TOKEN; exec cat"]].concat());
    command.stdin(Stdio::piped());
    Running::start(command)
}

fn attempt(store: &TestStore, arguments: &[&str]) -> Outcome {
    store.run([arguments, &["--no-wait", "--", "echo", "ran"]].concat())
}

fn lock_json(store: &TestStore, name: &str) -> Value {
    store.run(["locks", name, "--json"]).expect(0).json()
}

fn waiting_count(store: &TestStore, name: &str) -> usize {
    lock_json(store, name)["waiting"].as_array().unwrap().len()
}

#[test]
fn exclusive_lock_waits_for_shared_holders() {
    let store = TestStore::new();
    let readers: Vec<Running> = (0..3).map(|_| holder(&store, &["lock", "index", "--shared"])).collect();
    assert_eq!(lock_json(&store, "index")["holders"].as_array().unwrap().len(), 3);
    attempt(&store, &["lock", "index"]).expect_error(75, "try again");
    let writer = waiter(&store, &["lock", "index"]);
    wait_for("the writer waits", || (waiting_count(&store, "index") == 1).then_some(()));
    attempt(&store, &["lock", "index", "--shared"]).expect_error(75, "held by");
    for reader in readers {
        reader.close().expect(0);
    }
    writer.next_line();
    attempt(&store, &["lock", "index", "--shared"]).expect_error(75, "the lock \"index\" is held by");
    writer.close().expect(0);
    attempt(&store, &["lock", "index", "--shared"]).expect(0);
}

#[test]
fn semaphore_admits_as_many_as_permits() {
    let store = TestStore::new();
    let mut holders: Vec<Running> =
        (0..3).map(|_| holder(&store, &["semaphore", "pool", "--permits", "3"])).collect();
    attempt(&store, &["semaphore", "pool", "--permits", "3"])
        .expect_error(75, "the semaphore \"pool\" with 3 permits is held by");
    attempt(&store, &["semaphore", "pool", "--permits", "4"]).expect_error(2, "semaphore");
    attempt(&store, &["lock", "pool"]).expect_error(2, "semaphore");
    let next = waiter(&store, &["semaphore", "pool", "--permits", "3"]);
    holders.pop().unwrap().close().expect(0);
    next.next_line();
    for holder in holders.into_iter().chain([next]) {
        holder.close().expect(0);
    }
    store.run(["semaphore", "pool", "--permits", "3", "--", "sh", "-c", "exit 7"]).expect(7);
    attempt(&store, &["lock", "pool"]).expect(0);
}

#[test]
fn several_locks_are_acquired_together() {
    let store = TestStore::new();
    let outcome = store.run([
        "lock",
        "b",
        "a",
        "--",
        "sh",
        "-c",
        "echo $LEASEHOLD_LOCK $LEASEHOLD_TOKEN; echo $LEASEHOLD_LOCKS",
    ]);
    let stdout = outcome.expect(0).stdout;
    let (lock, all) = stdout.split_once('\n').unwrap();
    let all: Value = serde_json::from_str(all).unwrap();
    assert_eq!((lock, all.as_object().unwrap().len()), (&*format!("b {}", all["b"]), 2));
    assert!(all["a"].is_u64());
    let held = holder(&store, &["lock", "b", "--node", "the-holder"]);
    attempt(&store, &["lock", "a", "b", "c"]).expect_error(75, "the lock \"b\" is held by \"the-holder\"");
    attempt(&store, &["lock", "a"]).expect(0);
    held.close().expect(0);
    attempt(&store, &["lock", "a", "b", "c", "--fair"]).expect(0);
}

#[test]
fn fair_waiters_acquire_in_order_of_arrival() {
    let store = TestStore::new();
    let first = holder(&store, &["lock", "l"]);
    let mut waiters = Vec::new();
    for number in 1..=4 {
        waiters.push(waiter(&store, &["lock", "l", "--fair", "--node", &format!("w{number}")]));
        wait_for("the process waits", || (waiting_count(&store, "l") == number).then_some(()));
    }
    let waiting = lock_json(&store, "l")["waiting"].clone();
    assert_eq!((&waiting[0]["node"], &waiting[3]["node"]), (&"w1".into(), &"w4".into()));
    // An interrupted process leaves the queue.
    let interrupted = waiters.remove(1);
    interrupted.signal("TERM");
    interrupted.wait().expect(143);
    assert_eq!(waiting_count(&store, "l"), 3);
    first.close().expect(0);
    for next in waiters {
        // The others print nothing until this one ends.
        next.next_line();
        next.close().expect(0);
    }
    assert_eq!(store.run(["ls", "_locks/.sessions/"]).expect(0).stdout, "");
}

#[test]
fn waiter_runs_command_after_upgrade_of_the_program() {
    let store = TestStore::new();
    let holder = holder(&store, &["lock", "l"]);
    // `cp` writes the file, because this process may start other programs while a file is open.
    let program = store.path().with_file_name("leasehold");
    let upgrade = store.path().with_file_name("upgrade");
    for copy in [&program, &upgrade] {
        let copied = Command::new("cp").arg(env!("CARGO_BIN_EXE_leasehold")).arg(copy).status().unwrap();
        assert!(copied.success());
    }
    let mut command = Command::new(&program);
    command.args(["lock", "l", "--fair", "--", "echo", "ran"]).env("LEASEHOLD_STORE", store.url());
    let waiter = Running::start(command);
    wait_for("the second process waits", || (waiting_count(&store, "l") == 1).then_some(()));
    fs::rename(upgrade, program).unwrap();
    holder.close().expect(0);
    assert_eq!(waiter.next_line(), "ran");
    waiter.wait().expect(0);
}

#[test]
fn concurrent_attempts_have_one_winner() {
    let store = TestStore::new();
    store.run(["lock", "race", "--", "true"]).expect(0);
    let mut racers: Vec<Running> = (0..24).map(|_| waiter(&store, &["lock", "race", "--no-wait"])).collect();
    wait_for("all but one have ended", || {
        (racers.iter_mut().filter_map(|racer| racer.has_ended().then_some(())).count() == 23).then_some(())
    });
    let winner = racers.iter_mut().position(|racer| !racer.has_ended()).unwrap();
    let winner = racers.remove(winner);
    winner.next_line();
    for racer in racers {
        racer.wait().expect_error(75, "the lock \"race\" is held by");
    }
    winner.close().expect(0);
}

#[test]
fn waiter_follows_dead_holder() {
    for verb in [&["lock", "l"][..], &["lock", "l", "--fair"], &["semaphore", "l", "--permits", "1"]] {
        let store = TestStore::new();
        let dead = holder(&store, verb);
        let token = lock_json(&store, "l")["token"].as_u64().unwrap();
        let next = waiter(&store, verb);
        send_signal(dead.supervisor(), "KILL");
        assert!(next.next_line().parse::<u64>().unwrap() > token);
        dead.wait().expect(70);
        assert_eq!(lock_json(&store, "l")["holders"].as_array().unwrap().len(), 1);
        next.close().expect(0);
        assert_eq!(
            store.run(["ls", "_locks/.sessions/"]).expect(0).stdout,
            "",
            "the session of the dead holder is deleted"
        );
    }
}

#[test]
fn deadlock_ends_one_of_two_holders() {
    let store = TestStore::new();
    let start = |mine: &str, other: &str| {
        let script = format!("echo held; read go; \"$LH\" lock {other} -- echo got {other}");
        let mut command =
            store.command(["lock", mine, "--node", &format!("has-{mine}"), "--", "sh", "-c", &script]);
        command.stdin(Stdio::piped());
        let running = Running::start(command);
        assert_eq!(running.next_line(), "held");
        running
    };
    let (mut a, mut b) = (start("a", "b"), start("b", "a"));
    a.write_stdin("go\n");
    b.write_stdin("go\n");
    let outcomes = [a.wait(), b.wait()];
    let (victim, winner) = match outcomes {
        [first, second] if first.code == 0 => (second, first),
        [first, second] => (first, second),
    };
    let winner = winner.expect(0);
    assert!(winner.stdout.starts_with("got "), "{winner:?}");
    let victim = victim.expect_error(1, "\"a\"");
    for words in ["has-a", "has-b", "\"a\"", "\"b\""] {
        assert!(victim.stderr.contains(words), "{victim:?}");
    }
    for name in ["a", "b"] {
        assert!(lock_json(&store, name)["holders"].as_array().unwrap().is_empty());
    }
}

#[test]
fn nested_lock_deadlocks_only_with_itself() {
    let store = TestStore::new();
    let nested = |inner: &str| {
        let script = format!("\"$LH\" lock {inner} -- sh -c 'echo $LEASEHOLD_LOCK'");
        store.run(["lock", "a", "--", "sh", "-c", &script])
    };
    nested("a").expect_error(1, "\"a\"");
    assert_eq!(nested("b").expect(0).stdout, "b\n");
    // Commands that run in parallel under one lock can wait for each other.
    let script = "for i in 1 2 3; do \"$LH\" lock b -- sh -c 'echo in; sleep 0.7' & done; wait";
    assert_eq!(store.run(["lock", "a", "--", "sh", "-c", script]).expect(0).stdout, "in\nin\nin\n");
    let mut garbled = store.command(["lock", "a", "--", "true"]);
    support::run(garbled.env("LEASEHOLD_OWNER", "garbage")).expect_error(2, "unset it");
}

#[test]
fn locks_lists_holders_and_waiters() {
    let store = TestStore::new();
    store.run(["lock", "free", "--", "true"]).expect(0);
    assert_eq!(store.run(["locks"]).expect(0).stdout, "");
    let held = holder(&store, &["lock", "a/b", "--node", "one"]);
    let pool = holder(&store, &["semaphore", "pool", "--permits", "2", "--node", "two"]);
    let waiting = waiter(&store, &["lock", "a/b", "--fair", "--node", "three"]);
    wait_for("the process waits", || (waiting_count(&store, "a/b") == 1).then_some(()));
    let [token, pool_token] = ["a/b", "pool"].map(|name| lock_json(&store, name)["token"].clone());
    let text = store.run(["locks"]).expect(0).stdout;
    let rows: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(rows[1], ["a/b", "exclusive", &*token.to_string(), "one", "three"]);
    assert_eq!(rows[2], ["pool", "1", "of", "2", &*pool_token.to_string(), "two"]);
    let all = store.run(["locks", "--all", "--json"]).expect(0).json_lines();
    let names: Vec<&str> = all.iter().map(|lock| lock["name"].as_str().unwrap()).collect();
    assert_eq!(names, ["a/b", "free", "pool"]);
    assert_eq!((&all[2]["kind"], &all[2]["permits"]), (&"semaphore".into(), &2.into()));
    assert_eq!(all[0]["holders"][0]["token"], token);
    let details = store.run(["locks", "a/b"]).expect(0).stdout;
    let lines: Vec<&str> = details.lines().collect();
    assert_eq!((lines.len(), lines[0]), (4, &*format!("a/b: exclusive, last token {token}")));
    assert!(lines[1].starts_with(&format!("  held by one with token {token} for ")), "{details}");
    assert!(lines[2].starts_with("    running, last renewed "), "{details}");
    assert_eq!(lines[3], "  waiting 1: three");
    store.run(["locks", "never"]).expect_error(1, "there is no lock \"never\"");
    held.close().expect(0);
    waiting.close().expect(0);
    pool.close().expect(0);
}

#[test]
fn damaged_record_does_not_hide_other_locks() {
    let store = TestStore::new();
    let _holder = holder(&store, &["lock", "intact"]);
    fs::write(store.path().join("_locks%/damaged"), "text").unwrap();
    for command in [&["locks"][..], &["locks", "--json"], &["cluster", "status"]] {
        let listed = store.run(command).expect(4);
        assert!(listed.stdout.contains("intact") && listed.stderr.contains("_locks/damaged"), "{listed:?}");
    }
}

#[test]
fn break_with_json_prints_the_former_holders() {
    let store = TestStore::new();
    let holder = holder(&store, &["lock", "job", "--node", "ada", "--ttl", "5s"]);
    let break_lock = || store.run(["locks", "break", "job", "--json"]).expect(0).json();
    assert_eq!(break_lock(), json!({"lock": "job", "former_holders": ["ada"]}));
    holder.wait().expect(70);
    assert_eq!(break_lock(), json!({"lock": "job", "former_holders": []}));
}

#[test]
fn locks_in_a_table_are_listed_broken_and_cleaned() {
    let store = TestStore::new();
    let (name, other) = (["--table", "orders", "4711"], ["--table", "orders", "4711/items"]);
    let holders = [name, other].map(|name| holder(&store, &[&["lock"], &name[..]].concat()));
    attempt(&store, &[&["lock"], &name[..]].concat()).expect_error(75, "is held by");
    attempt(&store, &["lock", "4711"]).expect(0);
    attempt(&store, &["semaphore", "--permits", "2", "--table", "orders", "4712"]).expect(0);
    attempt(&store, &["lock", "--once-per", "1d", "--table", "orders", "a"]).expect(2);
    assert!(store.run(["locks"]).expect(0).stdout.contains("4711/items (table orders)"));
    let json = store.run([&["locks", "--json"], &name[..]].concat()).expect(0).json();
    assert_eq!((&json["name"], &json["table"]), (&json!("4711"), &json!("orders")));
    store.run([&["locks", "break"], &name[..]].concat()).expect(0);
    store.run([&["locks"], &name[..]].concat()).expect_error(1, "there is no lock");
    send_signal(holders[1].supervisor(), "KILL");
    wait_for("the removal of the dead holder", || {
        store.run(["maintain"]).expect(0);
        store.run(["locks", "--json"]).expect(0).stdout.is_empty().then_some(())
    });
}
