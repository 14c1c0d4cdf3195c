//! A primary that has lost or damaged files, of which its replica has the last intact copy.

use crate::support::{
    bucket::Bucket,
    workspace::{Workspace, workspace},
};

/// Creates a mirror with `layers`, and runs `script` and a sync. `replica.toml` reads the replica.
fn mirror(layers: &str, script: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "{{ home = 'data', copies = ['replica'] }}" "{layers}"; $LH init stack.toml
        stack replica.toml "'replica'" "{layers}"; head -1 stack.toml > plain.toml
        {script}; $LH mirror run"#
    ))
}

/// Runs `command` on the files in these folders of the primary.
fn damage(workspace: &Workspace, folders: &str, command: &str) {
    let files = format!("find data -type f | grep -E '/({folders})%/'");
    workspace.run(&format!("{files} | xargs {command}")).expect(0);
}

fn expect_refused_sync(workspace: &Workspace) {
    assert!(workspace.run("$LH mirror run --grace 0").expect(4).stderr.contains("--heal"));
}

const LOG: &str = "for n in 1 2; do echo $n | $LH log append jobs; $LH log compact jobs; done
    for n in 3 4; do echo $n | $LH log append jobs; done";

/// The remaining snapshot uses data of a pruned one.
const SNAPSHOTS: &str = "for key in a b; do $LH --store source put $key value-of-$key
    $LH --store source snapshot create stack.toml; done; $LH --store source snapshot prune stack.toml --keep 1";

#[test]
fn lost_messages_stay_in_the_replica_and_return() {
    for layers in ["", "$app, $secret"] {
        for (folders, command) in [
            ("segments", "rm"),
            ("slots", "rm"),
            ("jobs", "rm"),
            ("jobs", "truncate -s 5"),
            ("jobs", "shred -xzn0"),
        ] {
            let workspace = mirror(layers, LOG);
            damage(&workspace, folders, command);
            workspace.run("$LH mirror verify --heal --dry-run").expect(4);
            expect_refused_sync(&workspace);
            workspace.run("$LH mirror verify --heal && $LH maintain").expect(0);
            assert_eq!(workspace.run("$LH log read jobs").expect(0).stdout, "1\n2\n3\n4\n");
        }
    }
}

#[test]
fn lost_snapshot_data_stays_in_the_replica_and_returns() {
    for layers in ["", "$app, $secret"] {
        for (folders, command) in [("data", "rm"), ("data|index", "rm"), ("data|index", "truncate -s 5")] {
            let workspace = mirror(layers, SNAPSHOTS);
            damage(&workspace, folders, command);
            expect_refused_sync(&workspace);
            workspace
                .run("$LH mirror verify --heal && $LH --store new snapshot restore stack.toml")
                .expect(0);
            assert_eq!(workspace.run("$LH --store new get a").expect(0).stdout, "value-of-a");
        }
    }
}

#[test]
fn removals_that_a_replica_has_missed_are_synced() {
    let prune = "$LH --store source snapshot create stack.toml --full
        $LH --store source snapshot prune stack.toml --keep 1";
    let cut = "rm $(find data -path '*slots%/*' | sort | head -1); ! $LH log repair jobs --cut";
    for (script, removal) in
        [(LOG, "$LH log compact jobs"), (LOG, "$LH log delete jobs --force"), (LOG, cut), (SNAPSHOTS, prune)]
    {
        let workspace = mirror("", script);
        workspace.run(&format!("set -e; mv replica away; {removal}; mv away replica")).expect(0);
        assert!(workspace.run("$LH mirror run").expect(0).stdout.contains("deleted"), "{removal}");
    }
}

#[test]
fn messages_after_a_replaced_one_do_not_return() {
    for step in ["true", "$LH log compact jobs"] {
        let workspace = mirror("", LOG);
        damage(&workspace, "slots", "rm");
        let script = format!("echo a | $LH log append jobs; {step}; $LH mirror verify --heal");
        assert!(workspace.run(&script).expect(0).stderr.contains("1 deleted"));
        let read = workspace.run("echo b | $LH log append jobs && $LH log read jobs");
        assert_eq!(read.expect(0).stdout, "1\n2\na\nb\n");
    }
}

#[test]
fn lost_log_returns_from_the_newest_replica() {
    for old in ["a", "b"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['a', 'b'] }}"; echo 0 | $LH log append jobs
            $LH mirror run; mv {old} away; {LOG}; mv away {old}"#
        ));
        damage(&workspace, "jobs", "rm");
        let read = workspace.run("$LH mirror verify --heal && $LH log read jobs");
        assert_eq!(read.expect(0).stdout, "0\n1\n2\n3\n4\n");
        workspace.run("$LH mirror verify").expect(0);
    }
}

#[test]
fn lost_objects_return_to_a_bucket() {
    let (bucket, workspace) = (Bucket::start(), Workspace::new("true"));
    let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
    run(&format!(
        r#"echo 'store = {{ home = "s3://tests/a", copies = ["s3://tests/b"] }}' > stack.toml
        {LOG}; $LH mirror run; rm -r "$objects"/a%/_cluster%/logs%/jobs%/0%/0%/s*"#
    ))
    .expect(0);
    run("$LH mirror run").expect(4);
    assert_eq!(run("$LH mirror verify --heal && $LH log read jobs").expect(0).stdout, "1\n2\n3\n4\n");
}

