//! Locks on a full disk.

use std::{
    fs::{self, File},
    io::Write,
    process::{Command, Stdio},
};

use leasehold_testkit::Mounted;

use crate::support::{Running, leasehold, run, wait_for};

#[test]
fn lock_is_renewed_and_acquired_on_full_disk() {
    let Some(disk) = Mounted::new("tmpfs", "size=1m") else { return };
    let store = |arguments: &[&str]| -> Command {
        let mut command = leasehold(arguments);
        command.env("LEASEHOLD_STORE", format!("fs:{}", disk.path().display()));
        command
    };
    run(&mut store(&["init"])).expect(0);
    let mut command = store(&["lock", "nightly", "--ttl", "5s", "--", "cat"]);
    command.stdin(Stdio::piped());
    let mut holder = Running::start(command);
    holder.write_stdin("held\n");
    assert_eq!(holder.next_line(), "held");

    let mut other_program = File::create(disk.path().join("filler")).unwrap();
    for size in [4096, 1] {
        while other_program.write_all(&vec![7; size]).is_ok() {}
    }
    run(&mut store(&["put", "key", "value"])).expect_error(4, "no space");
    let session = fs::read_dir(disk.path().join("_locks%/%2Esessions%")).unwrap().next().unwrap().unwrap();
    // The lock is renewed about three times in its time to live.
    for _ in 0..4 {
        let renewed = || fs::metadata(session.path()).unwrap().modified().unwrap();
        let before = renewed();
        wait_for("the lock is renewed", || (renewed() != before).then_some(()));
    }
    run(&mut store(&["lock", "cleanup", "--", "true"])).expect(0);
    holder.close().expect(0);
}

#[test]
fn tier_run_frees_a_full_hot_disk() {
    let Some(disk) = Mounted::new("tmpfs", "size=4m") else { return };
    let workspace = crate::support::workspace::Workspace::new(&format!(
        "echo \"store = {{ hot = '{0}', cold = 'cold', min-idle = '0s' }}\" > stack.toml
        $LH init; for key in a b c d; do head -c 500000 /dev/zero | $LH put $key -; done
        cat /dev/zero > {0}/.leasehold/filler || true",
        disk.path().display()
    ));
    workspace.run("$LH put small value").expect_error(4, "no space");
    assert_eq!(workspace.run("$LH tier run --json").expect(0).json()["moved"], 4);
    workspace.run("$LH put small value").expect(0);
}
