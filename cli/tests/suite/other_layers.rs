//! Jobs whose underlying stores have other layers than those of the programs.

use crate::{second_generation::workspace, workspace::Workspace};

const LAYERS: [(&str, &str); 3] =
    [("compress", "$lz4"), ("verify", "{ verify = {} }"), ("atomic", "{ atomic = {} }")];

/// Combined stores in which `data` has the key `a`, and their jobs.
const SOURCES: [(&str, &str); 4] = [
    ("{ home = 'data', copies = ['other'] }", "mirror run job.toml"),
    ("{ home = 'data', copies = ['other'] }", "mirror verify job.toml --heal"),
    ("{ old = 'other', new = 'data' }", "migrate other data --offline"),
    ("[{ keys = 'a', url = 'data' }, { url = 'other' }]", "routes change job.toml other"),
];

/// Returns combined stores with the value `a`. `layered.toml` has `layer` on `data`.
fn combined(store: &str, layer: &str) -> Workspace {
    workspace(&format!(
        r#"stack plain.toml "{store}"; stack data.toml "'data'" "{layer}"; sed s/data/data.toml/ plain.toml > layered.toml
        grep -q old plain.toml && $LH --store other put b 1
        yes | head -n 5000 > lines; $LH --store plain.toml put a @lines"#
    ))
}

#[test]
fn job_without_an_added_layer_changes_nothing() {
    for (store, job) in SOURCES {
        // A new store needs attributes, which `atomic` removes.
        for (name, layer) in
            LAYERS.into_iter().filter(|(name, _)| *name != "atomic" || !store.contains("old"))
        {
            let workspace = combined(store, layer);
            workspace.run("cp plain.toml job.toml; cp layered.toml stack.toml; $LH put a @lines").expect(0);
            let (before, message) = (workspace.files(), format!("lacks the layer {name}"));
            for job in [job, "maintain job.toml"] {
                workspace.run(&format!("$LH {job}")).expect_error(2, &message);
            }
            workspace.assert_unchanged(&before);
            assert!(workspace.run("$LH check job.toml").expect(4).stderr.contains(&message));
            workspace.run("$LH maintain; $LH get a | cmp - lines").expect(0);
        }
    }
}

#[test]
fn job_with_a_new_layer_waits_for_a_write_of_the_programs() {
    for (store, job) in [
        ("{ hot = 'other', cold = 'data', min-idle = '0s', min-bytes = '64B' }", "tier run layered.toml"),
        ("{ home = 'other', copies = ['data'] }", "mirror run layered.toml"),
        ("{ old = 'other', new = 'data' }", "migrate other data.toml"),
    ] {
        for (name, layer) in &LAYERS[..2] {
            let workspace = combined(store, layer);
            // Neither a read nor a backup shows that the programs have the layer.
            workspace
                .run("export LEASEHOLD_STORE=layered.toml; $LH get a; $LH snapshot create backup")
                .expect(0);
            for job in [job, "maintain layered.toml"] {
                workspace.run(&format!("$LH {job}")).expect_error(2, &format!("through the layer {name} of"));
            }
            workspace.run("$LH --store plain.toml get a | cmp - lines").expect(0);
            workspace
                .run(&format!("cp layered.toml stack.toml; $LH put c 1; $LH {job}; $LH get a | cmp - lines"))
                .expect(0);
        }
    }
}

