//! Correct routine changes of a store. None causes a refusal or a warning.

use crate::support::workspace::{ENCRYPTED, workspace};

/// Defines `day`, which does the work of the programs and of all timers with the repository `$1`.
const DAY: &str = r#"
day() {
    $LH lock job -- true; $LH ids allocate orders 100; $LH incr days; seq 500 | $LH log append jobs
    $LH maintain; $LH snapshot create $1; $LH snapshot prune $1 --keep 1; $LH check --repository $1 --read
}
"#;

#[test]
fn added_layer_needs_no_further_step() {
    for layer in ["'{ compress = { codec = \"lz4\" } }'", "'{ verify = {} }'"] {
        let workspace = workspace(&format!(r#"{DAY} stack stack.toml "'data'"; $LH init; day backup"#));
        let script =
            format!(r#"{DAY} printf 'store = "data"\nlayer = [%s]' {layer} > stack.toml; day backup"#);
        let stderr = workspace.run(&script).expect(0).stderr;
        assert!(!stderr.to_lowercase().contains("warn"), "{stderr}");
        assert_eq!(workspace.run("$LH get days").expect(0).stdout, "2");
        assert_eq!(workspace.run("$LH log read jobs").expect(0).stdout.lines().count(), 1000);
    }
}

#[test]
fn move_to_a_new_disk_needs_no_further_step() {
    for store in [
        "'data'",
        "{ home = 'data', copies = ['other'] }",
        "{ hot = 'data', cold = 'other', min-idle = '0s', min-bytes = '1KiB' }",
        "{ partitions = ['other', 'data'] }",
        "[{ keys = 'days', url = 'other' }, { url = 'data' }]",
    ] {
        let workspace = workspace(&format!(r#"{DAY} stack stack.toml "{store}"; $LH init; day backup"#));
        for step in ["cp -a data new; rm -r data; mv new data", "$LH adopt --skip-ids 0"] {
            let stderr = workspace.run(&format!("{DAY} {step}; day backup")).expect(0).stderr;
            assert!(!stderr.to_lowercase().contains("warn"), "{store}: {step}: {stderr}");
        }
        assert_eq!(workspace.run("$LH ids allocate orders 1 --json").expect(0).json()["start"], 300);
        let restored = "$LH --store restored -q snapshot restore backup >&2; $LH --store restored get days";
        assert_eq!(workspace.run(restored).expect(0).stdout, "3", "{store}");
    }
}

#[test]
fn second_migration_changes_the_key() {
    let workspace = workspace(&format!(
        "{ENCRYPTED}; encrypted stack.toml first 1; $LH init; $LH put a 1; $LH migrate first second --offline
        encrypted stack.toml second 1; encrypted new.toml third 2; $LH put b 2"
    ));
    let before = workspace.files();
    workspace.run("$LH migrate stack.toml new.toml --offline --dry-run").expect(0);
    workspace.assert_unchanged(&before);
    workspace.run("$LH migrate stack.toml new.toml --offline").expect(0);
    assert_eq!(workspace.run("export LEASEHOLD_STORE=new.toml; $LH get a; $LH get b").expect(0).stdout, "12");
}

#[test]
fn complete_replica_is_saved_and_not_changed() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH put a 1; $LH put b 1; $LH del b"#,
    );
    let save = "$LH --store replica snapshot create backup";
    workspace.run(save).expect_error(2, "lacks values");
    workspace.run(&format!("$LH maintain; {save}; $LH maintain; $LH check --read")).expect(0);
    workspace.run("rm -r data replica; $LH snapshot restore backup").expect(0);
    assert_eq!(workspace.run("$LH ls").expect(0).stdout, "a\n");
}

#[test]
fn key_rotation_in_four_steps_keeps_all_values() {
    let functions = format!(
        "{DAY}{ENCRYPTED}\nkeys() {{ encrypted stack.toml data $@; encrypted repository.toml backup $@; }}"
    );
    let workspace = workspace(&format!("{functions}; keys 1; $LH init; $LH put old 1; day repository.toml"));
    for step in ["keys 1 2", "keys 2 1; $LH maintain", "$LH rekey repository.toml", "keys 2; rm key1"] {
        let stderr = workspace.run(&format!("{functions}; {step}; day repository.toml")).expect(0).stderr;
        assert!(!stderr.to_lowercase().contains("warn"), "{step}: {stderr}");
    }
    let restored =
        "$LH --store restored -q snapshot restore repository.toml >&2; $LH --store restored get old";
    assert_eq!(workspace.run(&format!("$LH get days; {restored}")).expect(0).stdout, "51");
}
