//! Counts the requests of commands on a mirror of two buckets, whose requests take 20 ms.

use std::{fs, path::Path, thread, time::Duration};

use leasehold_bench_comparison::scaled;

use crate::{
    programs::{self, Server, leasehold},
    proxy::{Counts, Proxy},
};

const KEYS: usize = 2_000;
/// The time after which a sync trusts the listed metadata of a value in a bucket.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// Prints the round trips and the requests of each command. Returns whether all goals are met.
pub(crate) fn count_requests(directory: &Path) -> bool {
    let server = Server::leasehold(&directory.join("mirror"), None);
    let proxy = Proxy::start(&server.address);
    let (stack, files) = (directory.join("mirror.toml"), directory.join("mirror-files"));
    let (primary, replica) = (proxy.url("home"), proxy.url("copy"));
    fs::write(&stack, format!("store = {{ home = {primary:?}, copies = [{replica:?}] }}")).unwrap();
    let run = |arguments: &[&str]| {
        assert!(programs::succeeds(leasehold(stack.to_str().unwrap()).args(arguments)), "{arguments:?}");
        proxy.take_counts()
    };
    // A request that a busy machine sends late looks like a further round trip.
    let measure = |work: &str, run: &dyn Fn(usize) -> Counts| {
        let counts = (0..5).map(run).min_by_key(|counts| counts.round_trips).unwrap();
        println!("  {work:<34} {:>11} {:>11}", counts.round_trips, counts.requests());
        counts
    };
    let lock = |_| run(&["lock", "n", "--", "true"]);

    run(&["init"]);
    run(&["put", "key", "first"]);
    lock(0);
    println!("\nrequests of a command on a mirror");
    println!("  {:<34} {:>11} {:>11}", "", "round trips", "requests");
    let put = measure("put", &|round| run(&["put", "key", &round.to_string()]));
    let lock = measure("lock", &lock);

    fs::create_dir(&files).unwrap();
    (0..scaled(KEYS)).for_each(|key| fs::write(files.join(key.to_string()), "value").unwrap());
    assert!(programs::succeeds(leasehold(&primary).arg("import").arg(&files)));
    thread::sleep(SETTLE_TIME);
    for _ in 0..2 {
        run(&["mirror", "run"]);
    }
    let check = measure(&format!("check of {KEYS} unchanged keys"), &|_| run(&["check"]));
    measure("a sync of them", &|_| run(&["mirror", "run"]));
    put.round_trips <= 10 && lock.round_trips <= 14 && check.requests() < KEYS / 20
}
