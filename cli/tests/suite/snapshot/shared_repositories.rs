//! Repositories that several stores, or hosts with different keys, use.

use crate::support::workspace::workspace;

/// Puts the key 2 before the key 1 in the stack file `$1`.
const ROTATE: &str = r#"rotate() { sed -i 's/keys = \[/&{ id = "2", file = "next" }, /' $1; }
    (umask 077; printf %064d 2 > next)"#;

#[test]
fn rekey_finds_an_old_key_under_another_id() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "'data'" "$secret"; sed 's/data/backup/; s/"1"/"same"/' stack.toml > repo.toml
        $LH init; $LH put a 1; $LH snapshot create repo.toml; {ROTATE}; rotate stack.toml"#
    ));
    assert!(workspace.run("$LH rekey repo.toml").expect(1).stdout.contains("key \"same\" is needed by"));
    workspace.run(&format!("{ROTATE}; rotate repo.toml; $LH rekey repo.toml")).expect(0);
}

#[test]
fn store_with_only_records_counts_as_empty() {
    for records in ["echo 1 | $LH log append jobs; $LH log delete jobs --force", "$LH maintain app.toml"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'"; stack app.toml "'data'" "$app"; $LH init; $LH put app/a 1; {records}
            $LH snapshot create backup; $LH del app/a"#
        ));
        workspace.run("$LH snapshot create backup").expect(0);
        let pruned = workspace.run("$LH snapshot prune backup --keep 1").expect(0);
        assert!(!pruned.stdout.contains("deleted snapshot"), "{pruned:?}");
    }
}

#[test]
fn prune_through_a_store_deletes_only_in_its_series() {
    let workspace = workspace(
        "$LH init production; $LH init scratch
        for value in 1 2 3; do $LH --store production put a $value; $LH --store production snapshot create backup; done",
    );
    let prune =
        |store| workspace.run(&format!("$LH --store {store} snapshot prune backup --keep 1")).expect(0);
    let pruned = prune("scratch");
    assert!(
        pruned.stderr.contains("has no series") && !pruned.stdout.contains("deleted snapshot"),
        "{pruned:?}"
    );
    workspace.run("for _ in 1 2; do $LH --store scratch snapshot create backup; done").expect(0);
    for (store, deleted) in [("scratch", 1), ("production", 2)] {
        let pruned = prune(store);
        assert_eq!(pruned.stdout.matches("deleted snapshot").count(), deleted, "{pruned:?}");
        assert!(!pruned.stderr.contains("has no series"), "{pruned:?}");
    }
}

#[test]
fn prune_through_a_store_without_identity_finds_its_series() {
    let workspace = workspace(
        r#"stack stack.toml '{ home = "data", copies = ["copy"] }'; $LH init; $LH put a 1; $LH mirror run
        for _ in 1 2; do $LH --store copy snapshot create backup --name nightly; done"#,
    );
    let pruned = workspace.run("$LH --store copy snapshot prune backup --keep 1").expect(0);
    assert_eq!(pruned.stdout.matches("deleted snapshot").count(), 1, "{pruned:?}");
}
