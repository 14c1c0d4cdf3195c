//! Correct routine changes of a store. None causes a refusal or a warning.

use crate::{second_generation::workspace, workspace::ENCRYPTED};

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
