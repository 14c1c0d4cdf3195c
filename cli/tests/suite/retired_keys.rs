//! Timers whose stack file is from before a `rekey`.

use crate::{
    second_generation::workspace,
    workspace::{ENCRYPTED, Workspace},
};

/// Returns a workspace in which the store of `stack.toml` has changed from key 1 to key 2.
///
/// The `sed` script `edit` changes all stack files.
fn after_rekey(edit: &str) -> Workspace {
    Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old.toml fs:data 1; encrypted both.toml fs:data 1 2; encrypted stack.toml fs:data 2 1
        sed -i '{edit}' *.toml
        $LH --store old.toml put a 1; $LH --store both.toml rekey; $LH rekey --unused-key"#
    ))
}

#[test]
fn retired_key_writes_nothing_until_it_is_reinstated() {
    for edit in [
        "",
        r#"1s/=.*/= { partitions = ["fs:one", "fs:two"] }/"#,
        r#"s/]$/, { namespace = { name = "x" } }]/"#,
        "s/]$/, { atomic = {} }]/",
    ] {
        let workspace = after_rekey(edit);
        for command in ["put a 2", "incr n", "rekey"] {
            workspace
                .run(&format!("$LH --store both.toml {command}"))
                .expect_error(2, "has replaced the key");
        }
        workspace.run("! $LH --store old.toml put a 2").expect(0);
        assert_eq!(workspace.run("$LH --store both.toml get a").stdout, "1");
        workspace
            .run("$LH check --read; $LH --store both.toml rekey --reinstate; $LH --store old.toml put a 2")
            .expect(0);
    }
}

#[test]
fn new_key_can_have_the_id_of_a_retired_one() {
    after_rekey("").run("printf %064d 3 > key1; $LH --store both.toml rekey --unused-key").expect(0);
}

#[test]
fn tier_run_with_a_retired_key_moves_no_value() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old-cold.toml fs:cold 1 2; encrypted cold.toml fs:cold 2 1
        echo 'store = {{ hot = "fs:hot", cold = "cold.toml", min-idle = "0s", min-bytes = "64B" }}' > stack.toml
        sed s/cold.toml/old-cold.toml/ stack.toml > old.toml
        $LH --store old.toml put b 1; $LH rekey --unused-key; encrypted cold.toml fs:cold 2; seq 100 | $LH put a -"#
    ));
    assert!(workspace.run("$LH maintain old.toml").expect(4).stderr.contains("has replaced the key"));
    workspace.run("$LH maintain; $LH check --read").expect(0);
}

#[test]
fn retired_key_writes_nothing_in_a_namespace() {
    let script = r#"sed -i 's/]$/, { namespace = { name = "x" } }]/' old.toml; $LH --store old.toml put a 2"#;
    after_rekey("").run(script).expect_error(2, "has replaced the key");
}

#[test]
fn rekey_covers_the_records_of_atomic_below_a_namespace() {
    after_rekey(r#"s/]$/, { atomic = {} }, { namespace = { name = "x" } }]/"#)
        .run("sed -i \"s/{ id = '1', file = 'key1' },//\" stack.toml; $LH put a 2; $LH check --read")
        .expect(0);
}

#[test]
fn rekey_of_a_primary_alone_is_refused() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted stack.toml fs:data 1; encrypted job.toml fs:data 2 1
        sed -i '1s/=.*/= {{ home = "fs:data", copies = ["fs:replica"] }}/' stack.toml; $LH put a 1; $LH maintain"#
    ));
    workspace.run("$LH --store job.toml rekey").expect_error(2, "only a part of a combined store");
}

#[test]
fn rekey_returns_to_an_earlier_key_only_on_request() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted timer.toml fs:data 1 2; encrypted stack.toml fs:data 2 1; $LH --store timer.toml put a 1"
    ));
    workspace.age("data");
    workspace.run("$LH put b 2").expect(0);
    workspace.run("$LH --store timer.toml rekey").expect_error(2, "have changed from key \"1\"");
    workspace.run("$LH put c 3; $LH --store timer.toml rekey --reinstate").expect(0);
    workspace.run("$LH put d 4").expect_error(2, "has replaced the key");
}

