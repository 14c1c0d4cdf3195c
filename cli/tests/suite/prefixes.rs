//! Programs and jobs that name a prefix of a store which is migrated or divided.

use crate::{conformance::Bucket, second_generation::workspace, workspace::Workspace};

#[test]
fn namespace_follows_the_migration_of_an_outer_one() {
    for layers in ["$(within prod/shop)", "$(within prod), $(within shop)"] {
        let workspace = workspace(&format!(
            r#"within() {{ echo "{{ namespace = {{ name = '$1' }} }}"; }}
            stack old.toml "'data'" "$(within prod)"; stack new.toml "'new'" "$(within prod)"
            stack stack.toml "'data'" "{layers}"; $LH put a 1; $LH migrate old.toml new.toml --offline"#
        ));
        for write in ["put a 2", "ids allocate orders 1"] {
            workspace.run(&format!("$LH {write}")).expect_error(2, "accepts no writes");
        }
        workspace.run("$LH migrate old.toml --release; $LH put a 2").expect(0);
    }
}

#[test]
fn route_moves_no_repository_out_of_its_bucket() {
    let bucket = Bucket::start();
    let workspace = Workspace::new("$LH --store other put a 1");
    let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    run(r#"echo 'store = [{ keys = "wal/**", url = "fast" }, { url = "s3://tests/all" }]' > stack.toml
        $LH init; $LH --store other snapshot create s3://tests/all/backup; sed s/all/new/ stack.toml > new.toml"#)
    .expect(0);
    run("$LH routes change stack.toml new.toml").expect_error(2, "is a repository");
}

#[test]
fn release_through_a_namespace_names_the_whole_store() {
    let workspace =
        workspace(r#"stack stack.toml "'data'" "$app"; $LH put a 1; $LH migrate data new --offline"#);
    workspace.run("$LH migrate stack.toml --release").expect_error(2, "by its URL");
    workspace.run("$LH migrate data --release; $LH migrate stack.toml --release; $LH put a 2").expect(0);
}

#[test]
fn ids_are_not_raised_in_a_replica_below_the_store() {
    for layers in ["", "$app"] {
        let bucket = Bucket::start();
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['s3://tests/replica'] }}" "{layers}""#
        ));
        let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
        run("$LH put a 1; $LH ids allocate a 5; $LH maintain; $LH snapshot create backup").expect(0);
        for command in ["snapshot restore backup", "adopt"] {
            run(&format!("$LH --store s3://tests {command}")).expect(0);
            run("$LH maintain && $LH check").expect(0);
        }
    }
}
