//! Jobs whose underlying stores have other layers than those of the programs.

use crate::second_generation::workspace;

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
fn restore_encrypts_nothing_inside_of_checksums_again() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "{ verify = {} }, $secret"; stack new.toml "'new'" "$secret"
        $LH put a 1; $LH --store data snapshot create backup"#,
    );
    workspace.run("$LH --store new.toml snapshot restore backup -q").expect_error(2, "encoded twice");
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
fn further_compress_changes_no_small_record() {
    let commands = "$LH maintain; $LH ids allocate a 1; $LH lock a -- true; $LH log move-group a g --to end";
    let workspace = workspace(&format!(
        r#"stack stack.toml "'data'"; stack job.toml "'data'" "{{ compress = {{ codec = 'zstd', min-size = '64B' }} }}"
        echo 1 | $LH log append a; {commands}; export LEASEHOLD_STORE=job.toml; {commands}"#
    ));
    workspace.run(&format!("{commands}; $LH check --read")).expect(0);
}

#[test]
fn import_by_url_leaves_encoded_values() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$secret"; stack small.toml "'small'" "$lz4"; mkdir files; yes | head -n 9999 > files/a
        $LH --store other import files
        $LH import files; $LH maintain; $LH --store small.toml import files"#,
    );
    let before = workspace.files();
    assert!(
        workspace.run("$LH --store data import files --replace").expect(1).stderr.contains("layer encrypt")
    );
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
