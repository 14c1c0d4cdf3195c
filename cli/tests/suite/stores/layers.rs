//! The command protects the values of layers, however they were added and recorded.

use leasehold::layers::{Compress, Encrypt, KeyRing};

use crate::support::workspace::{Workspace, workspace};

/// Creates the store `data` with encrypted values, and without a record, as 0.1.4 has left it.
///
/// `wrong.toml` has another key under the same id.
fn store_without_record() -> Workspace {
    workspace(
        r#"stack stack.toml "'data'" "$secret"; $LH init; $LH put b 1; $LH put c 2; rm data/_leasehold%/frames
        sed 's/"key"/"other"/' stack.toml > wrong.toml; (umask 077; printf %064d 2 > other)"#,
    )
}

#[tokio::test]
async fn values_of_layers_in_code_are_not_destroyed() {
    let workspace = Workspace::new("$LH init data; mkdir files; echo plain > files/secret");
    let store = leasehold::open(workspace.path("data").to_str().unwrap()).await.unwrap();
    let encrypted = store.clone().layer(Encrypt::new(KeyRing::new("1", [7; 32]).unwrap()));
    encrypted.put("secret", "classified").await.unwrap();
    store.clone().layer(Compress::default()).put("packed", "1".repeat(2_000)).await.unwrap();
    store.put("plain", "1").await.unwrap();
    let run = |command: &str| workspace.run(&format!("$LH --store data {command}"));
    for (key, layer) in [("secret", "layer encrypt"), ("packed", "layer compress")] {
        run(&format!("get {key}")).expect_error(2, layer);
        run(&format!("update {key} -- sh -c 'cat; echo more'")).expect_error(2, layer);
    }
    run("put secret plain").expect_error(2, "layer encrypt");
    assert_ne!(run("import files --replace").code, 0);
    assert_eq!(encrypted.get("secret").await.unwrap().unwrap().text().await.unwrap(), "classified");
    for command in ["put plain 2", "put new 1", "put packed 1", "lock job -- true", "incr plain"] {
        run(command).expect(0);
    }
    // A program knows which of its handles it uses.
    store.put("secret", "public").await.unwrap();
}

#[test]
fn init_with_force_requires_a_layer_that_all_values_have() {
    let workspace = store_without_record();
    let outcome =
        workspace.run("$LH --store data put stray 1; $LH init --force; $LH --store data put stray 2");
    assert!(outcome.expect(0).stderr.contains("\"stray\" was written without the layer encrypt"));
    workspace.run("$LH put stray 3; $LH init --force").expect(0);
    workspace.run("$LH --store data put new 1").expect_error(2, "layer encrypt");
}

#[test]
fn recovered_hot_store_requires_the_layers_of_the_lost_one() {
    for recovery in ["tier recover", "tier recover hot cold"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml '{{ hot = "hot", cold = "cold", min-idle = "0s", min-bytes = "1B" }}' "$secret"
            $LH init; $LH put a 1; $LH tier run; rm -r hot; $LH {recovery}"#
        ));
        workspace.run("$LH --store hot put new 1").expect_error(2, "layer encrypt");
    }
}

#[test]
fn wrong_key_is_not_recorded_beside_values_of_the_right_one() {
    let workspace = store_without_record();
    workspace.run("for _ in 1 2; do $LH --store wrong.toml put a 0; done; $LH put a 3").expect(0);
    workspace.run("$LH put a 4").expect(0);
    workspace.run("$LH --store wrong.toml put a 0").expect_error(2, "another key");
}

#[test]
fn key_is_not_recorded_without_a_value_that_it_decrypts() {
    let workspace = store_without_record();
    let script = "for key in $(seq 9); do $LH --store data put $key plain; done
        $LH put z 1; $LH --store wrong.toml put y 0; $LH put z 2";
    workspace.run(script).expect(0);
}

#[test]
fn routes_do_not_change_beside_a_live_holder() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack new.toml "[{ keys = 'a', url = 'fast' }, { url = 'data' }]"
        $LH init; $LH put a 1"#,
    );
    workspace.run("$LH lock job -- $LH routes change data new.toml").expect_error(2, "stop all programs");
    workspace.run("test ! -e fast/a; $LH routes change data new.toml").expect(0);
}

#[tokio::test]
async fn key_in_a_reserved_folder_is_refused_or_saved() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; $LH init; $LH put --force _snapshots/vm-1 old
        $LH snapshot create backup; $LH --store new snapshot restore backup"#,
    );
    assert_eq!(workspace.run("$LH --store new get _snapshots/vm-1").expect(0).stdout, "old");
    let store = leasehold::open(workspace.path("data").to_str().unwrap()).await.unwrap();
    for key in ["vm/_snapshots/1", "_snapshots/vm-1", "app/_locks/job", "index/_shards/0"] {
        assert!(store.put(key, "1").await.unwrap_err().message().contains("another name"), "{key}");
        assert!(store.increment(key, 1).await.is_err() && store.put_many([(key, "1")]).await[0].is_err());
        assert!(store.update(key, |_| leasehold::Change::Put("1".into())).await.is_err());
    }
    for key in ["vm/_snapshots", "vm/snapshots/1", "my_locks/job", "_other/1"] {
        store.put(key, "1").await.unwrap();
    }
    assert_eq!(store.list("").await.unwrap().len(), 4);
}
