//! Timers whose stack file has the layers of the programs at another place, or has one more.

use crate::{second_generation::workspace, workspace::Workspace};

/// Returns workspaces in which `wrong.toml` does not decompress the key `a` of `right.toml`.
fn with_misplaced_compress() -> [Workspace; 2] {
    [
        r#"stack right.toml "'data'" "{ verify = {} }, $lz4"; stack wrong.toml "'data'" "$lz4, { verify = {} }""#,
        r#"for name in one two; do stack $name.toml "'$name'" "$lz4"; done
        stack right.toml "[{ keys = 'a', url = 'one.toml' }, { url = 'two.toml' }]"
        sed s/one.toml/one/ right.toml > wrong.toml; $LH init wrong.toml"#,
    ]
    .map(|stacks| workspace(&format!("{stacks}; cp right.toml stack.toml; yes | head -n 5000 > lines; $LH put b 1")))
}

#[test]
fn snapshot_with_a_misplaced_layer_is_incomplete() {
    for workspace in with_misplaced_compress() {
        workspace.run("$LH snapshot create backup; $LH put a @lines").expect(0);
        workspace.run("$LH --store wrong.toml snapshot create backup").expect(4);
        workspace.run("$LH snapshot create backup; $LH check --repository backup").expect(0);
    }
}

#[test]
fn first_snapshot_with_a_misplaced_layer_is_not_reused() {
    for workspace in with_misplaced_compress() {
        workspace.run("$LH put a @lines; $LH --store wrong.toml snapshot create backup").expect(0);
        workspace.run("$LH check --repository backup").expect(4);
        workspace.run("$LH snapshot restore backup --replace").expect_error(2, "encoded twice");
        let trial = "$LH --store trial snapshot restore backup; $LH --store trial get a | cmp - lines";
        workspace.run(&format!("$LH snapshot create backup; {trial}")).expect(0);
    }
}

#[test]
fn sync_with_a_misplaced_layer_copies_nothing() {
    for workspace in with_misplaced_compress() {
        let outage = r#"echo "store = { home = 'right.toml', copies = ['replica'] }" > stack.toml; $LH init; $LH maintain
            mv replica away; $LH put a @lines; mv away replica; sed s/right/wrong/ stack.toml > timer.toml"#;
        workspace.run(outage).expect(0);
        workspace.run("$LH mirror run timer.toml").expect_error(2, "lacks the layer compress");
        workspace.run("$LH maintain; $LH --store replica get a | cmp - lines").expect(0);
    }
}

#[test]
fn underlying_store_without_its_compress_is_refused() {
    let regions = "[{ name = 'eu', url = 'data.toml' }, { name = 'us', url = 'other', keys = 'b' }]";
    for (store, command) in [
        (&*format!("{{ region = 'us', write-anywhere = 'a', regions = {regions} }}"), "maintain wrong.toml"),
        ("{ old = 'data.toml', new = 'other' }", "migrate data other --offline"),
        ("{ home = 'data.toml', copies = ['other'] }", "adopt wrong.toml"),
        ("{ home = 'other', copies = ['data.toml'] }", "mirror verify wrong.toml --contents --heal"),
        ("[{ keys = 'a', url = 'data.toml' }, { url = 'other' }]", "routes change wrong.toml other"),
    ] {
        let workspace = workspace(&format!(
            r#"stack data.toml "'data'" "$lz4"; stack stack.toml "{store}"; sed s/data.toml/data/ stack.toml > wrong.toml
            yes | head -n 5000 > lines; grep -q old stack.toml && first=data.toml
            $LH --store ${{first:-stack.toml}} put a @lines; $LH init"#
        ));
        workspace.run(&format!("$LH {command}")).expect_error(2, "lacks the layer compress");
        workspace.run("$LH maintain; $LH get a | cmp - lines").expect(0);
    }
}

#[test]
fn recovery_needs_the_layer_of_its_source() {
    let tiers = "{ hot = 'data', cold = 'other.toml', min-idle = '0s', min-bytes = '64B' }";
    for (store, mistake) in [
        (tiers, "$LH tier recover trial other"),
        (
            "{ home = 'data', copies = ['other.toml'] }",
            "$LH --store data del b; $LH maintain; $LH mirror recover bare.toml --since 1h",
        ),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; sed s/other.toml/other/ stack.toml > bare.toml; stack other.toml "'other'" "$lz4"
            seq 100 | $LH --store bare.toml put a -; $LH maintain bare.toml; yes | head -n 5000 | $LH put b -; $LH maintain"#
        ));
        let refused = workspace.run(mistake);
        assert!(refused.code != 0 && refused.stderr.contains("layer compress"), "{refused:?}");
    }
}

#[test]
fn migration_between_compressed_stores_runs_by_urls() {
    let workspace = workspace(
        r#"for name in old new; do stack $name.toml "'$name'" "$lz4"; done; yes | head -n 5000 > lines
        stack stack.toml "{ old = 'old.toml', new = 'new.toml' }"; $LH --store old.toml put a @lines; $LH init"#,
    );
    workspace.run("$LH migrate old new --offline; $LH --store new.toml get a | cmp - lines").expect(0);
}