#[test]
fn write_through_a_wrong_layer_stops_no_program() {
    let workspace = combined("{ home = 'data', copies = ['other'] }", "$lz4");
    workspace.run("cp plain.toml stack.toml; $LH --store layered.toml put b @lines").expect(0);
    workspace.run("$LH get a | cmp - lines; $LH maintain").expect_error(2, r#"such as "b""#);
    workspace.run("$LH --store layered.toml get b | $LH put b -; $LH maintain; $LH check --read").expect(0);
}

#[test]
fn marker_of_a_wrong_layer_can_be_removed() {
    let workspace = combined("{ home = 'data', copies = ['other'] }", "$lz4");
    let on_top =
        "sed -i \"s/layer = .*/$(tail -1 data.toml)/\" plain.toml layered.toml; cp plain.toml stack.toml";
    workspace.run(&format!("{on_top}; $LH put a @lines; $LH --store layered.toml put b 1")).expect(0);
    workspace.run("$LH maintain").expect_error(2, "lacks the layer compress");
    workspace.run("$LH --store data del _leasehold/layers/compress --force; $LH maintain").expect(0);
}

#[test]
fn backup_of_a_namespace_records_no_layer() {
    let workspace = combined("{ home = 'other', copies = ['data'] }", "$lz4");
    let in_namespace =
        r#"sed -i 's/layer = .*/layer = [{ namespace = { name = "x" } }]/' plain.toml layered.toml"#;
    workspace.run(&format!("{in_namespace}; $LH --store plain.toml put a 1")).expect(0);
    workspace.run("$LH --store layered.toml snapshot create backup").expect(0);
    workspace.run("$LH maintain layered.toml").expect_error(2, "no program has written");
}

#[test]
fn store_of_a_preview_accepts_the_layers_of_its_job() {
    let workspace = combined("{ home = 'data', copies = ['other'] }", "$lz4");
    workspace
        .run(r#"sed -i 's/,"layers":{}//' */_leasehold%/composite; $LH maintain layered.toml"#)
        .expect(0);
    workspace
        .run("$LH --store layered.toml put a @lines > version; $LH maintain plain.toml")
        .expect_error(2, "lacks the layer");
}

#[test]
fn change_of_routes_keeps_the_headers_of_atomic_readable() {
    let workspace = workspace(
        r#"atomic='{ atomic = {} }'; stack stack.toml "'data'" "$atomic"; $LH put a 1; $LH put b 2
        route="[{ keys = 'a', url = 'new' }, { url = 'data' }]"; stack plain.toml "$route"; stack all.toml "$route" "$atomic"
        sed s/data/stack.toml/ plain.toml > member.toml"#,
    );
    workspace.run("$LH routes change data member.toml").expect_error(2, "a second time");
    workspace.run("$LH routes change stack.toml plain.toml").expect_error(2, "lacks a layer");
    workspace.run("$LH routes change stack.toml all.toml").expect(0);
    assert_eq!(workspace.run("$LH --store all.toml get a; $LH --store all.toml get b").stdout, "12");
}

#[test]
fn trial_restore_applies_no_layer_twice() {
    let (mirror, tiers) = (
        "{ home = 'data', copies = ['other'] }",
        "{ hot = 'data', cold = 'other', min-idle = '0s', min-bytes = '1B' }",
    );
    for (store, command, layer) in [
        (mirror, "mirror restore", "$lz4"),
        (mirror, "mirror restore", "$secret"),
        (mirror, "mirror restore", "$app"),
        (mirror, "mirror restore", "{ atomic = {} }"),
        (tiers, "tier recover", "$app"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "{layer}"; stack trial.toml "'trial'" "{layer}"
            yes | head -n 5000 > lines; $LH put a @lines; $LH maintain"#
        ));
        workspace.run(&format!("$LH {command} trial.toml other")).expect_error(2, "would apply again");
        workspace
            .run(&format!("$LH {command} trial other; $LH --store trial.toml get a | cmp - lines"))
            .expect(0);
    }
}

#[test]
fn compaction_with_a_new_layer_waits_for_an_append() {
    for (name, layer) in &LAYERS[..2] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "$app"; stack timer.toml "'data'" "{layer}"; stack new.toml "'data'" "{layer}, $app"
            yes aaaaaaaa | head -900 > messages; $LH log append jobs < messages"#
        ));
        let refused = workspace.run("$LH maintain timer.toml");
        assert!(refused.code != 0 && refused.stderr.contains(&format!("layer {name}")), "{refused:?}");
        workspace.run("$LH --store new.toml log compact jobs").expect_error(2, "not compacted");
        workspace.run("$LH log read jobs | cmp - messages; cp new.toml stack.toml; $LH put a 1").expect(0);
        workspace
            .run("echo a | tee -a messages | $LH log append jobs --add-layer; $LH maintain timer.toml")
            .expect(0);
        workspace.run("$LH log read jobs | cmp - messages").expect(0);
    }
}

