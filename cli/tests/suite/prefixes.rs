//! Programs and jobs that name a prefix of a store which is migrated or divided.

use crate::{
    conformance::Bucket,
    second_generation::workspace,
    workspace::{ENCRYPTED, Workspace},
};

#[test]
fn jobs_refuse_a_prefix_of_a_divided_bucket() {
    let bucket = Bucket::start();
    let workspace = Workspace::new("$LH init backup");
    let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    run(r#"echo 'store = [{ keys = "shop/wal/**", url = "fast" }, { url = "s3://tests/all" }]' > stack.toml
        for key in shop/wal/1 shop/a blog/a; do $LH --store s3://tests/all put $key 1; done
        $LH routes change s3://tests/all stack.toml"#)
    .expect(0);
    for job in ["snapshot create backup", "maintain", "check", "migrate $LEASEHOLD_STORE new --offline"] {
        let on = |prefix: &str| run(&format!("export LEASEHOLD_STORE=s3://tests/all/{prefix}; $LH {job}"));
        on("shop").expect_error(2, "can lack values");
        on("blog").expect(0);
    }
}

#[test]
fn init_warns_of_a_new_prefix_in_a_replica() {
    let bucket = Bucket::start();
    let workspace = workspace(r#"stack stack.toml "{ home = 'data', copies = ['s3://tests/all'] }""#);
    let script = format!("{}; $LH init; $LH init s3://tests/all/staging", bucket.shell_settings());
    assert!(workspace.run(&script).expect(0).stderr.contains("is inside of the store"));
}

#[test]
fn restore_fills_no_prefix_of_an_encrypted_repository() {
    let bucket = Bucket::start();
    let workspace = workspace(
        r#"stack repo.toml "'s3://tests/all'" "$secret"; stack trial.toml "'s3://tests/all/trial'" "$secret"
        $LH --store data put a 1"#,
    );
    let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    run("$LH --store data snapshot create repo.toml").expect(0);
    run("$LH --store trial.toml snapshot restore repo.toml").expect_error(2, "is inside of the store");
}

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
        workspace.run("$LH snapshot create backup").expect_error(2, "was migrated");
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
fn adopted_namespace_names_the_clone_around_it() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$app"; $LH put a 1; $LH maintain; $LH maintain data
        cp -a data moved; rm -r data; stack stack.toml "'moved'" "$app""#,
    );
    assert!(workspace.run("$LH adopt").expect(0).stderr.contains("without the layer namespace"));
    assert!(
        !workspace.run("$LH adopt moved; $LH adopt; $LH check").expect(0).stderr.contains("stays a clone")
    );
}

