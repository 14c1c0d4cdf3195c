//! The command `transact`, and the other commands on a store with the layer `atomic`.

use std::{fs, process::Command};

use serde_json::json;
use tempfile::TempDir;

use crate::support::{Outcome, leasehold, run};

const DATA: &str = "fs:data?durable=false";

const ATOMIC: &str = "\n[[layer]]\natomic = {}\n";

/// A directory whose commands use `stack.toml`, unless they name another store.
struct Site(TempDir);

impl Site {
    fn new(stack: &str) -> Self {
        let site = Self(tempfile::tempdir().unwrap());
        site.write("stack.toml", stack);
        site
    }

    /// Returns a site with the layer, and the keys `a` and `b`.
    fn with_values() -> Self {
        let site = Self::new(&format!("store = {DATA:?}{ATOMIC}"));
        site.run("init").expect(0);
        site.run("transact --put a 1 --put b -2").expect(0);
        site
    }

    fn write(&self, name: &str, content: &str) {
        fs::write(self.0.path().join(name), content).unwrap();
    }

    fn command(&self, arguments: &str) -> Command {
        let mut command = leasehold(arguments.split(' '));
        command.env("LEASEHOLD_STORE", "stack.toml").current_dir(&self.0);
        command
    }

    fn run(&self, arguments: &str) -> Outcome {
        run(&mut self.command(arguments))
    }

    fn stdout(&self, arguments: &str) -> String {
        self.run(arguments).expect(0).stdout
    }
}

#[test]
fn transact_writes_only_if_all_conditions_hold() {
    let site = Site::with_values();
    for (condition, words) in [
        ("if-absent a", "\"a\" exists already"),
        ("if-exists c", "\"c\" does not exist"),
        ("if-equal b 2", "expected value"),
        ("if-equal c 2", "expected value"),
        ("if-match b 7", "expected version"),
    ] {
        let command = format!("transact --if-equal a 1 --{condition} --put c 3 --delete a");
        site.run(&command).expect_error(1, words);
        let words: Vec<_> = condition.split(' ').collect();
        let expected = json!({"committed": false, "failed": {"key": words[1], "condition": words[0]}});
        assert_eq!(site.run(&format!("{command} --json")).expect(1).json(), expected);
    }
    assert_eq!(site.stdout("ls"), "a\nb\n");
    let version = site.run("stat b --json").json()["version"].as_str().unwrap().to_owned();
    site.write("file", "from a file");
    let conditions = format!("--if-absent c --if-exists a --if-equal b -2 --if-match b {version}");
    let committed = site.run(&format!("transact {conditions} --put c @file --delete a --json"));
    assert_eq!(committed.expect(0).json(), json!({"committed": true}));
    assert_eq!(["ls", "get b", "get c"].map(|read| site.stdout(read)), ["b\nc\n", "-2", "from a file"]);
}

#[test]
fn transact_with_bad_input_writes_nothing() {
    let site = Site::with_values();
    site.write("large", &"x".repeat(3 << 20));
    let many: Vec<_> = (0..100).map(|number| format!("--put {number} x")).collect();
    for (arguments, words) in [
        ("--delete a", "written twice"),
        ("--put b - --put c -", "only one value can be stdin"),
        ("--put b @missing", "cannot be read"),
        ("--put b @large --put c @large", "at most 4 MiB"),
        ("--put b --json", "missing before --json"),
        ("--put b -q", "missing before -q"),
        ("--put b --config=stack.toml", "missing before --config"),
        ("--put --delete b", "missing before --delete"),
        ("--put _locks/a x", "its own state"),
        (many.join(" ").as_str(), "at most 100 keys"),
    ] {
        site.run(&format!("transact --put a new {arguments}")).expect_error(2, words);
    }
    site.run("transact --if-absent a").expect(2);
    assert_eq!(["ls", "get a"].map(|read| site.stdout(read)), ["a\nb\n", "1"]);
}

#[test]
fn transact_get_prints_the_values_before_the_writes() {
    let site = Site::with_values();
    let before = site.stdout("stat a --json");
    assert_eq!(site.stdout("transact --get b --get missing --get a"), "-2\n\n1\n");
    assert_eq!(site.stdout("stat a --json"), before);
    fs::write(site.0.path().join("binary"), [0xff]).unwrap();
    assert_eq!(site.stdout("transact --get a --put a @binary"), "1\n");
    let values = json!([
        {"key": "a", "value_base64": "/w=="}, {"key": "b", "value": "-2"}, {"key": "c", "value": null},
    ]);
    let read = site.run("transact --get a --get b --get c --json").expect(0).json();
    assert_eq!(read, json!({"committed": true, "values": values}));
    assert_eq!(site.run("transact --if-exists c --get b").expect(1).stdout, "");
}

