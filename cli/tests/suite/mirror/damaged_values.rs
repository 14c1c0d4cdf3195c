//! Damaged values in a mirror that has the layer `encrypt` or `verify` above it.

use std::{fs::File, os::unix::fs::FileExt};

use crate::support::workspace::{Workspace, workspace};

/// Returns a mirror for each order of layers. Its replicas are `one` and `two`.
fn mirrors() -> [Workspace; 3] {
    let (encrypt, namespace) =
        ("{ encrypt = { keys = [{ id = 'k', file = 'key' }] } }", "{ namespace = { name = 'app' } }");
    [["{ verify = {} }", namespace], [encrypt, namespace], [namespace, encrypt]].map(|[lower, upper]| {
        Workspace::new(&format!(
            r#"(umask 077; printf %064d 1 > key)
            stack() {{ echo "store = $1"; echo "layer = [{lower}, {upper}]"; }}
            stack "{{ home = 'fs:home', copies = ['fs:one', 'fs:two'] }}" > stack.toml
            for name in home one two; do stack "'fs:$name'" > $name.toml; done
            printf %0300d 7 | $LH put a -; $LH maintain"#
        ))
    })
}

fn value_file(workspace: &Workspace, store: &str) -> File {
    File::options().write(true).open(workspace.path(&format!("{store}/app%/a"))).unwrap()
}

/// Changes bytes of the value, and keeps its version.
fn damage(workspace: &Workspace, store: &str) {
    let file = value_file(workspace, store);
    let time = file.metadata().unwrap().modified().unwrap();
    file.write_all_at(b"damaged!", 200).unwrap();
    file.set_modified(time).unwrap();
}

#[track_caller]
fn assert_intact(workspace: &Workspace, stores: &[&str]) {
    for store in stores {
        let read = workspace.run(&format!("$LH --store {store}.toml get a")).expect(0);
        assert_eq!(read.stdout, format!("{:0300}", 7));
    }
}

#[test]
fn heal_restores_a_damaged_primary() {
    for workspace in mirrors() {
        damage(&workspace, "home");
        workspace.run("$LH mirror verify --heal").expect(0);
        assert_intact(&workspace, &["home", "one", "two"]);
    }
}

#[test]
fn sync_of_a_truncated_value_keeps_the_replicas() {
    for workspace in mirrors() {
        value_file(&workspace, "home").set_len(200).unwrap();
        assert!(workspace.run("$LH maintain").expect(4).stderr.contains("damaged in the primary"));
        assert_intact(&workspace, &["one", "two"]);
        workspace.run("$LH --store one.toml get a | $LH put a -; $LH maintain; $LH check --read").expect(0);
    }
}

#[test]
fn restore_prefers_the_intact_replica() {
    for workspace in mirrors() {
        damage(&workspace, "one");
        workspace.run("rm -r home; $LH mirror restore").expect(0);
        assert_intact(&workspace, &["home", "one", "two"]);
    }
}

#[test]
fn restore_without_an_intact_replica_fails() {
    for workspace in mirrors() {
        damage(&workspace, "one");
        damage(&workspace, "two");
        assert!(
            workspace
                .run("rm -r home; $LH mirror restore")
                .expect(4)
                .stderr
                .contains("1 restored value is damaged")
        );
    }
}

#[test]
fn link_or_foreign_name_fails_syncs_and_snapshots() {
    for change in ["mv data/a moved; ln -s ../moved data/a", r#"touch "data/$(printf '\377')""#] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['replica'] }}"; $LH put a 1; $LH put b 1; {change}"#
        ));
        workspace.run("$LH snapshot create backup").expect(4);
        workspace.run("$LH mirror run").expect(4);
    }
}

#[test]
fn test_of_the_replica_for_locks_fails_no_sync() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH put a 1; $LH maintain
        $LH --store replica put _locks/.preflight/result-1 other --force"#,
    );
    workspace.run("$LH maintain").expect(0);
}

#[test]
fn heal_without_the_layer_keeps_the_intact_value() {
    for workspace in mirrors() {
        damage(&workspace, "home");
        let heal = "head -1 stack.toml > bare.toml; $LH mirror verify bare.toml --heal";
        workspace.run(heal).expect(0);
        workspace.run("$LH mirror recover --since 1h").expect(0);
        assert_intact(&workspace, &["home", "one", "two"]);
    }
}
