//! Stores inside a namespace, a directory or a stack file of another store.

use crate::support::workspace::{Workspace, workspace};

/// Returns a workspace whose hot store is a namespace of `data`. Its value `a` is cold.
fn hot_namespace() -> Workspace {
    workspace(
        r#"stack app.toml "'data'" "$app"; seq 100 > value
        stack stack.toml "{ hot = 'app.toml', cold = 'cold', min-idle = '0s', min-bytes = '64B' }"
        $LH init; $LH put a @value; $LH maintain"#,
    )
}

#[test]
fn store_with_a_hot_namespace_is_not_combined() {
    for (store, command) in [
        ("'data'", "migrate data new --offline"),
        ("{ home = 'data', copies = ['new'] }", "init outer.toml"),
        ("{ hot = 'data', cold = 'new' }", "init outer.toml"),
        ("{ partitions = ['data', 'new'] }", "init outer.toml"),
        ("[{ keys = 'app/a', url = 'new' }, { url = 'data' }]", "routes change data outer.toml"),
    ] {
        let workspace = hot_namespace();
        let script = format!(r#"echo "store = {store}" > outer.toml; $LH {command}"#);
        workspace.run(&script).expect_error(2, "\"app\" is the hot store");
        workspace.run("$LH get a | cmp - value; $LH --store data put b 1").expect(0);
    }
}

#[test]
fn live_migration_ends_only_after_the_hot_namespace_moved() {
    let workspace = hot_namespace();
    let start = r#"echo "store = { old = 'data', new = 'new' }" > live.toml; $LH init live.toml > created; $LH --store live.toml put b 1 > version 2>&1"#;
    workspace.run(&format!("{start}; $LH migrate data new --offline")).expect_error(2, "is the hot store");
    workspace.run("sed -i s/app.toml/hot/ stack.toml; $LH tier move --from app.toml").expect(0);
    workspace.run("$LH migrate data new --offline; $LH get a | cmp - value").expect(0);
}

#[test]
fn missing_nested_store_is_reported_as_missing() {
    let workspace = workspace(
        r#"stack route.toml "[{ keys = 'a', url = 'one' }, { url = 'two' }]"
        stack stack.toml "{ hot = 'route.toml', cold = 'cold' }"; $LH init; $LH put a 1; rm -r one two"#,
    );
    workspace.run("$LH get a").expect_error(4, "running and mounted");
}

#[test]
fn division_of_a_store_moves_no_key_of_an_inner_one() {
    for user in [
        r#"stack stack.toml "{ hot = 'hot', cold = 'inner.toml' }"; $LH init"#,
        "$LH init hot; $LH --store hot put a 1; $LH --store hot snapshot create inner.toml",
        "$LH init hot; $LH --store hot log create jobs --block-store inner.toml; seq 3 | $LH --store hot log append jobs; $LH maintain hot",
    ] {
        let workspace = workspace(&format!(
            r#"stack inner.toml "'data'" "$app"; $LH init data; $LH --store data put own 1; {user}
            stack moves.toml "[{{ keys = 'own', url = 'data' }}, {{ url = 'new' }}]"
            stack stays.toml "[{{ keys = 'own', url = 'new' }}, {{ url = 'data' }}]"
            stack partitions.toml "{{ partitions = ['data', 'other'] }}"; stack tiers.toml "{{ hot = 'data', cold = 'cheap' }}""#
        ));
        for command in ["routes change data moves.toml", "init partitions.toml", "init tiers.toml"] {
            workspace.run(&format!("$LH {command}")).expect_error(2, "would not find the keys that move");
        }
        workspace.run("$LH routes change data stays.toml").expect(0);
    }
}

#[test]
#[cfg(feature = "sqlite")]
fn database_in_the_directory_of_a_store_is_refused() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; $LH put a 1; $LH init sqlite:other.db; $LH snapshot create sqlite:other.db
        mv other.db data"#,
    );
    workspace.run("$LH init sqlite:data/new.db").expect_error(2, "would be a value");
    for command in ["snapshot create", "snapshot restore", "log create jobs --block-store"] {
        workspace
            .run(&format!("$LH {command} sqlite:data/other.db"))
            .expect_error(2, "is inside of the store");
    }
}

#[test]
fn store_inside_of_an_underlying_store_is_not_whole() {
    let mirror = "{ home = 'data', copies = ['replica'] }";
    for (store, layer, timer, code) in
        [(mirror, "", "data", 2), (mirror, "$secret", "timer.toml", 2), ("'data'", "$app", "data", 4)]
    {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "{layer}"; stack timer.toml "'data'" "{layer}"
            stack one.toml "'one'"; stack route.toml "[{{ keys = 'a', url = 'one.toml' }}, {{ url = 'stack.toml' }}]"
            $LH init; $LH put a 1; $LH put b 2; $LH --store {timer} snapshot create backup.toml; $LH routes change stack.toml route.toml"#
        ));
        workspace.run(&format!("$LH --store {timer} snapshot create backup.toml")).expect(code);
    }
}

#[test]
fn namespace_of_an_underlying_store_is_not_whole() {
    let workspace = workspace(
        r#"stack old.toml "'data'" "$app"; stack stack.toml "[{ keys = 'app/a', url = 'one' }, { url = 'data' }]" "$app"
        $LH init; $LH put a 1; $LH put b 2"#,
    );
    for command in ["check old.toml", "migrate old.toml new --offline"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "use the stack file");
    }
}
