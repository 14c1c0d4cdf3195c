//! A store knows what it is: it is not created by accident, and refuses handles with other layers.

use leasehold::coordination::{Leases, Node};

use crate::support::{
    Running,
    workspace::{ENCRYPTED, Workspace},
};

/// Creates `stack.toml`, which encrypts `fs:data` with key 1, and has the value `a`.
///
/// `stack FILE STORE LAYERS` writes further stack files, and `$secret` is that layer.
fn encrypted(script: &str) -> Workspace {
    Workspace::new(&format!(
        r#"{ENCRYPTED}
stack() {{ printf 'store = %s\nlayer = [%s]' "$2" "$3" > $1; }}
secret='{{ encrypt = {{ keys = [{{ id = "1", file = "key1" }}] }} }}'
encrypted stack.toml fs:data 1; $LH init; $LH put a classified; $LH init backup
{script}"#
    ))
}

#[track_caller]
fn assert_no_plain_text(workspace: &Workspace) {
    let mut files = workspace.files();
    files.retain(|_, (_, content)| content.windows(10).any(|bytes| bytes == b"classified"));
    assert!(files.is_empty(), "{:?}", files.keys());
}

#[test]
fn write_to_empty_mount_point_creates_no_store() {
    let workspace = Workspace::new("mkdir mount files; echo 1 > files/a; touch app.toml");
    let before = workspace.files();
    for store in ["mount", "app.tom", "sqlite:app.db"] {
        for command in [
            "put k v",
            "incr k",
            "cas k --absent v",
            "transact --put k v",
            "import files",
            "log create jobs",
            "log append jobs < files/a",
        ] {
            let advice =
                format!("the mount; only if the store is new, create it with: leasehold init {store:?}");
            workspace.run(&format!("$LH --store {store} {command}")).expect_error(2, &advice);
        }
    }
    workspace.assert_unchanged(&before);
    workspace.run("$LH init mount; $LH --store mount incr k").expect(0);
}

#[test]
fn write_by_url_into_encrypted_store_is_refused() {
    let workspace =
        encrypted("mkdir files; echo classified > files/b; stack lz4.toml '\"data\"' '{ compress = {} }'");
    for store in ["data", "lz4.toml"] {
        for command in ["put b classified", "incr n", "lock new -- true", "cas b --absent classified"] {
            workspace
                .run(&format!("$LH --store {store} {command}"))
                .expect_error(2, "through the layer encrypt");
        }
    }
    workspace.run("seq 999999 | $LH --store data put b -").expect_error(2, "init --force");
    assert_ne!(workspace.run("$LH --store data import files").code, 0);
    assert_eq!(workspace.run("rm -r files; $LH lock new -- $LH ls").expect(0).stdout, "a\n");
    assert_no_plain_text(&workspace);
}

#[test]
fn frame_is_never_handed_out_as_a_value() {
    let workspace = encrypted(
        "stack lz4.toml '\"packed\"' '{ compress = {} }'; $LH init lz4.toml; seq 2000 | $LH --store lz4.toml put a -",
    );
    let before = workspace.files();
    for (store, layer) in [("data", "layer encrypt"), ("packed", "layer compress")] {
        for command in
            ["get a", "get a --json", "get a -o file", "update a -- sh -c 'cat; echo more'", "watch a"]
        {
            workspace.run(&format!("$LH --store {store} {command}")).expect_error(2, layer);
        }
        workspace.run(&format!("$LH --store {store} get a --raw | cmp - {store}/a")).expect(0);
    }
    workspace.assert_unchanged(&before);
    // A store without a record can have such bytes, too.
    workspace
        .run("$LH --store backup put a @data/a; $LH --store backup get a --raw | cmp - data/a")
        .expect(0);
    workspace.run("$LH --store backup get a").expect_error(2, "layer encrypt");
}

