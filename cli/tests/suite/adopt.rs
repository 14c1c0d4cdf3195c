//! Copies of stores: the commands `adopt` and `detach`, and trials of `tier recover`.

mod clone_detection;
mod clones_in_use;
mod ids;
mod mixed_clones;
mod moved_stores;

use std::{fs, process::Command};

use tempfile::TempDir;

use crate::support::{Outcome, leasehold, run};

/// A directory with stores and stack files.
struct Machine(TempDir);

impl Machine {
    /// Returns a machine with `prod.toml`, in which `report` is cold and `recent` is hot.
    fn tiered(layers: &str) -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        for name in ["prod", "staging"] {
            let settings = "cold = 'fs:cold?durable=false', min-idle = '0s', min-bytes = '1', grace = '0s'";
            machine
                .write(name, &format!("store = {{ hot = 'fs:{name}?durable=false', {settings} }}\n{layers}"));
        }
        for line in ["init", "put report 42", "tier run", "put recent 7"] {
            machine.run(&format!("--store prod.toml {line}")).expect(0);
        }
        machine
    }

    fn write(&self, name: &str, stack: &str) {
        fs::write(self.0.path().join(format!("{name}.toml")), stack).unwrap();
    }

    fn run(&self, line: &str) -> Outcome {
        run(leasehold(line.split(' ')).current_dir(self.0.path()))
    }

    fn shell(&self, line: &str) -> String {
        run(Command::new("sh").args(["-c", line]).current_dir(self.0.path())).expect(0).stdout
    }

    fn cold_files(&self) -> String {
        self.shell("find cold -type f -exec ls -i {} + | sort")
    }

    fn get(&self, store: &str, key: &str) -> String {
        self.run(&format!("--store {store} get {key}")).expect(0).stdout
    }

    fn first_id(&self, store: &str) -> u64 {
        let ids = self.run(&format!("--store {store} ids allocate orders 10 --json")).expect(0).json();
        ids["start"].as_u64().unwrap()
    }

    fn assert_works(&self, stack: &str) {
        self.run(&format!("tier run {stack}")).expect(0);
        assert_eq!((self.get(stack, "report"), self.get(stack, "recent")), ("42".into(), "7".into()));
    }
}

const COMPRESS: &str = "[[layer]]\ncompress = { codec = 'zstd' }";

#[test]
fn clone_that_runs_first_leaves_the_original_alone() {
    let machine = Machine::tiered(COMPRESS);
    machine.shell("cp -a prod staging");
    machine.run("--store staging.toml put recent scrubbed").expect(0);
    machine.run("tier run staging.toml").expect(0);
    let before = machine.cold_files();
    machine.run("tier recover staging.toml").expect_error(2, "still exists");
    machine.run("detach staging").expect_error(2, "in the cold store");
    machine.run("detach cold").expect_error(2, "may need its values");
    assert_eq!(machine.run("detach staging.toml -n --json").expect(0).json()["copied"], 2);
    machine.run("detach staging.toml").expect(0);
    assert_eq!(machine.cold_files(), before);
    machine.assert_works("prod.toml");

    machine.shell("rm -r cold");
    machine.write("alone", &format!("store = 'fs:staging?durable=false'\n{COMPRESS}"));
    assert_eq!(
        (machine.get("alone.toml", "report"), machine.get("alone.toml", "recent")),
        ("42".into(), "scrubbed".into())
    );
    machine.run("init fs:backup?durable=false").expect(0);
    machine.run("--store alone.toml snapshot create fs:backup?durable=false").expect(0);
}