#[test]
fn snapshot_through_atomic_locks_no_program_out() {
    let workspace = workspace(r#"stack stack.toml "'data'" '{ atomic = {} }'; $LH --store data put a 1"#);
    workspace.run("$LH snapshot create backup; $LH --store data get a").expect(0);
}

#[test]
fn value_from_before_atomic_is_reported_and_blocks_no_other() {
    for (value, code) in [("@large", 2), ("1 --attribute owner=ada", 4)] {
        let workspace = workspace(&format!(
            r#"for name in stack new; do stack $name.toml "'$name'" '{{ atomic = {{}} }}'; done
            head -c 5000000 /dev/zero > large; $LH --store stack put a {value}; $LH put b 2; $LH snapshot create backup"#
        ));
        assert!(workspace.run("$LH check --repository backup").expect(1).stderr.contains("does not accept"));
        for flag in ["--dry-run", ""] {
            let restore = workspace.run(&format!("$LH --store new.toml snapshot restore backup {flag}"));
            assert!(restore.expect(code).stderr.contains("does not accept some values: 1"));
        }
        assert_eq!(workspace.run("$LH --store new.toml get b").stdout, "2");
    }
}

#[test]
fn error_does_not_advise_to_encrypt_a_record() {
    let workspace = workspace(
        r#"stack stack.toml "[{ keys = 'a', url = 'one' }, { url = 'two' }]"; $LH init
        stack one.toml "'one'" "$secret"; sed -i s/one/one.toml/ stack.toml"#,
    );
    workspace.run("$LH get a").expect_error(4, "use the stack file of its programs");
}

#[test]
fn swapped_layers_restore_and_migrate_nothing() {
    let (atomic, verify, lz4) = ("atomic = {}", "verify = {}", "compress = { codec = 'lz4' }");
    for (first, second) in [(atomic, verify), (atomic, lz4), (lz4, verify)] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{{ {first} }}, {{ {second} }}"; stack job.toml "'data'" "{{ {second} }}, {{ {first} }}"
            yes | head -c 5000 > value; $LH put a @value; $LH snapshot create backup
            mkdir files; echo 1 > files/c"#
        ));
        for command in [
            "--store job.toml snapshot restore backup --replace",
            "--store job.toml import files",
            "migrate job.toml new --offline",
        ] {
            workspace.run(&format!("$LH {command}")).expect(2);
        }
        workspace
            .run("$LH snapshot restore backup --replace; $LH get a | cmp - value; $LH put b 1")
            .expect(0);
    }
}

#[test]
fn migration_without_a_lower_layer_stops_no_writes() {
    for (lower, upper) in
        [("{ atomic = {} }", "{ verify = {} }"), ("{ atomic = {} }", "$secret"), ("$secret", "$lz4")]
    {
        let workspace = workspace(&format!(
            r#"stack stack.toml "'data'" "{lower}, {upper}"; $LH put a 1; $LH maintain
            stack old.toml "'data'" "{upper}"; stack new.toml "'new'" "{upper}""#
        ));
        workspace.run("$LH migrate old.toml new.toml --offline --dry-run").expect(2);
        workspace.run("$LH migrate old.toml new.toml --offline").expect(2);
        workspace.run("$LH put b 1").expect(0);
    }
}