#[test]
fn other_key_under_recorded_id_is_refused() {
    let workspace = encrypted(
        "encrypted repository.toml backup 1; $LH snapshot create repository.toml
         mkdir other; encrypted other/app.toml ../data 1; (umask 077; printf %064d 2 > other/key1)",
    );
    for command in ["put a new", "del a", "init", "snapshot restore repository.toml --replace"] {
        let outcome = workspace.run(&format!("$LH --store other/app.toml {command}"));
        assert_ne!(outcome.code, 0, "{command}");
        assert!(outcome.stderr.contains("another key under the id"), "{command}: {}", outcome.stderr);
    }
    assert_eq!(workspace.run("$LH get a").expect(0).stdout, "classified");

    workspace.run("$LH init --force data").expect_error(2, "stack file");
    workspace.run("$LH init --force other/app.toml; $LH --store other/app.toml put a new").expect(0);
    workspace.run("$LH put a old").expect_error(2, "init --force");
    workspace.run("$LH --store data put a plain").expect_error(2, "layer encrypt");
}

#[test]
fn rotated_key_gets_its_own_check_value() {
    let workspace = encrypted("encrypted stack.toml fs:data 2 1; $LH rekey");
    workspace.run(&format!("{ENCRYPTED}\nencrypted stack.toml fs:data 2; $LH get a")).expect(0);
    workspace.run("printf %064d 3 > key2; $LH put c 4").expect_error(2, "under the id \"2\"");
}

#[test]
fn emptied_file_is_damage_only_if_store_began_with_verify() {
    let workspace = encrypted(
        "stack first.toml '\"first\"' '{ verify = {} }'; stack later.toml '\"later\"' '{ verify = {} }'
         $LH init first.toml; $LH --store first.toml put a 1; $LH --store first.toml put b 1
         : > first/a; seq 99999 > first/b
         $LH init later; $LH --store later put old 1; $LH --store later.toml put new 2",
    );
    for command in ["get a", "stat a", "get b", "stat b"] {
        workspace.run(&format!("$LH --store first.toml {command}")).expect_error(4, "has no checksum");
    }
    workspace.run("$LH check first.toml --read").expect(4);
    workspace.run("$LH --store later put plain 3; $LH check later.toml --read").expect(0);
    workspace.run("$LH init --force first.toml; $LH check first.toml --read").expect(0);
}

#[test]
fn plain_values_beside_encrypted_ones_are_accepted() {
    let workspace = encrypted(
        r#"stack inner.toml '"shared"' "{ namespace = { name = 'vault' } }, $secret"; $LH init inner.toml
           $LH init mixed; $LH --store mixed put a 1; encrypted mixed.toml mixed 1; $LH --store mixed.toml put b 2"#,
    );
    workspace.run("$LH --store shared put vaults/a 1; $LH --store mixed put c 3").expect(0);
    workspace.run("$LH --store shared put vault/a 1").expect_error(2, "over the namespace \"vault\"");
    workspace.run("$LH --store mixed get b").expect_error(2, "layer encrypt");
}

