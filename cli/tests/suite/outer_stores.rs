//! Underlying stores, repositories and block stores inside a store that has changed.

use crate::{
    conformance::Bucket, second_generation::workspace, site, support::Running, workspace::Workspace,
};

/// Serves `store`. Also returns shell commands that set the access token and the URL `$server`.
pub(crate) fn serve(workspace: &Workspace, store: &str) -> (Running, String) {
    let token = "export LEASEHOLD_ACCESS_TOKEN=a-long-secret-for-this-test";
    let command = format!("{token}; exec $LH serve store --store {store} --listen 127.0.0.1:0 --json");
    let (server, address) = site::start(workspace.shell(&command));
    (server, format!("{token}; server=leasehold://{address}"))
}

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
            for job in ["maintain", "snapshot create backup"] {
                workspace.run(&format!("$LH {job}")).expect_error(2, "was migrated");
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
fn jobs_write_nothing_into_a_migrated_bucket() {
    let bucket = Bucket::start();
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 's3://tests/old/cold', min-idle = '0s', min-bytes = '2KiB' }""#,
    );
    let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    run("seq 2000 > value; $LH put a @value; $LH maintain; $LH put b @value; export LEASEHOLD_STORE=logs
        $LH log create jobs --block-store s3://tests/old/blocks; seq 3 | $LH log append jobs; $LH maintain
        $LH snapshot create s3://tests/old/backup; seq 4 6 | $LH log append jobs
        $LH migrate s3://tests/old s3://tests/new --offline")
    .expect(0);
    for (job, code) in [
        ("maintain", 2),
        ("tier run", 2),
        ("--store logs maintain", 4),
        ("--store logs snapshot create s3://tests/old/backup", 2),
        ("snapshot prune s3://tests/old/backup --keep 1", 2),
        ("--store logs check --repository s3://tests/old/backup", 4),
        ("--store trial snapshot restore s3://tests/old/backup", 0),
    ] {
        assert!(run(&format!("$LH {job}")).expect(code).stderr.contains("was migrated"), "{job}");
    }
    run("$LH migrate s3://tests/old s3://tests/new --verify").expect(0);
    run("sed s,/old,/new, stack.toml > new.toml; $LH adopt --force new.toml
        $LH maintain new.toml && $LH check --read new.toml")
    .expect(0);
    run("export LEASEHOLD_STORE=logs; $LH log repair jobs --replace s3://tests/old/blocks s3://tests/new/blocks
        $LH maintain && $LH check --read")
    .expect(0);
}

#[test]
fn path_on_a_migrated_server_accepts_no_writes() {
    let workspace = workspace("$LH init served");
    let (_server, settings) = serve(&workspace, "served");
    let run =
        |script: &str| workspace.run(&format!("{settings}; export LEASEHOLD_STORE=$server/app; {script}"));
    run("$LH put a 1; $LH migrate $server new --offline").expect(0);
    run("$LH put a 2").expect_error(2, "accepts no writes");
    run("$LH snapshot create backup").expect_error(2, "was migrated");
    assert_eq!(run("$LH get a").expect(0).stdout, "1");
}

#[test]
fn new_path_on_a_server_stops_no_outer_backup() {
    // If the server encrypts, the values below the path are readable for that backup.
    for (served, code) in [("data", 2), ("stack.toml", 0)] {
        let workspace = workspace(
            r#"stack stack.toml "'data'" "$secret"; $LH put a 1; $LH snapshot create backup; $LH --store other put b 1"#,
        );
        let (_server, settings) = serve(&workspace, served);
        workspace.run(&format!(r#"{settings}; echo "store = '$server/blocks'" > blocks.toml"#)).expect(0);
        for command in [
            "--store $server/trial snapshot restore backup",
            "--store other snapshot create $server/backup",
            "--store other log create jobs --block-store blocks.toml",
        ] {
            workspace.run(&format!("{settings}; $LH {command}")).expect(code);
            workspace.run("$LH snapshot create backup").expect(0);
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
