//! Stack files that name stores of different clones of one combined store.

use super::Machine;

const TIERED: &str = "{ hot = 'ONE', cold = 'TWO', min-idle = '0s', min-bytes = '1', grace = '0s' }";
const MIRRORED: &str = "{ home = 'ONE', copies = ['TWO'] }";
const ROUTED: &str = "[{ keys = 'k/*', url = 'TWO' }, { url = 'ONE' }]";
const PARTITIONED: &str = "{ partitions = ['ONE', 'TWO'] }";
const REFUSAL: &str = "belong to different clones";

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

    fn refuse(&self, name: &str, lines: &[&str]) {
        for line in lines {
            let outcome = self.run(&format!("--store {name}.toml {line}"));
            let output = format!("{}{}", outcome.stdout, outcome.stderr);
            assert!(outcome.code != 0 && output.contains(REFUSAL), "{line}: {outcome:?}");
        }
    }

    fn files(&self, directory: &str) -> String {
        self.shell(&format!("find {directory} -name .leasehold -prune -o -type f -exec cksum {{}} + | sort"))
    }
}

#[test]
fn independent_clone_changes_no_store_of_the_original() {
    for (kind, separation, lines) in [
        (TIERED, "adopt", &["put k/1 2"][..]),
        (MIRRORED, "adopt", &["mirror set-copies"]),
        (ROUTED, "detach", &["put k/1 2", "check", "routes change mixed.toml fs:1"]),
        (PARTITIONED, "detach", &["put k/1 2", "check"]),
    ] {
        let machine = Machine::combined(kind);
        machine.shell("cp -a one 1 && cp -a two 2");
        machine.combine("staging", kind, "1", "2");
        machine.combine("mixed", kind, "1", "two");
        machine.succeed("prod", &["put k/2 2", "maintain"]);
        // With more runs than the original, the clone does not look outdated.
        machine.succeed("staging", &[separation, "maintain", "maintain", "maintain"]);

        let before = machine.files("two");
        machine.refuse("mixed", &["maintain", "adopt"]);
        machine.refuse("mixed", lines);
        machine.succeed("mixed", &["adopt --accept-older --force --dry-run"]);
        if kind == TIERED {
            machine.run("tier recover mixed.toml").expect_error(2, "still exists");
        }
        assert_eq!(machine.files("two"), before, "{kind}");
        for name in ["prod", "staging"] {
            machine.succeed(name, &["maintain", "check --read"]);
        }
        assert_eq!(machine.get("prod.toml", "k/2"), "2");
    }
}

