//! Recoveries of tiered stores that have lost their hot or cold store.

use crate::support::workspace::workspace;

const TIERED: &str = "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }";

#[test]
#[cfg(target_os = "linux")]
fn recovery_before_the_first_tier_run_needs_force() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold' }"; sed s/data/trial/ stack.toml > trial.toml; $LH put a 1"#,
    );
    workspace.run("$LH tier recover trial.toml").expect_error(2, "still exists");
    workspace.run("$LH get a; $LH tier recover trial.toml --force").expect(0);
}

#[test]
fn recovery_reports_the_ids_of_other_namespaces() {
    for (store, recover) in [
        ("{ home = 'data', copies = ['replica'] }", "rm -r data; $LH mirror restore"),
        ("{ hot = 'data', cold = 'cold' }", "cp -a data old; rm -r data; mv old data; $LH tier recover"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$app"; sed s/app/other/ stack.toml > other.toml
            $LH put a 1; $LH --store other.toml ids allocate orders 5; $LH maintain"#
        ));
        assert!(workspace.run(recover).expect(0).stderr.contains("ids in a further namespace"), "{recover}");
        let range = workspace
            .run("$LH adopt other.toml --accept-older > plan; $LH --store other.toml ids allocate orders 5");
        assert!(!range.expect(0).stdout.contains(":5-"), "{recover}");
    }
}

#[test]
fn timer_on_an_old_hot_store_hinders_no_recovery() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '100B' }"; $LH init
        seq 10 | $LH log append jobs; $LH maintain; seq 11 20 | $LH log append jobs; cp -a hot old
        seq 21 900 | $LH log append jobs; $LH maintain; $LH maintain; rm -r hot; mv old hot"#,
    );
    workspace.run("$LH maintain").expect(4);
    workspace.run("$LH tier recover --dry-run").expect(0);
}

#[test]
fn unfinished_recovery_is_no_whole_store() {
    for (store, recover) in [
        ("{ home = 'data', copies = ['shared'] }", "mirror restore"),
        ("{ hot = 'data', cold = 'shared', min-idle = '0s', min-bytes = '1KiB' }", "tier recover"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; seq 999 | $LH put a -; seq 99999 | $LH put b -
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
fn recovery_of_tiers_reports_a_log_with_an_old_root() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '2KiB' }"; $LH init
        day() { seq 1000 | $LH log append jobs; $LH maintain; }
        day; cp -a data monday; day; rm -r data; mv monday data"#,
    );
    assert!(workspace.run("$LH tier recover").expect(4).stderr.contains("log repair"));
    workspace.run("$LH log repair jobs --cut; $LH check --read").expect(0);
}

#[test]
fn tiers_below_verify_are_recovered() {
    for layer in ["{ atomic = {} }", "$secret"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ hot = 'hot', cold = 'cold', min-idle = '0s' }}" "{layer}, {{ verify = {{}} }}"
            seq 99999 | $LH put a -; $LH maintain; rm -r hot"#
        ));
        workspace.run("$LH tier recover").expect(0);
    }
}

#[test]
fn recovery_without_the_key_above_atomic_writes_no_plain_ids() {
    let workspace = workspace(
        r#"atomic='{ atomic = {} }' tiers="hot = 'hot', cold = 'cold', min-idle = '0s'"
        stack stack.toml "{ $tiers }" "$atomic, $secret"; stack job.toml "{ $tiers }" "$atomic"
        seq 99999 | $LH put a -; $LH maintain; rm -r hot"#,
    );
    assert!(workspace.run("$LH tier recover job.toml").expect(0).stderr.contains("other layers"));
    workspace.run("$LH ids allocate orders 1").expect(0);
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
