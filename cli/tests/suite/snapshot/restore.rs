//! The state of a store during and after `snapshot restore`.

use crate::support::workspace::{Workspace, workspace};

#[test]
fn store_that_a_timer_has_created_is_marked_by_a_restore() {
    let workspace = workspace(
        "$LH init data; for key in a b c; do $LH --store data put $key 1; done; seq 99999 | $LH --store data put d -
        $LH --store data snapshot create backup; $LH init new; $LH --store new put health 1",
    );
    workspace.run("trap '' XFSZ; ulimit -f 100; $LH --store new snapshot restore backup").expect(2);
    assert!(workspace.run("$LH --store new check").expect(4).stderr.contains("has not ended"));
    workspace.run("$LH --store new snapshot restore backup; $LH --store new check").expect(0);
}

#[test]
fn restore_raises_the_first_ids_of_a_known_namespace() {
    for trace in ["echo 1 | $LH log append jobs", "$LH init other; $LH put a 1; $LH snapshot create other"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "$app"; $LH init; {trace}; $LH --store data snapshot create backup
            rm -r data; $LH --store data snapshot restore backup"#
        ));
        assert!(!workspace.run("$LH ids allocate orders 5").expect(0).stdout.contains(":0-5:"), "{trace}");
    }
}

#[test]
fn restore_does_not_combine_a_store_with_values() {
    let workspace = Workspace::new(
        r#"echo 'store = { hot = "fs:data", cold = "fs:cold" }' > stack.toml
        $LH init backup; $LH init data; $LH --store data put a old; $LH --store data snapshot create backup"#,
    );
    for flags in ["--dry-run", "--replace"] {
        workspace.run(&format!("$LH snapshot restore backup {flags}")).expect_error(2, "has values");
        workspace.run("$LH init cold").expect(0);
    }
    workspace.run("$LH check data --repository backup; $LH init; $LH snapshot restore backup").expect(0);
}

#[test]
fn first_restore_mentions_ids_only_if_there_are_any() {
    let workspace =
        workspace(r#"stack stack.toml "'data'"; $LH init; $LH put a 1; $LH snapshot create backup"#);
    let without = workspace.run("$LH --store first snapshot restore backup 2>&1").expect(0).stdout;
    assert!(["raised", "-ids", " ids"].iter().all(|words| !without.contains(words)), "{without}");
    workspace.run("$LH ids allocate orders 1; $LH snapshot create backup").expect(0);
    let with = workspace.run("$LH --store second snapshot restore backup").expect(0);
    assert!(
        with.stdout.contains("raised the ids of 1 sequence") && !with.stderr.contains("adopt"),
        "{with:?}"
    );
}
