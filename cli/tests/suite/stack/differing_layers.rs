//! Commands whose stack file has other layers than that of the programs.

use crate::support::workspace::{ENCRYPTED, Workspace, workspace};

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
            yes | head -n 5000 > lines; $LH init; $LH put a @lines; $LH maintain"#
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
        $LH init; seq 1000 | $LH put a -; $LH maintain; rm -r data; $LH tier recover"#,
    );
    assert!(workspace.run("$LH --store job.toml snapshot create backup").stderr.contains("atomic"));
    workspace.run("$LH --store new.toml snapshot restore backup").expect_error(2, "without the layer atomic");
}

#[test]
fn copies_find_a_missing_layer_after_many_small_values() {
    let workspace = workspace(
        r#"for name in old new; do stack $name.toml "'fs:$name?durable=false'" "$lz4"; done
        mkdir files; (cd files; seq 1001 | xargs touch; yes | head -c 9000 > z); $LH init old.toml; $LH --store old.toml import files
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
        $LH init; echo 1 | $LH log append a; {commands}; export LEASEHOLD_STORE=job.toml; {commands}"#
    ));
    workspace.run(&format!("{commands}; $LH check --read")).expect(0);
}

#[test]
fn job_with_another_key_leaves_no_identity() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$secret"; sed 's/"1"/"old"/' stack.toml > job.toml
        $LH init; $LH put a 1; $LH ids allocate a 1"#,
    );
    workspace.run("$LH --store job.toml snapshot create backup.toml").expect(4);
    workspace.run("$LH snapshot create backup.toml; $LH check --repository backup.toml").expect(0);
}

#[test]
fn command_without_compress_moves_and_cuts_nothing() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$lz4"; stack one.toml "'one'" "$lz4"
        stack new.toml "[{ keys = 'a', url = 'one.toml' }, { url = 'two' }]"
        yes | head -n 5000 > lines; $LH init; $LH put a @lines; $LH log append jobs < lines"#,
    );
    for command in ["routes change data new.toml", "--store data log repair jobs --cut"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "layer compress");
    }
    workspace.run("$LH log read jobs | cmp - lines; $LH routes change stack.toml new.toml").expect(0);
}

#[test]
fn last_value_of_many_is_not_compressed_twice() {
    let workspace = workspace(
        r#"stack stack.toml "'fs:data?durable=false'" "$lz4"; stack new.toml "'new'" "$lz4"
        stack route.toml "[{ keys = 'z', url = 'new.toml' }, { url = 'data' }]"
        mkdir files; cd files; touch $(seq 1100); yes | head -9000 > z; cd ..; $LH init; $LH import files"#,
    );
    for command in ["migrate data new.toml --offline", "routes change data route.toml"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "a second time");
    }
}

#[test]
fn atomic_without_compress_wraps_no_stored_form() {
    let workspace = workspace(
        r#"atomic='{ atomic = {} }'; stack stack.toml "'data'" "$lz4, $atomic"; stack job.toml "'data'" "$atomic"
        yes | head -9000 > value; $LH init; $LH put a @value; $LH --store job.toml snapshot create backup"#,
    );
    workspace.run("$LH get a | cmp - value; rm -r data").expect(0);
    workspace.run("$LH --store job.toml snapshot restore backup").expect_error(2, "without atomic");
    workspace.run("$LH --store data snapshot restore backup; $LH get a | cmp - value").expect(0);
}

#[test]
fn value_damaged_below_atomic_can_be_replaced() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "{ verify = {} }, { atomic = {} }"; $LH init; $LH put a intact; $LH snapshot create backup"#,
    );
    for (repair, value) in
        [("snapshot restore backup --replace", "intact"), ("put a intact", "intact"), ("del a", "")]
    {
        workspace.run("sed -i s/intact/broken/ data/a; $LH put a 1 --if-absent").expect_error(4, "damaged");
        workspace.run(&format!("$LH {repair}; $LH check --read > report || [ $? = 1 ]")).expect(0);
        assert_eq!(workspace.run("$LH get a").stdout, value);
    }
}

#[test]
fn trial_from_an_encrypted_store_warns_of_plain_text() {
    for (store, command) in [
        ("home = 'data', copies = ['other.toml']", "mirror restore"),
        ("hot = 'data', cold = 'other.toml', min-idle = '0s', min-bytes = '64B'", "tier recover"),
    ] {
        let workspace = Workspace::new(&format!(
            r#"{ENCRYPTED}; encrypted other.toml other 1; echo "store = {{ {store} }}" > stack.toml
            $LH init; seq 200 | $LH put a -; $LH maintain"#
        ));
        assert!(
            workspace.run(&format!("$LH {command} trial other.toml")).expect(0).stderr.contains("plain text")
        );
    }
}

#[test]
fn job_without_the_key_continues_after_an_adoption() {
    for layers in ["$secret", "$secret, $app", "{ verify = {} }"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layers}"; stack new.toml "'new'" "{layers}"
            $LH init; $LH put a 1; $LH adopt --skip-ids 100; $LH --store data snapshot create backup"#
        ));
        // The second restore must not lower the floor.
        for _ in 0..2 {
            let restore = "$LH --store new snapshot restore backup --replace";
            workspace.run(&format!("{restore} && $LH adopt new.toml --skip-ids 10")).expect(0);
        }
        workspace.run("$LH --store new.toml ids allocate orders 1 --json | grep orders:120-").expect(0);
        assert_eq!(workspace.run("$LH --store new.toml get a").stdout, "1");
    }
}