#[test]
fn release_through_a_namespace_names_the_whole_store() {
    let workspace =
        workspace(r#"stack stack.toml "'data'" "$app"; $LH put a 1; $LH migrate data new --offline"#);
    workspace.run("$LH migrate stack.toml --release").expect_error(2, "by its URL");
    workspace.run("$LH migrate data --release; $LH migrate stack.toml --release; $LH put a 2").expect(0);
}

#[test]
fn trial_restore_fills_no_prefix_of_a_mirror() {
    let bucket = Bucket::start();
    let workspace =
        workspace(r#"stack stack.toml "{ home = 's3://tests/data', copies = ['s3://tests/replica'] }""#);
    let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    run("$LH put a 1; $LH maintain; $LH snapshot create backup").expect(0);
    for command in ["--store $new snapshot restore backup", "mirror restore $new s3://tests/replica"] {
        for outer in ["data", "replica"] {
            run(&format!("new=s3://tests/{outer}/trial; $LH {command}"))
                .expect_error(2, "is inside of the store");
        }
    }
    run("$LH --store s3://tests/trial snapshot restore backup; $LH maintain").expect(0);
}

#[test]
fn trial_restore_fills_no_divided_or_encrypted_prefix() {
    for (store, layer) in
        [("'s3://tests/data'", "$secret"), ("{ partitions = ['s3://tests/data', 'other'] }", "")]
    {
        let (bucket, workspace) =
            (Bucket::start(), workspace(&format!(r#"stack stack.toml "{store}" "{layer}""#)));
        let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
        run("$LH init; $LH put a 1; $LH snapshot create backup").expect(0);
        run("$LH --store s3://tests/data/trial snapshot restore backup")
            .expect_error(2, "is inside of the store");
    }
}

#[test]
fn combined_store_starts_in_no_prefix_of_a_saved_one() {
    for layer in ["", "$secret"] {
        let bucket = Bucket::start();
        let workspace = workspace(&format!(
            r#"stack stack.toml "'s3://tests/data'" "{layer}"
            stack mirror.toml "{{ home = 'staging', copies = ['s3://tests/data/inner'] }}"
            stack parts.toml "{{ partitions = ['s3://tests/first', 's3://tests/data/inner'] }}""#
        ));
        let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
        run("$LH put a 1; $LH snapshot create backup").expect(0);
        for command in
            ["init mirror.toml", "--store mirror.toml put a 1", "init parts.toml", "maintain parts.toml"]
        {
            run(&format!("$LH {command}")).expect_error(2, "is inside of the store");
        }
        run("$LH snapshot create backup").expect(0);
    }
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

#[test]
fn check_reports_a_namespace_that_awaits_its_adoption() {
    let workspace = workspace(
        r#"mirror="{ home = 'data', copies = ['replica'] }"; stack stack.toml "$mirror" "$app"
        stack other.toml "$mirror" "{ namespace = { name = 'other' } }"
        $LH put a 1; $LH snapshot create backup; $LH --store other.toml put a 1; $LH maintain; rm -r data"#,
    );
    workspace.run("$LH mirror restore other.toml").expect(4);
    assert!(workspace.run("$LH maintain; $LH check").expect(1).stderr.contains("repeat ids"));
    workspace.run("$LH adopt && $LH check").expect(0);
}

#[test]
fn restore_into_a_namespace_stops_no_outer_backup() {
    let other_key = "{ encrypt = { keys = [{ id = 'other', file = 'other-key' }] } }, $app";
    for (layers, code) in [
        ("$secret, $app", 0),
        ("$app, $secret", 2),
        ("$app", 2),
        ("$secret, $app, { atomic = {} }", 2),
        (other_key, 2),
        ("$secret, { verify = {} }, $app", 2),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "$secret"; stack trial.toml "'data'" "{layers}"
            (umask 077; printf %064d 7 > other-key); $LH put a 1; $LH snapshot create backup"#
        ));
        workspace.run("$LH --store trial.toml snapshot restore backup").expect(code);
        workspace.run("$LH snapshot create backup").expect(0);
    }
}

#[test]
fn trial_or_repository_below_a_prefix_stops_no_job() {
    let bucket = Bucket::start();
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['s3://tests/replica'] }"
        stack trial.toml "'s3://tests/app/trial'" "$secret""#,
    );
    let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    let app = "$LH --store s3://tests/app";
    run(&format!("$LH put a 1; $LH maintain; {app} put a 1; {app} snapshot create backup")).expect(0);
    run("$LH --store trial.toml snapshot restore backup").expect_error(2, "saved as a whole");
    for outer in ["replica", "app"] {
        run(&format!("{app} snapshot create s3://tests/{outer}/backup"))
            .expect_error(2, "inside of the store");
        assert_eq!(run(&format!("$LH --store s3://tests/{outer}/backup ls --all")).stdout, "");
    }
    run(&format!("$LH maintain; {app} snapshot create backup")).expect(0);
}

#[test]
fn job_of_a_namespace_without_the_key_stops_no_outer_backup() {
    for (key, job, code) in
        [("a", "maintain", 2), ("app/a", "maintain", 4), ("app/a", "snapshot create other", 0)]
    {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "$secret"; stack job.toml "'data'" "$app"
            $LH init other; $LH put {key} 1; $LH snapshot create backup"#
        ));
        workspace.run(&format!("$LH --store job.toml {job}")).expect(code);
        workspace.run("$LH snapshot create backup; $LH check --read --repository backup").expect(0);
    }
}

#[test]
fn restore_into_a_namespace_needs_a_key_of_the_outer_store() {
    let workspace = workspace(&format!(
        r#"{ENCRYPTED}; encrypted stack.toml data 1; encrypted both.toml data 2 1
        sed "s/]$/, $app]/" both.toml > trial.toml; $LH put a 1; $LH snapshot create backup"#
    ));
    let restore = "$LH --store trial.toml snapshot restore backup";
    workspace.run(restore).expect_error(2, "saved as a whole");
    workspace.run(&format!("$LH --store both.toml put a 2; {restore}")).expect(0);
}

#[test]
fn new_namespace_with_its_own_key_stops_no_outer_backup() {
    for keys in ["2 1", "2"] {
        let workspace = workspace(&format!(
            r#"{ENCRYPTED}; encrypted stack.toml data 1; encrypted keys.toml data {keys}; $LH put a 1
            sed "s/]$/, $app]/" keys.toml > inner.toml; $LH snapshot create backup; $LH --store other put b 1"#
        ));
        for command in [
            "--store other snapshot create inner.toml",
            "migrate other inner.toml --offline",
            "adopt inner.toml",
        ] {
            workspace.run(&format!("$LH {command}")).expect(2);
            workspace.run("$LH snapshot create backup").expect(0);
        }
    }
}
