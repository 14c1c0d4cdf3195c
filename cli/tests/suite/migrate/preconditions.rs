//! When a migration can start, end or be cancelled.

use crate::support::workspace::workspace;

#[test]
#[cfg(target_os = "linux")]
fn new_store_hides_no_record_before_the_copy() {
    for layers in ["", "$app, $secret"] {
        let workspace = workspace(&format!(
            r#"for name in old new; do stack $name.toml "'$name'" "{layers}"; done
            stack stack.toml "{{ old = 'old', new = 'new' }}" "{layers}"
            $LH init old.toml; $LH --store old.toml incr n; $LH init new; $LH init; $LH put a 1"#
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
        r#"stack stack.toml "{ old = 'old', new = 'new' }"; $LH init old; $LH --store old log create jobs --block-store blocks
        $LH migrate old new; $LH migrate old new --release"#,
    );
    workspace.run("$LH --store old put a 1; rm -r new; $LH init new").expect(0);
    workspace.run("$LH maintain").expect_error(2, "not combined");
    workspace.run("$LH --store old put a 2").expect(0);
}
