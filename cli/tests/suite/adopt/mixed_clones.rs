//! Stack files that name stores of different clones of one combined store.

use super::Machine;

const TIERED: &str = "{ hot = 'ONE', cold = 'TWO', min-idle = '0s', min-bytes = '1', grace = '0s' }";

const MIRRORED: &str = "{ home = 'ONE', copies = ['TWO'] }";

const PARTITIONED: &str = "{ partitions = ['ONE', 'TWO'] }";

impl Machine {
    /// Returns a machine whose `prod.toml` combines `one` and `two`, and has the key `k/1`.
    fn combined(kind: &str) -> Self {
        let machine = Self(tempfile::tempdir().unwrap());
        machine.combine("prod", kind, "one", "two");
        machine.succeed("prod", &["put k/1 1", "maintain"]);
        machine
    }

    fn combine(&self, name: &str, kind: &str, one: &str, two: &str) {
        let [one, two] = [one, two].map(|directory| format!("fs:{directory}?durable=false"));
        self.write(name, &format!("store = {}", kind.replace("ONE", &one).replace("TWO", &two)));
    }

    fn succeed(&self, name: &str, lines: &[&str]) {
        for line in lines {
            self.run(&format!("--store {name}.toml {line}")).expect(0);
        }
    }

    fn files(&self, directory: &str) -> String {
        self.shell(&format!("find {directory} -name .leasehold -prune -o -type f -exec cksum {{}} + | sort"))
    }
}

#[test]
fn clone_whose_original_is_gone_is_adopted_without_force() {
    for kind in [TIERED, MIRRORED] {
        let machine = Machine::combined(kind);
        machine.shell("cp -a one 1 && mv one away");
        machine.combine("moved", kind, "1", "two");
        assert!(machine.run("adopt moved.toml").expect(0).stdout.contains("/two, which then refuses"));
        machine.succeed("moved", &["maintain", "check --read"]);
    }
}

#[test]
fn backup_from_before_an_adoption_is_accepted_on_request() {
    for kind in [TIERED, MIRRORED] {
        let machine = Machine::combined(kind);
        machine.shell("cp -a one backup");
        machine.succeed("prod", &["adopt"]);
        machine.shell("rm -r one && mv backup one");
        assert!(machine.run("maintain prod.toml").expect(4).stderr.contains("old copy"));
        machine.succeed("prod", &["adopt --accept-older", "maintain", "check --read"]);
        assert_eq!(machine.get("prod.toml", "k/1"), "1");
    }
}

#[test]
fn hot_store_from_before_an_adoption_is_recovered() {
    let machine = Machine::combined(TIERED);
    machine.shell("cp -a one backup");
    machine.succeed("prod", &["adopt", "put k/2 2", "maintain"]);
    machine.shell("rm -r one && mv backup one");
    machine.succeed("prod", &["tier recover", "maintain"]);
    assert_eq!(machine.get("prod.toml", "k/2"), "2");
}

#[test]
fn store_without_keys_is_neither_adopted_nor_detached() {
    let machine = Machine::combined(MIRRORED);
    machine.combine("typo", MIRRORED, "empty", "two");
    machine.run("init fs:empty").expect(0);
    for line in ["adopt fs:empty", "detach fs:empty", "detach typo.toml"] {
        machine.run(line).expect_error(2, "has no keys");
    }
    assert_eq!(machine.files("empty"), "");
}

#[test]
fn partitions_status_with_a_missing_store_fails() {
    let machine = Machine::combined(PARTITIONED);
    machine.shell("mv two away");
    let status = machine.run("partitions status prod.toml").expect(4);
    assert!(status.stderr.contains("was not checked") && !status.stdout.is_empty(), "{status:?}");
}
