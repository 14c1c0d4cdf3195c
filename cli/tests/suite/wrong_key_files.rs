//! A host that has a wrong file for the new key of a rotation.

use crate::{second_generation::workspace, workspace::ENCRYPTED};

const ROUTE: &str = "[{ keys = 'a', url = 'data' }, { url = 'member.toml' }]";
const PRIMARY: &str = "{ home = 'member.toml', copies = ['data'] }";
const REPLICA: &str = "{ home = 'data', copies = ['member.toml'] }";
const COLD: &str = "{ hot = 'data', cold = 'member.toml', min-idle = '0s', min-bytes = '64B' }";

#[test]
fn change_of_stores_writes_nothing_with_a_wrong_file() {
    for (used, store, step, command) in [
        ("member.toml", PRIMARY, "true", "migrate member.toml new --offline"),
        ("member.toml", PRIMARY, "true", "init"),
        (
            "stack.toml",
            ROUTE,
            r#"sed "s/'a'/'z'/" stack.toml > new.toml"#,
            "routes change stack.toml new.toml",
        ),
        ("stack.toml", PRIMARY, "true", "mirror set-copies"),
        ("stack.toml", PRIMARY, "true", "mirror verify --heal"),
        ("stack.toml", PRIMARY, "true", "adopt"),
        ("stack.toml", REPLICA, "rm -r data", "mirror restore --allow-incomplete"),
        ("stack.toml", COLD, "$LH tier run; rm -r data", "tier recover"),
    ] {
        let workspace = workspace(&format!(
            r#"{ENCRYPTED}; stack stack.toml "{store}"; seq 200 > value; export LEASEHOLD_STORE={used}
            encrypted member.toml member 1; $LH put a @value; $LH maintain
            encrypted member.toml member 2 1; $LH put b @value; {step}
            cp -p key2 right; printf %064d 3 > key2; cp -a member before"#
        ));
        assert!(workspace.run(&format!("$LH {command}")).expect(2).stderr.contains("does not decrypt"));
        workspace
            .run(&format!("diff -r -x .leasehold before member; mv right key2; $LH {command}"))
            .expect(0);
    }
}

#[test]
fn recovery_raises_no_ids_with_a_wrong_file() {
    for (store, command, code, next_step) in
        [(REPLICA, "mirror restore", 2, "mirror restore"), (COLD, "tier recover", 4, "adopt")]
    {
        let store = store.replace("member.toml", "other");
        let workspace = workspace(&format!(
            r#"{ENCRYPTED}; seq 200 > value
            for keys in 1 '2 1'; do
                encrypted stack.toml data $keys; sed -i "s/'data'/{store}/" stack.toml
                $LH put "a $keys" @value; $LH maintain
            done
            rm -r data; cp -p key2 right; printf %064d 3 > key2"#
        ));
        assert!(workspace.run(&format!("$LH {command}")).expect(code).stderr.contains("does not decrypt"));
        workspace.run(&format!("mv right key2; $LH {next_step}; $LH maintain; $LH check --read")).expect(0);
        assert!(!workspace.run("$LH ids allocate orders 1").expect(0).stdout.starts_with("orders:0-"));
    }
}
