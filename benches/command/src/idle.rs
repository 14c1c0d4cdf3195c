//! Counts the requests that idle commands with default settings send to a bucket.

use std::{path::Path, process::Stdio, thread, time::Duration};

use leasehold_bench_comparison::scaled;

use crate::{
    programs::{self, Server, leasehold},
    proxy::Proxy,
};

const MINUTES_IN_MONTH: f64 = 30.0 * 24.0 * 60.0;
/// The price of a get or head on S3 Standard, in dollars.
const READ_PRICE: f64 = 0.4e-6;
/// The price of a put or list. A delete is free.
const WRITE_PRICE: f64 = 5e-6;

/// Prints the requests of each command in its second minute, and their price.
pub(crate) fn count_requests(directory: &Path) {
    let server = Server::leasehold(&directory.join("idle"), None);
    let url = Proxy::start(&server.address).url("store");
    for arguments in [&["init"][..], &["put", "key", "value"], &["log", "create", "log"]] {
        assert!(programs::succeeds(leasehold(&url).args(arguments)), "leasehold {arguments:?}");
    }
    let mut proxies = Vec::new();
    let mut command = |name: &'static str, arguments: &[&str]| {
        let proxy = Proxy::start(&server.address);
        let mut command = leasehold(&proxy.url("store"));
        command.arg("--quiet").args(arguments).stdin(Stdio::null()).stdout(Stdio::null());
        proxies.push((name, proxy));
        command
    };
    let holders_and_waiters = vec![
        programs::start_holder(&mut command("the holder of a lock", &["lock", "n"])),
        programs::start(&mut command("a waiter for a lock", &["lock", "n", "--", "true"])),
        programs::start_holder(&mut command("a leader", &["elect", "e"])),
        programs::start(&mut command("a standby", &["elect", "e", "--", "true"])),
    ];
    let readers = [
        programs::start(&mut command("watch", &["watch", "key"])),
        programs::start(&mut command("log read --follow", &["log", "read", "log", "--follow"])),
    ];

    let next_minute = || {
        thread::sleep(Duration::from_secs(scaled(60) as u64));
        proxies.iter().map(|(name, proxy)| (name, proxy.take_counts())).collect::<Vec<_>>()
    };
    next_minute();
    println!("\nrequests of an idle command on a bucket, in its second minute");
    println!("  {:<34} {:>11} {:>15} {:>10}", "", "gets, heads", "puts, lists", "$ a month");
    for (name, counts) in next_minute() {
        let (reads, writes) = (counts.reads, counts.puts + counts.lists);
        let price = (reads as f64 * READ_PRICE + writes as f64 * WRITE_PRICE) * MINUTES_IN_MONTH;
        println!("  {name:<34} {reads:>11} {writes:>15} {price:>10.2}");
    }

    for mut reader in readers {
        reader.kill().unwrap();
        assert_eq!(reader.wait().unwrap().code(), None, "a reader has ended by itself");
    }
    programs::wait_for_all(holders_and_waiters);
}