#[test]
fn transact_value_can_start_with_a_dash() {
    let site = Site::with_values();
    site.run("transact --put a -----BEGIN --put b --force --json").expect(0);
    assert_eq!(site.stdout("transact --if-equal a -----BEGIN --get b"), "--force\n");
}

#[test]
fn transact_without_the_layer_gives_a_step_that_works() {
    for (store, kept) in [(DATA, String::new()), ("stack.toml", format!("store = {DATA:?}\n"))] {
        let site = Site::new(&kept);
        site.run(&format!("init {DATA}")).expect(0);
        site.run(&format!("--store {DATA} put a 1")).expect(0);
        let command = "transact --if-equal a 1 --put b 2";
        let advice = site.run(&format!("--store {store} {command}")).expect_error(4, "layer Atomic").stderr;
        let lines: Vec<_> = advice.split('`').skip(1).step_by(2).collect();
        site.write("stack.toml", &(kept + &lines.join("\n")));
        site.run(&format!("--config stack.toml {command}")).expect(0);
        assert_eq!(site.stdout("get b"), "2");
    }
}

#[cfg(feature = "sqlite")]
#[test]
fn transact_in_a_database_needs_no_layer() {
    let site = Site::new("store = 'sqlite:app.db?durable=false'");
    site.run("init").expect(0);
    site.run("transact --if-absent a --put a 1 --put b 2").expect(0);
    site.run("transact --if-absent a --put a 1 --put b 3").expect_error(1, "exists already");
    assert_eq!(site.stdout("get b"), "2");
    // A condition leaves the version as it is.
    let version = site.run("stat a --json").json()["version"].as_str().unwrap().to_owned();
    for value in [3, 4] {
        site.run(&format!("transact --if-match a {version} --put b {value}")).expect(0);
    }
}

#[test]
fn commands_without_the_layer_refuse_its_values() {
    let site = Site::with_values();
    site.run("init backup").expect(0);
    for command in ["get a", "put c 1", "del a", "incr a", "ls", "export out", "snapshot create backup"] {
        site.run(&format!("--store {DATA} {command}")).expect_error(2, "layer Atomic");
    }
    site.run(&format!("--store {DATA} transact --put a 2")).expect_error(4, "use their stack file");
    site.run(&format!("--store {DATA} lock job -- true")).expect(0);
    assert_eq!(["ls", "get a"].map(|read| site.stdout(read)), ["a\nb\n", "1"]);
}

#[test]
fn coordinators_work_through_the_layer() {
    let site = Site::with_values();
    site.run("lock job -- true").expect(0);
    site.run("elect chief -- true").expect(0);
    site.run("ids allocate orders 5").expect(0);
    site.write("message", "hello");
    let message = fs::File::open(site.0.path().join("message")).unwrap();
    run(site.command("log append events").stdin(message)).expect(0);
    assert_eq!(site.stdout("log consume events --group all --count 1 -- cat").trim(), "hello");
    assert_eq!(site.stdout(&format!("--store {DATA} log read events")).trim(), "hello");
}

#[test]
fn snapshot_through_the_layer_warns_and_restores_plain_values() {
    let site = Site::with_values();
    site.run("init backup").expect(0);
    let created = site.run("snapshot create backup").expect(0);
    assert!(created.stderr.contains("cannot promise whole transactions"), "{created:?}");
    site.run("--store plain snapshot restore backup").expect(0);
    assert_eq!(site.stdout("--store plain get b"), "-2");
}

#[test]
fn migration_below_the_layer_keeps_values_and_guard() {
    let site = Site::with_values();
    site.run("init new").expect(0);
    site.run(&format!("migrate {DATA} new --offline")).expect(0);
    site.run("--store new get a").expect_error(2, "layer Atomic");
    site.write("stack.toml", &format!("store = 'new'{ATOMIC}"));
    site.run("transact --if-equal b -2 --put a 3").expect(0);
}

#[test]
fn migration_through_the_layer_removes_it() {
    let site = Site::with_values();
    site.run("migrate stack.toml new --offline").expect(0);
    assert_eq!(["ls", "get b"].map(|read| site.stdout(&format!("--store new {read}"))), ["a\nb\n", "-2"]);
}

#[test]
fn mirror_restore_says_that_transactions_may_be_split() {
    for restore in ["mirror restore stack.toml --force", "mirror restore fs:new fs:copy"] {
        let site = Site::new(&format!("store = {{ home = {DATA:?}, copies = ['fs:copy'] }}{ATOMIC}"));
        site.run("init").expect(0);
        site.run("transact --put a 1 --put b 2").expect(0);
        site.run("mirror run").expect(0);
        site.write("stack.toml", &format!("store = {{ home = 'fs:new', copies = ['fs:copy'] }}{ATOMIC}"));
        let restored = site.run(restore).expect(0);
        assert_eq!(restored.stderr.matches("cannot promise whole transactions").count(), 1, "{restored:?}");
        site.run("transact --if-equal a 1 --if-equal b 2 --put c 3").expect(0);
    }
}
