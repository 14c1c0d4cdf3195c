//! Stack files that lack a replica which was added later.

use crate::support::workspace::workspace;

const MIRROR: &str = "{ home = 'first', copies = ['second'] }";

#[test]
fn file_without_an_added_replica_is_not_rekeyed() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "{MIRROR}" "$secret"; sed "s/'second'/&, 'third'/" stack.toml > new.toml
        $LH put a 1; $LH maintain; $LH mirror set-copies new.toml"#
    ));
    for command in ["rekey", "adopt"] {
        workspace.run(&format!("$LH {command}")).expect_error(2, "has 2 replicas");
    }
    assert!(workspace.run("$LH check").expect(1).stderr.contains("has 2 replicas"));
    assert!(workspace.run("$LH maintain").expect(4).stderr.contains("has 2 replicas"));
    workspace.run("$LH mirror set-copies && $LH rekey && $LH check").expect(0);
}

#[test]
fn check_of_a_repository_reports_an_omitted_replica() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "'data'"; stack old.toml "{MIRROR}"; sed "s/'second'/&, 'third'/" old.toml > new.toml
        $LH put a 1; $LH init old.toml; $LH snapshot create old.toml; $LH mirror set-copies new.toml"#
    ));
    workspace.run("$LH check --repository new.toml").expect(0);
    assert!(workspace.run("$LH check --repository old.toml").expect(1).stderr.contains("has 2 replicas"));
}