#[test]
fn rekey_refuses_an_outdated_clone_of_a_repository() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; for store in data backup other; do encrypted $store.toml $store 1; $LH init $store; done
        export LEASEHOLD_STORE=data.toml; $LH put a 1; $LH snapshot create backup.toml; cp -a backup clone
        $LH snapshot create backup.toml; $LH snapshot create other.toml
        for store in data backup other clone; do encrypted $store.toml $store 2 1; done; $LH put a 2"
    ));
    for arguments in ["clone.toml", "other.toml clone.toml --dry-run"] {
        workspace
            .run(&format!("$LH --store data.toml rekey {arguments}"))
            .expect_error(2, "lacks the last snapshot");
    }
    workspace.run("$LH --store data.toml rekey backup.toml other.toml").expect(0);
}

#[test]
fn outdated_file_of_a_repository_retires_no_key() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml fs:data 2 1; encrypted backup.toml fs:backup 2 1
        encrypted old.toml fs:backup 1 2; $LH init backup; $LH put a 1; $LH snapshot create backup.toml"
    ));
    workspace.run("$LH rekey old.toml").expect(1);
    workspace.run("$LH snapshot create backup.toml; $LH rekey backup.toml").expect(0);
}

#[test]
fn rekey_of_a_repository_checks_the_store_with_its_keys() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted old.toml fs:data 1; encrypted stack.toml fs:data 2 1; encrypted backup.toml fs:backup 3
        $LH init backup; $LH --store old.toml put a 1; $LH --store data snapshot create backup.toml"
    ));
    workspace
        .run("$LH --store data rekey --unused-key backup.toml --force")
        .expect_error(2, "the layer encrypt");
    let alone = workspace.run("unset LEASEHOLD_STORE; $LH rekey --unused-key backup.toml --force").expect(0);
    assert!(alone.stdout.contains("not checked: key \"1\""), "{alone:?}");
    assert!(
        workspace.run("$LH rekey --unused-key backup.toml").expect(1).stdout.contains("needed by snapshots")
    );
}

#[test]
fn rekey_advises_no_new_store_for_an_unmounted_one() {
    let workspace = after_rekey(r#"1s/=.*/= { hot = "fs:hot", cold = "fs:cold" }/"#);
    workspace.run("rm -r cold; $LH rekey --unused-key").expect_error(4, "is mounted");
}

#[test]
fn retired_key_deletes_nothing_through_atomic() {
    let workspace = after_rekey("s/]$/, { atomic = {} }]/");
    workspace.run("$LH --store both.toml del a").expect_error(2, "has replaced the key");
    assert_eq!(workspace.run("$LH get a").stdout, "1");
}

#[test]
fn outdated_host_that_wrote_last_does_not_rekey() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted both.toml fs:data 1 2; encrypted stack.toml fs:data 2 1
        $LH --store both.toml put a 1; $LH put b 2; $LH --store both.toml put c 3"
    ));
    workspace.run("$LH --store both.toml rekey").expect_error(2, "seem to have changed");
    workspace.run("$LH rekey").expect(0);
}

#[test]
fn host_with_a_wrong_key_file_is_warned() {
    let wrong_host = || {
        Workspace::new(&format!(
            "{ENCRYPTED}; encrypted old.toml fs:data 1; encrypted stack.toml fs:data 2 1
        $LH --store old.toml put b 1; $LH put a 1; printf %064d 3 > key2"
        ))
    };
    for command in ["put b 1", "ids allocate s 1", "lock job -- true", "log append jobs < key1"] {
        assert!(wrong_host().run(&format!("$LH {command}")).stderr.contains("does not decrypt"), "{command}");
    }
}

#[test]
fn repository_without_old_snapshots_retires_the_key_of_its_store() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted old.toml fs:data 1; encrypted stack.toml fs:data 2 1
        encrypted backup.toml fs:backup 2 1; encrypted timer.toml fs:backup 1 2
        $LH --store old.toml put a 1; $LH init backup.toml; $LH snapshot create backup.toml; $LH rekey --unused-key backup.toml"
    ));
    workspace.run("$LH snapshot create timer.toml").expect_error(2, "has replaced the key");
}

