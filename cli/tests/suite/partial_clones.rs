//! A stack file for staging that names a clone, and one store of production.

use std::time::Duration;

use leasehold_fault_proxy::{ErrorResponse, Fault, RequestMatcher, Until};

use crate::{
    conformance::Bucket,
    second_generation::workspace,
    support::Outcome,
    workspace::{ENCRYPTED, Workspace},
};

/// Runs `setup`, and copies the prefix `live` of a bucket to `clone`, as `aws s3 sync` does.
///
/// Returns a function that runs further scripts.
fn with_cloned_bucket(setup: &str) -> impl Fn(&str) -> Outcome + use<> {
    let (bucket, workspace) = (Bucket::start(), Workspace::new("true"));
    let run = move |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    run(setup).expect(0);
    run(r#"cd "$objects"; cp -a live% clone%; find clone% -type f -exec touch -t 202601010000 {} +"#)
        .expect(0);
    run
}

#[test]
fn partial_clone_of_buckets_changes_no_key_of_its_original() {
    let run = with_cloned_bucket(
        r#"echo 'store = [{ keys = "a", url = "s3://tests/shared" }, { url = "s3://tests/live" }]' > stack.toml
        $LH put a 1; sed s/live/clone/ stack.toml > clone.toml"#,
    );
    run("$LH --store clone.toml del a").expect_error(2, "which still exists");
    assert_eq!(run("$LH get a").stdout, "1");
    run(r#"rm -r "$objects/live%"; $LH --store clone.toml del a"#).expect(0);
}

#[test]
fn original_is_found_with_any_name_and_at_any_speed() {
    let slow_down = Fault::Reject(ErrorResponse::slow_down());
    let delay = Fault::HoldReply(Until::After(Duration::from_secs(4)));
    for (name, fault) in [("my app", None), ("app", Some(slow_down)), ("app", Some(delay))] {
        let (bucket, workspace) = (Bucket::start(), Workspace::new("true"));
        let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
        run(&format!(
            r#"echo 'store = [{{ keys = "a", url = "shared" }}, {{ url = "s3://tests/live/{name}/route" }}]' > stack.toml
            echo 'store = {{ home = "s3://tests/live/{name}/mirror", copies = ["replica"] }}' > mirror.toml
            $LH put a 1; $LH --store mirror.toml put a 1; $LH maintain mirror.toml; sed s/live/clone/ stack.toml > clone.toml
            echo 'store = {{ home = "new", copies = ["replica"] }}' > new.toml
            cd "$objects"; cp -a live% clone%; find clone% -type f -exec touch -t 202601010000 {{}} +"#
        ))
        .expect(0);
        if let Some(fault) = fault {
            bucket.proxy.always(RequestMatcher::any().path_contains("/live/"), fault);
        }
        for command in ["--store clone.toml del a", "mirror restore new.toml"] {
            assert!(
                run(&format!("$LH {command}")).expect(2).stderr.contains("still exists"),
                "{name}: {command}"
            );
        }
    }
}

#[test]
fn member_with_a_space_in_its_namespace_is_not_lost() {
    let workspace = workspace(
        r#"stack home.toml "'my data'" "{ namespace = { name = 'my app' } }"
        stack stack.toml "{ home = 'home.toml', copies = ['replica'] }"; $LH put a 1; $LH maintain
        sed s/home.toml/new/ stack.toml > new.toml"#,
    );
    workspace.run("$LH mirror restore new.toml").expect_error(2, "still exists");
    workspace.run("rm -r 'my data'; $LH mirror restore new.toml").expect(0);
}

#[test]
fn replica_accepts_no_append_and_no_lock() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH log create jobs; $LH maintain"#,
    );
    workspace.run("echo job | $LH --store replica log append jobs").expect_error(2, "is a replica");
    workspace.run("$LH lock used -- true; $LH maintain").expect(0);
    for command in ["lock new", "lock used", "elect leader"] {
        workspace.run(&format!("$LH --store replica {command} -- true")).expect_error(2, "is a replica");
    }
    workspace.run("$LH maintain && $LH mirror verify").expect(0);
}