#[test]
fn recovered_values_of_atomic_are_not_encoded_twice() {
    let workspace = workspace(
        r#"tiers="{ hot = 'data', cold = 'cold', min-idle = '0s', min-bytes = '1KiB' }"; atomic='{ atomic = {} }'
        stack stack.toml "$tiers" "$atomic"; stack job.toml "$tiers"; stack new.toml "'new'" "$atomic"
        seq 1000 | $LH put a -; $LH maintain; rm -r data; $LH tier recover"#,
    );
    assert!(workspace.run("$LH --store job.toml snapshot create backup").stderr.contains("atomic"));
    workspace.run("$LH --store new.toml snapshot restore backup").expect_error(2, "without the layer atomic");
}

#[test]
fn command_with_an_unused_verify_on_top_changes_nothing() {
    for store in ["'data'", "{ home = 'data', copies = ['replica'] }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}" "$secret"; stack job.toml "{store}" "{{ verify = {{}} }}, $secret"
            $LH put a 1; $LH ids allocate s 9; $LH maintain; $LH snapshot create backup; $LH maintain"#
        ));
        let before = workspace.files();
        for command in ["maintain", "rekey", "adopt", "snapshot restore backup"] {
            workspace
                .run(&format!("$LH --store job.toml {command}"))
                .expect_error(2, "through the layer verify");
        }
        workspace.assert_unchanged(&before);
        let backup = workspace.run("$LH init other; $LH --store job.toml snapshot create other");
        assert!(backup.expect(0).stderr.contains("no identity"));
        workspace
            .run("$LH check --read --repository backup; cp job.toml stack.toml; $LH put z 1; $LH maintain")
            .expect(0);
    }
}

#[test]
fn recovery_with_an_unused_verify_is_refused() {
    for (store, command) in [
        ("{ home = 'data', copies = ['other'] }", "mirror restore"),
        ("{ hot = 'data', cold = 'other', min-idle = '0s', min-bytes = '64B' }", "tier recover"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; stack job.toml "{store}" '{{ verify = {{}} }}'
            seq 100 | $LH put a -; $LH maintain; rm -r data"#
        ));
        assert!(workspace.run(&format!("$LH {command} job.toml")).expect(2).stderr.contains("layer verify"));
        workspace.run(&format!("$LH {command}; $LH ids allocate s 1")).expect(0);
    }
}

#[test]
fn restore_encrypts_nothing_inside_of_checksums_again() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "{ verify = {} }, $secret"; stack new.toml "'new'" "$secret"
        $LH put a 1; $LH --store data snapshot create backup"#,
    );
    workspace.run("$LH --store new.toml snapshot restore backup -q").expect_error(2, "encoded twice");
}

#[test]
fn prune_without_a_store_keeps_the_layers_of_the_catalog() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack job.toml "'backup'" '{ verify = {} }'
        for value in 1 2; do $LH put a $value; $LH snapshot create backup; done"#,
    );
    workspace
        .run("unset LEASEHOLD_STORE; $LH snapshot prune job.toml --keep 1")
        .expect_error(2, "other layers");
    workspace.run("$LH check --repository backup").expect(0);
}

#[test]
fn restore_through_swapped_layers_replaces_nothing() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "{ verify = {} }, $lz4"; stack swapped.toml "'data'" "$lz4, { verify = {} }"
        yes | head -c 9000 > value; $LH put a @value; $LH snapshot create backup"#,
    );
    workspace
        .run("$LH --store swapped.toml snapshot restore backup --replace")
        .expect_error(2, "another position");
    workspace.run("$LH get a | cmp - value").expect(0);
}

