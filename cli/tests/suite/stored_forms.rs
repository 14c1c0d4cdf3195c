//! Values that a command reads without their layers, and writes again.

use crate::{
    second_generation::workspace,
    workspace::{ENCRYPTED, Workspace},
};

#[test]
fn migration_finds_encryption_inside_of_checksums() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "{ verify = {} }, $secret"; $LH put a 1
        stack secret.toml "'new'" "$secret""#,
    );
    workspace.run("$LH migrate data secret.toml --offline").expect_error(2, "a second time");
}

#[test]
fn rekey_finds_the_old_key_inside_of_a_value() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted old.toml old 1; encrypted stack.toml data 2 1
        $LH --store old.toml put a 1; $LH --store old export files; $LH import files"
    ));
    assert!(workspace.run("$LH rekey").expect(1).stdout.contains("two encryptions"));
    workspace.run("$LH put a 1; $LH rekey").expect(0);
}

#[test]
fn rekey_refuses_one_key_with_two_ids() {
    let workspace = Workspace::new(&format!(
        "{ENCRYPTED}; encrypted stack.toml data 1; $LH put a 1; encrypted stack.toml data 2 1; cp key1 key2"
    ));
    workspace.run("$LH rekey").expect_error(2, "the same bytes");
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

#[test]
fn last_value_of_many_is_not_compressed_twice() {
    let workspace = workspace(
        r#"stack stack.toml "'fs:data?durable=false'" "$lz4"; stack new.toml "'new'" "$lz4"
        stack route.toml "[{ keys = 'z', url = 'new.toml' }, { url = 'data' }]"
        mkdir files; cd files; touch $(seq 1100); yes | head -9000 > z; cd ..; $LH import files"#,
    );
    for command in ["migrate data new.toml --offline", "routes change data route.toml"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "a second time");
    }
}

#[test]
fn cut_refuses_a_block_store_without_its_layer() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack blocks.toml "'blocks'" "$lz4"; yes aaaaaaaa | head -900 > messages
        $LH log create jobs --block-store blocks.toml; $LH log append jobs < messages; $LH maintain
        mv blocks.toml correct; stack blocks.toml "'blocks'""#,
    );
    workspace.run("$LH log repair jobs --cut").expect_error(2, "through the layer compress");
    workspace.run("mv correct blocks.toml; $LH maintain; $LH log read jobs | cmp - messages").expect(0);
}

#[test]
fn atomic_without_compress_wraps_no_stored_form() {
    let workspace = workspace(
        r#"atomic='{ atomic = {} }'; stack stack.toml "'data'" "$lz4, $atomic"; stack job.toml "'data'" "$atomic"
        yes | head -9000 > value; $LH put a @value; $LH --store job.toml snapshot create backup"#,
    );
    workspace.run("$LH get a | cmp - value; rm -r data").expect(0);
    workspace.run("$LH --store job.toml snapshot restore backup").expect_error(2, "without atomic");
    workspace.run("$LH --store data snapshot restore backup; $LH get a | cmp - value").expect(0);
}

#[test]
fn value_damaged_below_atomic_can_be_replaced() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "{ verify = {} }, { atomic = {} }"; $LH put a intact; $LH snapshot create backup"#,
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
fn store_with_two_levels_of_encryption_is_no_clone() {
    let workspace = workspace(
        r#"stack cold.toml "'cold'" "$secret"; stack stack.toml "{ hot = 'data', cold = 'cold.toml' }" "$secret"
        $LH put a 1; $LH snapshot create backup"#,
    );
    workspace.run("$LH rekey").expect(0);
    workspace.run("mv data old; cp -a old data; $LH rekey").expect_error(2, "is a clone");
}

#[test]
fn transfer_replaces_nothing_with_its_stored_form() {
    for layer in ["$secret", "$lz4"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{layer}"; yes | head -9000 > value; $LH put a @value
            $LH --store data export files"#
        ));
        assert!(workspace.run("$LH import files --replace").expect(1).stderr.contains("without the layer"));
        workspace.run("$LH get a | cmp value; $LH export decoded").expect(0);
        workspace.run("$LH --store data export decoded --replace").expect(1);
        workspace.run("cmp decoded/a value").expect(0);
    }
}

#[test]
fn import_of_a_new_key_in_its_stored_form_warns() {
    let workspace = workspace(
        r#"stack old.toml "'old'" "$lz4"; stack stack.toml "'new'" "$lz4"
        seq 2000 > value; $LH --store old.toml put a @value; $LH --store old export files || true"#,
    );
    assert!(workspace.run("$LH import files").expect(0).stderr.contains("without the layer compress"));
}

#[test]
fn restore_of_compressed_values_names_their_layer() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$lz4"; seq 2000 | $LH put a -; $LH --store data snapshot create backup"#,
    );
    assert!(
        workspace.run("$LH --store new snapshot restore backup").expect(0).stderr.contains("layer compress")
    );
}

#[test]
fn trial_from_an_encrypted_store_warns_of_plain_text() {
    for (store, command) in [
        ("home = 'data', copies = ['other.toml']", "mirror restore"),
        ("hot = 'data', cold = 'other.toml', min-idle = '0s', min-bytes = '64B'", "tier recover"),
    ] {
        let workspace = Workspace::new(&format!(
            r#"{ENCRYPTED}; encrypted other.toml other 1; echo "store = {{ {store} }}" > stack.toml
            seq 200 | $LH put a -; $LH maintain"#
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
            $LH put a 1; $LH adopt --skip-ids 100; $LH --store data snapshot create backup"#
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
