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
        machine.succeed("prod", &["init", "put k/1 1", "maintain"]);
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
fn partitions_status_with_a_missing_store_fails() {
    let machine = Machine::combined(PARTITIONED);
    machine.shell("mv two away");
    let status = machine.run("partitions status prod.toml").expect(4);
    assert!(status.stderr.contains("was not checked") && !status.stdout.is_empty(), "{status:?}");
}
