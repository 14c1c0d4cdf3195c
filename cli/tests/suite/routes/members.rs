//! Stores that join or leave a route.

use crate::support::workspace::workspace;

const ROUTE: &str = r#"stack new.toml "[{ keys = 'a', url = 'data' }, { url = 'other' }]"
$LH init data; $LH init other; $LH --store data put a 1; $LH --store other put b 1"#;

#[test]
fn store_with_values_joins_a_route_with_a_warning() {
    let change = workspace(ROUTE).run("$LH routes change data new.toml").expect(0);
    assert!(change.stderr.contains("which join the route"), "{}", change.stderr);
}

#[test]
fn missing_directory_accepts_a_large_value() {
    let workspace = workspace(&format!(
        "{ROUTE}; rm -r other; $LH init data; head -c 68000000 /dev/zero | $LH --store data put b -"
    ));
    workspace.run("$LH routes change data new.toml --dry-run; $LH migrate data new --dry-run").expect(0);
}

#[test]
fn dry_run_refuses_a_path_that_cannot_become_a_store() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; $LH put a 1; $LH snapshot create backup; mkdir full files; touch full/a files/a"#,
    );
    for (path, reason) in [("no/parent", "parent directory"), ("full", "other files")] {
        for command in ["migrate data $new --offline", "--store $new snapshot restore backup"] {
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
fn warning_of_the_library_has_the_form_of_other_warnings() {
    let stderr = workspace(ROUTE).run("$LH routes change data new.toml").expect(0).stderr;
    let warning = stderr.lines().find(|line| line.contains("which join the route")).unwrap();
    assert!(warning.starts_with("leasehold: warning: the added store "), "{stderr}");
}