#[test]
fn first_write_through_atomic_warns_and_can_be_undone() {
    let workspace =
        workspace(r#"stack stack.toml "'data'"; stack wrong.toml "'data'" "{ atomic = {} }"; $LH put a 1"#);
    workspace.run("$LH detach wrong.toml --force").expect_error(2, "through the layer atomic");
    assert!(
        workspace.run("$LH --store wrong.toml put b 2").expect(0).stderr.contains("without the layer atomic")
    );
    assert_eq!(workspace.run("$LH --store wrong.toml put b 3").expect(0).stderr, "");
    let undo = "$LH --store wrong.toml snapshot create backup > report; export LEASEHOLD_STORE=new
        $LH snapshot restore backup > report; $LH get a; $LH get b";
    assert_eq!(workspace.run(undo).expect(0).stdout, "13");
}

#[test]
fn encrypted_store_becomes_no_repository_by_its_url() {
    let workspace =
        workspace(r#"stack stack.toml "'data'" "$secret"; $LH put a 1; $LH --store other put b 1"#);
    workspace.run("$LH --store other snapshot create data").expect_error(2, "separate store");
    workspace.run("$LH check --read").expect(0);
}

#[test]
fn log_commands_write_through_no_further_layer() {
    for layer in ["$lz4", "{ verify = {} }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; stack wrong.toml "'data'" "{layer}"; seq 3000 | $LH log append jobs"#
        ));
        for command in
            ["trim jobs --before 1 --force", "resize jobs 2", "retention jobs --max-age 9d --force"]
        {
            workspace
                .run(&format!("$LH --store wrong.toml log {command}"))
                .expect_error(2, "through the layer");
        }
        workspace.run("echo 1 | $LH --store wrong.toml log append jobs").expect_error(2, "no program has");
        assert_eq!(workspace.run("$LH log read jobs | wc -l").stdout, "3000\n");
    }
}

#[test]
fn copies_find_a_missing_layer_after_many_small_values() {
    let workspace = workspace(
        r#"for name in old new; do stack $name.toml "'fs:$name?durable=false'" "$lz4"; done
        mkdir files; (cd files; seq 1001 | xargs touch; yes | head -c 9000 > z); $LH --store old.toml import files
        stack stack.toml "{ old = 'old', new = 'new.toml' }""#,
    );
    assert!(workspace.run("$LH --store old export copy").stderr.contains("as the layer compress"));
    assert!(workspace.run("$LH init; $LH migrate old new.toml").expect(2).stderr.contains("a second time"));
}

#[test]
fn url_of_an_encrypted_store_starts_no_log_or_sequence() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$secret"; stack tenant.toml "'shared'" "$app, $secret"
        for file in stack tenant; do $LH --store $file.toml put a 1; $LH --store $file.toml lock job -- true; done"#,
    );
    for command in ["log create a", "log append b < /dev/null", "ids allocate c 1"] {
        workspace.run(&format!("$LH --store data {command}")).expect_error(2, "other layers or keys");
        workspace.run(&format!("$LH {command}; $LH --store shared {command}")).expect(0);
    }
    assert!(workspace.run("$LH --store data lock other -- true").expect(0).stderr.contains("other layers"));
}

#[test]
fn further_verify_changes_no_record() {
    let commands = ["ids allocate a 1", "lock a -- true", "elect a -- true", "log create new"];
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack new.toml "'data'" "{ verify = {} }"
        $LH put a 1; $LH ids allocate a 1; $LH lock a -- true"#,
    );
    let before = workspace.files();
    for command in commands {
        workspace.run(&format!("$LH --store new.toml {command}")).expect_error(2, "the layer verify");
    }
    workspace.assert_unchanged(&before);
    workspace.run("$LH --store new.toml put b 1").expect(0);
    for command in commands {
        workspace.run(&format!("$LH --store new.toml {command}")).expect(0);
    }
    assert!(workspace.run("$LH check --read").expect(4).stderr.contains("cannot be used without it"));
}

