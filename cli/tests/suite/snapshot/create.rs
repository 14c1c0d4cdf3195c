//! Whether `snapshot create` saves a whole store.

use crate::support::workspace::workspace;

#[test]
fn snapshot_of_a_routed_namespace_is_incomplete() {
    let workspace = workspace(
        r#"stack app.toml "'data'" "$app"; stack stack.toml "[{ keys = 'a', url = 'one' }, { url = 'app.toml' }]"
        $LH --store app.toml put a 1; $LH --store data put b 2; $LH routes change app.toml stack.toml"#,
    );
    let created = workspace.run("$LH --store data snapshot create backup").expect(4);
    assert!(created.stderr.contains("\"app\" is only a part"), "{created:?}");
}

#[test]
fn snapshot_of_a_log_with_old_settings_is_incomplete() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; echo 1 | $LH log append jobs; key=_cluster/logs/jobs/settings
        $LH get $key > old; $LH log resize jobs 2; echo 2 | $LH log append jobs; $LH maintain
        $LH put $key @old --force"#,
    );
    workspace.run("$LH snapshot create backup").expect(4);
}

#[test]
fn snapshot_of_stubs_in_a_namespace_is_incomplete() {
    let workspace = workspace(
        r#"stack app.toml "'data'" "$app"
        stack stack.toml "{ hot = 'app.toml', cold = 'cold', min-idle = '0s', min-bytes = '64B' }"
        seq 100 | $LH put a -; $LH --store data put b 1; $LH --store data snapshot create backup; $LH maintain"#,
    );
    assert!(
        workspace.run("$LH --store data snapshot create backup").expect(4).stderr.contains("1 unreadable")
    );
}

#[test]
fn snapshot_reads_no_replica_in_place_of_its_primary() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'], failover-reads = true }"
        $LH put a 1; $LH maintain; rm -r data; $LH get a"#,
    );
    workspace.run("$LH snapshot create backup").expect(4);
}

#[test]
fn job_without_the_key_saves_no_part_of_a_store() {
    for (change, reversal) in [
        ("routes change data.toml route.toml", "routes change route.toml data.toml"),
        ("migrate data.toml new.toml --offline", "migrate data.toml --release --skip-ids 0"),
    ] {
        let workspace = workspace(
            r#"for name in data new; do stack $name.toml "'$name'" "$secret"; done
            stack route.toml "[{ keys = 'a', url = 'new.toml' }, { url = 'data.toml' }]"
            $LH --store data.toml put a 1"#,
        );
        let job = "$LH --store data snapshot create backup";
        workspace.run(&format!("{job}; $LH {change}; $LH --store data stat _leasehold/partial")).expect(0);
        workspace.run(job).expect_error(2, "lacks values");
        workspace.run(&format!("$LH {reversal}; {job}")).expect(0);
    }
}
