//! Which keys `routes change` moves.

use crate::support::{
    bucket::Bucket,
    workspace::{ENCRYPTED, Workspace, workspace},
};

#[test]
#[cfg(target_os = "linux")]
fn change_of_routes_moves_no_key_with_a_conflict() {
    let workspace = workspace(
        r#"regions="[{ name = 'us', url = 'us', keys = 'a' }, { name = 'eu', url = 'eu' }]"
        for at in eu us; do stack $at.toml "{ region = '$at', write-anywhere = 'm', regions = $regions }"; done
        mv eu.toml stack.toml; $LH init; $LH put k 1; $LH maintain
        mv us away; $LH put m tea; mv away us; mv eu away; $LH --store us.toml put m coffee; mv away eu; $LH maintain
        for key in k m; do stack $key.toml "[{ keys = '$key', url = 'other' }, { url = 'stack.toml' }]"; done"#,
    );
    for options in ["--dry-run", ""] {
        workspace
            .run(&format!("$LH routes change stack.toml m.toml {options}"))
            .expect_error(2, "has a conflict");
    }
    workspace.run("$LH routes change stack.toml k.toml --dry-run").expect(0);
    workspace.run("$LH geo conflicts --keep-current; $LH routes change stack.toml m.toml").expect(0);
}

#[test]
fn second_change_of_routes_moves_no_inner_store() {
    let workspace = workspace(
        r#"stack inner.toml "'shared'" "$app"; seq 2000 > value
        stack stack.toml "{ hot = 'data', cold = 'inner.toml', min-idle = '0s', min-bytes = '2KiB' }"
        stack first.toml "[{ keys = 'wal/**', url = 'fast' }, { url = 'shared' }]"
        sed s,wal,app/a, first.toml > second.toml; $LH init; $LH put a @value; $LH maintain; $LH routes change shared first.toml"#,
    );
    workspace.run("$LH routes change first.toml second.toml").expect_error(2, "would not find the keys");
    workspace.run("$LH get a | cmp - value").expect(0);
}

#[test]
fn route_around_a_repository_or_blocks_stops_no_job() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack backup.toml "'backup'" "$app"; stack blocks.toml "'blocks'" "$app"
        $LH init; $LH log create jobs --block-store blocks.toml; seq 3 | $LH log append jobs; $LH snapshot create backup.toml
        for store in backup blocks; do
            stack route.toml "[{ keys = 'wal/**', url = 'fast-$store' }, { url = '$store' }]"
            $LH routes change $store route.toml
        done"#,
    );
    workspace
        .run("$LH maintain && $LH snapshot create backup.toml && $LH check --repository backup.toml")
        .expect(0);
}

#[test]
fn route_moves_no_repository_out_of_its_bucket() {
    let bucket = Bucket::start();
    let workspace = Workspace::new("$LH init other; $LH --store other put a 1");
    let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    run(r#"echo 'store = [{ keys = "wal/**", url = "fast" }, { url = "s3://tests/all" }]' > stack.toml
        $LH init; $LH --store other snapshot create s3://tests/all/backup; sed s/all/new/ stack.toml > new.toml"#)
    .expect(0);
    run("$LH routes change stack.toml new.toml").expect_error(2, "is a repository");
}

#[test]
fn route_of_one_namespace_moves_no_other_keys() {
    let workspace = Workspace::new(
        r#"echo 'store = "fs:data"' > stack.toml
        echo 'store = [{ keys = "x/a", url = "fs:one" }, { url = "fs:two" }]' | tee all.toml > new.toml
        echo 'layer = [{ namespace = { name = "x" } }]' | tee -a stack.toml >> new.toml
        $LH init; $LH put a 1; $LH routes change stack.toml new.toml -n; $LH init data; $LH --store data put y/a 2"#,
    );
    workspace.run("$LH routes change stack.toml new.toml").expect_error(2, "\"y/a\" is in another one");
    workspace
        .run("$LH --store data get y/a; $LH routes change data all.toml; $LH --store new.toml get a")
        .expect(0);
}

#[test]
fn route_that_could_not_read_the_values_is_refused() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted stack.toml fs:secret 1; encrypted keys.toml fs:secret 2; $LH init; $LH put a 1
        printf 'store = "fs:data"\nlayer = [{{ compress = {{ codec = "lz4" }} }}]' > compressed.toml
        $LH init compressed.toml; $LH --store compressed.toml put b 2
        echo 'store = [{{ keys = "a", url = "fs:one" }}, {{ url = "fs:data" }}]' > plain.toml
        sed s/data/two/ plain.toml | tee other-key.toml > wrong-key.toml
        tail -n 1 keys.toml >> other-key.toml; tail -n 1 stack.toml | sed s/key1/key2/ >> wrong-key.toml"#
    ));
    for files in ["stack.toml other-key.toml", "stack.toml wrong-key.toml", "compressed.toml plain.toml"] {
        workspace.run(&format!("$LH routes change {files}")).expect_error(2, "could not read");
    }
}