#[test]
fn further_compress_changes_no_small_record() {
    let commands = "$LH maintain; $LH ids allocate a 1; $LH lock a -- true; $LH log move-group a g --to end";
    let workspace = workspace(&format!(
        r#"stack stack.toml "'data'"; stack job.toml "'data'" "{{ compress = {{ codec = 'zstd', min-size = '64B' }} }}"
        echo 1 | $LH log append a; {commands}; export LEASEHOLD_STORE=job.toml; {commands}"#
    ));
    workspace.run(&format!("{commands}; $LH check --read")).expect(0);
}

#[test]
fn further_encrypt_writes_no_record() {
    let workspace = workspace(r#"stack stack.toml "'data'" "$secret"; $LH --store data put a 1"#);
    let before = workspace.files();
    for command in ["ids allocate a 1", "lock a -- true", "log create a"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "other layers or keys");
    }
    workspace.assert_unchanged(&before);
}

#[test]
fn import_and_restore_by_url_leave_encoded_values() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$secret"; stack small.toml "'small'" "$lz4"; mkdir files; yes | head -n 9999 > files/a
        $LH --store other import files; $LH --store other snapshot create backup
        $LH import files; $LH maintain; $LH --store small.toml import files"#,
    );
    let before = workspace.files();
    workspace.run("$LH --store data import files --replace").expect_error(2, "other layers or keys");
    workspace.run("$LH --store data snapshot restore backup --replace").expect_error(2, "layer encrypt");
    assert!(workspace.run("$LH --store small import files").expect(1).stderr.contains("layer compress"));
    workspace.assert_unchanged(&before);
}

#[test]
fn job_with_another_key_leaves_no_identity() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$secret"; sed 's/"1"/"old"/' stack.toml > job.toml
        $LH put a 1; $LH ids allocate a 1"#,
    );
    workspace.run("$LH --store job.toml snapshot create backup").expect(4);
    workspace.run("$LH snapshot create backup; $LH check --repository backup").expect(0);
}

#[test]
fn forgotten_layer_of_a_cold_store_marks_no_snapshot() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack cold.toml "'cold'" "$lz4"
        stack tiers.toml "{ hot = 'hot', cold = 'cold.toml', min-idle = '0s', min-bytes = '100KiB' }"
        sed s/cold.toml/cold/ tiers.toml > job.toml; $LH init tiers.toml; yes | head -c 300000 > value
        $LH put a @value; $LH snapshot create tiers.toml; $LH maintain tiers.toml"#,
    );
    for command in ["verify job.toml --read", "create job.toml", "prune job.toml --keep 1"] {
        workspace.run(&format!("$LH snapshot {command}")).expect_error(2, "lacks the layer compress");
    }
    workspace.run("$LH --store new snapshot restore tiers.toml").expect(0);
}

#[test]
fn encrypted_namespace_stops_no_maintenance_around_it() {
    let workspace = workspace(r#"stack stack.toml "'data'" "$app, $secret"; $LH put a 1"#);
    // Without an earlier run, nothing shows that the top of the store is plain.
    workspace.run("$LH maintain data").expect(4);
    workspace
        .run("rm -r data; $LH --store data put a 1; $LH maintain data; $LH put a 1; $LH maintain data")
        .expect(0);
}

#[test]
fn job_adds_no_atomic_to_a_repository() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack atomic.toml "'backup'" "{ atomic = {} }"; $LH put a 1
        $LH snapshot create backup; $LH snapshot create backup"#,
    );
    for job in ["create atomic.toml", "prune atomic.toml --keep 1", "repair atomic.toml"] {
        workspace.run(&format!("$LH snapshot {job}")).expect_error(2, "would lock out");
    }
    workspace.run("$LH snapshot create backup").expect(0);
}