#[test]
fn block_store_of_two_stores_is_not_rekeyed() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted blocks.toml fs:blocks 1; encrypted stack.toml fs:blocks 2 1; $LH init blocks.toml
        for name in one two; do export LEASEHOLD_STORE=$name
            $LH log create jobs --block-store blocks.toml; seq 3 | $LH log append jobs; $LH maintain
        done"
    ));
    workspace.run("$LH rekey --unused-key").expect_error(2, "several stores");
    workspace.run("$LH rekey --unused-key --force").expect(0);
}

#[test]
fn wrong_key_file_replaces_no_value() {
    for keys in ["1", "1 2"] {
        let workspace = Workspace::new(&format!(
            "{ENCRYPTED}; encrypted stack.toml fs:data {keys}; $LH put a 1; $LH put b 1
            cp key1 right; printf %064d 3 > key1"
        ));
        for command in ["put a 2", "incr c", "ids allocate s 1", "lock job -- true"] {
            workspace.run(&format!("$LH {command}")).expect_error(2, "does not decrypt");
        }
        assert_eq!(workspace.run("cp right key1; $LH get a").stdout, "1");
    }
}

#[test]
fn repository_with_a_mistyped_key_file_is_not_rekeyed() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml fs:data 1; encrypted backup.toml fs:backup 1
        $LH put a 1; $LH init backup.toml; $LH snapshot create backup.toml
        encrypted stack.toml fs:data 2 1; encrypted backup.toml fs:backup 2 1
        (umask 077; printf %064d 3 > other); sed s/key2/other/ backup.toml > mistyped.toml"
    ));
    workspace.run("$LH rekey --unused-key mistyped.toml").expect_error(2, "has other bytes");
    workspace.run("$LH rekey --unused-key backup.toml").expect(0);
}

#[test]
fn namespace_rekeys_no_underlying_store_of_another_one() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted cold.toml fs:cold 1; echo 'store = {{ hot = "hot", cold = "cold.toml" }}' > all.toml
        (cat all.toml; echo 'layer = [{{ namespace = {{ name = "a" }} }}]') > stack.toml
        $LH put a 1; $LH --store all.toml put b/b 1; encrypted cold.toml fs:cold 2 1"#
    ));
    workspace.run("$LH rekey --unused-key").expect_error(2, "all namespaces");
    workspace.run("$LH rekey --unused-key --force").expect(0);
}

#[test]
fn store_with_verify_above_encrypt_is_rekeyed() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; keys() {{ encrypted stack.toml fs:data $@; encrypted backup.toml fs:backup $@
            sed -i 's/ }}]$/ }}, {{ verify = {{ strict = true }} }}]/' stack.toml; grep -q strict stack.toml; }}
        keys 1; $LH put a 1; $LH init backup.toml; $LH snapshot create backup.toml
        keys 2 1; $LH rekey --unused-key backup.toml; keys 2"#
    ));
    workspace.run("$LH check --read --repository backup.toml").expect(0);
}

#[test]
fn write_without_any_key_of_the_values_warns() {
    let workspace = workspace(
        r#"stack old.toml "'data'" "$secret"; sed 's/"1"/"2"/' old.toml > stack.toml; $LH put a 1"#,
    );
    assert!(workspace.run("$LH --store old.toml put b 1").expect(0).stderr.contains(r#"need the key "2""#));
}

#[test]
fn host_with_a_wrong_new_key_locks_out_no_other_one() {
    // The sample of a write ends before `z`, so the wrong host finds no value of key 2.
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted stack.toml 'fs:data?durable=false' 1; mkdir files; (cd files; touch $(seq -f a%g 970))
        $LH import files; encrypted stack.toml fs:data 2 1; $LH put z 1
        {WRONG}; wrong stack.toml; for name in a b; do $LH --store wrong-stack.toml lock $name -- true; done"#
    ));
    assert!(workspace.run("$LH put z 2").expect(0).stderr.contains("does not decrypt all values"));
}

#[test]
fn prune_without_the_key_of_the_oldest_snapshot_keeps_it() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; save() {{ encrypted backup.toml fs:backup $@; $LH --store data snapshot create backup.toml; }}
        $LH init backup; $LH --store data put a 1; save 1; save 2 1; save 2 1; encrypted backup.toml fs:backup 2"#
    ));
    let before = workspace.files();
    workspace.run("$LH snapshot prune backup.toml --keep-yearly 5").expect(4);
    workspace.assert_unchanged(&before);
}