#[test]
fn namespace_of_encrypted_store_is_plain_only_by_force() {
    let workspace =
        encrypted(r#"stack public.toml '"data"' "{ namespace = { name = 'public' } }, { compress = {} }""#);
    workspace.run("$LH --store public.toml put a 1").expect_error(2, "init --force");
    workspace.run("$LH init --force public.toml; $LH --store public.toml put a 1").expect(0);
    workspace.run("$LH --store data put b 1").expect_error(2, "layer encrypt");
}

#[test]
fn plain_value_of_earlier_release_stops_no_copy_by_url() {
    let workspace = encrypted(
        "echo plain > data/stray; $LH --store data snapshot create backup
         encrypted new.toml restored 1; $LH init new.toml; $LH --store restored snapshot restore backup
         $LH migrate data moved --offline",
    );
    for store in ["restored", "moved"] {
        workspace.run(&format!("cmp data/stray {store}/stray; cmp data/a {store}/a")).expect(0);
        workspace.run(&format!("$LH --store {store} put b 1")).expect_error(2, "layer encrypt");
    }
}

#[test]
fn plain_values_are_not_copied_into_encrypted_store() {
    let workspace = encrypted(
        r#"stack lz4.toml '"plain"' '{ compress = {} }'; $LH init lz4.toml; $LH --store plain put b classified
           $LH --store plain snapshot create backup; encrypted new.toml new 1; $LH init new.toml"#,
    );
    for command in ["--store new snapshot restore backup", "migrate plain new --offline"] {
        assert_ne!(workspace.run(&format!("$LH {command}")).code, 0, "{command}");
        assert!(!workspace.path("new/b").exists(), "{command}");
    }
}

#[test]
fn route_with_a_plain_store_changes_between_encrypted_ones() {
    let workspace = encrypted(
        r#"encrypted fast.toml fast 1; public='{ keys = "public/**", url = "public" }'
           stack old.toml "[$public, { url = 'stack.toml' }]"; $LH init old.toml
           stack new.toml "[$public, { keys = 'a', url = 'fast.toml' }, { url = 'stack.toml' }]""#,
    );
    workspace.run("$LH routes change old.toml new.toml; $LH --store new.toml get a").expect(0);
    assert_no_plain_text(&workspace);
}

#[test]
fn old_store_gets_its_record_at_the_next_write() {
    let workspace = encrypted("rm data/_leasehold%/frames");
    workspace.run("$LH get a; $LH check --read; test ! -e data/_leasehold%/frames").expect(0);
    workspace.run("$LH put b 2 > version; $LH --store data put a plain").expect_error(2, "layer encrypt");
}

#[test]
fn record_follows_values_that_are_copied_unchanged() {
    let workspace = encrypted(
        r#"$LH --store data snapshot create backup; $LH --store restored snapshot restore backup
           $LH migrate data moved --offline
           stack mirror.toml '{ home = "moved", copies = ["replica"] }' "$secret"
           $LH init mirror.toml; $LH mirror run mirror.toml; $LH mirror restore recovered replica
           stack route.toml '[{ keys = "x/**", url = "x" }, { url = "rest" }]' "$secret"
           encrypted recovered.toml recovered 1; $LH detach recovered.toml
           $LH routes change recovered.toml route.toml
           stack plain.toml '[{ keys = "x/**", url = "x" }, { url = "rest" }]'"#,
    );
    for store in ["restored", "moved", "plain.toml"] {
        workspace.run(&format!("$LH --store {store} put x/b classified")).expect_error(2, "layer encrypt");
    }
    workspace.run("$LH --store replica get a").expect_error(2, "layer encrypt");
    assert_eq!(workspace.run("$LH --store route.toml get a").expect(0).stdout, "classified");
    assert_no_plain_text(&workspace);
}

#[test]
fn decrypted_copy_into_bare_url_is_refused() {
    let workspace = encrypted(
        r#"stack mirror.toml '{ home = "stack.toml", copies = ["replica"] }'
           stack tier.toml '{ hot = "stack.toml", cold = "cold" }'
           stack parts.toml '{ partitions = ["stack.toml", "second"] }'
           stack route.toml '[{ keys = "a", url = "other" }, { url = "stack.toml" }]'"#,
    );
    for command in [
        "snapshot create backup",
        "init mirror.toml",
        "init tier.toml",
        "init parts.toml",
        "migrate stack.toml new",
        "routes change stack.toml route.toml",
    ] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "would receive them as plain text");
    }
    let script = r#"encrypted safe.toml safe 1; echo 'store = { home = "stack.toml", copies = ["safe.toml"] }' > one.toml
        sed 's/]/, "replica"]/' one.toml > two.toml; $LH init one.toml > /dev/null; $LH mirror set-copies two.toml"#;
    workspace.run(&format!("{ENCRYPTED}\n{script}")).expect_error(2, "would receive them as plain text");
    assert_no_plain_text(&workspace);
}

