//! Stores that join or leave a route.

use crate::support::workspace::workspace;

const ROUTE: &str = r#"stack new.toml "[{ keys = 'a', url = 'data' }, { url = 'other' }]"
$LH --store data put a 1; $LH --store other put b 1"#;

#[test]
fn store_with_its_own_timers_joins_no_route() {
    for timer in
        ["maintain other", "--store other snapshot create backup", "--store data snapshot create other"]
    {
        let workspace = workspace(&format!("{ROUTE}; $LH {timer}"));
        let change = workspace.run("$LH routes change data new.toml").expect(2);
        assert!(change.stderr.contains("is in use by itself"), "{timer}: {}", change.stderr);
        workspace.run("$LH --store other put b 2").expect(0);
    }
}

#[test]
fn store_with_values_joins_a_route_with_a_warning() {
    let change = workspace(ROUTE).run("$LH routes change data new.toml").expect(0);
    assert!(change.stderr.contains("which join the route"), "{}", change.stderr);
}

#[test]
fn clone_of_a_hot_store_joins_no_route() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold' }"; $LH put a 1; $LH maintain; cp -a data clone
        sed s/data/clone/ stack.toml > old.toml; stack new.toml "[{ keys = 'a', url = 'one' }, { url = 'old.toml' }]""#,
    );
    workspace.run("$LH routes change old.toml new.toml").expect_error(2, "is a clone");
}

#[test]
fn missing_directory_accepts_a_large_value() {
    let workspace =
        workspace(&format!("{ROUTE}; rm -r other; head -c 68000000 /dev/zero | $LH --store data put b -"));
    workspace.run("$LH routes change data new.toml --dry-run; $LH migrate data new --dry-run").expect(0);
}

#[test]
fn route_takes_no_block_store_before_its_first_block() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack new.toml "[{ keys = 'a', url = 'blocks' }, { url = 'other' }]"
        $LH init; $LH log create jobs --block-store blocks; $LH --store other put a 1"#,
    );
    workspace.run("$LH routes change other new.toml").expect_error(2, "in use by itself");
    workspace.run("seq 3 | $LH log append jobs; $LH log compact jobs").expect(0);
}

#[test]
fn dry_run_refuses_a_path_that_cannot_become_a_store() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH put a 1; $LH snapshot create backup; mkdir full files; touch full/a files/a"#,
    );
    for (path, reason) in [("no/parent", "parent directory"), ("full", "other files")] {
        for command in [
            "migrate data $new --offline",
            "--store $new snapshot restore backup",
            "--store $new import files",
        ] {
            workspace.run(&format!("new={path}; $LH {command} --dry-run")).expect_error(2, reason);
        }
    }
}

#[test]
#[cfg(target_os = "linux")]
fn store_that_a_route_has_dropped_accepts_no_writes() {
    let workspace = workspace(
        r#"for at in small big; do stack $at.toml "[{ keys = 'a', url = 'one' }, { url = '$at' }]"; done
        $LH init small.toml; $LH --store small.toml ids allocate o 5; $LH routes change small.toml big.toml"#,
    );
    for command in ["put b 1", "ids allocate o 5", "lock job -- true"] {
        workspace.run(&format!("$LH --store small {command}")).expect_error(2, "accepts no writes");
    }
    workspace.run("$LH routes change big.toml small.toml; $LH --store small.toml put b 1").expect(0);
    workspace.run("$LH migrate big --release; $LH --store big put b 1").expect(0);
}

#[test]
fn nested_route_is_not_joined() {
    let workspace = workspace(
        r#"stack route.toml "[{ keys = 'a', url = 'one' }, { url = 'two' }]"
        stack stack.toml "{ home = 'route.toml', copies = ['replica'] }"; $LH put a 1"#,
    );
    workspace.run("$LH routes change route.toml two").expect_error(2, "part of another combined store");
    workspace.run("$LH maintain; $LH check --read").expect(0);
}

#[test]
fn copies_of_a_route_with_hidden_keys_fail() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = 'a', url = 'one' }, { url = 'data' }]"; $LH put b 1; $LH --store data put a 1"#,
    );
    for command in ["snapshot create backup", "migrate stack.toml new --offline"] {
        assert!(workspace.run(&format!("$LH {command}")).expect(4).stderr.contains("hides keys"));
        let skipped = workspace.run(&format!("$LH {command} --skip-foreign")).expect(0);
        assert!(skipped.stderr.contains("hides keys"));
    }
}
