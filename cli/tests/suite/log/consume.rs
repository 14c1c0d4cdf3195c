//! The command `log consume`: the processes of a job, attempts, stops, and the start of a group.

use std::{
    fs,
    os::unix::{fs::PermissionsExt, process::CommandExt},
};

use serde_json::{Value, json};

use crate::support::{Outcome, Running, TestStore, is_running, wait_for};

const ONE_ATTEMPT: &str = "--max-attempts 1 --dead-letters dead";

fn log(store: &TestStore, line: &str) -> Outcome {
    store.run(["log"].into_iter().chain(line.split(' '))).expect(0)
}

fn append(store: &TestStore, lines: &str) {
    store.run_with_stdin(["log", "append", "jobs"], lines.as_bytes()).expect(0);
}

/// Starts a worker of the group `g`. Its script runs in a directory of the test.
fn start(store: &TestStore, options: &str, script: &str) -> Running {
    let line = format!("log consume jobs --group g --ttl 10m --max-poll-interval 100ms {options} -- sh -c");
    let mut command = store.command(line.split_whitespace().chain([script]));
    command.current_dir(store.path().parent().unwrap());
    Running::start(command)
}

fn group(store: &TestStore) -> Value {
    log(store, "show jobs --json").json()["groups"][0].take()
}

#[test]
fn job_reads_a_whole_file_and_leaves_no_process() {
    let store = TestStore::new();
    append(&store, &format!("{}\nb\n", "a".repeat(500_000)));
    // A pipe could end early. The second job shows that the first one has changed nothing.
    let script = "test -f /dev/stdin && echo $(wc -c); sleep 600 & echo $!";
    let outcome = start(&store, "--count 2", script).wait().expect(0);
    let lines: Vec<u32> = outcome.stdout.lines().map(|line| line.parse().unwrap()).collect();
    assert!(matches!(lines[..], [500_000, a, 1, b] if !is_running(a) && !is_running(b)), "{outcome:?}");
}

#[test]
#[cfg(target_os = "linux")]
fn killed_supervisor_ends_the_job_and_uses_an_attempt() {
    let store = TestStore::new();
    append(&store, "a\n");
    let outcome = start(&store, ONE_ATTEMPT, "sleep 600 & echo $!; kill -9 $PPID; wait").wait().expect(70);
    assert!(!is_running(outcome.stdout.trim().parse().unwrap()));
    start(&store, &format!("{ONE_ATTEMPT} --until-empty"), "false").wait().expect(0);
    assert_eq!(log(&store, "read dead").stdout, "a\n");
}

#[test]
#[cfg(target_os = "linux")]
fn job_of_a_paused_worker_is_ended() {
    let store = TestStore::new();
    append(&store, "a\n");
    let line = "log consume jobs --group g --ttl 2s -- sh -c";
    let worker = Running::start(store.command(line.split(' ').chain(["echo $$; exec sleep 600"])));
    let job = worker.next_line().parse().unwrap();
    worker.pause();
    wait_for("the job has ended", || (!is_running(job)).then_some(()));
}

fn without_grace() -> String {
    format!("{ONE_ATTEMPT} --grace-period 0s")
}

#[test]
fn stop_by_a_signal_uses_no_attempt() {
    let store = TestStore::new();
    append(&store, "a\n");
    for (signal, code) in [("TERM", 143), ("INT", 130)] {
        let worker = start(&store, &without_grace(), "echo $LEASEHOLD_ATTEMPT; exec sleep 600");
        assert_eq!(worker.next_line(), "1");
        worker.signal(signal);
        worker.wait().expect(code);
    }
    assert_eq!(start(&store, &format!("{ONE_ATTEMPT} --count 1"), "cat").wait().expect(0).stdout, "a\n");
}

#[test]
fn stopped_job_that_exits_with_0_is_not_committed() {
    let store = TestStore::new();
    append(&store, "a\n");
    for (signal, code) in [("TERM", 143), ("HUP", 129)] {
        let worker =
            start(&store, &without_grace(), "trap 'exit 0' TERM HUP; echo; while sleep 0.01; do :; done");
        worker.next_line();
        worker.signal(signal);
        worker.wait().expect(code);
        assert_eq!(group(&store)["lag"], 1, "{signal}");
    }
}

#[test]
fn grace_period_lets_the_job_finish_and_starts_no_other() {
    let store = TestStore::new();
    append(&store, "a\nb\n");
    // The job continues after its worker has received the signal.
    let script = "until test -s worker; do sleep 0.01; done; kill $(cat worker); sleep 0.3; cat";
    let worker = start(&store, "--jobs 1", script);
    fs::write(store.path().with_file_name("worker"), worker.id().to_string()).unwrap();
    assert_eq!(worker.wait().expect(143).stdout, "a\n");
    assert_eq!(group(&store)["lag"], 1);
}

#[test]
fn grace_period_ends_by_its_time_or_a_second_signal() {
    let store = TestStore::new();
    append(&store, "a\n");
    for (period, signals) in [("10ms", &["TERM"][..]), ("10m", &["HUP", "TERM"])] {
        let worker = start(&store, &format!("--grace-period {period}"), "echo; exec sleep 600");
        worker.next_line();
        signals.iter().for_each(|signal| worker.signal(signal));
        assert!([129, 143].contains(&worker.wait().code));
    }
}

#[test]
fn job_that_signals_its_process_group_uses_an_attempt() {
    let store = TestStore::new();
    append(&store, "a\n");
    let line = format!("log consume jobs --group g --until-empty {ONE_ATTEMPT} -- sh -c");
    let mut worker = store.command(line.split(' ').chain(["kill 0"]));
    // Otherwise a fault would send the signal to the tests.
    worker.process_group(0);
    Running::start(worker).wait().expect(0);
    assert_eq!(log(&store, "read dead").stdout, "a\n");
}

