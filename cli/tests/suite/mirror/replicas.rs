//! Which stores can become replicas, and what commands may do with a replica.

use crate::support::{
    bucket::Bucket,
    workspace::{Workspace, workspace},
};

#[test]
fn removed_replica_stops_no_program_of_the_primary() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH put a 1; $LH maintain
        sed s/replica/other/ stack.toml > staging.toml"#,
    );
    assert!(workspace.run("$LH mirror set-copies staging.toml").expect(0).stderr.contains("/data; restart"));
    assert_eq!(workspace.run("$LH put a 2 >&2 && $LH get a").expect(0).stdout, "2");
    assert_eq!(workspace.run("$LH --store replica get a").expect(0).stdout, "1");
    for job in ["maintain", "check"] {
        assert!(workspace.run(&format!("$LH {job}")).expect(4).stderr.contains("has removed this replica"));
    }
    workspace.run("$LH snapshot create backup").expect(0);
    workspace.run("$LH mirror set-copies; $LH check --read").expect(0);
}

#[test]
fn emptied_replica_stops_no_program_of_the_primary() {
    let bucket = Bucket::start();
    let workspace = workspace(&format!(
        r#"{}; stack stack.toml "{{ home = 'data', copies = ['s3://tests/replica'] }}"; $LH init; $LH put a 1; $LH maintain
        rm -r "$objects/replica%""#,
        bucket.shell_settings()
    ));
    let run = |commands: &str| workspace.run(&format!("{}; {commands}", bucket.shell_settings()));
    assert_eq!(run("$LH put b 2 >&2 && $LH lock job -- $LH get a").expect(0).stdout, "1");
    assert!(run("$LH maintain").expect(4).stderr.contains("mirror set-copies"));
    run(r#"test ! -e "$objects/replica%""#).expect(0);
    run("$LH mirror set-copies && $LH check --read").expect(0);
    assert_eq!(run("$LH --store s3://tests/replica get b").expect(0).stdout, "2");
}

#[test]
fn mistyped_prefix_of_a_replica_warns_once() {
    let bucket = Bucket::start();
    let workspace = workspace(&format!(
        r#"{}; stack stack.toml "{{ home = 'data', copies = ['s3://tests/replica'] }}"; $LH init
        sed s/replica/replika/ stack.toml > typo.toml"#,
        bucket.shell_settings()
    ));
    let run = |commands: &str| workspace.run(&format!("{}; {commands}", bucket.shell_settings()));
    for command in ["put a 1", "lock job -- true"] {
        assert_eq!(run(&format!("$LH {command}")).expect(0).stderr, "");
        let warnings = run(&format!("$LH --store typo.toml {command}")).expect(0).stderr.clone();
        assert_eq!(warnings.matches("mirror set-copies").count(), 1, "{warnings}");
    }
    run(r#"test ! -e "$objects/replika%""#).expect(0);
}

#[test]
fn worker_on_a_replica_stops_no_sync() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; seq 3 | $LH log append jobs; $LH maintain"#,
    );
    workspace
        .run("$LH --store replica log consume jobs --group g --until-empty -- true")
        .expect_error(2, "copy 1 of a mirror");
    workspace.run("$LH maintain").expect(0);
}

#[test]
#[cfg(target_os = "linux")]
fn replica_accepts_no_append_and_no_lock() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH log create jobs; $LH maintain"#,
    );
    workspace.run("echo job | $LH --store replica log append jobs").expect_error(2, "copy 1 of a mirror");
    workspace.run("$LH lock used -- true; $LH maintain").expect(0);
    for command in ["lock new", "lock used", "elect leader"] {
        workspace
            .run(&format!("$LH --store replica {command} -- true"))
            .expect_error(2, "copy 1 of a mirror");
    }
    workspace.run("$LH maintain && $LH mirror verify").expect(0);
}

#[test]
fn inspection_of_a_replica_writes_nothing() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH put a 1; $LH maintain"#,
    );
    let before = workspace.files();
    for (command, code) in [("locks", 0), ("leader a", 1), ("cluster status", 0), ("cluster members", 0)] {
        workspace.run(&format!("$LH --store replica {command}")).expect(code);
        workspace.assert_unchanged(&before);
    }
}

#[test]
fn store_with_values_does_not_become_a_replica() {
    let workspace = Workspace::new(
        r#"echo 'store = { home = "fs:data", copies = ["fs:other"] }' > stack.toml
        $LH init data; $LH --store data put a 1; $LH init other; $LH --store other put b 2"#,
    );
    workspace.run("$LH get a").expect_error(2, "use an empty store");
    workspace.run("$LH check data; $LH check other").expect(0);
}

#[test]
fn replica_loses_no_blocks_or_snapshots_of_others() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['a'] }"; $LH init; $LH put value 1; $LH maintain"#,
    );
    workspace.run("$LH log create jobs --block-store a").expect_error(2, "part of a combined store");
    let nest = "$LH snapshot create backup; mkdir a/inner%; cp -a backup/_snapshots% a/inner%";
    workspace.run(nest).expect(0);
    workspace.run("$LH mirror run --replace-foreign").expect(4);
    workspace.run("diff -r backup/_snapshots% a/inner%/_snapshots%").expect(0);
}
