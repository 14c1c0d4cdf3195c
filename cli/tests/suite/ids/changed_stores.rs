//! The command `ids` on stores that were combined, moved or restored.

use crate::support::{bucket::Bucket, workspace::workspace};

#[test]
#[cfg(target_os = "linux")]
fn sequence_behind_a_route_is_reported() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = '_cluster/**', url = 'records' }, { url = 'data' }]"
        $LH init data; $LH --store data put a 1; $LH routes change data stack.toml; $LH check"#,
    );
    // An earlier release allocates ids there.
    workspace.run("mkdir -p data/_cluster%/ids%/s%; echo 1 > data/_cluster%/ids%/s%/pool").expect(0);
    assert!(workspace.run("$LH check").expect(1).stderr.contains("hides keys"));
}

#[test]
#[cfg(target_os = "linux")]
fn moved_hot_store_allocates_no_id() {
    let workspace = workspace(
        r#"stack stack.toml "{ hot = 'old', cold = 'cold' }"; $LH init; $LH put a 1
        sed -i "s/'old'/'new'/" stack.toml; $LH tier move --from old"#,
    );
    workspace.run("$LH --store old ids allocate s 1").expect_error(2, "accepts no writes");
}

#[test]
#[cfg(target_os = "linux")]
fn replica_allocates_no_ids() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }" "$app"; stack one.toml "'replica'" "$app"
        $LH init; $LH put a 1"#,
    );
    workspace.run("$LH --store one.toml ids allocate s 1").expect_error(2, "copy 1 of a mirror");
}

#[test]
#[cfg(target_os = "linux")]
fn hot_store_in_a_route_starts_no_sequence_again() {
    let workspace = workspace(
        r#"stack tier.toml "{ hot = 'data', cold = 'cold' }"; $LH init tier.toml; $LH --store data ids allocate a 1
        stack stack.toml "[{ keys = 'b', url = 'tier.toml' }, { url = 'rest' }]"; $LH routes change tier.toml stack.toml"#,
    );
    for command in ["ids allocate a 1", "put a 1"] {
        workspace.run(&format!("$LH --store data {command}")).expect_error(2, "store 2 of a route");
    }
}

#[test]
fn former_url_of_a_route_starts_no_second_sequence() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = ['a, b', '_cluster/**'], url = 'fast' }, { url = 'data' }]"
        $LH init data; $LH --store data put a 1; $LH --store data ids allocate orders 5; $LH routes change data stack.toml"#,
    );
    assert!(workspace.run("$LH --store data ids allocate orders 5").expect(2).stderr.contains("of a route"));
    workspace.run("$LH lock job -- true; $LH ids allocate users 5").expect(0);
}

#[test]
fn records_of_atomic_are_no_other_namespace() {
    let workspace = workspace(
        r#"stack stack.toml "{ home = 'data', copies = ['replica'] }" "$app, { atomic = {} }"
        $LH init; $LH put a 1; $LH maintain; rm -r data"#,
    );
    workspace.run("$LH mirror restore").expect(0);
}

#[test]
fn ids_are_not_raised_in_a_replica_below_the_store() {
    for layers in ["", "$app"] {
        let bucket = Bucket::start();
        let workspace = workspace(&format!(
            r#"stack stack.toml "{{ home = 'data', copies = ['s3://tests/replica'] }}" "{layers}""#
        ));
        let run = |script: &str| workspace.run(&format!("{}; {script}", bucket.shell_settings()));
        run("$LH init; $LH put a 1; $LH ids allocate a 5; $LH maintain; $LH snapshot create backup")
            .expect(0);
        for command in ["snapshot restore backup", "adopt"] {
            run(&format!("$LH --store s3://tests {command}")).expect(0);
            run("$LH maintain && $LH check").expect(0);
        }
    }
}

#[test]
fn unfinished_recovery_hands_out_no_ids() {
    for (store, recover) in [
        ("{ home = 'data', copies = ['shared'] }", "mirror restore"),
        ("{ hot = 'data', cold = 'shared', min-idle = '0s', min-bytes = '1KiB' }", "tier recover"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; $LH init; seq 999 | $LH put a -; seq 99999 | $LH put b -
            $LH ids allocate orders 1; $LH maintain"#
        ));
        let stopped = workspace.run(&format!("trap '' XFSZ; ulimit -f 100; $LH {recover} new shared"));
        assert_ne!(stopped.code, 0);
        for command in ["ids allocate orders 1", "incr n", "lock a -- true", "adopt", "check"] {
            let refused = workspace.run(&format!("$LH --store new {command}"));
            assert!(
                refused.code != 0 && refused.stderr.contains("has not ended"),
                "{command}: {}",
                refused.stderr
            );
        }
        workspace.run(&format!("$LH {recover} whole shared; $LH --store whole incr n")).expect(0);
    }
}

#[test]
fn store_whose_route_change_was_interrupted_gives_no_ids() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = 'hot/**', url = 'old' }, { url = 'new' }]"
        $LH init old; seq 99999 | $LH --store old put a -; $LH --store old ids allocate s 1"#,
    );
    workspace.run("trap '' XFSZ; ulimit -f 100; $LH routes change old stack.toml").expect(2);
    for command in ["ids allocate s 1", "incr n", "put b 1 --if-absent"] {
        assert!(
            workspace.run(&format!("$LH --store old {command}")).expect(2).stderr.contains("has not ended")
        );
    }
    workspace.run("$LH --store old put c 1").expect_error(2, "has not ended");
    workspace.run("$LH routes change old stack.toml; $LH ids allocate s 1").expect(0);
}

#[test]
fn margin_that_leaves_no_ids_is_refused() {
    let workspace =
        workspace(r#"stack stack.toml "'data'"; $LH init; $LH put a 1; $LH snapshot create backup"#);
    for command in ["snapshot restore backup", "adopt", "mirror run --accept-older-home", "node recover a"] {
        let refused = workspace.run(&format!("$LH {command} --skip-ids {}", u64::MAX));
        assert!(refused.expect(2).stderr.contains("too few ids"), "{command}");
    }
    workspace.run(&format!("$LH adopt --skip-ids {} && $LH ids allocate a 1", 1_u64 << 62)).expect(0);
}
