//! Logs in replicas and other underlying stores.

use crate::support::workspace::workspace;

#[test]
#[cfg(target_os = "linux")]
fn one_store_of_a_route_changes_no_log() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = '**/segments/**', url = 'far' }, { url = 'data' }]"
        $LH init; seq 3 | $LH log append jobs; $LH maintain; echo 4 | $LH log append jobs"#,
    );
    for command in ["repair jobs --cut", "compact jobs", "trim jobs --before 1 --force"] {
        workspace.run(&format!("$LH --store data log {command}")).expect_error(2, "use the stack file");
    }
    assert_eq!(workspace.run("$LH maintain > report; $LH log read jobs").stdout, "1\n2\n3\n4\n");
}

#[test]
fn maintain_compacts_no_log_in_an_inner_replica() {
    let workspace = workspace(
        r#"stack inner.toml "'data'" "$app"; stack stack.toml "{ home = 'home', copies = ['inner.toml'] }"
        $LH init; seq 3 | $LH log append jobs; $LH mirror run"#,
    );
    workspace.run("$LH maintain data; $LH mirror restore trial inner.toml").expect(0);
}
