//! The command `mirror sync` after a change of the primary.

use crate::support::workspace::{Workspace, workspace};

#[test]
#[cfg(target_os = "linux")]
fn only_a_regular_sync_empties_the_trash() {
    let Some(library) = crate::support::faketime::faketime_library() else { return };
    let later = format!("export LD_PRELOAD={library:?} FAKETIME=+10d NO_FAKE_STAT=1");
    for command in [
        "rm -r data; $LH mirror restore",
        r#"sed -i "s/'replica'/&, 'second'/" stack.toml; $LH mirror set-copies"#,
        "rm -r data; mv old data; $LH adopt --accept-older",
        "rm -r data; mv old data; $LH mirror run --accept-older-home",
    ] {
        let workspace = workspace(
            r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"; $LH init; $LH put a 1; $LH put lost 1; $LH maintain
            rm data/lost; cp -a data old; $LH maintain --grace 30d"#,
        );
        let is_kept_after = |command: &str| {
            workspace.run(&format!("{later}; {command}")).expect(0);
            workspace.run("$LH mirror kept").stdout.contains("lost")
        };
        assert!(is_kept_after(command), "{command}");
        assert!(!is_kept_after("$LH maintain"), "{command}");
    }
}

#[test]
fn sync_without_the_key_writes_no_plain_sequence() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }" "$secret"; head -1 stack.toml > timer.toml
        $LH init; $LH put a 1; $LH maintain; cp -al data image; $LH ids allocate orders 5; $LH maintain
        rm -r data/*; cp -al image/* data; $LH mirror run timer.toml --accept-older-home"#,
    );
    workspace.run("$LH adopt; $LH ids allocate orders 5").expect(0);
}

#[test]
fn replaced_primary_overwrites_nothing_in_the_replica() {
    let workspace = workspace(
        r#"for at in old new; do stack $at.toml "{ home = '$at', copies = ['replica'], wait-for-copies = true }"; done
        $LH init old.toml; $LH --store old.toml log create jobs; $LH maintain old.toml; mkfifo input output
        $LH --store old.toml log append jobs --positions < input > output 2> errors & exec 7> input 8< output
        echo first >&7; read _ <&8
        $LH mirror restore new.toml --force 7>&-; echo new | $LH --store new.toml log append jobs
        echo old >&7; exec 7>&-; wait $! || true; $LH mirror restore trial replica"#,
    );
    assert_eq!(workspace.run("$LH --store trial log read jobs").stdout, "first\nnew\n");
}

#[test]
fn quiet_sync_reports_the_values_that_the_primary_has_lost() {
    let workspace = Workspace::new(
        r#"echo 'store = { home = "fs:data", copies = ["fs:replica"] }' > stack.toml
        $LH init; $LH put a 1; $LH put b 2; $LH maintain; rm data/a"#,
    );
    assert!(workspace.run("$LH maintain -q").expect(0).stderr.contains("in the trash"));
}

#[test]
fn link_or_foreign_name_fails_syncs_and_snapshots() {
    for change in ["mv data/a moved; ln -s ../moved data/a", r#"touch "data/$(printf '\377')""#] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['replica'] }}"; $LH init; $LH put a 1; $LH put b 1; {change}"#
        ));
        workspace.run("$LH snapshot create backup").expect(4);
        workspace.run("$LH mirror run").expect(4);
    }
}
