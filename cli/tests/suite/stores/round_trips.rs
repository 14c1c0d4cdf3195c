//! The requests of commands to a bucket, and the round trips that they wait for.
//!
//! The proxy holds the responses of a round back until all its requests have arrived. So no request
//! of a round depends on another one.

use std::process::Stdio;

use leasehold_fault_proxy::{Fault, Gate, RequestMatcher, Until};

use crate::support::{Running, bucket::Bucket, run, wait_for, workspace::Workspace};

const ROLE: &str = "GET _leasehold/composite";

const ATOMIC: [&str; 2] = ["GET _cluster/atomic/format", "GET _cluster/atomic/namespaces"];

const FRAMES: &str = "GET _leasehold/frames";

const SERVER: &str = "GET _leasehold/server/1-HASH";

const FIRST_READS: [&str; 5] = [ROLE, FRAMES, SERVER, "GET _locks/.preflight/result-1", "GET _locks/job"];

/// Returns the method and the key of each request, with `ID` in place of a random ID.
fn requests(bucket: &Bucket) -> Vec<String> {
    let requests = bucket.proxy.requests().into_iter().map(|request| {
        let key = request.path.trim_start_matches("/tests/");
        let key = if key.starts_with("_leasehold/server/1-") { &SERVER[4..] } else { key };
        let is_id = |part: &&str| part.len() == 32;
        let key = key.rsplit(['/', '-']).next().filter(is_id).map_or(key.into(), |id| key.replace(id, "ID"));
        format!("{} {key}", request.method)
    });
    requests.collect()
}

/// Starts a bucket that has the findings of the test of its server.
fn tested_bucket() -> Bucket {
    let bucket = Bucket::start();
    run(&mut bucket.command(&["put", "first", ""])).expect(0);
    bucket.proxy.clear_requests();
    bucket
}

/// Calls `start`, and checks that exactly these rounds of requests follow.
#[track_caller]
fn expect_rounds<T>(bucket: &Bucket, rounds: &[&[&str]], start: impl FnOnce() -> T) -> T {
    bucket.proxy.clear_requests();
    let gates: Vec<_> = rounds.iter().map(|_| Gate::new()).collect();
    for (round, gate) in rounds.iter().zip(&gates) {
        let hold = Fault::HoldReply(Until::Gate(gate.clone()));
        bucket.proxy.script(RequestMatcher::any(), vec![hold; round.len()]);
    }
    let (started, mut earlier) = (start(), 0);
    for (round, gate) in rounds.iter().zip(&gates) {
        let count = earlier + round.len();
        wait_for("the requests of a round have arrived", || (bucket.proxy.count() >= count).then_some(()));
        let (mut arrived, mut expected) = (requests(bucket).split_off(earlier), round.to_vec());
        arrived.sort();
        expected.sort_unstable();
        assert_eq!(arrived, expected, "after {earlier} requests");
        gate.open();
        earlier = count;
    }
    started
}

/// Starts a command that holds the lock `job` until its stdin is closed, without a renewal.
fn start_holder(bucket: &Bucket) -> Running {
    let mut command =
        bucket.command(&["lock", "--ttl", "1h", "job", "--", "sh", "-c", "echo held; exec cat"]);
    command.stdin(Stdio::piped());
    Running::start(command)
}

#[test]
fn free_lock_takes_three_round_trips_and_two_afterwards() {
    let bucket = Bucket::start();
    run(&mut bucket.command(&["lock", "other", "--", "true"])).expect(0);
    // The record of the lock is new at first, and then exists.
    for _ in 0..2 {
        let writes = ["PUT _locks/.preflight/result-1", "PUT _locks/.sessions/ID"];
        let mut holder =
            expect_rounds(&bucket, &[&FIRST_READS, &writes, &["PUT _locks/job"]], || start_holder(&bucket));
        assert_eq!((holder.next_line(), bucket.proxy.count()), ("held".to_owned(), 8));

        expect_rounds(&bucket, &[&["PUT _locks/job"], &["DELETE _locks/.sessions/ID"]], || {
            holder.close_stdin()
        });
        holder.wait().expect(0);
        assert_eq!(bucket.proxy.count(), 2);
    }
}

#[test]
fn held_lock_without_wait_takes_seven_reads() {
    let bucket = Bucket::start();
    let holder = start_holder(&bucket);
    assert_eq!(holder.next_line(), "held");
    bucket.proxy.clear_requests();
    run(&mut bucket.command(&["lock", "-n", "job", "--", "true"])).expect_error(75, "is held by");
    let mut sent = requests(&bucket);
    // On a slow machine, the command tests after a second whether the store still responds.
    sent.retain(|request| request != "DELETE _locks/.sessions/ID");
    sent[..5].sort();
    assert_eq!(sent, [&FIRST_READS[..], &["GET _locks/.sessions/ID", "GET _locks/job"]].concat());
    holder.close().expect(0);
}

#[test]
fn first_lock_of_a_store_takes_32_requests() {
    let bucket = tested_bucket();
    run(&mut bucket.command(&["lock", "--ttl", "1h", "job", "--", "true"])).expect(0);
    assert_eq!(bucket.proxy.count(), 32, "{:#?}", requests(&bucket));
}

#[test]
fn put_takes_two_round_trips_and_get_one() {
    let bucket = tested_bucket();
    let start = |arguments: &[&str]| Running::start(bucket.command(arguments));
    let checks = [ROLE, FRAMES, SERVER, ATOMIC[0], ATOMIC[1]];
    expect_rounds(&bucket, &[&checks, &["PUT k"]], || start(&["put", "k", "v"])).wait().expect(0);
    assert_eq!(bucket.proxy.count(), 6);
    let got = expect_rounds(&bucket, &[&["GET k", ATOMIC[0], ATOMIC[1]]], || start(&["get", "k"])).wait();
    assert_eq!((got.expect(0).stdout.trim(), bucket.proxy.count()), ("v", 3));
}

#[test]
fn concurrent_puts_read_and_write_the_layers_once() {
    let bucket = Bucket::start();
    let workspace = Workspace::new(
        r#"echo 'store = "s3://tests"' > stack.toml; echo 'layer = [{ verify = {} }]' >> stack.toml
        mkdir files; for n in $(seq 30); do echo $n > files/$n; done"#,
    );
    let shell = |command: &str| workspace.shell(&format!("{}; exec $LH {command}", bucket.shell_settings()));
    let count = |request: &str| requests(&bucket).iter().filter(|it| *it == request).count();
    // The second read belongs to the compare-and-swap, and the third to the handle of the last
    // check.
    run(&mut shell("import files")).expect(0);
    assert_eq!((count(FRAMES), count("PUT _leasehold/frames")), (3, 1));

    bucket.proxy.clear_requests();
    run(&mut shell("put k v")).expect(0);
    assert_eq!((count(FRAMES), count("PUT _leasehold/frames")), (1, 0));
}