/// Defines `wrong FILE`, which gives key 2 other bytes in `wrong-FILE`.
const WRONG: &str = "(umask 077; printf %064d 9 > wrong); wrong() { sed s/key2/wrong/ $1 > wrong-$1; }";

#[test]
fn maintain_gives_no_unknown_key_to_an_underlying_store() {
    for store in
        ["hot = 'data', cold = 'other.toml', min-idle = '0s'", "home = 'data', copies = ['other.toml']"]
    {
        let workspace = Workspace::new(&format!(
            r#"{ENCRYPTED}; encrypted other.toml fs:other 1; echo "store = {{ {store} }}" > stack.toml
            seq 99999 | $LH put a -; $LH maintain; encrypted other.toml fs:other 2 1"#
        ));
        workspace.run("$LH maintain").expect_error(2, "no program has written");
        workspace.run("$LH rekey --unused-key || [ $? = 1 ]; $LH maintain").expect(0);
    }
}

#[test]
fn job_with_a_wrong_new_key_rewrites_nothing() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; {WRONG}; keys() {{ encrypted stack.toml fs:data $@; encrypted backup.toml fs:backup $@; }}
        keys 1; seq 3 | $LH log append jobs; $LH init backup.toml; $LH snapshot create backup.toml
        keys 2 1; $LH put a 1; wrong stack.toml; wrong backup.toml"#
    ));
    for command in ["log compact jobs", "snapshot create wrong-backup.toml"] {
        assert!(
            workspace
                .run(&format!("$LH --store wrong-stack.toml {command}"))
                .expect(2)
                .stderr
                .contains("does not decrypt")
        );
    }
    workspace.run("$LH log read jobs; $LH snapshot verify backup.toml").expect(0);
}

#[test]
fn recovered_value_without_its_key_replaces_no_readable_one() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; keys() {{ encrypted stack.toml URL $@; sed -i "s/'URL'/{{ home = 'data', copies = ['copy'] }}/" stack.toml; }}
        keys 1; $LH put a 1; $LH put b old; $LH maintain; rm data/b; $LH maintain
        keys 2 1; $LH put b new; $LH rekey || true; keys 2"#
    ));
    assert_ne!(workspace.run("$LH mirror recover --since 1h").code, 0);
    assert_eq!(workspace.run("$LH get b").expect(0).stdout.trim_end(), "new");
}

#[test]
fn rekey_finds_the_old_key_in_the_trash_below_atomic() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; keys() {{ encrypted stack.toml URL $@
            sed -i "s/'URL'/{{ home = 'data', copies = ['copy'] }}/; s/layer = ./&{{ atomic = {{}} }}, /" stack.toml; }}
        keys 1; $LH put a 1; $LH put b 1; $LH maintain; rm data/b; $LH maintain; keys 2 1; $LH put a 2"#
    ));
    assert!(workspace.run("$LH rekey").expect(1).stdout.contains("needed by kept values"));
}

#[test]
fn block_store_by_another_path_is_not_called_a_repository() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted blocks.toml fs:blocks 1; encrypted other.toml fs:blocks 2 1; $LH init blocks.toml
        encrypted stack.toml fs:data 1
        $LH log create jobs --block-store blocks.toml; seq 3 | $LH log append jobs; $LH maintain"
    ));
    workspace.run("$LH rekey other.toml").expect_error(2, "has the blocks of a store");
}

#[test]
fn move_with_a_wrong_new_key_is_refused() {
    for (store, command) in [
        ("hot = 'data', cold = 'other'", "tier run"),
        ("home = 'data', copies = ['other']", "mirror run"),
        ("partitions = ['data', 'other']", "partitions move"),
    ] {
        let workspace = Workspace::new(&format!(
            r#"{ENCRYPTED}; {WRONG}; encrypted stack.toml URL 2 1; sed -i "s/'URL'/{{ {store} }}/" stack.toml
            $LH put a 1; wrong stack.toml"#
        ));
        workspace.run(&format!("$LH {command} wrong-stack.toml")).expect_error(2, "does not decrypt");
    }
}

