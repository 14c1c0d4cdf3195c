//! Underlying stores, repositories and block stores inside a store that has changed.

use crate::second_generation::workspace;

#[test]
fn member_in_a_migrated_store_accepts_no_writes() {
    for store in [
        "{ home = 'inner.toml', copies = ['replica'] }",
        "[{ keys = 'a', url = 'inner.toml' }, { url = 'rest' }]",
    ] {
        for layers in ["$app", "$secret, $app"] {
            let workspace = workspace(&format!(
                r#"stack inner.toml "'data'" "{layers}"; stack stack.toml "{store}"
                $LH put a 1; $LH maintain; $LH migrate data new --offline"#
            ));
            for write in ["put a 2", "del a"] {
                workspace.run(&format!("$LH {write}")).expect_error(2, "accepts no writes");
            }
            assert_eq!(workspace.run("$LH get a").expect(0).stdout, "1");
            workspace
                .run(
                    "sed s/data/new/ inner.toml > next; mv next inner.toml
                $LH adopt --force && $LH put a 2 && $LH maintain && $LH check --read",
                )
                .expect(0);
        }
    }
}

#[test]
fn encrypted_block_store_is_replaced_after_a_change() {
    for (store, change) in
        [("'new'", "migrate blocks new --offline"), ("{ hot = 'blocks', cold = 'cold' }", "init new.toml")]
    {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; stack old.toml "'blocks'" "$secret"; stack new.toml "{store}" "$secret"
            $LH log create jobs --block-store old.toml; seq 3 | $LH log append jobs; $LH maintain; $LH {change}"#
        ));
        assert!(workspace.run("$LH check").expect(4).stderr.contains("--replace"));
        workspace.run("$LH log repair jobs --replace old.toml new.toml && $LH check --read").expect(0);
    }
}

#[test]
fn second_change_of_routes_moves_no_inner_store() {
    let workspace = workspace(
        r#"stack inner.toml "'shared'" "$app"; seq 2000 > value
        stack stack.toml "{ hot = 'data', cold = 'inner.toml', min-idle = '0s', min-bytes = '2KiB' }"
        stack first.toml "[{ keys = 'wal/**', url = 'fast' }, { url = 'shared' }]"
        sed s,wal,app/a, first.toml > second.toml; $LH put a @value; $LH maintain; $LH routes change shared first.toml"#,
    );
    workspace.run("$LH routes change first.toml second.toml").expect_error(2, "would not find the keys");
    workspace.run("$LH get a | cmp - value").expect(0);
}

#[test]
fn route_around_a_repository_or_blocks_stops_no_job() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack backup.toml "'backup'" "$app"; stack blocks.toml "'blocks'" "$app"
        $LH log create jobs --block-store blocks.toml; seq 3 | $LH log append jobs; $LH snapshot create backup.toml
        for store in backup blocks; do
            stack route.toml "[{ keys = 'wal/**', url = 'fast-$store' }, { url = '$store' }]"
            $LH routes change $store route.toml
        done"#,
    );
    workspace
        .run("$LH maintain && $LH snapshot create backup.toml && $LH check --repository backup.toml")
        .expect(0);
}
