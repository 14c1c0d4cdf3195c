//! Replicas that miss some writes of a compaction, a snapshot or a writer that waits for them.

use crate::support::workspace::workspace;

#[test]
fn replica_by_its_url_deletes_only_tombstones() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }"
        $LH init; $LH put a 1; $LH put b 2; $LH del a; $LH mirror run; test -e replica/a"#,
    );
    workspace.run("$LH --store replica del b").expect_error(2, "use their stack file");
    workspace.run("$LH --store replica del a && test ! -e replica/a && $LH check").expect(0);
}

#[test]
#[cfg(feature = "sqlite")]
fn replica_that_refuses_a_segment_keeps_its_slots() {
    let workspace = workspace(&format!(
        r#"stack stack.toml "{{ home = 'data', copies = ['sqlite:replica.db'] }}"
        $LH init; seq 3 | $LH log append jobs; $LH mirror run; {}; $LH log compact jobs"#,
        refuse("%/segments/%")
    ));
    assert_eq!(workspace.run("$LH --store sqlite:replica.db log read jobs").expect(0).stdout, "1\n2\n3\n");
}

#[test]
#[cfg(feature = "sqlite")]
fn waiting_writer_acknowledges_nothing_that_a_replica_lacks() {
    for (layers, keys, command) in [
        ("", "%/slots/%", "$LH init; echo 1 | $LH log append jobs"),
        ("", "%/pool", "$LH ids allocate a 1"),
        ("", "%locks/a", "$LH lock -n a -- true"),
        (
            "",
            "%/catalog",
            "$LH init source; $LH --store source put a 1; $LH --store source snapshot create stack.toml",
        ),
        ("{ atomic = {} }", "%/commits/%", "$LH transact --put a 1 --put b 2"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['sqlite:replica.db'], wait-for-copies = true }}" "{layers}"
            $LH init; $LH log create jobs; {}"#,
            refuse(keys)
        ));
        let outcome = workspace.run(command);
        assert!(outcome.code >= 3 && outcome.stderr.contains("replica"), "{outcome:?}");
    }
}

#[test]
#[cfg(feature = "sqlite")]
fn repeated_copy_waits_for_the_replica_of_an_equal_value() {
    for command in ["$LH init; $LH import files", "$LH snapshot restore backup"] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['sqlite:replica.db'], wait-for-copies = true }}"
            $LH init old; $LH --store old put a 1; $LH --store old export files; $LH --store old snapshot create backup
            $LH init; {}"#,
            refuse("a")
        ));
        assert_ne!(workspace.run(command).code, 0);
        assert!(workspace.run(command).expect(4).stderr.contains("a replica can lack"));
        workspace.run(&format!("sqlite3 replica.db 'drop trigger refuse'; {command}")).expect(0);
        assert_eq!(workspace.run("$LH --store sqlite:replica.db get a").expect(0).stdout, "1");
    }
}

#[test]
fn replica_of_a_replica_receives_the_writes_of_a_command() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['inner.toml'] }"
        stack inner.toml "{ home = 'first', copies = ['second'] }"; $LH init; $LH maintain
        for key in 1 2 3 4 5; do $LH put $key 1; done"#,
    );
    assert_eq!(workspace.run("$LH --store second ls").expect(0).stdout, "1\n2\n3\n4\n5\n");
}

#[test]
#[cfg(feature = "sqlite")]
fn change_of_routes_reports_a_replica_without_the_moved_values() {
    let workspace = workspace(&format!(
        r#"stack mirror.toml "{{ home = 'added', copies = ['sqlite:replica.db'] }}"; $LH init mirror.toml; {}
        stack stack.toml "[{{ keys = 'moved', url = 'mirror.toml' }}, {{ url = 'data' }}]"; $LH init data; $LH --store data put moved 1"#,
        refuse("moved")
    ));
    let outcome = workspace.run("$LH routes change data stack.toml").expect(0);
    assert!(outcome.stderr.contains("replicas can lack the moved values"), "{outcome:?}");
}

/// Returns a command after which the replica refuses new keys that match `pattern`.
#[cfg(feature = "sqlite")]
fn refuse(pattern: &str) -> String {
    format!(
        r#"sqlite3 replica.db "create trigger refuse before insert on leasehold
        when cast(new.key as text) like '{pattern}' begin select raise(fail, 'refused'); end""#
    )
}

#[test]
fn failed_part_of_a_primary_stops_no_other_key() {
    let workspace = workspace(
        r#"stack parts.toml "[{ keys = 'u/**', url = 'second' }, { url = 'first' }]"
        stack stack.toml "{ home = 'parts.toml', copies = ['replica'] }"; $LH init; $LH put u/a 1; $LH maintain"#,
    );
    workspace.run("mv second away; $LH put b 2; $LH --store replica get b").expect(0);
}