#[test]
fn values_of_two_files_with_one_key_id_are_rekeyed() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; {WRONG}; keys() {{ encrypted stack.toml fs:data $@; wrong stack.toml; }}
        keys 2 1; $LH put a right; $LH --store wrong-stack.toml put b wrong; keys 3 2 1"
    ));
    workspace.run("$LH --store wrong-stack.toml rekey --unused-key").expect(4);
    let values = workspace.run(&format!(
        "{ENCRYPTED}; $LH rekey --unused-key >&2; encrypted stack.toml fs:data 3; $LH get a; $LH get b"
    ));
    assert_eq!(values.expect(0).stdout, "rightwrong");
}

#[test]
fn cached_cold_values_need_no_old_key() {
    // The command reads the value twice, and so caches it.
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; keys() {{ encrypted stack.toml URL $@
            sed -i "s/'URL'/{{ hot = 'hot', cold = 'cold', min-idle = '0s', promote = '64MiB' }}/" stack.toml; }}
        keys 1; seq 30000 | $LH put a -; $LH maintain; keys 2 1; $LH put b 1"#
    ));
    assert!(!workspace.run("$LH rekey").expect(1).stdout.contains("promoted"));
}

#[test]
fn unfinished_snapshot_by_url_needs_the_old_key() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml fs:data 1; $LH init backup; $LH put a 1; $LH --store data snapshot create backup
        seq 99999 | $LH put b -; encrypted stack.toml fs:data 2 1"
    ));
    workspace.run("trap '' XFSZ; ulimit -f 100; $LH --store data snapshot create backup").expect(2);
    assert!(
        workspace
            .run("$LH rekey --unused-key backup")
            .expect(1)
            .stdout
            .contains("needed by unfinished snapshots")
    );
}

#[test]
fn backup_job_with_a_retired_key_creates_no_snapshot() {
    // Its snapshots would have no identity, so those of an older state could replace later ones.
    let workspace = after_rekey("");
    workspace.run("$LH init backup").expect(0);
    let refused = workspace.run("$LH --store both.toml snapshot create backup").expect(2);
    assert!(refused.stderr.contains("has replaced"), "{refused:?}");
    assert!(!workspace.run("$LH snapshot list backup").stdout.contains("data"));
}

#[test]
fn rekey_below_a_shared_layer_atomic_needs_force() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old.toml fs:data 1; encrypted stack.toml fs:data 2 1; encrypted other.toml fs:data 3
        sed -i 's/]$/, {{ atomic = {{}} }}, {{ namespace = {{ name = "blog" }} }}]/' *.toml
        sed s/blog/shop/ old.toml > shop.toml; $LH --store old.toml put a 1; $LH --store shop.toml put a 2
        $LH put b 1"#
    ));
    workspace.run("$LH rekey").expect_error(2, "add --force");
    workspace.run("$LH --store shop.toml del a").expect(0);
    assert!(workspace.run("$LH --store other.toml put a 3").expect(4).stderr.contains("which is missing"));
    workspace.run("rm -r data; $LH --store old.toml put a 1; $LH put b 1; $LH rekey").expect(0);
}

#[test]
fn maintain_writes_no_unknown_key_to_a_namespace() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted blog.toml fs:data 1; encrypted stack.toml fs:data 2 1
        sed -i 's/]$/, {{ namespace = {{ name = "blog" }} }}]/' blog.toml
        echo job | $LH --store blog.toml log append jobs; $LH put a 1"#
    ));
    let outcome = workspace.run("$LH maintain");
    assert!(outcome.code != 0 && outcome.stderr.contains("none with key"), "{outcome:?}");
    assert_eq!(workspace.run("$LH --store blog.toml log read jobs").stdout, "job\n");
    workspace.run("$LH rekey; $LH maintain").expect(0);
}

#[test]
fn migrated_store_needs_force_for_the_key_of_a_repository() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted live.toml fs:live 1; encrypted stack.toml fs:staging 1; encrypted backup.toml fs:backup 1
        $LH init backup.toml; $LH --store live.toml put a 1; $LH --store live.toml snapshot create backup.toml
        $LH migrate live.toml stack.toml --offline; $LH migrate live.toml --release
        encrypted stack.toml fs:staging 2 1; encrypted new.toml fs:backup 2 1"#
    ));
    workspace.run("$LH rekey new.toml").expect_error(2, "add --force");
    workspace.run("$LH --store live.toml snapshot create backup.toml").expect(0);
}