#[test]
fn staging_with_one_store_of_production_is_not_adopted() {
    for kind in [TIERED, MIRRORED, ROUTED, PARTITIONED] {
        let machine = Machine::combined(kind);
        machine.shell("cp -a one 1 && cp -a two 2 && ln -s two link");
        let before = machine.files("one two");
        for (one, two, shared) in [("1", "two", "/two "), ("one", "2", "/one "), ("1", "link", "")] {
            machine.combine("staging", kind, one, two);
            for line in ["adopt staging.toml", "adopt staging.toml --accept-older"] {
                let refusal = machine.run(line).expect(2).stderr;
                assert!(refusal.contains(shared) && refusal.contains("--force"), "{kind}: {refusal}");
            }
            let plan = machine.run("adopt staging.toml -n --force").expect(0).stdout;
            assert!(plan.contains("plan: take over") && plan.contains(shared.trim()), "{kind}: {plan}");
        }
        assert_eq!(machine.files("one two"), before, "{kind}");

        // The adopted clone is protected in turn.
        machine.combine("staging", kind, "1", "2");
        machine.succeed("staging", &["adopt", "adopt"]);
        machine.shell("cp -a 1 third");
        machine.combine("third", kind, "third", "2");
        machine.run("adopt third.toml").expect_error(2, "--force");
        machine.succeed("prod", &["put k/2 2", "maintain", "check --read"]);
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
fn primary_that_lacks_keys_is_adopted_only_on_request() {
    let machine = Machine::combined(MIRRORED);
    machine.succeed("prod", &["put k/0 0", "del k/0"]);
    machine.shell("cp -a one backup");
    machine.succeed("prod", &["put k/2 2"]);
    machine.shell("rm -r one && mv backup one");
    let refusal = machine.run("adopt prod.toml").expect(2).stderr;
    assert!(refusal.contains("k/2") && refusal.contains("mirror restore"), "{refusal}");
    assert!(machine.run("adopt prod.toml --accept-older").expect(0).stderr.contains("value is in the trash"));
}

#[test]
fn old_stack_file_is_refused_after_a_move_in_a_route() {
    let machine = Machine::combined(ROUTED);
    machine.combine("moved", ROUTED, "one", "2");
    machine.succeed("prod", &["init fs:backup", "snapshot create fs:backup"]);
    machine.shell("cp -a two 2");
    machine.succeed("moved", &["adopt --force", "put k/2 2", "snapshot create fs:backup"]);
    machine.refuse("prod", &["snapshot create fs:backup", "put k/3 3", "adopt"]);
    machine.succeed("moved", &["check --repository fs:backup --read"]);
}

#[test]
fn old_stack_file_is_refused_after_a_move_in_a_primary() {
    let machine = Machine(tempfile::tempdir().unwrap());
    for (name, two) in [("old", "two"), ("moved", "2")] {
        machine.combine(&format!("{name}-route"), ROUTED, "one", two);
        machine.write(name, &format!("store = {{ home = '{name}-route.toml', copies = ['fs:copy'] }}"));
    }
    machine.succeed("old", &["put k/1 1", "maintain"]);
    machine.shell("cp -a two 2");
    machine.succeed("moved", &["adopt --force", "maintain", "put k/2 2"]);
    machine.refuse("old", &["maintain"]);
    assert_eq!(machine.get("fs:copy", "k/2"), "2");
}

#[test]
fn old_cold_store_is_refused_after_a_run_with_the_new_one() {
    let machine = Machine::combined(TIERED);
    machine.shell("cp -a two early");
    machine.succeed("prod", &["put k/2 2", "maintain"]);
    // An incomplete clone must not take the place of the cold store.
    machine.combine("moved", TIERED, "one", "early");
    machine.shell("mv two aside");
    machine.run("maintain moved.toml").expect(2);
    machine.run("adopt moved.toml").expect(2);
    machine.shell("mv aside two");
    machine.succeed("prod", &["maintain"]);

    machine.shell("cp -a two 2 && mv two aside");
    machine.combine("moved", TIERED, "one", "2");
    machine.succeed("moved", &["adopt", "maintain", "put k/3 3"]);
    machine.shell("mv aside two");
    machine.refuse("prod", &["maintain"]);
    machine.succeed("moved", &["maintain", "check --read"]);
    assert_eq!(machine.get("moved.toml", "k/3"), "3");
}

#[test]
fn backup_from_before_an_adoption_is_accepted_on_request() {
    for kind in [TIERED, MIRRORED, ROUTED, PARTITIONED] {
        for lost in ["one", "two"] {
            let machine = Machine::combined(kind);
            machine.shell(&format!("cp -a {lost} backup"));
            machine.succeed("prod", &["adopt"]);
            machine.shell(&format!("rm -r {lost} && mv backup {lost}"));
            machine.refuse("prod", &["maintain", "adopt"]);
            // A backup of a cold store or a replica looks like the store from before a move.
            let force = if [ROUTED, PARTITIONED].contains(&kind) || lost == "two" { " --force" } else { "" };
            machine.succeed("prod", &[&format!("adopt --accept-older{force}"), "maintain", "check --read"]);
            assert_eq!(machine.get("prod.toml", "k/1"), "1");
        }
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