#[test]
fn refused_snapshot_leaves_no_unfinished_one() {
    let workspace = workspace(r#"stack stack.toml "'data'" "{ atomic = {} }"; $LH put a 1"#);
    workspace.run("$LH --store data snapshot create backup").expect_error(2, "Atomic");
    assert!(!workspace.run("$LH snapshot list backup").stdout.contains("unfinished"));
}

#[test]
fn detach_refuses_checksums_that_the_programs_lack() {
    let workspace = workspace(
        r#"stack stack.toml "'data'"; stack job.toml "'clone'" "{ verify = {} }"
        $LH put a 1; $LH ids allocate a 5; $LH maintain; cp -a data clone"#,
    );
    workspace.run("$LH detach job.toml").expect_error(2, "layer verify");
    workspace.run("$LH detach clone; $LH --store clone ids allocate a 5").expect(0);
}

#[test]
fn log_is_not_compacted_through_a_misplaced_layer() {
    for workspace in with_misplaced_compress() {
        workspace.run("echo 1 | $LH log append jobs").expect(0);
        workspace.run("$LH --store wrong.toml log compact jobs").expect_error(2, "at this position");
        workspace.run("$LH log compact jobs").expect(0);
    }
}

#[test]
fn append_refuses_another_order_than_that_of_the_values() {
    let [workspace, _] = with_misplaced_compress();
    workspace.run("$LH put a @lines; echo 1 | $LH log append jobs").expect(0);
    workspace.run("$LH --store wrong.toml log append jobs < lines").expect_error(2, "another position");
}

#[test]
fn log_follows_its_writers_to_other_underlying_stores() {
    let workspace = workspace(
        r#"stack old.toml "'data'" "$lz4"; stack stack.toml "[{ keys = 'a', url = 'one' }, { url = 'old.toml' }]"
        stack first.toml "[{ keys = 'a', url = 'two.toml' }, { url = 'old.toml' }]"; stack two.toml "'two'" "$lz4"
        echo 1 | $LH --store first.toml log append jobs; $LH routes change first.toml stack.toml"#,
    );
    let outcome = workspace.run("echo 2 | $LH log append jobs; $LH maintain >&2; $LH log read jobs");
    assert_eq!(outcome.expect(0).stdout, "1\n2\n");
}

#[test]
fn empty_follower_receives_nothing_in_another_order() {
    for store in ["{ home = 'data', copies = ['right.toml'] }", "{ hot = 'data', cold = 'right.toml' }"] {
        let workspace = workspace(&format!(
            r#"stack right.toml "'other'" "{{ verify = {{}} }}, $lz4"; stack wrong.toml "'other'" "$lz4, {{ verify = {{}} }}"
            stack stack.toml "{store}"; sed s/right/wrong/ stack.toml > timer.toml; $LH put a 1"#
        ));
        workspace.run("$LH maintain timer.toml").expect_error(2, "at this position");
        workspace.run("$LH maintain").expect(0);
    }
}

#[test]
fn repository_receives_no_snapshot_in_another_order() {
    let [workspace, _] = with_misplaced_compress();
    workspace.run("$LH --store source put a @lines; $LH --store source snapshot create right.toml").expect(0);
    workspace.run("$LH --store source snapshot create wrong.toml").expect_error(2, "another order");
    workspace.run("$LH --store source snapshot create right.toml").expect(0);
}

#[test]
fn change_of_stores_records_no_further_layer() {
    let (mirror, tiers) = ("{ home = 'data', copies = ['other'] }", "{ hot = 'data', cold = 'other' }");
    for (store, before, command) in [
        (mirror, "true", "adopt"),
        (mirror, "true", "mirror set-copies"),
        (mirror, "rm -r data", "mirror restore"),
        (tiers, "true", "tier repair"),
        (tiers, "rm -r data", "tier recover"),
        (tiers, "mv data old", "tier move --from old"),
    ] {
        let workspace = workspace(&format!(
            r#"stack stack.toml "{store}"; stack other.toml "'other'" "{{ verify = {{}} }}"
            sed s/other/other.toml/ stack.toml > wrong.toml; $LH put a 1; $LH maintain; {before}"#
        ));
        workspace.run(&format!("$LH {command} wrong.toml")).expect_error(2, "no program has written");
        workspace.run(&format!("$LH {command}; $LH put a 2")).expect(0);
    }
}

#[test]
fn restore_through_atomic_locks_no_backup_job_out() {
    let workspace = workspace(
        r#"$LH init other; $LH --store source put a 1; $LH --store source snapshot create other
        stack stack.toml "'data'"; $LH log create jobs; $LH snapshot create backup
        for name in data backup; do stack $name.toml "'$name'" '{ atomic = {} }'; done"#,
    );
    for name in ["data", "backup"] {
        workspace
            .run(&format!("$LH --store {name}.toml snapshot restore other"))
            .expect_error(2, "would lock out");
    }
    workspace.run("$LH snapshot create backup").expect(0);
}

#[test]
fn trial_restore_through_atomic_locks_no_namespace_out() {
    let workspace = workspace(
        r#"stack stack.toml "'data'" "$app"; stack trial.toml "'data'" "{ atomic = {} }, { namespace = { name = 'b' } }"
        $LH put a 1; $LH snapshot create backup"#,
    );
    workspace.run("$LH --store trial.toml snapshot restore backup").expect_error(2, "would lock out");
    workspace.run("$LH get a").expect(0);
    for (command, locks_out) in [("adopt", false), ("put a 1", true)] {
        let outcome = workspace.run(&format!("$LH --store trial.toml {command}"));
        assert_eq!(
            outcome.stderr.contains("refuses programs without the layer atomic"),
            locks_out,
            "{outcome:?}"
        );
        assert_eq!(workspace.run("$LH get a").code != 0, locks_out);
    }
}

#[test]
fn restore_warns_of_compress_only_in_the_saved_store() {
    let workspace = workspace(
        r#"for name in data new; do stack $name.toml "'$name'" "$lz4"; done
        $LH --store data put a 1; $LH --store data snapshot create backup"#,
    );
    for (stack, warns) in [("data.toml", true), ("data", false), ("new.toml", false)] {
        let restore = workspace.run(&format!("$LH --store {stack} snapshot restore backup --dry-run"));
        assert_eq!(restore.expect(0).stderr.contains("without the layer compress"), warns, "{stack}");
    }
}