#[test]
fn damaged_snapshot_that_a_rule_would_keep_is_not_pruned() {
    let create = "$LH --store source snapshot create stack.toml";
    let workspace = mirror("", &format!("$LH --store source put a 1; {create} | cut -c1-16 > first"));
    damage(&workspace, "data", "rm");
    workspace.run("$LH snapshot verify stack.toml").expect(4);
    workspace
        .run(&format!("{create} && $LH --store source snapshot prune stack.toml --keep-yearly 5"))
        .expect(0);
    workspace.run("$LH mirror verify --heal && $LH snapshot verify stack.toml $(cat first) --read").expect(0);
}

#[test]
fn lost_sequence_fails_the_sync_until_ids_are_raised() {
    let workspace = mirror("", "$LH ids allocate a 10");
    damage(&workspace, "ids", "rm");
    assert!(workspace.run("$LH mirror run").expect(4).stderr.contains("ids can repeat"));
    workspace.run("$LH mirror verify --heal").expect(4);
    workspace.run("$LH mirror run --accept-older-home --skip-ids 5").expect(0);
    assert!(workspace.run("$LH ids allocate a 1 --json").expect(0).json()["start"].as_u64() >= Some(15));
}

#[test]
fn lost_catalog_is_rebuilt_after_the_loss_is_accepted() {
    let workspace = mirror("", SNAPSHOTS);
    workspace.run("rm data/_snapshots%/catalog; $LH mirror run").expect(2);
    workspace
        .run("$LH mirror run --accept-older-home && $LH snapshot repair stack.toml && $LH maintain")
        .expect(0);
    workspace.run("$LH --store new snapshot restore replica && $LH --store new get a").expect(0);
}

#[test]
fn loss_can_be_accepted() {
    let workspace = mirror("", LOG);
    damage(&workspace, "jobs", "rm");
    expect_refused_sync(&workspace);
    workspace.run("$LH mirror run --accept-older-home && $LH maintain").expect(0);
    assert!(workspace.run("$LH mirror kept").expect(0).stdout.contains("jobs/settings"));
}

#[test]
fn timer_without_the_layer_copies_no_damage() {
    let overwrite = "printf damage | dd of=data/a bs=1 seek=90 conv=notrunc";
    for (layer, command) in [
        ("$secret", "truncate -s -5 data/a"),
        ("$secret", ": > data/a"),
        ("$secret", overwrite),
        ("{ verify = {} }", overwrite),
        ("{ verify = {} }", "shred -xzn0 data/a"),
        ("$lz4", "truncate -s -5 data/a"),
    ] {
        let workspace = mirror(layer, "seq -f %020g 1000 > value; $LH put a @value");
        workspace.run(&format!("{command}; $LH mirror run plain.toml")).expect(4);
        workspace.run("$LH --store replica.toml get a | cmp - value").expect(0);
        workspace.run("$LH put a @value && $LH mirror run plain.toml").expect(0);
    }
}

#[test]
fn truncated_replica_is_synced() {
    let workspace = mirror("", "$LH put a value");
    for size in [2, 0] {
        workspace.run(&format!("truncate -s {size} replica/a; $LH mirror run")).expect(0);
        assert_eq!(workspace.run("$LH --store replica get a").expect(0).stdout, "value");
    }
}

#[test]
fn restore_keeps_the_last_copy_of_a_later_value() {
    let workspace = mirror("", "$LH put a monday; $LH snapshot create backup; $LH put a friday");
    workspace.run("rm data/a; $LH snapshot restore backup; $LH mirror recover --since 1h").expect(0);
    assert_eq!(workspace.run("$LH get a").expect(0).stdout, "friday");
}

#[test]
fn replaced_region_is_saved_and_keeps_its_earlier_snapshot() {
    let regions = "{ region = 'eu', regions = [{ name = 'us', url = 'us', keys = ['a'] }, { name = 'eu', url = 'eu' }] }";
    for (lost, layers) in [("eu", ""), ("us", ""), ("eu", "$app, $secret"), ("eu", "$secret")] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{regions}" "{layers}"; $LH put a 1; $LH put b 1; $LH snapshot create backup
            $LH maintain; rm -r {lost}; $LH mirror restore --region {lost}"#
        ));
        workspace
            .run("$LH snapshot create backup && $LH snapshot prune backup --keep 1 && $LH check")
            .expect(0);
        assert_eq!(workspace.run("$LH snapshot list backup --json").stdout.lines().count(), 2);
    }
}

#[test]
fn adopted_clone_takes_no_replica_of_its_original() {
    let workspace = mirror(
        "",
        r#"stage() { stack clone.toml "{ home = 'clone', copies = ['$1'] }"; }
        $LH put a 1; $LH maintain; cp -a data clone; cp -a replica second; stage second; $LH adopt clone.toml
        for n in 1 2 3; do $LH maintain clone.toml; done
        stage own; $LH mirror set-copies clone.toml; stage replica; $LH put b 1"#,
    );
    workspace.run("$LH mirror set-copies clone.toml").expect_error(2, "was last synced with");
    workspace.run("$LH maintain && $LH --store replica get b").expect(0);
}

#[test]
fn failed_replica_hides_no_outdated_primary() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "{{ home = 'data', copies = ['a', 'b'] }}"; $LH init stack.toml; {SNAPSHOTS}
        $LH maintain; cp -a data image; $LH maintain; rm -r data; mv image data
        echo damage > $(ls a/_leasehold%/copy-of-*)"#
    ));
    workspace.run("$LH snapshot prune stack.toml --keep 1").expect_error(2, "is an old copy");
}

#[test]
fn lost_counter_with_a_slash_fails_the_sync() {
    let workspace = mirror("", "$LH put _cluster/counters/a/b 7 --force");
    damage(&workspace, "counters", "rm");
    assert!(workspace.run("$LH mirror run").expect(4).stderr.contains("ids can repeat"));
}
