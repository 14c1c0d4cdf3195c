//! Values that still need an old key, and the commands that find them.

use crate::support::workspace::{ENCRYPTED, Workspace, workspace};

#[test]
fn outdated_file_of_a_repository_returns_to_no_old_key() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml fs:data 2 1; encrypted backup.toml fs:backup 2 1
        encrypted old.toml fs:backup 1 2; $LH init backup; $LH init; $LH put a 1; $LH snapshot create backup.toml"
    ));
    workspace.run("$LH rekey old.toml").expect(1);
    workspace.run("$LH snapshot create backup.toml; $LH rekey backup.toml").expect(0);
}

/// Defines `wrong FILE`, which gives key 2 other bytes in `wrong-FILE`.
const WRONG: &str = "(umask 077; printf %064d 9 > wrong); wrong() { sed s/key2/wrong/ $1 > wrong-$1; }";

#[test]
fn values_of_two_files_with_one_key_id_are_rekeyed() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; {WRONG}; keys() {{ encrypted stack.toml fs:data $@; wrong stack.toml; }}
        keys 2 1; $LH init; $LH put a right; $LH init --force wrong-stack.toml; $LH --store wrong-stack.toml put b wrong
        $LH init --force; keys 3 2 1"
    ));
    workspace.run("$LH --store wrong-stack.toml rekey").expect_error(2, "init --force");
    workspace.run("$LH init --force wrong-stack.toml; $LH --store wrong-stack.toml rekey").expect(4);
    let values = workspace
        .run(&format!("{ENCRYPTED}; $LH rekey >&2; encrypted stack.toml fs:data 3; $LH get a; $LH get b"));
    assert_eq!(values.expect(0).stdout, "rightwrong");
}

#[test]
fn cached_cold_values_need_no_old_key() {
    // The command reads the value twice, and so caches it.
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; keys() {{ encrypted stack.toml URL $@
            sed -i "s/'URL'/{{ hot = 'hot', cold = 'cold', min-idle = '0s', promote = '64MiB' }}/" stack.toml; }}
        keys 1; $LH init; seq 30000 | $LH put a -; $LH maintain; keys 2 1; $LH put b 1"#
    ));
    assert!(!workspace.run("$LH rekey").expect(1).stdout.contains("promoted"));
}

#[test]
fn unfinished_snapshot_by_url_needs_the_old_key() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml fs:data 1; $LH init backup; $LH init; $LH put a 1; $LH --store data snapshot create backup
        seq 99999 | $LH put b -; encrypted stack.toml fs:data 2 1"
    ));
    workspace.run("trap '' XFSZ; ulimit -f 100; $LH --store data snapshot create backup").expect(2);
    assert!(workspace.run("$LH rekey backup").expect(1).stdout.contains("needed by unfinished snapshots"));
}

#[test]
fn dry_run_finds_the_old_key_of_a_multi_primary_key() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old.toml URL 1; encrypted stack.toml URL 2 1
        regions="[{{ name = 'a', url = 'a' }}, {{ name = 'b', url = 'b', keys = 'b' }}]"
        sed -i "1s/=.*/= {{ region = 'a', write-anywhere = 'cart', regions = $regions }}/" *.toml
        $LH init old.toml; $LH --store old.toml put cart 1; $LH maintain old.toml; $LH init; $LH put c 1"#
    ));
    assert!(workspace.run("$LH rekey --dry-run").expect(1).stdout.contains(r#"1, such as "cart""#));
}

#[test]
fn trial_fails_without_the_key_of_a_value() {
    for (store, command) in [
        ("{ home = 'data', copies = ['replica'] }", "mirror restore"),
        ("{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '64B' }", "tier recover"),
    ] {
        let workspace = Workspace::new(&format!(
            r#"{ENCRYPTED}; encrypted old.toml URL 1; encrypted stack.toml URL 2 1; encrypted new.toml URL 2
            sed -i "1s/=.*/= {store}/" *.toml; seq 100 > value; $LH init old.toml; $LH --store old.toml put a @value; $LH init; $LH put b @value
            $LH maintain; sed -i s/data/first/ new.toml; sed -i s/data/second/ stack.toml"#
        ));
        assert!(
            workspace
                .run(&format!("$LH {command} new.toml --read-only"))
                .expect(4)
                .stderr
                .contains("missing")
        );
        workspace.run(&format!("$LH {command} --read-only")).expect(0);
    }
}

#[test]
fn check_without_read_finds_a_key_that_was_left_out() {
    let workspace = workspace(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; $LH init; $LH put b 1; encrypted stack.toml data 2 1; $LH put a 1; $LH check"
    ));
    for key in [1, 2] {
        let checked = workspace.run(&format!("{ENCRYPTED}; encrypted stack.toml data {key}; $LH check"));
        assert!(checked.expect(4).stderr.contains("which is missing"));
    }
}

#[test]
fn value_with_a_missing_key_leaves_a_snapshot_of_the_others() {
    let workspace = workspace(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; encrypted other.toml data 2; $LH init; $LH put a 1; $LH --store other.toml put b 2"
    ));
    let snapshot = workspace.run("$LH snapshot create backup.toml --json").expect(4).json();
    workspace.run(&format!("$LH --store new snapshot restore backup {}", snapshot["id"])).expect(4);
    assert_eq!(workspace.run("$LH --store new ls").expect(0).stdout, "a\n");
}
