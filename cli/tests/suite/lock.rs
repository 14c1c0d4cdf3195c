//! The command `lock`, with real signals.

#[cfg(target_os = "linux")]
mod clocks;
mod periodic;
mod takeover;
#[cfg(target_os = "linux")]
mod terminal;

use std::{
    fs::{self, File},
    path::Path,
    process::Stdio,
    time::{Duration, SystemTime},
};

use rustix::{
    fs::{FlockOperation, flock},
    process::{Pid, Signal, geteuid, kill_process},
};

use crate::support::{Running, TestStore, children, is_running, run, send_signal, wait_for};

/// Starts a holder whose command runs until stdin is closed.
///
/// The command is not a shell. An interrupted shell can still start its next program.
fn holder(store: &TestStore, options: &[&str]) -> Running {
    let mut command = store.command([&["lock", "nightly"], options, &["--", "cat"]].concat());
    command.stdin(Stdio::piped());
    let mut running = Running::start(command);
    running.write_stdin("held\n");
    assert_eq!(running.next_line(), "held");
    running
}

/// Returns arguments that run a shell script under the lock.
fn lock<'a>(options: &[&'a str], script: &'a str) -> Vec<&'a str> {
    [&["lock", "nightly"], options, &["--", "sh", "-c", script]].concat()
}

#[test]
fn command_receives_lock_name_and_growing_token() {
    let store = TestStore::new();
    let mut last = 0;
    for _ in 0..3 {
        let stdout = store.run(lock(&[], "echo $LEASEHOLD_LOCK $LEASEHOLD_TOKEN")).expect(0).stdout;
        let token: u64 = stdout.strip_prefix("nightly ").unwrap().trim_end().parse().unwrap();
        assert!(token > last, "{token} follows {last}");
        last = token;
    }
    store.run(["lock", "a/b", "--", "true"]).expect(0);
}

#[test]
fn lock_exits_with_code_of_command() {
    let store = TestStore::new();
    for (script, code) in [("exit 0", 0), ("exit 7", 7), ("exit 255", 255), ("kill -KILL $$", 137)] {
        store.run(lock(&[], script)).expect(code);
    }
}

#[test]
fn command_inherits_stdin_and_stdout() {
    let store = TestStore::new();
    assert_eq!(store.run_with_stdin(["lock", "l", "--", "cat"], b"through").expect(0).stdout, "through");
}

#[test]
fn lock_is_released_if_command_cannot_start() {
    let store = TestStore::new();
    store.run(["lock", "nightly", "--", "/no/such/command"]).expect_error(127, "was not found");
    let file = store.path().join("plain");
    fs::write(&file, "text").unwrap();
    store
        .run(["lock", "nightly", "--no-wait", "--", file.to_str().unwrap()])
        .expect_error(126, "cannot be executed");
    store.run(lock(&["--no-wait"], "true")).expect(0);
}

#[test]
#[cfg(target_os = "linux")]
fn free_lock_loads_program_once_and_creates_no_directory() {
    let store = TestStore::new();
    let traced = || {
        let mut command = store.program("sh");
        let calls = "execve,mkdirat,unlinkat";
        command.args(["-c", &format!("exec strace -f -z -e trace={calls} \"$LH\" lock l -- true")]);
        run(&mut command)
    };
    if traced().code != 0 {
        return leasehold_testkit::skip("strace", "install it, and allow it to attach to processes");
    }
    let calls = traced().expect(0).stderr;
    assert_eq!(calls.matches("execve(").count(), 2, "{calls}");
    assert!(!calls.contains("mkdirat(") && !calls.contains("AT_REMOVEDIR"), "{calls}");
}

/// This is how macOS starts the supervisor.
#[test]
#[cfg(target_os = "linux")]
fn supervisor_is_loaded_if_threads_are_unknown() {
    let store = TestStore::new();
    if !geteuid().is_root() || !can_create_namespaces(&store) {
        return;
    }
    let script = "mount --bind /dev/null /proc/$$/status && \
                  exec \"$LH\" lock l -- sh -c 'cat /proc/$PPID/cmdline; exit 7'";
    let outcome = run(store.program("unshare").args(["--mount", "sh", "-c", script])).expect(7);
    assert!(outcome.stdout.contains("--watchdog="), "{outcome:?}");
}