#[test]
fn adoption_of_a_partial_hot_store_warns() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '64B' }"
        seq 99 | $LH put a -; seq 99 | $LH put b -; $LH maintain
        cp -a data new; rm -r data new/b; sed -i s/data/new/ stack.toml"#,
    );
    assert!(workspace.run("$LH adopt").expect(0).stderr.contains("no key refers to 1 value"));
}

#[test]
fn bucket_without_its_metadata_takes_no_replica() {
    let run = with_cloned_bucket(
        r#"echo 'store = { home = "s3://tests/live", copies = ["replica"] }' > stack.toml
        $LH put a 1; $LH maintain; sed s/live/clone/ stack.toml > clone.toml"#,
    );
    // On S3, the copy keeps the version of the witness. This server gives it a new one.
    run("export LEASEHOLD_STORE=s3://tests/clone
        $LH put _leasehold/origin-version $($LH put _leasehold/origin '' --force) --force")
    .expect(0);
    assert!(run("$LH maintain clone.toml").expect(4).stderr.contains("is a clone"));
}

#[test]
fn mirror_whose_primary_is_a_clone_takes_no_snapshots() {
    // In a copied bucket that keeps its versions, only the records of the primary show the clone.
    let workspace = Workspace::new(
        r#"echo 'store = { home = "data", copies = ["replica"] }' > stack.toml; $LH init backup
        $LH put a 1; $LH snapshot create backup; $LH --store data del _leasehold/origin --force"#,
    );
    assert!(workspace.run("$LH snapshot create backup").expect(0).stderr.contains("no identity"));
    workspace.run("$LH snapshot prune backup --keep 1").expect_error(2, "is a clone");
}

#[test]
fn clone_of_a_bucket_with_atomic_finds_its_original() {
    let run = with_cloned_bucket(
        r#"printf 'store = "s3://tests/live"\nlayer = [{ atomic = {} }]' > stack.toml; $LH put a 1
        $LH log create jobs --block-store s3://tests/blocks; sed s/live/clone/ stack.toml > clone.toml"#,
    );
    run("$LH --store clone.toml log repair jobs --adopt").expect_error(2, "which still exists");
}

#[test]
fn cold_bucket_under_a_second_host_name_is_not_taken_over() {
    let run = with_cloned_bucket(
        r#"echo "store = { hot = 'data', cold = 's3://tests/live?endpoint=$AWS_ENDPOINT_URL' }" > stack.toml
        $LH put a 1; $LH maintain; cp -a data clone; sed 's/data/clone/; s/127.0.0.1/localhost/' stack.toml > clone.toml"#,
    );
    run("$LH adopt clone.toml").expect_error(2, "is shared with");
    run("sed -i s/live/clone/ clone.toml; $LH adopt clone.toml; $LH maintain").expect(0);
}

#[test]
fn clone_of_a_bucket_takes_no_blocks_from_its_original() {
    let run =
        with_cloned_bucket("$LH --store s3://tests/live log create jobs --block-store s3://tests/blocks");
    let adopt = "$LH --store s3://tests/clone log repair jobs --adopt";
    run(adopt).expect_error(2, "which still exists");
    run(&format!(r#"rm -r "$objects/live%"; {adopt}"#)).expect(0);
}

#[test]
fn partial_clone_changes_no_key_of_its_original() {
    for store in [
        r#"[{ keys = "a", url = "fs:shared" }, { url = "fs:data" }]"#,
        r#"[{ keys = "a", url = "fs:shared" }, { url = "data-layers.toml" }]"#,
        r#"[{ keys = "a", url = "fs:shared" }, { url = "data-tiers.toml" }]"#,
        r#"{ partitions = ["fs:shared", "fs:data"] }"#,
        r#"{ old = "fs:data", new = "fs:shared" }"#,
        r#"{ region = "eu", regions = [{ name = "us", url = "fs:shared", keys = "a" }, { name = "eu", url = "fs:data" }] }"#,
    ] {
        let workspace = Workspace::new(&format!(
            r#"{ENCRYPTED}; encrypted data-layers.toml fs:data 1
            sed -i 's/layer = \[/&{{ namespace = {{ name = "x" }} }}, /' data-layers.toml
            echo 'store = {{ hot = "fs:data", cold = "fs:cold" }}' > data-tiers.toml
            echo 'store = {store}' | tee stack.toml > data.toml
            $LH init data; for key in a b c d; do $LH put $key old; done; cp -a data clone
            for file in data*.toml; do sed s/data/clone/ $file > clone${{file#data}}; done"#
        ));
        let scrub = "for key in a b c d; do $LH put $key new; $LH del $key; done";
        let refused = workspace.run(&format!("set +e; LEASEHOLD_STORE=clone.toml; {scrub}"));
        assert!(refused.stderr.contains("which still exists"), "{store}: {refused:?}");
        assert_eq!(workspace.run("for key in a b c d; do $LH get $key; done").stdout, "old".repeat(4));
        // Without the original, the clone is a store that has moved to another disk.
        workspace.run(&format!("rm -r data; LEASEHOLD_STORE=clone.toml; {scrub}")).expect(0);
    }
}

#[test]
fn original_is_found_without_attributes_and_by_any_path() {
    for (folder, copy) in
        [("a", "cp -r"), ("münchen", "cp -a"), (&"long".repeat(60), "cp -a"), ("a?b", "cp -a")]
    {
        let workspace = Workspace::new(&format!(
            r#"mkdir '{folder}'; cd '{folder}'
            echo 'store = [{{ keys = "a", url = "fs:shared" }}, {{ url = "fs:data" }}]' > stack.toml
            $LH put a old; {copy} data clone; sed s/data/clone/ stack.toml > clone.toml"#
        ));
        let run = |script: &str| workspace.run(&format!("cd '{folder}'; {script}"));
        run("$LH --store clone.toml del a").expect_error(2, "which still exists");
        run("rm -r data; $LH --store clone.toml del a").expect(0);
    }
}

#[cfg(target_os = "linux")]
#[test]
fn original_whose_path_is_not_utf8_counts_as_existing() {
    let workspace = Workspace::new(
        r#"folder=$(printf 'a\377'); mkdir $folder; ln -s $folder link; cd link
        echo 'store = { home = "data", copies = ["replica"] }' > stack.toml
        $LH put a old; $LH maintain; cp -a data clone; sed s/data/clone/ stack.toml > clone.toml"#,
    );
    workspace.run("cd link; $LH adopt clone.toml").expect_error(2, "cannot be checked");
}

#[test]
fn clone_that_shares_no_store_accepts_writes() {
    let workspace = Workspace::new(
        r#"echo 'store = [{ keys = "a", url = "fs:one" }, { url = "fs:two" }]' > stack.toml
        $LH put a old; cp -a one new-one; cp -a two new-two; sed s/fs:/fs:new-/g stack.toml > whole.toml
        $LH init backup; $LH --store data put b old; $LH --store data snapshot create backup
        cp -a data other-two; sed s/fs:/fs:other-/g stack.toml > combined.toml"#,
    );
    workspace.run("$LH --store whole.toml put a new; $LH --store whole.toml put b new").expect(0);
    workspace.run("$LH detach other-two").expect(0);
    workspace.run("$LH init combined.toml").expect(0);
    workspace.run("$LH --store combined.toml put a new").expect(0);
}

#[test]
fn clone_joins_no_new_combined_store() {
    for (store, command) in [
        ("{ home = 'clone', copies = ['new'] }", "init"),
        ("{ hot = 'clone', cold = 'new' }", "init"),
        ("[{ keys = 'b', url = 'new' }, { url = 'clone' }]", "init"),
        ("[{ keys = 'a', url = 'new' }, { url = 'clone' }]", "routes change clone"),
    ] {
        let workspace = Workspace::new(&format!(
            r#"echo "store = {store}" > stack.toml; $LH init backup; $LH init new
            $LH --store data put a 1; $LH --store data snapshot create backup; cp -a data clone"#
        ));
        workspace.run(&format!("$LH {command} stack.toml")).expect_error(2, "is a clone");
        workspace.run(&format!("$LH detach clone; $LH {command} stack.toml; $LH get a")).expect(0);
    }
}

#[test]
fn partial_clone_ends_no_migration() {
    let workspace = Workspace::new(
        r#"echo 'store = { old = "fs:old", new = "fs:new" }' > stack.toml
        $LH --store old put a 1; $LH init; cp -a old old-clone; cp -a new new-clone"#,
    );
    for stores in ["old-clone new", "old new-clone"] {
        for flag in ["--offline", "--release"] {
            workspace.run(&format!("$LH migrate {stores} {flag}")).expect_error(2, "still exists");
        }
    }
    workspace
        .run("$LH migrate old-clone new-clone --offline; $LH put b 2; $LH migrate old new --offline")
        .expect(0);
}

#[test]
fn adopted_migration_refuses_the_stores_of_its_original() {
    let workspace = Workspace::new(
        r#"echo 'store = { old = "fs:old", new = "fs:new" }' > stack.toml
        $LH --store old put a 1; $LH init; cp -a old clone-old; cp -a new clone-new
        sed s/fs:/fs:clone-/ stack.toml > partial.toml; sed s/fs:/fs:clone-/g stack.toml > whole.toml"#,
    );
    workspace.run("$LH adopt partial.toml").expect_error(2, "would stop the original");
    workspace.run("$LH adopt whole.toml").expect(0);
    for command in
        ["--store partial.toml del a", "migrate clone-old new --offline", "migrate clone-old new --release"]
    {
        workspace.run(&format!("$LH {command}")).expect_error(2, "different clones");
    }
    workspace.run("$LH migrate clone-old clone-new --offline; $LH --store whole.toml del a").expect(0);
    assert_eq!(workspace.run("$LH get a").stdout, "1");
}

#[test]
fn hot_store_does_not_move_to_a_cloned_cold_store() {
    let workspace = Workspace::new(
        r#"echo 'store = { hot = "fs:hot", cold = "fs:cold" }' > stack.toml
        $LH put a 1; $LH maintain; cp -a cold new-cold; sed s/fs:/fs:new-/g stack.toml > new.toml"#,
    );
    workspace.run("$LH tier move new.toml --from hot").expect_error(2, "is a clone of that");
    workspace.run("$LH put a 2; rm -r cold; sed -i s/fs:cold/fs:new-cold/ stack.toml; $LH adopt").expect(0);
    workspace.run("$LH tier move new.toml --from hot").expect(0);
}

#[test]
fn full_clone_of_a_mirror_over_tiers_needs_no_force() {
    let workspace = Workspace::new(
        r#"mkdir live; echo 'store = { hot = "fs:hot", cold = "fs:cold" }' > live/tiers.toml
        echo 'store = { home = "tiers.toml", copies = ["fs:replica"] }' > live/stack.toml
        $LH --store live/stack.toml put a 1; $LH maintain live/stack.toml; cp -a live clone
        sed s,fs:,fs:../live/, clone/stack.toml > clone/partial.toml"#,
    );
    workspace.run("$LH adopt clone/partial.toml").expect_error(2, "would stop the original");
    workspace
        .run("$LH adopt clone/stack.toml; $LH maintain clone/stack.toml; $LH maintain live/stack.toml")
        .expect(0);
}

#[test]
fn original_with_cloned_followers_is_not_changed() {
    let tiers = "hot = 'data', cold = 'follower.toml', min-idle = '0s', min-bytes = '64B'";
    for (store, follower) in [
        ("home = 'data', copies = ['follower.toml']", "'live/a'"),
        (tiers, "[{ keys = 'x/**', url = 'live/a' }, { url = 'live/b' }]"),
        (tiers, "{ home = 'live/a', copies = ['live/b'] }"),
    ] {
        let workspace = workspace(&format!(
            r#"mkdir live; stack follower.toml "{follower}"; stack stack.toml "{{ {store} }}" "$secret"
            seq 100 | $LH put a -; $LH maintain; $LH snapshot create backup; cp -a live clone; seq 100 | $LH put b -
            sed s/live/clone/g follower.toml > cloned.toml; sed s/follower/cloned/ stack.toml > staging.toml"#
        ));
        for command in
            ["maintain", "rekey", "snapshot restore backup --replace", "migrate staging.toml new --offline"]
        {
            let refused = workspace.run(&format!("$LH --store staging.toml {command}")).expect(2);
            assert!(refused.stderr.contains("is a clone"), "{command}: {refused:?}");
        }
        let before = workspace.files();
        let created = workspace.run("$LH init other; $LH --store staging.toml snapshot create other");
        assert!(created.stderr.contains("is a clone"), "{created:?}");
        let identity = workspace.path("data/_snapshots%/source");
        assert_eq!(workspace.files()[&identity], before[&identity]);
        workspace.run("rm -r clone; $LH maintain; $LH check --read").expect(0);
    }
}

#[test]
fn partly_cloned_primary_is_not_detached() {
    let workspace = workspace(
        r#"stack parts.toml "{ partitions = ['first', 'shared'] }"; stack stack.toml "{ home = 'parts.toml', copies = ['replica'] }"
        for key in 1 2 3 4 5 6; do $LH put $key old; done; $LH maintain; cp -a first clone
        sed s/first/clone/ parts.toml > cloned.toml; sed s/parts/cloned/ stack.toml > staging.toml"#,
    );
    workspace.run("$LH detach staging.toml").expect_error(2, "only some underlying stores");
    workspace.run("$LH maintain").expect(0);
}

#[test]
fn cloned_region_changes_no_other_region() {
    let workspace = workspace(
        r#"regions="[{ name = 'a', url = 'one', keys = 'a' }, { name = 'b', url = 'two', keys = 'b' }, { name = 'c', url = 'data' }]"
        stack stack.toml "{ region = 'c', write-anywhere = ['m'], regions = $regions }"
        $LH put m live; $LH maintain; cp -a data clone; sed s/data/clone/ stack.toml > clone.toml
        $LH --store clone.toml put m test; sed s/two/new/ clone.toml > lost.toml; sed -i "s/'m'/&, 'n'/" clone.toml"#,
    );
    workspace.run("$LH geo set-patterns clone.toml").expect_error(2, "is a clone");
    workspace.run("mv two away; $LH mirror restore lost.toml --region b").expect_error(2, "is a clone");
    workspace.run("mv away two; $LH maintain").expect(0);
    assert_eq!(workspace.run("$LH get m").stdout, "live");
}

#[test]
fn cloned_primary_receives_new_replicas_after_detach() {
    let workspace = workspace(
        r#"stack live.toml "{ home = 'data', copies = ['replica'] }"; $LH --store live.toml put a 1; cp -a data clone
        stack stack.toml "{ home = 'clone', copies = ['own'] }""#,
    );
    workspace.run("$LH mirror set-copies").expect_error(2, "the primary is a clone");
    workspace
        .run("$LH detach clone; $LH init; $LH maintain; $LH check --read; $LH maintain live.toml")
        .expect(0);
}

#[test]
fn clone_with_blocks_is_not_advised_to_detach() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH log create jobs --block-store $PWD/blocks; seq 3 | $LH log append jobs
        $LH maintain; cp -a data clone; seq 3 | $LH --store clone log append jobs"#,
    );
    for command in ["log compact jobs", "maintain"] {
        let refused = workspace.run(&format!("$LH --store clone {command}"));
        assert!(refused.stderr.contains("is a clone") && !refused.stderr.contains("detach"), "{refused:?}");
    }
}

#[test]
#[cfg(feature = "sqlite")]
fn interrupted_adoption_of_a_full_clone_continues() {
    for (store, record) in [
        ("{ hot = 'sqlite:a.db', cold = 'sqlite:b.db' }", "%/cold-store"),
        ("{ partitions = ['sqlite:b.db', 'sqlite:a.db'] }", "%/origin"),
    ] {
        let workspace = workspace(&format!(
            r#"mkdir live; stack live/stack.toml "{store}"; $LH --store live/stack.toml put a 1; $LH maintain live/stack.toml
            cp -a live/* .; sqlite3 b.db "create trigger refuse before update on leasehold
            when cast(new.key as text) like '{record}' begin select raise(fail, 'refused'); end""#
        ));
        assert_ne!(workspace.run("$LH adopt").code, 0);
        workspace.run("sqlite3 b.db 'drop trigger refuse'").expect(0);
        assert!(workspace.run("$LH check").expect(4).stderr.contains("adoption has not ended"));
        workspace.run("$LH adopt; $LH maintain; $LH check; $LH maintain live/stack.toml").expect(0);
    }
}

#[test]
fn check_reports_an_original_with_a_cloned_follower() {
    for store in ["{ hot = 'data', cold = 'other' }", "{ home = 'data', copies = ['other'] }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH put a 1; $LH maintain; cp -a other clone; sed -i s/other/clone/ stack.toml"#
        ));
        assert!(workspace.run("$LH check").expect(4).stderr.contains("an original and a clone"));
    }
}

#[test]
fn lock_in_a_clone_that_waits_for_replicas_is_refused() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'], wait-for-copies = true }"
        $LH put a 1; $LH maintain; cp -a data clone; sed -i s/data/clone/ stack.toml"#,
    );
    let outcome = workspace.run("timeout 60 $LH lock a -- true");
    assert!(outcome.stderr.lines().last().is_some_and(|line| line.contains("is a clone")), "{outcome:?}");
}

#[test]
fn mistyped_clone_changes_no_store_of_the_original() {
    for store in [
        "{ partitions = ['one', 'two'] }",
        "{ region = 'a', regions = [{ name = 'a', keys = 'u/2', url = 'one' }, { name = 'b', url = 'two' }] }",
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH put u/2 1; $LH maintain; sed s/two/typo/ stack.toml > staging.toml"#
        ));
        workspace.run("$LH --store staging.toml del u/2").expect_error(2, "check all URLs");
        workspace.run("$LH --store staging.toml get u/2; mv two unmounted; $LH del u/2").expect(0);
    }
}

#[test]
fn cloned_cold_store_marks_no_snapshot_as_damaged() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'hot', cold = 'cold', min-idle = '0s', min-bytes = '8KiB' }"; $LH init; $LH maintain
        cp -a cold old; sed "s/'cold'/'old'/" stack.toml > wrong.toml; seq 5000 | $LH --store data put a -
        $LH --store data snapshot create stack.toml; $LH maintain"#,
    );
    assert!(workspace.run("$LH snapshot verify wrong.toml --read").expect(4).stderr.contains("is a clone"));
    workspace.run("$LH --store new snapshot restore stack.toml").expect(0);
}

#[test]
fn accepted_clones_of_all_partitions_refuse_an_original() {
    let workspace = workspace(
        r#"stack stack.toml "{ partitions = ['a', 'b'] }"; stack staging.toml "{ partitions = ['c', 'd'] }"
        stack mixed.toml "{ partitions = ['c', 'b'] }"; $LH put key 1; $LH maintain; cp -a a c; cp -a b d
        $LH partitions move staging.toml --accept-table"#,
    );
    workspace.run("$LH --store mixed.toml del key").expect_error(2, "clone");
    workspace.run("$LH maintain staging.toml; $LH maintain; $LH get key").expect(0);
}

#[test]
fn accept_table_adopts_no_half_of_a_nested_clone() {
    let workspace = workspace(
        r#"for name in a c; do stack $name.toml "{ hot = '$name', cold = 'cold' }"; done
        stack stack.toml "{ partitions = ['a.toml', 'b'] }"; stack staging.toml "{ partitions = ['c.toml', 'd'] }"
        $LH put key 1; $LH maintain; cp -a a c; cp -a b d"#,
    );
    workspace.run("$LH partitions move staging.toml --accept-table").expect_error(2, "still exists");
    workspace.run("$LH --store staging.toml put key 2").expect(0);
}
