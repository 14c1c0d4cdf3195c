//! Hot and cold stores that are moved, shared or named alone.

use crate::support::workspace::workspace;

#[test]
fn tier_run_deletes_no_value_of_a_clone_in_its_cold_store() {
    let workspace = workspace(
        r#"tiers() { stack $1.toml "{ hot = '$1', cold = '$2', min-idle = '0s', min-bytes = '64B', grace = '0s' }"; }
        tiers stack cold; tiers staging inner.toml; stack inner.toml "'cold'" "$app"
        seq 100 > value; $LH init; $LH put a @value; $LH maintain
        cp -a stack staging; mkdir app%; cp -a cold/*% app%; mv app% cold; $LH adopt staging.toml --force
        $LH init staging.toml; $LH --store staging.toml put b @value; $LH maintain staging.toml"#,
    );
    workspace.run("$LH maintain; $LH maintain; $LH del a; $LH maintain").expect(0);
    workspace.run("for key in a b; do $LH --store staging.toml get $key | cmp - value; done").expect(0);
    assert_eq!(workspace.run("$LH --store cold ls a/").stdout, "");
}

#[test]
fn cold_store_that_delays_writes_loses_no_value() {
    let workspace = workspace(
        r#"stack cold.toml "'cold'" "{ batch = { mode = 'write-behind' } }"
        stack stack.toml "{ hot = 'hot', cold = 'cold.toml', min-idle = '0s' }"
        for name in $(seq 20); do $LH init; seq 50000 | $LH put $name -; done"#,
    );
    workspace.run("trap '' XFSZ; ulimit -f 100; $LH tier run").expect(4);
    workspace.run("$LH tier run; $LH check --read").expect(0);
}

#[test]
fn del_in_a_cold_store_is_refused() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'hot', cold = 'cold', min-idle = '0s' }"; $LH init; seq 99999 | $LH put a -; $LH maintain"#,
    );
    for keys in ["-r a", "$($LH --store cold ls a/)"] {
        workspace.run(&format!("$LH --store cold del {keys}")).expect_error(2, "the cold store");
    }
}