#[test]
#[cfg(target_os = "linux")]
fn command_inherits_the_signal_settings_of_the_caller() {
    let store = TestStore::new();
    let settings = |prefix: &str| {
        let script = format!("trap '' HUP; exec {prefix} grep -E '^Sig(Blk|Ign)' /proc/self/status");
        let masks = run(store.program("sh").args(["-c", &script])).expect(0).stdout;
        // The C library uses some higher signals itself.
        masks.lines().map(|mask| mask[mask.len() - 7..].to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(settings("\"$LH\" lock l --"), settings(""));
    let ignoring = "trap '' CHLD; exec \"$LH\" lock l -- sh -c 'exit 7'";
    run(store.program("bash").args(["-c", ignoring])).expect(7);
}

#[test]
fn signals_are_forwarded_to_command() {
    let store = TestStore::new();
    let script = "trap 'echo one' USR1; trap 'echo two' USR2; trap 'echo bye; exit 9' TERM; echo ready; \
                  while :; do sleep 0.02; done";
    let running = Running::start(store.command(lock(&[], script)));
    assert_eq!(running.next_line(), "ready");
    for (signal, line) in [("USR1", "one"), ("USR2", "two"), ("TERM", "bye")] {
        running.signal(signal);
        assert_eq!(running.next_line(), line);
    }
    running.wait().expect(9);

    for (signal, code) in [("INT", 130), ("HUP", 129), ("QUIT", 131)] {
        let running = holder(&store, &[]);
        running.signal(signal);
        running.wait().expect(code);
    }
    store.run(lock(&["--no-wait"], "true")).expect(0);
}

#[test]
fn signal_that_nohup_ignores_does_not_end_command() {
    let store = TestStore::new();
    let mut command = store.program("sh");
    command
        .args(["-c", "trap '' HUP; exec \"$LH\" lock nightly -- sh -c \"$SCRIPT\""])
        .env("SCRIPT", "trap 'exit 9' USR1; echo ready; while :; do sleep 0.02; done");
    let running = Running::start(command);
    assert_eq!(running.next_line(), "ready");
    running.signal("HUP");
    // HUP would be forwarded before USR1.
    running.signal("USR1");
    running.wait().expect(9);
}

#[test]
fn held_lock_is_not_acquired_and_no_session_remains() {
    let store = TestStore::new();
    let holder = holder(&store, &["--node", "the-holder"]);
    store.run(lock(&["--no-wait"], "echo ran")).expect_error(75, "held by \"the-holder\"");
    store.run(lock(&["--wait", "50ms"], "echo ran")).expect_error(75, "held by \"the-holder\"");
    store.run(lock(&["--no-wait", "--node", "the-holder"], "echo ran")).expect_error(75, "held by");
    for options in [&["-n"][..], &["-w", "0.05"], &["--wait", "0"], &["-s", "-n"]] {
        store.run(lock(&[options, &["-E", "9"]].concat(), "echo ran")).expect_error(9, "held by");
    }
    let quiet = store.run([&["--quiet"], &*lock(&["--no-wait"], "echo ran")].concat());
    assert_eq!((quiet.code, &*quiet.stderr), (75, ""), "cron would send a mail");
    holder.close().expect(0);
    store.run(lock(&["--no-wait"], "echo ran")).expect(0);
    assert_eq!(store.run(["ls", "_locks/.sessions/"]).expect(0).stdout, "");
}

#[test]
fn periodic_job_runs_again_after_its_period() {
    let store = TestStore::new();
    let run = || store.run(lock(&["--once-per", "1d"], "echo ran")).expect(0).stdout;
    assert_eq!([run(), run()], ["ran\n", ""]);
    let change_time = |change: fn(SystemTime) -> SystemTime| {
        let path = store.path().join("_locks%/%2Eruns%/nightly");
        let last_run = File::options().write(true).open(path).unwrap();
        let modified = last_run.metadata().unwrap().modified().unwrap();
        last_run.set_modified(change(modified)).unwrap();
    };
    const DAY: Duration = Duration::from_secs(24 * 60 * 60);
    change_time(|modified| modified - DAY);
    assert_eq!(run(), "", "the time in the record does not confirm the age");
    let mut last_run = store.run(["get", "_locks/.runs/nightly"]).expect(0).json();
    last_run["ended"] = (last_run["ended"].as_u64().unwrap() - DAY.as_secs()).into();
    store.run(["put", "_locks/.runs/nightly", &last_run.to_string(), "--force"]).expect(0);
    assert_eq!(run(), "", "the age does not confirm the time in the record");
    change_time(|modified| modified - DAY);
    assert_eq!([run(), run()], ["ran\n", ""]);

    // The clock was far ahead during the last run.
    let last_run = store.run(["get", "_locks/.runs/nightly"]).expect(0).stdout;
    let in_future = last_run.replace("\"ended\":1", "\"ended\":9");
    store.run(["put", "_locks/.runs/nightly", &in_future, "--force"]).expect(0);
    change_time(|modified| modified + 700 * DAY);
    assert_eq!([run(), run()], ["ran\n", ""]);
}

#[test]
fn waiter_acquires_released_lock() {
    let store = TestStore::new();
    let mut first = holder(&store, &[]);
    let second = Running::start(store.command(lock(&[], "echo second $LEASEHOLD_TOKEN")));
    first.close_stdin();
    assert!(second.next_line().starts_with("second "));
    first.wait().expect(0);
    second.wait().expect(0);
}

#[test]
fn interrupted_waiter_deletes_its_session() {
    let store = TestStore::new();
    let first = holder(&store, &[]);
    let waiter = Running::start(store.command(lock(&["--wait", "1m"], "echo ran")));
    wait_for_signal_handler(waiter.id());
    waiter.signal("INT");
    let end = waiter.wait().expect(130);
    assert_eq!((end.stdout.as_str(), end.stderr.as_str()), ("", ""));
    first.close().expect(0);
    assert_eq!(store.run(["ls", "_locks/.sessions/"]).expect(0).stdout, "");
}

/// Waits until the process has a handler for SIGINT.
fn wait_for_signal_handler(id: u32) {
    loop {
        let status = fs::read_to_string(format!("/proc/{id}/status")).unwrap();
        let caught = status.lines().find_map(|line| line.strip_prefix("SigCgt:")).unwrap();
        if u64::from_str_radix(caught.trim(), 16).unwrap() & 0b10 != 0 {
            return;
        }
        std::thread::yield_now();
    }
}

#[test]
fn leftover_processes_end_before_release() {
    let store = TestStore::new();
    // The last two leave the process group of the command.
    for leftover in [
        "sh -c 'echo $$; exec sleep 1000'",
        "(trap '' TERM; exec sh -c 'echo $$; exec sleep 1000')",
        "setsid sh -c 'echo $$; exec sleep 1000'",
        "timeout 1000 sh -c 'echo $$; exec sleep 1000'",
    ] {
        let mut command = store.command(lock(&[], &format!("{leftover} & cat; exit 3")));
        command.stdin(Stdio::piped());
        let running = Running::start(command);
        let id = running.next_line().parse().unwrap();
        let outcome = running.close().expect(3);
        assert!(!is_running(id), "{leftover}");
        assert!(outcome.stderr.contains("terminated what the command left running"), "{outcome:?}");
    }
}

#[test]
fn leftover_process_has_time_to_end() {
    let store = TestStore::new();
    // On a busy machine, the process may need more time than it gets.
    wait_for("the last output is written", || {
        let outcome = store.run(lock(&[], "{ sleep 0.2; echo written; } & exit 0")).expect(0);
        (outcome.stdout == "written\n").then_some(())
    });
}

#[test]
#[cfg(target_os = "linux")]
fn orphans_of_running_command_leave_no_zombies() {
    let store = TestStore::new();
    let script = "for i in 1 2 3 4 5; do sh -c 'sleep 0.01 >&2 & echo $!'; done; cat";
    let mut command = store.command(lock(&[], script));
    command.stdin(Stdio::piped());
    let running = Running::start(command);
    for _ in 0..5 {
        let orphan = Path::new("/proc").join(running.next_line());
        // A zombie keeps its entry.
        wait_for("the orphan is gone", || (!orphan.exists()).then_some(()));
    }
    running.close().expect(0);
}

/// Prints its process id, and those of two processes that leave its process group.
const TREE: &str = "echo $$; setsid sh -c 'echo $$; exec sleep 1000' & \
                    timeout 1000 sh -c 'echo $$; exec sleep 1000' & trap '' TERM; wait; wait";

/// Starts a holder that runs [`TREE`], and waits until all of its processes run.
fn tree_holder(store: &TestStore, options: &[&str]) -> (Running, Vec<u32>) {
    let running = Running::start(store.command(lock(options, TREE)));
    let processes = (0..3).map(|_| running.next_line().parse().unwrap()).collect();
    (running, processes)
}

#[test]
fn descendants_of_stopped_holder_end_before_takeover() {
    let store = TestStore::new();
    let (first, processes) = tree_holder(&store, &["--ttl", "20s"]);
    let token = store.run(["locks", "--json"]).expect(0).json()["token"].as_u64().unwrap();
    send_signal(first.supervisor(), "STOP");
    let second = Running::start(store.command(lock(&[], "echo $LEASEHOLD_TOKEN")));
    assert!(second.next_line().parse::<u64>().unwrap() > token);
    for id in processes {
        assert!(!is_running(id), "process {id} runs after the takeover");
    }
    first.wait().expect_error(70, "was lost");
    second.wait().expect(0);
}

#[test]
fn descendants_of_killed_holder_end_and_lock_is_released() {
    let store = TestStore::new();
    let (running, _) = tree_holder(&store, &[]);
    let name = fs::read_to_string(format!("/proc/{}/comm", running.supervisor())).unwrap_or_default();
    assert_ne!(name, "leasehold\n", "killall would kill both processes");
    running.signal("KILL");
    // Every process has this stdout, so all of them have ended when it closes.
    assert!(running.wait_until_stdout_closes().is_empty());
    store.run(lock(&["--no-wait"], "true")).expect(0);
}

#[test]
fn descendants_of_killed_supervisor_end() {
    let store = TestStore::new();
    let (running, _) = tree_holder(&store, &[]);
    send_signal(running.supervisor(), "KILL");
    assert!(running.wait_until_stdout_closes().is_empty());
    running.wait().expect_error(70, "was lost");
}

#[test]
#[cfg(target_os = "linux")]
fn command_ends_if_all_processes_of_holder_are_killed() {
    let store = TestStore::new();
    let running = holder(&store, &[]);
    let supervisor = running.supervisor();
    running.signal("STOP");
    send_signal(supervisor, "KILL");
    running.signal("KILL");
    assert!(running.wait_until_stdout_closes().is_empty());
}

#[test]
#[cfg(target_os = "linux")]
fn contained_descendants_end_if_all_processes_of_holder_are_killed() {
    let store = TestStore::new();
    if !can_create_namespaces(&store) {
        return;
    }
    let (running, _) = tree_holder(&store, &["--contain"]);
    let supervisor = running.supervisor();
    running.signal("STOP");
    send_signal(supervisor, "KILL");
    running.signal("KILL");
    assert!(running.wait_until_stdout_closes().is_empty());

    let running =
        Running::start(store.command(lock(&["--contain", "--wait", "1m"], "echo ready; exec sleep 1000")));
    assert_eq!(running.next_line(), "ready");
    running.signal("TERM");
    running.wait().expect(143);

    // The session and the group of these processes are outside their namespace, as in a container.
    let nested =
        r#"exec "$LH" lock inner -- sh -c 'trap "echo end; exit 7" TERM; echo ready; sleep 60 & wait'"#;
    let running = Running::start(store.command(lock(&["--contain"], nested)));
    assert_eq!(running.next_line(), "ready");
    running.signal("TERM");
    assert_eq!(running.next_line(), "end");
    running.wait().expect(7);
}

/// Returns `false` if this system refuses the namespaces of `--contain`.
#[cfg(target_os = "linux")]
fn can_create_namespaces(store: &TestStore) -> bool {
    let outcome = store.run(lock(&["--contain"], "exit 7"));
    if outcome.code == 4 {
        leasehold_testkit::skip("namespaces", &outcome.stderr);
        return false;
    }
    outcome.expect(7);
    true
}

/// Starts `leasehold` as the first process of a container, and returns it with its id. Returns
/// `None` if this user cannot create one.
#[cfg(target_os = "linux")]
fn start_container(store: &TestStore, arguments: &[&str]) -> Option<(Running, u32)> {
    if !geteuid().is_root() || !can_create_namespaces(store) {
        return None;
    }
    let mut command = store.program("unshare");
    command.args(["--pid", "--fork", "--mount-proc", "--kill-child", env!("CARGO_BIN_EXE_leasehold")]);
    command.args(arguments);
    let running = Running::start(command);
    wait_for("the command has started", || running.stderr().contains("started").then_some(()));
    let id = children(running.id())[0];
    Some((running, id))
}

/// The kernel ignores the signals for which this process has no handler.
#[test]
#[cfg(target_os = "linux")]
fn first_process_of_container_ends_by_signal() {
    let store = TestStore::new();
    let command = "echo started >&2; exec sleep 1000";
    for arguments in [["update", "k", "--", "sh", "-c", command], ["lock", "l", "--", "sh", "-c", command]] {
        let Some((running, id)) = start_container(&store, &arguments) else { return };
        send_signal(id, "TERM");
        running.wait().expect(143);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn orphans_in_container_leave_no_zombies() {
    let store = TestStore::new();
    let arguments = ["lock", "l", "--", "sh", "-c", "echo started >&2; exec sleep 1000"];
    let Some((running, id)) = start_container(&store, &arguments) else { return };
    // As with `docker exec`, this process is not a descendant of the first one.
    let mut entered = std::process::Command::new("nsenter")
        .args([&format!("--target={id}"), "--pid", "sh", "-c", "exec 3<&0; cat <&3 >/dev/null 2>&1 &"])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    let input = entered.stdin.take();
    assert!(entered.wait().unwrap().success());
    wait_for("the orphan is adopted", || (children(id).len() == 2).then_some(()));
    drop(input);
    wait_for("no zombie is left", || (children(id).len() == 1).then_some(()));
    send_signal(id, "TERM");
    running.wait().expect(143);
}

#[test]
fn stopped_watchdog_does_not_keep_lock() {
    let store = TestStore::new();
    let mut running = holder(&store, &[]);
    running.signal("STOP");
    running.close_stdin();
    store.run(lock(&["--wait", "1m"], "true")).expect(0);
    running.signal("CONT");
    running.wait().expect(0);
}

#[test]
fn stopped_command_is_reported_and_can_be_terminated() {
    let store = TestStore::new();
    let running = Running::start(store.command(lock(&[], "kill -STOP $$")));
    wait_for("the stop is reported", || {
        running.stderr().contains("is stopped and keeps the lock \"nightly\"").then_some(())
    });
    running.signal("TERM");
    running.wait().expect(143);
}

#[test]
fn command_receives_term_if_renewal_fails() {
    let store = TestStore::new();
    // Creates the files that `block_store` locks.
    store.run(lock(&[], "true")).expect(0);
    store.run(lock(&[], "true")).expect(0);
    let script = "trap 'echo terminated; exit 0' TERM; echo ready; while :; do sleep 0.02; done";
    // TERM and KILL are 3/16 of the TTL apart, which is enough for a shell on a busy machine.
    let running = Running::start(store.command(lock(&["--ttl", "15s"], script)));
    assert_eq!(running.next_line(), "ready");
    let _locked = block_store(&store);
    assert_eq!(running.next_line(), "terminated");
    let end = running.wait().expect(70);
    assert!(end.stderr.contains("was lost (the store did not respond"), "{end:?}");
}

/// Holds the file locks of the store, as a process that was stopped during a write.
fn block_store(store: &TestStore) -> Vec<File> {
    let locks = fs::read_dir(store.path().join(".leasehold/locks")).unwrap();
    let files: Vec<File> = locks.map(|entry| File::open(entry.unwrap().path()).unwrap()).collect();
    assert!(!files.is_empty());
    for file in &files {
        flock(file, FlockOperation::LockExclusive).unwrap();
    }
    files
}

#[test]
fn command_is_killed_if_lock_was_taken_over() {
    let store = TestStore::new();
    store.run(lock(&[], "true")).expect(0);
    let script = "trap '' TERM; echo $$; while :; do sleep 0.02; done";
    let running = Running::start(store.command(lock(&["--ttl", "5s"], script)));
    let id = running.next_line().parse().unwrap();
    // Writes the session record as a process that takes over does: with a larger token.
    let session = store.run(["ls", "_locks/.sessions/"]).expect(0).stdout;
    let record = store.run(["get", session.trim()]).expect(0).stdout;
    let newer = record.replacen("\"token\":1", "\"token\":2", 1);
    assert_ne!(newer, record);
    store.run(["put", session.trim(), &newer, "--force"]).expect(0);
    running.wait().expect_error(70, "was lost");
    assert!(!is_running(id));
    store.run(lock(&[], "true")).expect(0);
}

/// The record of a released lease.
const LEASE: &str = r#"{"format":1,"kind":"lease","token":7,"state":"released","holder":{"node":"n","incarnation":"0123456789abcdef"},"sequence":9,"ttl_ms":10000,"op_id":"0","recent":[]}"#;

#[test]
fn unknown_record_is_refused_and_not_changed() {
    let store = TestStore::new();
    for (record, code, words) in [
        ("garbage", 4, "record"),
        ("", 4, "record"),
        (r#"{"format":99,"anything":true}"#, 2, "upgrade"),
        (LEASE, 2, "lease"),
    ] {
        store.run(["put", "_locks/nightly", record, "--force"]).expect(0);
        store.run(lock(&["--no-wait"], "echo ran")).expect_error(code, words);
        assert_eq!(store.run(["get", "_locks/nightly"]).expect(0).stdout, record);
    }
}

#[test]
fn invalid_arguments_are_refused_before_command_runs() {
    let store = TestStore::new();
    for ttl in ["0s", "1ms", "1000d"] {
        store.run(lock(&["--ttl", ttl], "echo ran")).expect_error(2, "100ms");
    }
    for wrong in [
        &["lock", "nightly", "--ttl", "soon", "--", "true"][..],
        &["lock", "nightly"],
        &["lock", "nightly", "--no-wait", "--wait", "1s", "--", "true"],
        &["lock", "", "--", "true"],
        &["lock", "../x", "--", "true"],
        &["lock", "nightly", "--node", "a/b", "--", "true"],
        &["lock", "a", "b", "--shared", "--", "true"],
        &["lock", "a", "../x", "--", "true"],
        &["lock", ".hidden", "--", "true"],
        &["semaphore", "s", "--", "true"],
        &["semaphore", "s", "--permits", "0", "--", "true"],
        &["semaphore", "s", "--permits", "1001", "--", "true"],
        &["semaphore", "s", "-n", "--", "true"],
        &["elect", "a/b", "--", "true"],
        &["elect", "e"],
    ] {
        let outcome = store.run(wrong).expect(2);
        assert_eq!(outcome.stdout, "");
    }
}

#[test]
fn memory_store_is_refused_for_locks() {
    let store = TestStore::new();
    let mut locked = store.command(lock(&[], "true"));
    run(locked.env("LEASEHOLD_STORE", "mem:")).expect_error(2, "cannot open mem:");
}

#[test]
fn missing_separator_is_explained() {
    let store = TestStore::new();
    for (arguments, line) in [
        (&["lock", "nightly", "./backup.sh", "--full"][..], "lock nightly -- ./backup.sh --full"),
        (&["lock", "-w", "5", "nightly", "echo", "a b"], "lock -w 5 nightly -- echo 'a b'"),
        (&["semaphore", "pool", "-p", "3", "ls"], "semaphore pool -p 3 -- ls"),
        (&["elect", "boss", "sh", "-c", "true"], "elect boss -- sh -c true"),
    ] {
        store.run(arguments).expect_error(2, &format!("write -- before the command: leasehold {line}\n"));
    }
}

/// systemd would call any exit code except 0 a failure of the service.
#[test]
fn stopped_command_ends_by_the_signal() {
    use std::os::unix::process::ExitStatusExt;

    let store = TestStore::new();
    let mut command = store.command(["lock", "l", "--", "sh", "-c", "echo started; exec sleep 60"]);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut line = String::new();
    std::io::BufRead::read_line(&mut std::io::BufReader::new(child.stdout.take().unwrap()), &mut line)
        .unwrap();
    kill_process(Pid::from_child(&child), Signal::TERM).unwrap();
    assert_eq!(child.wait().unwrap().signal(), Some(Signal::TERM.as_raw()));
}

#[test]
fn children_from_before_an_exec_outlive_the_lock() {
    let workspace = crate::support::workspace::Workspace::new(
        "echo \"store = 'data'\" > stack.toml; $LH init; mkfifo wake done
        sh -c '(read line < wake; echo alive > done) > /dev/null 2>&1 & exec $LH lock job -- true'",
    );
    assert_eq!(workspace.run("timeout 20 sh -c 'echo > wake; cat done'").expect(0).stdout, "alive\n");
}