#[test]
fn timeout_fails_a_job_although_it_exits_with_0() {
    let store = TestStore::new();
    append(&store, "a\n");
    let options = "--timeout 200ms --max-attempts 2 --dead-letters dead --retry-delay 1ms --until-empty";
    start(&store, options, "trap 'exit 0' TERM; sleep 600 & wait").wait().expect(0);
    let printed = log(&store, "read dead --json");
    let cause = "the command was terminated at its time limit";
    let origin = json!({"log": "jobs", "group": "g", "position": "0/0/0", "attempts": 2, "cause": cause});
    assert_eq!(printed.json()["dead_letter"], origin);
    store.run_with_stdin("log append jobs --input json".split(' '), printed.stdout.as_bytes()).expect(0);
    store.run("log consume jobs --group g --timeout 0 -- true".split(' ')).expect(2);
}

#[test]
fn attempts_are_numbered_and_delayed_more_and_more() {
    let store = TestStore::new();
    append(&store, "a\n");
    let script = "echo $LEASEHOLD_ATTEMPT; touch at-$LEASEHOLD_ATTEMPT; test $LEASEHOLD_ATTEMPT = 4";
    let worker = start(&store, "--retry-delay 100ms --max-retry-delay 1m --count 1", script);
    assert_eq!(worker.wait().expect(0).stdout, "1\n2\n3\n4\n");
    let time = |name| fs::metadata(store.path().with_file_name(name)).unwrap().modified().unwrap();
    assert!(time("at-4").duration_since(time("at-3")).unwrap().as_millis() > 300);
}

#[test]
fn script_without_its_interpreter_uses_no_attempt() {
    let store = TestStore::new();
    append(&store, "a\n");
    let script = store.path().with_file_name("script");
    fs::write(&script, "#!/no/such/interpreter\n").unwrap();
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let line = format!("log consume jobs --group g --ttl 10m {ONE_ATTEMPT} -- {}", script.display());
    // The code is 126 while a child of another test still has the file open.
    assert!([126, 127].contains(&store.run(line.split(' ')).code));
    // The same exit code of a command that has run is a failure.
    let worker = start(&store, &format!("{ONE_ATTEMPT} --until-empty"), "cat; exit 127");
    assert_eq!(worker.wait().expect(0).stdout, "a\n");
    assert_eq!(log(&store, "read dead").stdout, "a\n");
}

#[test]
fn jobs_of_two_partitions_run_at_the_same_time() {
    let store = TestStore::new();
    log(&store, "create jobs --partitions 2");
    append(&store, "a\nb\n");
    let script = "touch $(cat); until test -e a -a -e b; do sleep 0.01; done";
    start(&store, "--jobs 2 --until-empty", script).wait().expect(0);
    assert_eq!(group(&store)["lag"], 0);
}

#[test]
fn worker_and_follower_wait_for_the_first_append() {
    let store = TestStore::new();
    store.run("log consume jobs --group g --until-empty -- cat".split(' ')).expect_error(2, "does not exist");
    let worker = start(&store, "--from end --count 1", "cat");
    let follower = Running::start(store.command("log read jobs --follow --from end --count 1".split(' ')));
    for process in [&worker, &follower] {
        wait_for("it waits", || process.stderr().contains("waiting until it is created").then_some(()));
    }
    append(&store, "a\n");
    assert_eq!([worker, follower].map(|process| process.wait().expect(0).stdout), ["a\n"; 2]);
}

#[test]
fn group_starts_at_a_place_and_is_moved() {
    let store = TestStore::new();
    append(&store, "a\nb\nc\n");
    let consume = || start(&store, "--from end --until-empty", "cat; echo").wait().expect(0).stdout;
    assert_eq!(consume(), "");
    let moved = log(&store, "move-group jobs g --to 1").stdout;
    assert_eq!(moved, "moved group \"g\" from 0/0/3 to offset 1; its lag is 2 messages\n");
    assert_eq!(consume(), "b\nc\n");
    log(&store, "move-group jobs g --to 1h");
    assert_eq!(consume(), "a\nb\nc\n");
    assert!(log(&store, "move-group jobs new --to start").stdout.starts_with("created"));
    store.run("log move-group jobs g --to 4".split(' ')).expect_error(2, "from 0 to 3");
}

#[test]
fn move_to_a_time_outside_of_the_log_prints_a_note() {
    let store = TestStore::new();
    append(&store, "a\nb\n");
    let note = |place: &str| log(&store, &format!("move-group jobs g --to {place}")).stderr;
    assert!(note("2999-01-01T00:00:00Z").contains("is in the future"));
    assert!(note("1h").contains("is before the oldest message"));
    log(&store, "trim jobs --before 1 --force");
    assert!(note("1h").contains("messages before 0/0/1 were removed"));
    assert_eq!(note("start") + &note("0s"), "");
}

#[test]
fn show_names_the_owner_and_the_age_of_the_oldest_message() {
    let store = TestStore::new();
    append(&store, "a\n");
    let worker = start(&store, "--node ada", "echo; exec sleep 600");
    worker.next_line();
    let shown = group(&store);
    assert!(shown["owners"] == json!(["ada"]) && shown["oldest_age_seconds"].is_u64(), "{shown}");
    let text = log(&store, "show jobs").stdout;
    let row: Vec<_> = text.lines().last().unwrap().split_whitespace().collect();
    assert!(matches!(row[..], ["g", "0/0/0", "1", .., "ada"]), "{text}");
}
