//! Locks on a full disk.

use std::{
    fs::{self, File},
    io::Write,
    process::{Command, Stdio},
};

use leasehold_testkit::Mounted;

use crate::support::{Running, leasehold, run, wait_for, workspace::Workspace};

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
    let workspace = Workspace::new(&format!(
        "echo \"store = {{ hot = '{0}', cold = 'cold', min-idle = '0s' }}\" > stack.toml
        $LH init; for key in a b c d; do head -c 500000 /dev/zero | $LH put $key -; done
        cat /dev/zero > {0}/.leasehold/filler || true",
        disk.path().display()
    ));
    workspace.run("$LH put small value").expect_error(4, "no space");
    assert_eq!(workspace.run("$LH tier run --json").expect(0).json()["moved"], 4);
    workspace.run("$LH put small value").expect(0);
}

/// Returns a workspace whose log `jobs` has filled the disk. `settings` are those of the log.
fn full_of_messages(disk: &Mounted, layers: &str, settings: &str) -> Workspace {
    let workspace = Workspace::new(&format!(
        r#"printf "store = 'fs:{}'\n{layers}" > stack.toml; $LH init; $LH log create jobs {settings}"#,
        disk.path().display()
    ));
    // Small messages take the rest, as far as they may.
    workspace.run("while head -c 30000 /dev/urandom | base64 | $LH log append jobs; do :; done").expect(0);
    workspace.run("while echo small | $LH log append jobs; do :; done").expect(0);
    workspace
}

#[test]
fn log_leaves_the_reserve_to_locks_and_can_be_emptied() {
    for layers in ["", "layer = [{ verify = {} }]"] {
        for free in ["log delete jobs --force", "log trim jobs --before 0/1/900 --force"] {
            let Some(disk) = Mounted::new("tmpfs", "size=2m") else { return };
            let workspace = full_of_messages(&disk, layers, "--partitions 4");
            assert_eq!(fs::read_dir(disk.path().join(".leasehold/reserve")).unwrap().count(), 16);
            workspace.run("$LH put key value").expect_error(4, "no space");
            workspace.run(&format!("$LH lock other -- $LH {free}; $LH put key value")).expect(0);
        }
    }
}

#[test]
fn maintain_applies_the_retention_on_a_full_disk() {
    for (retention, prepare) in
        [("--remove-consumed", "$LH log move-group jobs done --to end"), ("--max-age 1s", "true")]
    {
        let Some(disk) = Mounted::new("tmpfs", "size=2m") else { return };
        let workspace = full_of_messages(&disk, "", "");
        workspace.run(&format!("$LH log retention jobs {retention} --force; {prepare}")).expect(0);
        wait_for("the messages are removed", || (workspace.run("$LH maintain").code == 0).then_some(()));
        workspace.run("head -c 1000000 /dev/zero | $LH put key -").expect(0);
    }
}

#[test]
fn logs_are_trimmed_and_closed_on_a_disk_that_another_program_fills() {
    let Some(disk) = Mounted::new("tmpfs", "size=4m") else { return };
    let workspace = Workspace::new(&format!(
        "echo \"store = '{0}'\" > stack.toml; $LH init
        for log in jobs empty resized; do $LH log create $log; done
        head -c 900000 /dev/urandom | base64 -w 12000 | $LH log append jobs; $LH maintain
        seq 10 | $LH log append jobs
        cat /dev/zero > {0}/.leasehold/filler || true",
        disk.path().display()
    ));
    workspace.run("$LH log delete empty --force; $LH log resize resized 2").expect(0);
    workspace
        .run("$LH log trim jobs --before 105 --force; head -c 500000 /dev/zero | $LH put key -")
        .expect(0);
    assert_eq!(workspace.run("$LH log read jobs").expect(0).stdout, "6\n7\n8\n9\n10\n");
}

#[test]
fn job_reports_a_full_destination_once() {
    for job in ["$LH init $full; $LH migrate --offline data $full", "$LH init; $LH mirror run"] {
        let Some(disk) = Mounted::new("tmpfs", "size=1m") else { return };
        let workspace = Workspace::new(
            "mkdir files; for name in $(seq 100); do head -c 100000 /dev/zero > files/$name; done
            $LH init data; $LH --store data import files",
        );
        let stack = r#"echo "store = { home = 'data', copies = ['$full'] }" > stack.toml"#;
        let outcome = workspace.run(&format!("full={}; {stack}; {job}", disk.path().display()));
        let lines = outcome.stderr.matches("no space").count();
        assert!(outcome.code != 0 && (1..5).contains(&lines), "{job}: {outcome:?}");
    }
}