#[test]
fn takeover_with_a_retired_key_changes_nothing() {
    for edit in ["", r#"1s/=.*/= { partitions = ["fs:one", "fs:two"] }/"#] {
        let workspace = after_rekey(edit);
        workspace.run("$LH maintain").expect(0);
        workspace.run("$LH adopt both.toml").expect_error(2, "has replaced");
        workspace.run("$LH check").expect(0);
    }
}

#[test]
fn detach_and_restore_of_a_mirror_refuse_a_retired_key() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old.toml URL 1 2; encrypted stack.toml URL 2 1
        sed -i '1s/=.*/= {{ home = "data", copies = ["replica"] }}/' *.toml; sed s/data/clone/ old.toml > clone.toml
        $LH --store old.toml put a 1; $LH maintain old.toml; $LH put b 1; $LH rekey || true; $LH maintain
        cp -a data clone"#
    ));
    workspace.run("$LH detach clone.toml").expect_error(2, "has replaced");
    workspace.run("rm -r data; $LH mirror restore old.toml").expect_error(2, "has replaced");
    workspace
        .run("$LH mirror restore; $LH --store old.toml rekey --reinstate || true; $LH maintain old.toml")
        .expect(0);
    workspace.run("rm -r data; $LH mirror restore old.toml").expect(0);
}

#[test]
fn restore_of_a_combined_primary_refuses_a_retired_key() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old.toml URL 1 2; encrypted stack.toml URL 2 1
        sed -i '1s/=.*/= {{ home = "parts.toml", copies = ["replica"] }}/' *.toml; sed s/parts.toml/new/ old.toml > new.toml
        echo 'store = [{{ keys = "a", url = "one" }}, {{ url = "two" }}]' > parts.toml
        $LH --store old.toml put a 1; $LH maintain old.toml; $LH put b 1; $LH rekey || true; $LH maintain; rm -r one two"#
    ));
    workspace.run("$LH mirror restore new.toml").expect_error(2, "has replaced");
}

#[test]
fn dry_run_finds_the_old_key_of_a_multi_primary_key() {
    let workspace = Workspace::new(&format!(
        r#"{ENCRYPTED}; encrypted old.toml URL 1; encrypted stack.toml URL 2 1
        regions="[{{ name = 'a', url = 'a' }}, {{ name = 'b', url = 'b', keys = 'b' }}]"
        sed -i "1s/=.*/= {{ region = 'a', write-anywhere = 'cart', regions = $regions }}/" *.toml
        $LH --store old.toml put cart 1; $LH maintain old.toml; $LH put c 1"#
    ));
    assert!(workspace.run("$LH rekey --dry-run").expect(1).stdout.contains(r#"1, such as "cart""#));
}

#[test]
fn unused_key_raises_no_ids_of_an_original() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; encrypted new.toml data 2 1; encrypted last.toml data 1 2
        $LH put a 1; $LH init backup; $LH snapshot create backup; cp -a data clone; encrypted clone.toml clone 2 1"
    ));
    for command in ["adopt", "detach --force", "snapshot restore backup"] {
        workspace.run(&format!("$LH --store new.toml {command}")).expect_error(2, "no program has written");
        workspace.run(&format!("$LH --store last.toml {command}; $LH ids allocate a 1")).expect(0);
    }
    workspace.run("$LH adopt clone.toml").expect(0);
}

#[test]
fn trial_fails_without_the_key_of_a_value() {
    for (store, command) in [
        ("{ home = 'data', copies = ['replica'] }", "mirror restore"),
        ("{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '64B' }", "tier recover"),
    ] {
        let workspace = Workspace::new(&format!(
            r#"{ENCRYPTED}; encrypted old.toml URL 1; encrypted stack.toml URL 2 1; encrypted new.toml URL 2
            sed -i "1s/=.*/= {store}/" *.toml; seq 100 > value; $LH --store old.toml put a @value; $LH put b @value
            $LH maintain; sed -i s/data/first/ new.toml; sed -i s/data/second/ stack.toml"#
        ));
        assert!(
            workspace
                .run(&format!("$LH {command} new.toml --read-only"))
                .expect(4)
                .stderr
                .contains("missing")
        );
        workspace.run(&format!("$LH {command} --read-only")).expect(0);
    }
}

