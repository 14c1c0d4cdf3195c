//! Compares `leasehold lock` on a directory with `etcdctl lock` and `flock`, from the start of a
//! process to its end.

use std::{
    path::Path,
    process::{Command, Stdio},
};

use leasehold_bench_comparison::{Comparison, Metric};

use crate::programs::{self, Server};

/// Returns whether all goals are met.
pub(crate) fn compare(directory: &Path) -> bool {
    let url = programs::create_store(&directory.join("lock"));
    let etcd = Server::etcd(&directory.join("etcd"));
    let leasehold = |operations, at_once| lock(programs::leasehold(&url), operations, at_once);
    let etcdctl = |operations, at_once| lock(etcd.etcdctl(), operations, at_once);
    let flock = |operations, at_once| {
        let mut flock = Command::new("flock");
        run(flock.arg(directory.join("flock")).arg("true"), operations, at_once);
    };
    let free = Comparison::new("run `true` under a free lock", 20, 1)
        .contender("leasehold", leasehold)
        .contender("etcdctl", etcdctl)
        .contender("flock", flock)
        .goal("etcdctl", Metric::Rate, 1.0 / 0.6)
        .run();
    let contended = Comparison::new("run `true` under one lock", 200, 200)
        .contender("leasehold", leasehold)
        .contender("leasehold, 20 at a time", |operations, _| leasehold(operations, 20))
        .contender("etcdctl", etcdctl)
        .contender("flock", flock)
        .goal("etcdctl", Metric::Rate, 1.0)
        .goal("leasehold, 20 at a time", Metric::CpuTime, 1.3)
        .run();
    free && contended
}

/// Runs `PROGRAM lock n -- true` this number of times, in groups of `at_once` processes.
fn lock(mut program: Command, operations: usize, at_once: usize) {
    run(program.args(["lock", "n", "--", "true"]), operations, at_once);
}

fn run(program: &mut Command, operations: usize, at_once: usize) {
    program.stdin(Stdio::null());
    for _ in 0..operations / at_once {
        programs::wait_for_all((0..at_once).map(|_| programs::start(program)).collect());
    }
}
