//! Timers whose stack file has the layers of the programs at another place, or has one more.

use crate::support::workspace::{Workspace, workspace};

/// Returns workspaces in which `wrong.toml` does not decompress the key `a` of `right.toml`.
fn with_misplaced_compress() -> [Workspace; 2] {
    [
        r#"stack right.toml "'data'" "{ verify = {} }, $lz4"; stack wrong.toml "'data'" "$lz4, { verify = {} }""#,
        r#"for name in one two; do stack $name.toml "'$name'" "$lz4"; done
        stack right.toml "[{ keys = 'a', url = 'one.toml' }, { url = 'two.toml' }]"
        sed s/one.toml/one/ right.toml > wrong.toml; $LH init wrong.toml"#,
    ]
    .map(|stacks| workspace(&format!("{stacks}; cp right.toml stack.toml; yes | head -n 5000 > lines; $LH init; $LH put b 1")))
}

#[test]
fn snapshot_with_a_misplaced_layer_is_incomplete() {
    for workspace in with_misplaced_compress() {
        workspace.run("$LH snapshot create backup; $LH put a @lines").expect(0);
        workspace.run("$LH --store wrong.toml snapshot create backup").expect(4);
        workspace.run("$LH snapshot create backup; $LH check --repository backup").expect(0);
    }
}

#[test]
fn first_snapshot_with_a_misplaced_layer_is_not_reused() {
    for workspace in with_misplaced_compress() {
        workspace.run("$LH put a @lines; $LH --store wrong.toml snapshot create backup").expect(0);
        workspace.run("$LH check --repository backup").expect(4);
        workspace.run("$LH snapshot restore backup --replace").expect_error(2, "encoded twice");
        let trial = "$LH --store trial snapshot restore backup; $LH --store trial get a | cmp - lines";
        workspace.run(&format!("$LH snapshot create backup; {trial}")).expect(0);
    }
}

#[test]
fn migration_between_compressed_stores_runs_by_urls() {
    let workspace = workspace(
        r#"for name in old new; do stack $name.toml "'$name'" "$lz4"; done; yes | head -n 5000 > lines
        stack stack.toml "{ old = 'old.toml', new = 'new.toml' }"; $LH init old.toml; $LH --store old.toml put a @lines; $LH init"#,
    );
    workspace.run("$LH migrate old new --offline; $LH --store new.toml get a | cmp - lines").expect(0);
}

#[test]
fn value_from_before_atomic_is_reported_and_blocks_no_other() {
    for (value, code) in [("@large", 2), ("1 --attribute owner=ada", 4)] {
        let workspace = workspace(&format!(
            r#"for name in stack new; do stack $name.toml "'$name'" '{{ atomic = {{}} }}'; done
            head -c 5000000 /dev/zero > large; $LH init stack; $LH --store stack put a {value}; $LH init; $LH put b 2; $LH snapshot create backup"#
        ));
        assert!(workspace.run("$LH check --repository backup").expect(1).stderr.contains("does not accept"));
        for flag in ["--dry-run", ""] {
            let restore = workspace.run(&format!("$LH --store new.toml snapshot restore backup {flag}"));
            assert!(restore.expect(code).stderr.contains("does not accept some values: 1"));
        }
        assert_eq!(workspace.run("$LH --store new.toml get b").stdout, "2");
    }
}

#[test]
fn error_does_not_advise_to_encrypt_a_record() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = 'a', url = 'one' }, { url = 'two' }]"; $LH init
        stack one.toml "'one'" "$secret"; sed -i s/one/one.toml/ stack.toml"#,
    );
    workspace.run("$LH get a").expect_error(4, "use the stack file of its programs");
}

#[test]
fn refused_snapshot_leaves_no_unfinished_one() {
    let workspace = workspace(r#"stack stack.toml "'data'" "{ atomic = {} }"; $LH init; $LH put a 1"#);
    workspace.run("$LH --store data snapshot create backup").expect_error(2, "Atomic");
    assert!(!workspace.run("$LH snapshot list backup").stdout.contains("unfinished"));
}
