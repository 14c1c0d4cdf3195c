//! Recoveries and migrations of stores with values that are lost, or cannot be decoded.

use crate::second_generation::workspace;

const TIERED: &str = "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }";

#[test]
fn restore_replaces_a_value_that_is_damaged_everywhere() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }" "$secret"
        seq 1000 > value; $LH put a @value; $LH maintain; $LH snapshot create backup
        truncate -s 500 data/a replica/a"#,
    );
    workspace.run("$LH snapshot restore backup --replace; $LH get a | cmp - value").expect(0);
}

#[test]
fn recovered_hot_store_is_restored_through_atomic() {
    for below in ["", "$secret,", "$app,"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{TIERED}" "{below} {{ atomic = {{}} }}"; stack without.toml "{TIERED}" "{below}"
            seq 1000 | $LH put a -; $LH put b 1; $LH maintain; $LH snapshot create backup
            rm -r hot; $LH tier recover"#
        ));
        workspace.run("$LH snapshot restore backup --replace-older").expect(0);
        workspace.run("$LH --store without.toml put b 2").expect_error(2, "layer Atomic");
        assert_eq!(workspace.run("$LH ls").expect(0).stdout, "a\nb\n");
    }
}

#[test]
fn locks_work_without_the_cold_store() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "{}"; $LH init; $LH lock a -- true; $LH maintain; rm -r cold"#,
        TIERED.replace("1KiB", "1B")
    ));
    workspace.run("$LH tier recover --cold-is-lost && $LH lock a -- true").expect(0);
}
