//! When a migration can start, end or be cancelled.

use crate::support::workspace::workspace;

#[test]
#[cfg(target_os = "linux")]
fn new_store_hides_no_record_before_the_copy() {
    for layers in ["", "$app, $secret"] {
        let workspace = workspace(&format!(
            r#"for name in old new; do stack $name.toml "'$name'" "{layers}"; done
            stack stack.toml "{{ old = 'old', new = 'new' }}" "{layers}"
            $LH --store old.toml incr n; $LH init new; $LH put a 1"#
        ));
        for command in ["ids allocate s 1", "log append jobs < key", "incr n", "lock job -- true"] {
            workspace
                .run(&format!("$LH --store new.toml {command}"))
                .expect_error(2, "stack file that has both");
        }
        workspace.run("$LH migrate old new > report").expect(0);
        assert_eq!(workspace.run("$LH --store new.toml incr n").expect(0).stdout, "2\n");
    }
}

#[test]
#[cfg(target_os = "linux")]
fn timer_of_a_cancelled_migration_combines_nothing() {
    let workspace = workspace(
        r#"stack stack.toml "{ old = 'old', new = 'new' }"; $LH --store old log create jobs --block-store blocks
        $LH migrate old new; $LH migrate old new --release"#,
    );
    workspace.run("$LH --store old put a 1; rm -r new; $LH init new").expect(0);
    workspace.run("$LH maintain").expect_error(2, "not combined");
    workspace.run("$LH --store old put a 2").expect(0);
}

#[test]
fn store_with_only_the_records_of_jobs_is_not_migrated() {
    let workspace = workspace("$LH init typo; $LH --store typo snapshot create backup; $LH maintain typo");
    workspace.run("$LH migrate typo new --offline").expect_error(2, "has no keys");
}

#[test]
fn store_restored_in_place_is_neither_rewritten_nor_moved() {
    for store in [
        "{ hot = 'data', cold = 'other' }",
        "{ home = 'data', copies = ['other'] }",
        "{ partitions = ['other', 'data'] }",
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$secret"; stack new.toml "'new'" "$secret"; $LH init
            stack route.toml "[{{ keys = 'b', url = 'new' }}, {{ url = 'rest' }}]" "$secret"
            write() {{ for key in $(seq 8); do $LH put $key $1; done; $LH maintain; }}
            write old; cp -a data monday; write new; cp -a monday/. data"#
        ));
        for command in
            ["rekey", "migrate stack.toml new.toml --offline", "routes change stack.toml route.toml"]
        {
            let refused = workspace.run(&format!("$LH {command}"));
            assert!(refused.code == 2 && refused.stderr.contains(" old"), "{store}: {refused:?}");
        }
    }
}

#[test]
fn migration_can_be_cancelled_after_a_snapshot() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; $LH init new
        stack moving.toml "{ old = 'data', new = 'new' }"; $LH init moving.toml
        $LH --store moving.toml snapshot create backup"#,
    );
    workspace.run("$LH migrate data new --release; $LH put a 2; $LH snapshot create backup").expect(0);
    workspace.run("$LH check --repository backup").expect(0);
}
