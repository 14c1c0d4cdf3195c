//! The command `log scaling`, and the commands that print its decisions.

use serde_json::json;

use crate::support::workspace::Workspace;

const LOG: &str = r#"echo 'store = "fs:data?durable=false"' > stack.toml; $LH init; $LH log create jobs"#;
const SCALING: &str = "$LH log scaling jobs --min-partitions 2 --max-partitions 4 --max-rate 100";

#[test]
fn scaling_prints_its_rules() {
    let workspace = Workspace::new(LOG);
    let text = "scaling: 2 to 4 partitions with up to 100 messages a second each, measured for 30m\n";
    assert_eq!(workspace.run(SCALING).expect(0).stdout, text);
    let set = workspace.run(&format!("{SCALING} --max-partition-size 1MiB --min-interval 1m --json"));
    let expected = json!({
        "min_partitions": 2, "max_partitions": 4,
        "max_rate": 100, "max_bytes": 1 << 20, "min_interval_seconds": 60,
    });
    assert_eq!(set.expect(0).json(), expected);
    assert_eq!(workspace.run("$LH log scaling jobs --off --json").expect(0).json(), json!({}));
    assert!(workspace.run("$LH log show jobs --json").expect(0).json()["scaling"].is_null());
}

#[test]
fn incomplete_or_conflicting_rules_are_refused() {
    let workspace = Workspace::new(LOG);
    for options in ["--max-rate 1", "--max-partitions 4", "--off --max-rate 1"] {
        workspace.run(&format!("$LH log scaling jobs {options}")).expect(2);
    }
}

#[test]
fn show_and_maintain_print_the_reason_of_a_resize() {
    let workspace = Workspace::new(&format!("{LOG}; {SCALING}"));
    let resize = "resize from 1 to 2 partitions: the number is outside of the allowed range";
    for (command, start) in [
        ("maintain --dry-run", "scaling jobs: would"),
        ("log show jobs", "plan:"),
        ("maintain", "scaling jobs: decided to"),
        ("log show jobs", "last resize:"),
    ] {
        let printed = workspace.run(&format!("$LH {command}")).expect(0).stdout;
        assert!(printed.contains(&format!("{start} {resize}\n")), "{command}: {printed}");
    }
    assert_eq!(workspace.run("$LH log show jobs --json").expect(0).json()["scaling"]["last_resize"], resize);
}

#[test]
fn lower_limit_needs_force_only_for_unread_messages() {
    let workspace = Workspace::new(
        r#"echo 'store = "fs:data?durable=false"' > stack.toml
         $LH init; $LH log create jobs --partitions 4 --max-size 8KiB
         $LH log scaling jobs --max-partitions 4 --max-rate 1000
         for round in 1 2 3 4; do
           for key in $(seq 16); do head -c 150 /dev/urandom | base64 -w0 | $LH log append jobs --key $key; done
           $LH log compact jobs
         done"#,
    );
    let lower = "$LH log scaling jobs --max-rate 1000 --max-partitions";
    assert!(workspace.run(&format!("{lower} 3")).expect(0).stderr.contains("24"));
    workspace.run(&format!("{lower} 1")).expect_error(2, "add --force");
    workspace.run(&format!("{lower} 1 --force; {lower} 4")).expect(0);
    workspace.run("$LH log consume jobs --group g --ttl 10m --until-empty -- true").expect(0);
    workspace.run(&format!("{lower} 1")).expect(0);
}
