//! Jobs that `lock` runs once in a period.

use leasehold_fault_proxy::{Bug, ErrorResponse, Fault, Gate, RequestMatcher, Until};

use crate::support::{Running, TestStore, bucket::Bucket, run};

#[test]
fn periodic_job_that_was_terminated_runs_again() {
    let store = TestStore::new();
    let job = |script| store.command(["lock", "nightly", "--once-per", "1d", "--", "sh", "-c", script]);
    let running = Running::start(job("trap 'exit 0' TERM; echo ready; while :; do sleep 0.02; done"));
    assert_eq!(running.next_line(), "ready");
    running.signal("TERM");
    running.wait().expect(0);
    assert_eq!(run(&mut job("echo ran")).expect(0).stdout, "ran\n");
}

#[test]
fn periodic_job_succeeds_once_in_its_period() {
    let store = TestStore::new();
    let run = |period: &str, command: &str| {
        store.run(["lock", "nightly", "--once-per", period, "--", "sh", "-c", command])
    };
    run("1d", "exit 7").expect(7);
    assert_eq!(run("1d", "echo ran").expect(0).stdout, "ran\n", "a failed run does not count");
    assert_eq!(run("1d", "echo ran").expect(0).stdout, "");
    assert_eq!(run("1ms", "echo ran").expect(0).stdout, "ran\n");
    store.run(["lock", "a", "b", "--once-per", "1d", "--", "true"]).expect_error(2, "one name");
}

#[test]
fn periodic_job_whose_record_is_not_found_runs_once() {
    let bucket = Bucket::start();
    let job = |command| run(&mut bucket.command(&["lock", "job", "--once-per", "1d", "--", command]));
    job("true").expect(0);
    let read = || RequestMatcher::method("GET").path_contains(".runs");
    let not_found = || Fault::Reject(ErrorResponse::new(404, "NoSuchKey", "no"));
    bucket.proxy.script(read(), [not_found()]);
    job("false").expect(0);
    bucket.proxy.always(read(), not_found());
    job("false").expect_error(4, "reads do not find it");
}

#[test]
fn periodic_job_with_wrong_ages_runs_once() {
    let bucket = Bucket::start();
    bucket.proxy.plant(Bug::BackdatesValue, 1);
    let job =
        || run(&mut bucket.command(&["lock", "job", "--once-per", "1d", "--", "echo", "ran"])).expect(0);
    assert_eq!([job().stdout, job().stdout], ["ran\n", ""]);
}

#[test]
fn periodic_job_is_recorded_despite_one_lost_put() {
    let hang = Fault::HoldRequest(Until::Gate(Gate::new()));
    for fault in [hang, Fault::Reject(ErrorResponse::internal_error())] {
        let bucket = Bucket::start();
        // The first put creates the record before the job runs.
        bucket.proxy.script(RequestMatcher::method("PUT").path_contains(".runs/"), [Fault::Pass, fault]);
        let job = ["lock", "job", "--once-per", "1d", "--ttl", "1m", "--", "echo", "ran"];
        let outputs = [(); 2].map(|()| run(&mut bucket.command(&job)).expect(0).stdout);
        assert_eq!((outputs, bucket.proxy.scripted_left()), (["ran\n".to_owned(), String::new()], 0));
    }
}
