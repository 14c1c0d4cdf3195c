//! The state of a store during and after `snapshot restore`.

use crate::support::workspace::{Workspace, workspace};

#[test]
#[cfg(target_os = "linux")]
fn unfinished_restore_is_no_whole_store() {
    // The crash tests of the library show that an interruption leaves this marker.
    let workspace = workspace(
        r#"stack stack.toml "'new'"; $LH --store data put a 1; $LH --store data put b 2
        $LH --store data snapshot create backup > good; $LH put a 1; $LH put _snapshots/restoring '' --force"#,
    );
    assert!(workspace.run("$LH check").expect(4).stderr.contains("has not ended"));
    assert!(workspace.run("$LH snapshot create backup").expect(4).stderr.contains("being restored"));
    workspace.run("$LH snapshot restore backup; $LH check --read; $LH get b").expect(0);
}

#[test]
fn restore_into_another_saved_store_warns() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH init other-backup
        $LH init other; $LH --store other put b 1; $LH --store other snapshot create other-backup"#,
    );
    assert!(!workspace.run("$LH snapshot restore backup").expect(0).stderr.contains("warning"));
    assert!(workspace.run("$LH snapshot restore other-backup").expect(0).stderr.contains("is not of"));
}

#[test]
fn restore_of_a_whole_store_makes_no_namespace_outdated() {
    let workspace = workspace(
        r#"stack app.toml "'data'" "$app"; stack stack.toml "{ home = 'app.toml', copies = ['replica'] }"
        $LH put a 1; $LH maintain; $LH --store data snapshot create backup; $LH put a 2; $LH maintain
        $LH --store data snapshot restore backup --replace"#,
    );
    assert_eq!(workspace.run("$LH maintain > report; $LH --store replica get a").expect(0).stdout, "1");
}

#[test]
fn outdated_clone_of_a_primary_accepts_a_restore() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; sed s/data/clone/ stack.toml > staging.toml
        $LH put a 1; $LH maintain; cp -a data clone; $LH put b 1; $LH snapshot create backup; $LH put b 2; $LH maintain"#,
    );
    workspace.run("$LH --store staging.toml snapshot restore backup").expect(0);
    assert_eq!(workspace.run("$LH --store staging.toml get b; $LH --store replica get b").stdout, "12");
}

#[test]
fn store_that_a_timer_has_created_is_marked_by_a_restore() {
    let workspace = workspace(
        "for key in a b c; do $LH --store data put $key 1; done; seq 99999 | $LH --store data put d -
        $LH --store data snapshot create backup; $LH --store new put health 1",
    );
    workspace.run("trap '' XFSZ; ulimit -f 100; $LH --store new snapshot restore backup").expect(2);
    assert!(workspace.run("$LH --store new check").expect(4).stderr.contains("has not ended"));
    workspace.run("$LH --store new snapshot restore backup; $LH --store new check").expect(0);
}

#[test]
fn restore_of_only_a_log_raises_ids() {
    let workspace = workspace(
        "stack stack.toml \"'data'\"; echo 1 | $LH log append jobs; $LH ids allocate a 10; $LH snapshot create backup
        $LH --store new snapshot restore backup --prefix _cluster/logs/jobs/",
    );
    assert!(!workspace.run("$LH --store new ids allocate a 10").expect(0).stdout.starts_with("a:0-"));
}

#[test]
fn unfinished_restore_is_found_from_a_namespace() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$app"; $LH put a 1; $LH --store data put _snapshots/restoring '' --force"#,
    );
    assert!(workspace.run("$LH check").expect(4).stderr.contains("has not ended"));
    assert!(workspace.run("$LH snapshot create backup").expect(4).stderr.contains("being restored"));
}

#[test]
fn restored_log_that_has_changed_is_not_equal() {
    for change in [
        "$LH log trim jobs --before 200 --force",
        "echo test | $LH log append jobs",
        "find new -type f -path '*segments*' -delete",
        "find new -type f -path '*segments*' -exec truncate -s 100 {} +",
    ] {
        let workspace = workspace(
            r#"$LH init data; seq 300 | $LH --store data log append jobs; $LH --store data snapshot create backup
            stack stack.toml "'new'"; $LH snapshot restore backup; $LH snapshot restore backup"#,
        );
        workspace.run(change).expect(0);
        assert!(
            workspace.run("$LH snapshot restore backup").expect(1).stderr.contains("were kept"),
            "{change}"
        );
    }
}

#[test]
fn restore_raises_the_first_ids_of_a_known_namespace() {
    for trace in ["echo 1 | $LH log append jobs", "$LH init other; $LH put a 1; $LH snapshot create other"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "$app"; {trace}; $LH --store data snapshot create backup
            rm -r data; $LH --store data snapshot restore backup"#
        ));
        assert!(!workspace.run("$LH ids allocate orders 5").expect(0).stdout.contains(":0-5:"), "{trace}");
    }
}

#[test]
fn restore_does_not_combine_a_store_with_values() {
    let workspace = Workspace::new(
        r#"echo 'store = { hot = "fs:data", cold = "fs:cold" }' > stack.toml
        $LH init backup; $LH --store data put a old; $LH --store data snapshot create backup"#,
    );
    for flags in ["--dry-run", "--replace"] {
        workspace.run(&format!("$LH snapshot restore backup {flags}")).expect_error(2, "has values");
        workspace.run("$LH init cold").expect(0);
    }
    workspace.run("$LH check data --repository backup; $LH init; $LH snapshot restore backup").expect(0);
}

#[test]
fn restore_replaces_a_value_that_is_damaged_everywhere() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }" "$secret"
        seq 1000 > value; $LH put a @value; $LH maintain; $LH snapshot create backup
        truncate -s 500 data/a replica/a"#,
    );
    workspace.run("$LH snapshot restore backup --replace; $LH get a | cmp - value").expect(0);
}
