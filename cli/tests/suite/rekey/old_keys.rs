//! Values that still need an old key, and the commands that find them.

use crate::support::workspace::{ENCRYPTED, Workspace, workspace};

/// Returns a workspace in which the store of `stack.toml` has changed from key 1 to key 2.
///
/// The `sed` script `edit` changes all stack files.
fn after_rekey(edit: &str) -> Workspace {
    Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old.toml fs:data 1; encrypted both.toml fs:data 1 2; encrypted stack.toml fs:data 2 1
        sed -i '{edit}' *.toml
        $LH --store old.toml put a 1; $LH --store both.toml rekey; $LH rekey"#
    ))
}

#[test]
fn rekey_covers_the_records_of_atomic_below_a_namespace() {
    after_rekey(r#"s/]$/, { atomic = {} }, { namespace = { name = "x" } }]/"#)
        .run("sed -i \"s/{ id = '1', file = 'key1' },//\" stack.toml; $LH put a 2; $LH check --read")
        .expect(0);
}

#[test]
fn rekey_of_a_primary_alone_is_refused() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted stack.toml fs:data 1; encrypted job.toml fs:data 2 1
        sed -i '1s/=.*/= {{ home = "fs:data", copies = ["fs:replica"] }}/' stack.toml; $LH put a 1; $LH maintain"#
    ));
    workspace.run("$LH --store job.toml rekey").expect_error(2, "only a part of a combined store");
}

#[test]
fn outdated_file_of_a_repository_returns_to_no_old_key() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml fs:data 2 1; encrypted backup.toml fs:backup 2 1
        encrypted old.toml fs:backup 1 2; $LH init backup; $LH put a 1; $LH snapshot create backup.toml"
    ));
    workspace.run("$LH rekey old.toml").expect(1);
    workspace.run("$LH snapshot create backup.toml; $LH rekey backup.toml").expect(0);
}

#[test]
fn rekey_advises_no_new_store_for_an_unmounted_one() {
    let workspace = after_rekey(r#"1s/=.*/= { hot = "fs:hot", cold = "fs:cold" }/"#);
    workspace.run("rm -r cold; $LH rekey").expect_error(4, "is mounted");
}

#[test]
fn store_with_verify_above_encrypt_is_rekeyed() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; keys() {{ encrypted stack.toml fs:data $@; encrypted backup.toml fs:backup $@
            sed -i 's/ }}]$/ }}, {{ verify = {{ strict = true }} }}]/' stack.toml; grep -q strict stack.toml; }}
        keys 1; $LH put a 1; $LH init backup.toml; $LH snapshot create backup.toml
        keys 2 1; $LH rekey backup.toml; keys 2"#
    ));
    workspace.run("$LH check --read --repository backup.toml").expect(0);
}

#[test]
fn prune_without_the_key_of_the_oldest_snapshot_keeps_it() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; save() {{ encrypted backup.toml fs:backup $@; $LH --store data snapshot create backup.toml; }}
        $LH init backup; $LH --store data put a 1; save 1; save 2 1; save 2 1; encrypted backup.toml fs:backup 2"#
    ));
    let before = workspace.files();
    workspace.run("$LH snapshot prune backup.toml --keep-yearly 5").expect(4);
    workspace.assert_unchanged(&before);
}

/// Defines `wrong FILE`, which gives key 2 other bytes in `wrong-FILE`.
const WRONG: &str = "(umask 077; printf %064d 9 > wrong); wrong() { sed s/key2/wrong/ $1 > wrong-$1; }";

#[test]
fn recovered_value_without_its_key_replaces_no_readable_one() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; keys() {{ encrypted stack.toml URL $@; sed -i "s/'URL'/{{ home = 'data', copies = ['copy'] }}/" stack.toml; }}
        keys 1; $LH put a 1; $LH put b old; $LH maintain; rm data/b; $LH maintain
        keys 2 1; $LH put b new; $LH rekey || true; keys 2"#
    ));
    assert_ne!(workspace.run("$LH mirror recover --since 1h").code, 0);
    assert_eq!(workspace.run("$LH get b").expect(0).stdout.trim_end(), "new");
}