#[test]
fn backup_job_shows_no_key_to_be_in_use() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; encrypted timer.toml data 2 1; $LH init backup; seq 3 | $LH log append jobs"
    ));
    let backup = workspace.run("$LH --store timer.toml snapshot create backup").expect(0);
    assert!(backup.stderr.contains("no value has the key"), "{backup:?}");
    workspace.run("$LH --store timer.toml lock backup --once-per 1d -- true").expect(0);
    workspace.run("$LH maintain timer.toml").expect_error(2, "no program has written");
    workspace
        .run("$LH log read jobs; $LH --store timer.toml rekey --unused-key; $LH maintain timer.toml")
        .expect(0);
}

#[test]
fn check_reports_the_missing_key_of_an_older_snapshot() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 3; $LH put a 1; $LH init backup
        for ring in 1 '2 1' 2; do encrypted backup.toml backup $ring; $LH snapshot create backup.toml; done"
    ));
    let check = "$LH check --repository backup.toml";
    assert!(workspace.run(check).expect(1).stderr.contains("Older snapshots"));
    let repair = "encrypted both.toml backup 2 1; $LH rekey both.toml";
    workspace.run(&format!("{ENCRYPTED}; {repair}; {check}")).expect(0);
}

#[test]
fn check_without_read_finds_a_key_that_was_left_out() {
    let workspace = workspace(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; $LH put b 1; encrypted stack.toml data 2 1; $LH put a 1; $LH check"
    ));
    for key in [1, 2] {
        let checked = workspace.run(&format!("{ENCRYPTED}; encrypted stack.toml data {key}; $LH check"));
        assert!(checked.expect(4).stderr.contains("which is missing"));
    }
}

#[test]
fn check_warns_of_a_wrong_file_for_an_old_repository_key() {
    let workspace = workspace(&format!(
        r#"{ENCRYPTED}; stack stack.toml "'data'"; $LH put a 1
        for keys in 1 '2 1'; do encrypted backup.toml backup $keys; $LH snapshot create backup.toml; done
        $LH check --repository backup.toml; printf %064d 3 > key1"#
    ));
    assert!(workspace.run("$LH check --repository backup.toml").expect(1).stderr.contains("older snapshots"));
}

#[test]
fn rekey_with_an_unused_key_needs_a_clone_or_a_flag() {
    let workspace = workspace(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; encrypted staging.toml data 2 1; encrypted undo.toml data 1 2
        $LH put a 1; $LH maintain; cp -a data clone; encrypted clone.toml clone 2 1"
    ));
    for flag in ["--dry-run", "", "--force"] {
        workspace.run(&format!("$LH --store staging.toml rekey {flag}")).expect_error(2, "/data is no clone");
    }
    workspace
        .run("$LH --store clone.toml rekey; $LH put a 1; $LH --store staging.toml rekey --unused-key")
        .expect(0);
    workspace.run("$LH --store undo.toml rekey --reinstate; $LH get a; $LH put a 2").expect(0);
}

#[test]
fn repair_writes_no_catalog_with_an_unused_key() {
    let workspace = workspace(&format!(
        r#"{ENCRYPTED}; stack stack.toml "'data'"; $LH put a 1
        encrypted backup.toml backup 1; encrypted staging.toml backup 2 1; encrypted both.toml backup 1 2
        $LH snapshot create backup.toml; $LH --store backup.toml del _snapshots/catalog --force"#
    ));
    workspace.run("$LH snapshot repair staging.toml").expect_error(2, "no backup job has written");
    workspace.run("$LH snapshot repair both.toml; $LH snapshot create backup.toml").expect(0);
}

#[test]
fn value_with_a_missing_key_leaves_a_snapshot_of_the_others() {
    let workspace = workspace(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; encrypted other.toml data 2; $LH put a 1; $LH --store other.toml put b 2"
    ));
    let snapshot = workspace.run("$LH snapshot create backup --json").expect(4).json();
    workspace.run(&format!("$LH --store new snapshot restore backup {}", snapshot["id"])).expect(4);
    assert_eq!(workspace.run("$LH --store new ls").expect(0).stdout, "a\n");
}
