//! The flag `--latest`, on a stack with a cache and delayed writes.

use crate::support::workspace::Workspace;

fn workspace() -> Workspace {
    Workspace::new(
        r#"printf '%s\n' "store = { region = 'us', regions = [{ name = 'us', url = 'us', keys = 'us/**' },
            { name = 'eu', url = 'eu' }] }" '[[layer]]' "batch = { mode = 'write-behind' }" > stack.toml
        $LH init"#,
    )
}

#[test]
fn lock_needs_latest_and_passes_it_to_its_job() {
    let workspace = workspace();
    workspace.run("$LH lock job -- true").expect_error(4, "--latest");
    // The replica in the region of the command is outdated.
    workspace.run("$LH put k old; cp -a us old; $LH put k new; rm -r us; mv old us").expect(0);
    assert_eq!(workspace.run("$LH get k").expect(0).stdout, "old");
    for holder in ["lock job", "semaphore --permits 2 jobs", "elect leader"] {
        let job = format!("$LH --latest {holder} -- sh -c 'printf $LEASEHOLD_LATEST; $LH get k'");
        assert_eq!(workspace.run(&format!("export LH; {job}")).expect(0).stdout, "truenew");
    }
}

#[test]
fn jobs_reach_the_logs_of_a_fast_stack_without_the_flag() {
    let workspace = workspace();
    workspace.run("seq 3 | $LH --latest log append events; $LH init backup").expect(0);
    for job in ["maintain", "snapshot create backup", "check --read --repository backup", "locks"] {
        workspace.run(&format!("$LH {job}")).expect(0);
    }
    workspace.run("$LH --store copy snapshot restore backup").expect(0);
    assert_eq!(workspace.run("$LH --store copy log read events").expect(0).stdout.lines().count(), 3);
}

#[test]
fn migration_that_programs_could_not_join_is_refused() {
    let workspace = workspace();
    workspace.run("$LH migrate stack.toml fs:new").expect_error(4, "not linearizable");
    workspace.run("$LH put k v").expect(0);
}
