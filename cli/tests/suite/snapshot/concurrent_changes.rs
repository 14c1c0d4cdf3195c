//! Changes of a store while a slow snapshot of it is created.

use crate::support::workspace::{Workspace, workspace};

/// Defines `start RATE`, which returns when the slow snapshot `$job` has checked its store.
const START: &str = r#"start() {
    sed "s/^layer = \[/&{ limit = { per-second = $1 } }, /" stack.toml > slow.toml; cp data/_snapshots%/source before
    $LH --store slow.toml snapshot create repo.toml --full & job=$!
    while cmp -s before data/_snapshots%/source && kill -0 $job; do sleep 0.05; done
}"#;

/// Returns a store with 120 values and one snapshot.
fn saved_store(store: &str, layers: &str) -> Workspace {
    workspace(&format!(
        r#"stack stack.toml "{store}" "{layers}"; stack repo.toml "'backup'" "{layers}"; mkdir -p files/a files/z
        for i in $(seq 60); do echo $i > files/a/$i; echo $i > files/z/$i; done
        $LH init; $LH import files; $LH snapshot create repo.toml"#
    ))
}

#[test]
fn snapshot_during_a_move_replaces_no_whole_one() {
    let route = |url| format!("[{{ keys = 'z/**', url = '{url}' }}, {{ url = 'data' }}]");
    for (store, layers, change) in [
        ("'data'".to_owned(), "", "$LH routes change stack.toml new.toml"),
        ("'data'".to_owned(), "$secret", "$LH routes change stack.toml new.toml"),
        (route("first"), "", "$LH routes change stack.toml new.toml"),
        ("'data'".to_owned(), "", "mkdir gone; mv data/* gone"),
        // An older image is copied over the store.
        ("'data'".to_owned(), "", "cp before data/_snapshots%/source; mv data/z% gone"),
    ] {
        let workspace = saved_store(&store, layers);
        let script = format!(
            r#"{START}; sed "1s|=.*|= {}|" stack.toml > new.toml; start 30; {change}; wait $job || true
            unset LEASEHOLD_STORE; $LH snapshot prune repo.toml --keep 1; $LH --store new snapshot restore repo.toml"#,
            route("second")
        );
        workspace.run(&script).expect(0);
        assert_eq!(workspace.run("$LH --store new ls").stdout.lines().count(), 120, "{store}: {change}");
    }
}

#[test]
fn rekey_waits_for_a_snapshot_with_the_old_key() {
    let workspace = saved_store("'data'", "$secret");
    let rotate = r#"(umask 077; printf %064d 2 > next)
        for file in stack repo; do sed 's/keys = \[/&{ id = "2", file = "next" }, /' $file.toml > new-$file.toml; done"#;
    // A killed job cannot be distinguished from a running one.
    let kill =
        "until $LH --store new-stack.toml rekey new-repo.toml -n | grep -q unfinished || ! kill -0 $job; do
        sleep 0.05; done; kill -9 $job";
    workspace.run(&format!("{START}; {rotate}; start 5; {kill}")).expect(0);
    let rekey = "$LH --store new-stack.toml rekey new-repo.toml";
    let report = workspace.run(rekey).expect(1);
    assert!(report.stderr.contains("snapshot prune"), "{report:?}");
    let line = report.stdout.lines().find(|line| line.contains("unfinished snapshots")).unwrap();
    let id = line.rsplit('"').nth(1).unwrap();
    workspace
        .run(&format!(
            "$LH --store new-stack.toml snapshot prune new-repo.toml {id}
            $LH --store new-stack.toml snapshot create new-repo.toml; {rekey}"
        ))
        .expect(0);
}

#[test]
fn snapshot_in_a_repository_that_migrates_is_no_success() {
    let workspace = saved_store("'data'", "");
    // The snapshot can also end before the migration starts.
    let script = format!(
        "{START}; start 30; $LH migrate backup new --offline || true; wait $job || exit 0
        test $($LH snapshot list new | grep -c ' complete') = 2"
    );
    workspace.run(&script).expect(0);
}
