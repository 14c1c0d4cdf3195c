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
        for line in ["put report 42", "tier run", "put recent 7"] {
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
fn copied_store_is_a_clone_and_a_renamed_one_is_not() {
    let machine = Machine::tiered("");
    machine.shell("mv prod staging");
    machine.assert_works("staging.toml");
    machine.shell("cp -a staging prod");
    assert_eq!(
        machine.run("adopt prod.toml -n --json --force").expect(0).json()["copies"].as_array().unwrap().len(),
        1
    );
    machine.run("adopt prod.toml --force").expect(0);
    machine.run("tier run staging.toml").expect_error(2, "is an old copy");
    machine.assert_works("prod.toml");
}

#[test]
fn old_copy_repeats_no_ids_after_any_recovery() {
    for recovery in ["tier recover prod.toml", "adopt prod.toml --accept-older"] {
        let machine = Machine::tiered("");
        machine.shell("cp -a prod backup");
        let used = machine.first_id("prod.toml");
        machine.run("tier run prod.toml").expect(0);
        machine.shell("rm -r prod && mv backup prod");
        machine.run("adopt prod.toml").expect_error(2, "tier recover");
        machine.run(recovery).expect(0);
        assert!(machine.first_id("prod.toml") >= used + 1_000_000_000, "{recovery}");
        machine.assert_works("prod.toml");
    }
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
fn old_copy_of_a_routed_hot_store_stops_the_pass() {
    let machine = Machine(tempfile::tempdir().unwrap());
    machine.write(
        "route",
        "store = [{ keys = 'a/*', url = 'fs:a?durable=false' }, { url = 'fs:rest?durable=false' }]",
    );
    machine.write(
        "prod",
        "store = { hot = 'route.toml', cold = 'fs:cold?durable=false', min-idle = '0s', min-bytes = '1' }",
    );
    machine.run("init prod.toml").expect(0);
    machine.shell("cp -a a backup");
    machine.run("--store prod.toml put a/new value").expect(0);
    machine.run("tier run prod.toml").expect(0);
    machine.shell("rm -r a && mv backup a");
    machine.run("tier run prod.toml").expect_error(2, "tier recover");
    machine.run("tier recover prod.toml").expect(0);
    machine.run("tier run prod.toml").expect(0);
    assert_eq!(machine.get("prod.toml", "a/new"), "value");
}

#[test]
fn detached_home_can_join_other_stores() {
    let machine = Machine(tempfile::tempdir().unwrap());
    machine.write("mirror", "store = { home = 'fs:home?durable=false', copies = ['fs:copy?durable=false'] }");
    machine.write("tiered", "store = { hot = 'fs:home?durable=false', cold = 'fs:cold?durable=false' }");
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
fn adopted_home_locks_the_timer_of_the_old_disk_out() {
    let machine = Machine(tempfile::tempdir().unwrap());
    for name in ["old", "moved"] {
        machine.write(name, &format!("store = {{ home = 'fs:{name}', copies = ['fs:copy'] }}"));
    }
    machine.run("--store old.toml put a 1").expect(0);
    machine.run("maintain old.toml").expect(0);
    machine.shell("cp -a old moved");
    machine.run("adopt moved.toml --force").expect(0);
    machine.run("--store moved.toml put b 2").expect(0);

    machine.run("maintain old.toml").expect(4);
    machine.run("adopt old.toml").expect_error(2, "old copy");
    assert_eq!(machine.get("fs:copy", "b"), "2");
    machine.run("maintain moved.toml").expect(0);
}

#[test]
fn copy_of_one_member_of_a_route_cannot_change_the_route() {
    // The last store of a route has its records.
    for stores in [["fs:shared", "fs:OWN"], ["fs:OWN", "fs:shared"]] {
        let machine = Machine(tempfile::tempdir().unwrap());
        let route =
            format!("store = [{{ keys = 'big/*', url = '{}' }}, {{ url = '{}' }}]", stores[0], stores[1]);
        for name in ["prod", "staging"] {
            machine.write(name, &route.replace("OWN", name));
        }
        machine.run("--store prod.toml put big/a 1").expect(0);
        machine.shell("cp -a prod staging");
        machine.run("routes change staging.toml fs:staging").expect_error(2, "leasehold adopt");
        machine.run("--store prod.toml put b 2").expect(0);
        assert_eq!(machine.get("prod.toml", "big/a"), "1");
    }
}

#[test]
fn adopted_older_single_store_repeats_no_id() {
    let machine = Machine(tempfile::tempdir().unwrap());
    machine.run("init fs:data").expect(0);
    machine.run("init fs:backup").expect(0);
    machine.first_id("fs:data");
    machine.run("--store fs:data snapshot create fs:backup").expect(0);
    machine.shell("cp -a data week");
    let lost = machine.first_id("fs:data");

    let later = machine.run("--store fs:data snapshot create fs:backup --json").expect(0).json();

    machine.run("adopt fs:week").expect(0);
    assert!(machine.first_id("fs:week") >= lost + 10);
    machine.run("--store fs:week snapshot create fs:backup").expect(0);
    machine.run("snapshot prune fs:backup --keep 1").expect(0);
    let listed = machine.run("snapshot list fs:backup").expect(0).stdout;
    assert!(listed.contains(later["id"].as_str().unwrap()), "{listed}");
}

#[test]
fn adopt_without_the_stack_file_is_refused() {
    let machine = Machine::tiered("");
    machine.shell("cp -a prod staging");
    machine.run("adopt fs:staging").expect_error(2, "name the stack file");
}

#[test]
fn snapshot_by_url_leaves_later_ones_an_identity() {
    let machine = Machine(tempfile::tempdir().unwrap());
    machine.write("prod", "store = 'fs:prod'\n[[layer]]\nverify = {}");
    for line in [
        "--store prod.toml put a 1",
        "init fs:backup",
        "--store fs:prod snapshot create fs:backup",
        "check prod.toml --read",
        "--store prod.toml snapshot create fs:backup",
        "check prod.toml --repository fs:backup --read",
    ] {
        machine.run(line).expect(0);
    }
}

#[test]
fn recovered_member_returns_to_its_outer_store() {
    for outer in [
        "[{ keys = 'k/*', url = 'tier.toml' }, { url = 'fs:other?durable=false' }]",
        "[{ keys = 'o/*', url = 'fs:other?durable=false' }, { url = 'tier.toml' }]",
        "{ partitions = ['fs:other?durable=false', 'tier.toml'] }",
        "{ partitions = ['tier.toml', 'fs:other?durable=false'] }",
    ] {
        let machine = Machine(tempfile::tempdir().unwrap());
        let stores = "hot = 'fs:hot?durable=false', cold = 'fs:cold?durable=false'";
        machine.write("tier", &format!("store = {{ {stores}, min-idle = '0s', min-bytes = '1' }}"));
        machine.write("outer", &format!("store = {outer}"));
        let keys = ["k/1", "k/2", "k/3", "o/1", "o/2", "o/3"];
        for key in keys {
            machine.run(&format!("--store outer.toml put {key} {key}")).expect(0);
        }
        let used = machine.first_id("outer.toml");
        machine.run("maintain outer.toml").expect(0);
        machine.shell("rm -r hot");

        assert!(machine.run("tier recover tier.toml").expect(0).stderr.contains("adopt --accept-older"));
        for line in ["adopt outer.toml --accept-older", "maintain outer.toml", "check outer.toml --read"] {
            machine.run(line).expect(0);
        }
        assert!(keys.iter().all(|key| machine.get("outer.toml", key) == *key), "{outer}");
        assert!(machine.first_id("outer.toml") > used + 10, "{outer}");
    }
}

#[test]
fn migration_without_the_layer_of_the_old_store_is_refused() {
    let machine = Machine(tempfile::tempdir().unwrap());
    for name in ["old", "other"] {
        machine.write(name, &format!("store = 'fs:{name}'\n[[layer]]\nverify = {{}}"));
    }
    machine.run("--store old.toml put a 1").expect(0);
    machine.run("init other.toml").expect(0);
    machine.run("migrate fs:old other.toml --offline").expect_error(2, "a second time");
    machine.run("migrate old.toml other.toml --offline").expect(0);
    assert_eq!(machine.get("other.toml", "a"), "1");
}

#[test]
fn detach_refuses_a_truncated_cold_value() {
    let machine = Machine::tiered("");
    machine.shell("truncate -s 1 cold/report%/*");
    machine.run("detach prod.toml").expect_error(2, "damaged");
    machine.run("check prod.toml").expect(4);
    machine.run("--store prod.toml get report").expect(4);
}

#[test]
fn stack_file_of_a_replaced_route_is_refused() {
    let machine = Machine(tempfile::tempdir().unwrap());
    machine.write("route", "store = [{ keys = 'wal/*', url = 'fs:wal' }, { url = 'fs:rest' }]");
    machine.run("--store route.toml put a 1").expect(0);
    machine.run("routes change route.toml fs:one").expect(0);
    machine.run("--store route.toml put late 2").expect_error(2, "was replaced");
    machine.run("routes change fs:one route.toml").expect(0);
    assert_eq!(machine.get("route.toml", "a"), "1");
}

#[test]
fn mixed_recoveries_repeat_no_id() {
    let tiered = "hot = 'fs:prod', cold = 'fs:shared', min-idle = '0s', min-bytes = '1'";
    let mirrored = "home = 'fs:prod', copies = ['fs:shared']";
    for (stores, recovery) in [(tiered, "tier recover"), (mirrored, "mirror restore")] {
        let machine = Machine(tempfile::tempdir().unwrap());
        machine.write("prod", &format!("store = {{ {stores} }}"));
        for line in ["put a 1", "init fs:backup", "maintain", "snapshot create fs:backup"] {
            machine.run(&format!("--store prod.toml {line}")).expect(0);
        }
        machine.shell("mkdir week && cp -a prod shared week");
        let mut used = machine.first_id("prod.toml");
        for (damage, line) in [
            ("true", "snapshot restore fs:backup"),
            ("rm -r prod shared && cp -a week/shared .", recovery),
            ("rm -r prod shared && cp -a week/* .", "adopt"),
            ("rm -r prod shared && cp -a week/* .", "adopt"),
            ("rm -r prod shared", "snapshot restore fs:backup"),
        ] {
            machine.shell(damage);
            machine.run(&format!("--store prod.toml {line}")).expect(0);
            let first = machine.first_id("prod.toml");
            assert!(first >= used + 10, "{line}: {first} after {used}");
            used = first;
        }
    }
}

#[test]
fn snapshots_from_before_a_move_are_deleted_on_request() {
    let machine = Machine(tempfile::tempdir().unwrap());
    for line in ["init fs:backup", "--store fs:old put a 1"] {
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
    machine.run("check fs:new --repository fs:backup").expect(0);
    let moved = save("fs:new");
    machine.run(&format!("snapshot prune fs:backup {last} --with-older")).expect(0);
    assert_eq!(machine.run("snapshot list fs:backup --json").expect(0).json()["id"], moved.as_str());
}

#[test]
fn takeover_from_a_live_store_of_any_kind_is_refused() {
    for old in [
        "[{ keys = 'a/*', url = 'fs:old/a b' }, { url = 'fs:old/rest' }]",
        "{ partitions = ['fs:old/1', 'fs:old/2'] }",
        "'fs:old'\n[[layer]]\nverify = {}",
        "'fs:old'\n[[layer]]\nnamespace = { name = 'app' }",
    ] {
        for (stores, recovery) in [
            ("hot = 'OWN', cold = 'fs:shared', min-idle = '0s', min-bytes = '1'", "tier recover"),
            ("home = 'OWN', copies = ['fs:shared']", "mirror restore"),
        ] {
            // A hot store cannot have a layer that encodes values.
            if old.contains("verify") && recovery == "tier recover" {
                continue;
            }
            let machine = Machine(tempfile::tempdir().unwrap());
            for (name, own) in [("prod", "old"), ("trial", "new")] {
                machine.write(own, &format!("store = {}", old.replace("old", own)));
                machine
                    .write(name, &format!("store = {{ {} }}", stores.replace("OWN", &format!("{own}.toml"))));
            }
            machine.shell("mkdir old new");
            for line in ["init prod.toml", "--store prod.toml put a/1 1", "maintain prod.toml"] {
                machine.run(line).expect(0);
            }
            let line = format!("{recovery} trial.toml");
            assert!(machine.run(&line).expect(2).stderr.contains("still exists"), "{line}: {old}");
            machine.run("maintain prod.toml").expect(0);
            machine.shell("rm -r old");
            machine.run(&line).expect(0);
            assert_eq!(machine.get("trial.toml", "a/1"), "1");
        }
    }
}

#[test]
fn copy_of_all_members_is_detached() {
    for stores in
        ["{ partitions = ['fs:A/1', 'fs:B/2'] }", "[{ keys = 'a', url = 'fs:A/1' }, { url = 'fs:B/2' }]"]
    {
        let machine = Machine(tempfile::tempdir().unwrap());
        for (name, first, second) in
            [("prod", "prod", "prod"), ("mixed", "prod", "copy"), ("copy", "copy", "copy")]
        {
            machine.write(name, &format!("store = {}", stores.replace('A', first).replace('B', second)));
        }
        machine.shell("mkdir prod");
        for line in ["init", "init fs:backup", "put a 1", "snapshot create fs:backup"] {
            machine.run(&format!("--store prod.toml {line}")).expect(0);
        }
        machine.shell("cp -a prod copy");
        machine.run("detach mixed.toml --force").expect_error(2, "the original may use");
        for line in [
            "detach",
            "put a 2",
            "maintain",
            "snapshot create fs:backup",
            "snapshot prune fs:backup --keep 1",
        ] {
            machine.run(&format!("--store copy.toml {line}")).expect(0);
        }
        for name in ["prod", "copy"] {
            machine.run(&format!("check {name}.toml --repository fs:backup")).expect(0);
        }
    }
}

#[test]
fn derived_store_replaces_no_snapshot_of_the_original() {
    let tiered = "{ hot = 'fs:prod', cold = 'fs:cold', min-idle = '0s', min-bytes = '1' }";
    let mirrored = "{ home = 'fs:prod', copies = ['fs:copy'] }";
    for (prod, lines, derived) in [
        (tiered, &["tier recover fs:new fs:cold"][..], "'fs:new'"),
        (mirrored, &["mirror restore fs:new fs:copy"], "'fs:new'"),
        (mirrored, &["mirror restore fs:new fs:copy", "detach fs:new"], "'fs:new'"),
        (mirrored, &["mirror restore fs:new fs:copy", "adopt fs:new"], "'fs:new'"),
        ("'fs:prod'", &["migrate fs:clone fs:new --offline"], "'fs:new'"),
        ("'fs:prod'", &["detach fs:clone", "init derived.toml"], "{ hot = 'fs:clone', cold = 'fs:new' }"),
    ] {
        let machine = Machine(tempfile::tempdir().unwrap());
        machine.write("prod", &format!("store = {prod}"));
        machine.write("derived", &format!("store = {derived}"));
        for line in ["put a 1", "init fs:backup", "snapshot create fs:backup", "maintain"] {
            machine.run(&format!("--store prod.toml {line}")).expect(0);
        }
        machine.shell("cp -a prod clone");
        let job = ["--store derived.toml snapshot create fs:backup", "snapshot prune fs:backup --keep 1"];
        for line in lines.iter().chain(&job) {
            machine.run(line).expect(0);
        }
        assert_eq!(machine.run("check prod.toml --repository fs:backup").code, 0, "{lines:?}");
    }
}

#[test]
fn old_store_of_a_migration_is_not_adopted() {
    let machine = Machine(tempfile::tempdir().unwrap());
    for line in ["--store fs:old put a 1", "migrate fs:old fs:new --offline"] {
        machine.run(line).expect(0);
    }
    machine.run("adopt fs:old").expect_error(2, "the old store");
}

#[test]
fn older_store_that_lacks_cold_values_is_recovered() {
    let machine = Machine::tiered("");
    machine.shell("cp -a prod staging");
    for line in ["put report 43", "tier run", "tier run", "tier run"] {
        machine.run(&format!("--store prod.toml {line}")).expect(0);
    }
    machine.run("adopt staging.toml --accept-older").expect(0);
    assert!(machine.run("check staging.toml").expect(4).stderr.contains("1 cold value is missing"));
    machine.run("tier recover staging.toml").expect(0);
    assert_eq!(machine.get("staging.toml", "report"), "43");
}

#[test]
fn restore_into_a_member_is_refused() {
    let machine = Machine::tiered("");
    machine.run("init fs:backup").expect(0);
    machine.run("--store prod.toml snapshot create fs:backup").expect(0);
    machine.run("--store fs:cold snapshot restore fs:backup").expect_error(2, "use the stack file");
    machine.assert_works("prod.toml");
}
