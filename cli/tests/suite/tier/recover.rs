//! Recoveries of tiered stores that have lost their hot or cold store.

use crate::support::workspace::workspace;

const TIERED: &str = "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }";

#[test]
fn unfinished_recovery_is_no_whole_store() {
    for (store, recover) in [
        ("{ home = 'data', copies = ['shared'] }", "mirror restore"),
        ("{ hot = 'data', cold = 'shared', min-idle = '0s', min-bytes = '1KiB' }", "tier recover"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH init; seq 999 | $LH put a -; seq 99999 | $LH put b -
            $LH --store data snapshot create backup || true; $LH maintain"#
        ));
        // The limit for the size of files stops the command at the second value.
        let stopped = workspace.run(&format!("trap '' XFSZ; ulimit -f 100; $LH {recover} new shared"));
        assert_ne!(stopped.code, 0);
        let warnings = workspace.run("$LH --store new snapshot create backup").stderr;
        assert!(
            warnings.contains("being restored") || warnings.contains("has not ended"),
            "{recover}: {warnings}"
        );
        workspace.run(&format!("$LH {recover} whole shared")).expect(0);
        assert!(!workspace.run("$LH --store whole snapshot create backup").stderr.contains("being restored"));
    }
}

#[test]
fn recovered_hot_store_is_restored_through_atomic() {
    for below in ["", "$secret,", "$app,"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{TIERED}" "{below} {{ atomic = {{}} }}"; stack without.toml "{TIERED}" "{below}"
            $LH init; seq 1000 | $LH put a -; $LH put b 1; $LH maintain; $LH snapshot create backup.toml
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