#[test]
fn rekey_finds_the_old_key_in_the_trash_below_atomic() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; keys() {{ encrypted stack.toml URL $@
            sed -i "s/'URL'/{{ home = 'data', copies = ['copy'] }}/; s/layer = ./&{{ atomic = {{}} }}, /" stack.toml; }}
        keys 1; $LH put a 1; $LH put b 1; $LH maintain; rm data/b; $LH maintain; keys 2 1; $LH put a 2"#
    ));
    assert!(workspace.run("$LH rekey").expect(1).stdout.contains("needed by kept values"));
}

#[test]
fn values_of_two_files_with_one_key_id_are_rekeyed() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; {WRONG}; keys() {{ encrypted stack.toml fs:data $@; wrong stack.toml; }}
        keys 2 1; $LH put a right; $LH --store wrong-stack.toml put b wrong; keys 3 2 1"
    ));
    workspace.run("$LH --store wrong-stack.toml rekey").expect(4);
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
        keys 1; seq 30000 | $LH put a -; $LH maintain; keys 2 1; $LH put b 1"#
    ));
    assert!(!workspace.run("$LH rekey").expect(1).stdout.contains("promoted"));
}

#[test]
fn unfinished_snapshot_by_url_needs_the_old_key() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml fs:data 1; $LH init backup; $LH put a 1; $LH --store data snapshot create backup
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
        $LH --store old.toml put cart 1; $LH maintain old.toml; $LH put c 1"#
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
            sed -i "1s/=.*/= {store}/" *.toml; seq 100 > value; $LH --store old.toml put a @value; $LH put b @value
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
fn check_reports_the_missing_key_of_an_older_snapshot() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 3; $LH put a 1; $LH init backup
        for ring in 1 '2 1' 2; do encrypted backup.toml backup $ring; $LH snapshot create backup.toml; done"
    ));
    let check = "$LH check --repository backup.toml";
    assert!(workspace.run(check).expect(1).stderr.contains("Older snapshots"));
    let repair = "encrypted both.toml backup 2 1; $LH rekey both.toml";
    workspace.run(&format!("{ENCRYPTED}; {repair}; {check}")).expect(0);
}

#[test]
fn check_without_read_finds_a_key_that_was_left_out() {
    let workspace = workspace(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; $LH put b 1; encrypted stack.toml data 2 1; $LH put a 1; $LH check"
    ));
    for key in [1, 2] {
        let checked = workspace.run(&format!("{ENCRYPTED}; encrypted stack.toml data {key}; $LH check"));
        assert!(checked.expect(4).stderr.contains("which is missing"));
    }
}

#[test]
fn check_warns_of_a_wrong_file_for_an_old_repository_key() {
    let workspace = workspace(&format!(
        r#"{ENCRYPTED}; stack stack.toml "'data'"; $LH put a 1
        for keys in 1 '2 1'; do encrypted backup.toml backup $keys; $LH snapshot create backup.toml; done
        $LH check --repository backup.toml; printf %064d 3 > key1"#
    ));
    assert!(workspace.run("$LH check --repository backup.toml").expect(1).stderr.contains("older snapshots"));
}

#[test]
fn value_with_a_missing_key_leaves_a_snapshot_of_the_others() {
    let workspace = workspace(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; encrypted other.toml data 2; $LH put a 1; $LH --store other.toml put b 2"
    ));
    let snapshot = workspace.run("$LH snapshot create backup --json").expect(4).json();
    workspace.run(&format!("$LH --store new snapshot restore backup {}", snapshot["id"])).expect(4);
    assert_eq!(workspace.run("$LH --store new ls").expect(0).stdout, "a\n");
}
