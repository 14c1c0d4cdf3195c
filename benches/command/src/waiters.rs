//! Shows how the cost of `leasehold lock` grows with the number of processes that wait.

use std::{
    fs::{self, File},
    path::Path,
    process::{Child, Stdio},
    thread,
    time::{Duration, Instant},
};

use leasehold_bench_comparison::{cpu_time, scaled};

use crate::{
    programs::{self, Server, leasehold},
    s3_client::BUCKET,
};

/// Prints the time and the CPU time that each waiter needs.
pub(crate) fn in_a_directory(directory: &Path) {
    let url = programs::create_store(&directory.join("waiters"));
    // With the default of 10 s, the renewals of 1,000 sessions can overload two cores.
    let ttl = "60s";
    println!("\nprocesses that wait for one lock in a directory, with --ttl {ttl}");
    println!("  {:>8} {:>18} {:>18}", "waiters", "ms for a handover", "CPU ms for each");
    for count in [20, 200, 1_000].map(scaled) {
        let waiters = Waiters::start(&url, count, ttl);
        let start = Instant::now();
        let cpu = cpu_time(|| waiters.finish());
        let [time, cpu] = [start.elapsed(), cpu].map(|total| total.as_secs_f64() * 1e3 / count as f64);
        println!("  {count:>8} {time:>18.1} {cpu:>18.1}");
    }
}

/// Prints the number of requests that each waiter sends to a bucket.
pub(crate) fn in_a_bucket(directory: &Path) {
    const WAITERS: usize = 50;
    /// The time to live of a session, so that renewals are included.
    const HELD_FOR: Duration = Duration::from_secs(10);
    let log = directory.join("requests.log");
    let server = Server::leasehold(&directory.join("bucket"), Some(File::create(&log).unwrap()));
    let requests = || fs::read_to_string(&log).unwrap().lines().count() as f64 / WAITERS as f64;
    let waiters =
        Waiters::start(&format!("s3://{BUCKET}?endpoint=http://{}", server.address), WAITERS, "10s");
    let at_start = requests();
    thread::sleep(HELD_FOR);
    let at_release = requests();
    waiters.finish();
    println!("\nrequests of each of {WAITERS} processes that wait for one lock in a bucket");
    println!("  until all wait: {at_start:.1}");
    println!("  each second while the lock is held: {:.1}", (at_release - at_start) / HELD_FOR.as_secs_f64());
    println!("  from its release until all have had it: {:.1}", requests() - at_release);
}

/// Processes that wait for a lock, and the process that holds it until its input ends.
struct Waiters {
    holder: Child,
    waiters: Vec<Child>,
}

impl Waiters {
    /// Returns when `count` processes wait.
    fn start(url: &str, count: usize, ttl: &str) -> Self {
        let holder = programs::start_holder(leasehold(url).args(["lock", "--ttl", ttl, "n"]));
        let mut waiter = leasehold(url);
        waiter.args(["lock", "--ttl", ttl, "--wait", "90s", "n", "--", "true"]).stdin(Stdio::null());
        let waiters = (0..count).map(|_| programs::start(&mut waiter)).collect();
        programs::wait_until("all processes had a session", || {
            let sessions = leasehold(url).args(["ls", "_locks/.sessions/"]).output().unwrap();
            String::from_utf8_lossy(&sessions.stdout).lines().count() > count
        });
        Self { holder, waiters }
    }

    /// Releases the lock, and waits until each process has had it.
    fn finish(self) {
        programs::wait_for_all(vec![self.holder]);
        programs::wait_for_all(self.waiters);
    }
}