#[test]
fn trial_recovery_only_reads_the_cold_store() {
    let machine = Machine::tiered("");
    let before = machine.cold_files();
    machine.run("tier recover staging.toml").expect_error(2, "--read-only");
    machine.run("tier recover prod.toml --read-only").expect_error(2, "needs an empty store");
    for (line, store) in [("staging.toml --read-only", "staging"), ("fs:trial?durable=false cold", "trial")] {
        assert!(machine.run(&format!("tier recover {line}")).expect(0).stdout.contains("plan: only read"));
        assert_eq!(machine.get(store, "report"), "42");
    }
    assert_eq!(machine.cold_files(), before);
    assert!(machine.first_id("staging") >= 1_000_000_000);
    machine.assert_works("prod.toml");

    machine.shell("rm -r staging");
    assert!(machine.run("tier recover staging.toml --force").expect(0).stdout.contains("plan: take over"));
    machine.assert_works("staging.toml");
}

#[test]
fn detached_home_can_join_other_stores() {
    let machine = Machine(tempfile::tempdir().unwrap());
    machine.write("mirror", "store = { home = 'fs:home?durable=false', copies = ['fs:copy?durable=false'] }");
    machine.write("tiered", "store = { hot = 'fs:home?durable=false', cold = 'fs:cold?durable=false' }");
    machine.run("init mirror.toml").expect(0);
    machine.run("--store mirror.toml put report 42").expect(0);
    machine.run("mirror run mirror.toml").expect(0);
    machine.run("detach copy").expect_error(2, "mirror restore");
    machine.run("detach home").expect_error(2, "not known to be a clone");
    machine.run("detach home --force").expect(0);
    machine.run("init tiered.toml").expect(0);
    machine.run("tier run tiered.toml").expect(0);
    assert_eq!(machine.get("tiered.toml", "report"), "42");
}

#[test]
fn copy_of_a_log_deletes_blocks_after_adopt() {
    let machine = Machine(tempfile::tempdir().unwrap());
    for line in ["init fs:prod?durable=false", "init fs:blocks?durable=false"] {
        machine.run(line).expect(0);
    }
    machine.run("--store prod log create jobs --block-store blocks").expect(0);
    machine.shell("cp -a prod moved");
    // A new log must not make the copy the original.
    machine.run("--store moved log create other --block-store blocks").expect(0);
    machine.run("--store moved log delete other --force").expect_error(2, "is a clone");
    machine.run("--store moved log delete jobs --force").expect_error(2, "is a clone");
    machine.run("detach moved").expect_error(2, "block stores");
    machine.run("adopt moved").expect(0);
    machine.run("--store prod log delete jobs --force").expect_error(2, "another clone");
    machine.run("adopt prod").expect_error(2, "old copy");
    machine.run("--store moved log delete jobs --force").expect(0);
}

#[test]
fn stack_file_of_a_replaced_route_is_refused() {
    let machine = Machine(tempfile::tempdir().unwrap());
    machine.write("route", "store = [{ keys = 'wal/*', url = 'fs:wal' }, { url = 'fs:rest' }]");
    machine.run("init route.toml").expect(0);
    machine.run("--store route.toml put a 1").expect(0);
    machine.run("routes change route.toml fs:one").expect(0);
    machine.run("--store route.toml put late 2").expect_error(2, "was replaced");
    machine.run("routes change fs:one route.toml").expect(0);
    assert_eq!(machine.get("route.toml", "a"), "1");
}

#[test]
fn snapshots_from_before_a_move_are_deleted_on_request() {
    let machine = Machine(tempfile::tempdir().unwrap());
    for line in ["init fs:backup", "init fs:old", "--store fs:old put a 1"] {
        machine.run(line).expect(0);
    }
    let save = |store: &str| {
        let created =
            machine.run(&format!("--store {store} snapshot create fs:backup --json")).expect(0).json();
        created["id"].as_str().unwrap().to_owned()
    };
    let [_, last] = ["fs:old"; 2].map(save);
    machine.shell("cp -a old new");
    machine.run("adopt fs:new").expect(0);
    machine.run("check fs:new --repository fs:backup").expect(4);
    let moved = save("fs:new");
    machine.run("check fs:new --repository fs:backup").expect(0);
    machine.run(&format!("snapshot prune fs:backup {last} --with-older")).expect(0);
    assert_eq!(machine.run("snapshot list fs:backup --json").expect(0).json()["id"], moved.as_str());
}
