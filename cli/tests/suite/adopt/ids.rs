//! The ids and offsets of a store after `adopt`.

use crate::support::workspace::workspace;

#[test]
fn adoption_by_url_raises_each_namespace_that_it_can() {
    for (backup, program) in [
        (r#"stack app.toml "'data'" "$app"; $LH --store app.toml snapshot create backup"#, "app.toml"),
        (
            r#"stack app.toml "'data'" "$app, $secret"; $LH init app.toml; $LH --store app.toml put a 1; $LH ids allocate s 1"#,
            "data",
        ),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; $LH init; $LH put b 1; {backup}; cp -a data monday; rm -r data; mv monday data"#
        ));
        let ids = workspace
            .run(&format!("$LH adopt --accept-older > plan; $LH --store {program} ids allocate s 1 --json"));
        assert!(ids.expect(0).json()["start"].as_u64().unwrap() > 1 << 40, "{backup}");
    }
}

#[test]
fn ids_that_were_not_raised_fail_the_command() {
    let workspace =
        workspace(r#"stack stack.toml "'data'" "$secret"; $LH init; $LH put a 1; $LH ids allocate s 1"#);
    let released = workspace.run("$LH migrate data new --offline; $LH migrate data --release").expect(4);
    assert!(released.stderr.contains("leasehold adopt --accept-older"));
}

#[test]
fn adoption_of_blocks_raises_the_ids_of_an_old_image() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; $LH put a 1; $LH log create jobs --block-store blocks; echo 1 | $LH log append jobs
        $LH maintain; cp -al data image; $LH ids allocate orders 5; echo 2 | $LH log append jobs; $LH maintain
        rm -r data/*; cp -al image/* data; $LH log repair jobs --adopt"#,
    );
    assert!(!workspace.run("$LH ids allocate orders 5").expect(0).stdout.starts_with("orders:0-"));
}

#[test]
fn adopt_fails_while_a_group_would_skip_new_messages() {
    let workspace = workspace(
        r#"mirror="{ home = 'data', copies = ['replica'] }"; stack stack.toml "$mirror" "$secret"; stack plain.toml "$mirror"
        consume() { $LH log consume jobs --group g --until-empty -- true; }
        $LH init; $LH put a 1; seq 2 | $LH log append jobs; consume; $LH maintain
        mv replica away; seq 3 | $LH log append jobs; mv away replica; consume; rm -r data
        $LH mirror restore plain.toml --skip-ids 0 || true"#,
    );
    assert!(workspace.run("$LH adopt").expect(4).stderr.contains("log repair NAME --cut"));
    assert!(workspace.run("$LH log repair jobs --cut").expect(4).stderr.contains("moved back: g"));
    workspace.run("$LH adopt; $LH check --read").expect(0);
}

#[test]
fn adoption_of_blocks_repeats_no_id() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; $LH log create jobs --block-store blocks; cp -a data monday"#,
    );
    let allocate = || workspace.run("$LH ids allocate orders 5 > range; cut -d: -f2 range").expect(0).stdout;
    let used = allocate();
    workspace.run("rm -r data; mv monday data; $LH log repair jobs --adopt").expect(0);
    assert_ne!(allocate(), used);
}

#[test]
fn adoption_of_an_older_route_reports_a_group_ahead() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = '_cluster/logs/*/*/groups/**', url = 'groups' }, { url = 'data' }]"
        consume="$LH log consume jobs --group g --until-empty -- cat"; $LH init; echo 1 | $LH log append jobs
        $LH maintain; cp -a data old; seq 5 | $LH log append jobs; $consume; $LH maintain; rm -r data; mv old data"#,
    );
    assert!(workspace.run("$LH adopt --accept-older --force").expect(4).stderr.contains("not whole: jobs"));
    let consume = "$LH log repair jobs --cut || echo new | $LH log append jobs
        $LH log consume jobs --group g --until-empty -- cat";
    assert!(workspace.run(consume).expect(0).stdout.contains("new"));
}