#[test]
fn plain_copy_continues_and_fails_check_until_it_is_named() {
    let workspace = encrypted(
        r#"stack backup.toml '"backup"'; stack replica.toml '"replica"'
           stack named.toml '{ home = "stack.toml", copies = ["replica.toml"] }'
           stack bare.toml '{ home = "stack.toml", copies = ["replica"] }'
           $LH init named.toml; $LH --store named.toml snapshot create backup.toml"#,
    );
    workspace
        .run("export LEASEHOLD_STORE=bare.toml; $LH put b 2; $LH mirror run; $LH snapshot create backup")
        .expect(0);
    for arguments in ["bare.toml --repository backup.toml", "named.toml --repository backup"] {
        let outcome = workspace.run(&format!("$LH check {arguments}")).expect(1);
        assert!(outcome.stderr.contains("has them as plain text"), "{outcome:?}");
    }
    workspace.run("$LH check named.toml --repository backup.toml").expect(0);
}

#[test]
fn plain_store_with_encrypted_replica_is_saved_by_url() {
    let script = r#"encrypted far.toml far 1; stack mirror.toml '{ home = "near", copies = ["far.toml"] }'
        export LEASEHOLD_STORE=mirror.toml; $LH init; $LH put a 1; $LH mirror run; $LH snapshot create backup"#;
    encrypted(script).run("$LH check mirror.toml --repository backup").expect(0);
}

#[test]
fn write_to_a_part_by_its_url_is_refused() {
    let workspace = encrypted(
        r#"stack mirror.toml '{ home = "primary", copies = ["replica"] }'
           stack parts.toml '{ partitions = ["one", "two"] }'
           stack route.toml '[{ keys = "x/**", url = "x" }, { url = "former" }]'
           $LH init mirror.toml; $LH init parts.toml; $LH init former; $LH --store former put x/a 1
           $LH routes change former route.toml"#,
    );
    for store in ["replica", "one", "two", "x", "former"] {
        for command in ["put x/a 2", "del x/a", "incr n"] {
            workspace.run(&format!("$LH --store {store} {command}")).expect_error(2, "use their stack file");
        }
    }
    workspace.run("$LH --store primary put a 1; $LH mirror run mirror.toml").expect(0);
    // The combined stores cannot reach the keys that they hide.
    workspace.run("echo 1 > x/stray; $LH --store x del stray; $LH check route.toml").expect(0);
    workspace.run("echo 1 > two/stray; $LH --store two del stray; test ! -e two/stray").expect(0);
}

#[tokio::test]
async fn fenced_value_is_read_only_without_its_header() {
    let workspace = encrypted("");
    let store = leasehold::open(workspace.path("stack.toml").to_str().unwrap()).await.unwrap();
    let leases = Leases::connect(store.clone(), Node::new("writer").unwrap()).await.unwrap();
    let lease = leases.acquire("job").await.unwrap();
    let fenced = lease.fenced(store);
    fenced.put("state", "ready").await.unwrap();
    fenced.put("gone", "1").await.unwrap();
    fenced.delete("gone").await.unwrap();

    for command in ["get state", "update state -- cat", "watch state"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "--unfenced");
    }
    assert_eq!(workspace.run("$LH get state --unfenced").expect(0).stdout, "ready");
    let watch = Running::start(workspace.shell("exec $LH watch state --raw"));
    assert!(watch.next_line().starts_with("leasehold-fenced/1 "));
    workspace.run("$LH get gone --unfenced").expect_error(1, "there is no key");
    assert!(workspace.run("$LH get state --raw").expect(0).stdout.starts_with("leasehold-fenced/1 "));

    fenced.put("gone/below", "2").await.unwrap();
    workspace.run("$LH put plain text").expect(0);
    assert_eq!(workspace.run("$LH ls --unfenced --limit 2").expect(0).stdout, "a\ngone/below\n");
    assert!(workspace.run("$LH ls state --unfenced --json").expect(0).stdout.contains("\"size\":5,"));
    for _ in 0..2 {
        let export = "$LH export files --unfenced >&2 && cat files/gone/below files/plain files/state";
        assert_eq!(workspace.run(export).expect(0).stdout, "2textready");
    }
}
