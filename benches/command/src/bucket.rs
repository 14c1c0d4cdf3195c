//! Measures short commands on a bucket whose requests take 20 ms.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use leasehold_bench_comparison::Comparison;

use crate::{
    programs::{self, Server, leasehold},
    proxy::{DELAY, Proxy},
    s3_client::{BUCKET, Connection, Request},
};

/// The exit code of `leasehold lock -n` for a lock that is held.
const EXIT_NOT_ACQUIRED: i32 = 75;

/// Prints the requests of each command, and the time of a lock beside the simplest possible one.
pub(crate) fn compare(directory: &Path) {
    let server = Server::leasehold(&directory.join("short"), None);
    let proxy = Proxy::start(&server.address);
    let url = proxy.url("store");
    let run = |arguments: &[&str], code| {
        let mut command = leasehold(&url);
        command.arg("--quiet").args(arguments).stdin(Stdio::null()).stdout(Stdio::null());
        assert_eq!(command.status().unwrap().code(), Some(code), "leasehold {arguments:?}");
    };
    let lock = || run(&["lock", "n", "--", "true"], 0);
    let print = |work: &str| {
        let counts = proxy.take_counts();
        let writes = counts.puts + counts.deletes;
        println!("  {work:<34} {:>11} {:>11} {writes:>10}", counts.round_trips, counts.requests());
    };

    run(&["init"], 0);
    proxy.take_counts();
    println!("\nrequests of a command on a bucket");
    println!("  {:<34} {:>11} {:>11} {:>10}", "", "round trips", "requests", "writes");
    lock();
    print("the first lock of a store");
    // The holder does not renew its session meanwhile.
    let holder = programs::start_holder(leasehold(&url).args(["lock", "--ttl", "1h", "n"]));
    print("a free lock, before the job");
    run(&["lock", "-n", "n", "--", "true"], EXIT_NOT_ACQUIRED);
    print("lock -n on a held lock");
    programs::wait_for_all(vec![holder]);
    print("a free lock, after the job");
    run(&["put", "key", "value"], 0);
    print("put");
    run(&["get", "key"], 0);
    print("get");

    let name = format!("run `true` under a free lock on a bucket, {DELAY:?} for each request");
    Comparison::new(name, 4, 1)
        .contender("leasehold", |operations, _| (0..operations).for_each(|_| lock()))
        .contender("one put and one delete", |operations, _| {
            (0..operations).for_each(|_| lock_by_hand(&proxy.address));
        })
        .run();
}

/// Runs `true` between a conditional put and a delete. This lock has no expiry and no token.
fn lock_by_hand(address: &str) {
    let path = format!("{BUCKET}/lock-by-hand");
    let mut connection = Connection::open(address).unwrap();
    connection.send(&Request::put_if_absent(address, &path, b"held")).unwrap();
    assert!(programs::succeeds(&mut Command::new("true")));
    connection.send(&Request::new(address, "DELETE", &path, &[])).unwrap();
}
