//! Compares the installed command `leasehold` with `etcdctl lock`, MinIO, rclone and restic.
//!
//! ```console
//! cargo run --manifest-path benches/command/Cargo.toml [PART]
//! ```
//!
//! The parts are `lock`, `waiters`, `bucket`, `mirror`, `idle`, `s3`, `transfers`, `restore`,
//! `import`, `scans` and `sync`.
//!
//! The variable `LEASEHOLD` selects the program, by default the one in `PATH`. The part `lock`
//! needs `etcd`, `etcdctl` and `flock` in `PATH`, `s3` needs `minio`, `transfers` also `rclone`,
//! and `restore` needs `restic`. `import` needs the feature `sqlite` and `sqlite3`, and `psql` if
//! `POSTGRES_URL` names a database. `sync` needs `rclone` and GNU time.
//! `DISK_DIR` selects the directory in which all store their data, by default the current one.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]
#![expect(clippy::disallowed_methods, reason = "a benchmark measures real time")]

mod bucket;
mod idle;
mod jobs;
mod lock;
mod mirror;
mod programs;
mod proxy;
mod s3;
mod s3_client;
mod transfers;
mod waiters;

use leasehold_bench_comparison::{directory_from_env, is_selected, print_summary};

fn main() {
    let parent = directory_from_env("DISK_DIR", ".");
    let directory = tempfile::Builder::new().prefix("leasehold-bench-").tempdir_in(parent).unwrap();
    let directory = &std::path::absolute(directory.path()).unwrap();
    let mut all_goals_met = true;
    if is_selected("lock") {
        all_goals_met &= lock::compare(directory);
    }
    if is_selected("waiters") {
        waiters::in_a_directory(directory);
        waiters::in_a_bucket(directory);
    }
    if is_selected("bucket") {
        bucket::compare(directory);
    }
    if is_selected("mirror") {
        all_goals_met &= mirror::count_requests(directory);
    }
    if is_selected("idle") {
        idle::count_requests(directory);
    }
    if is_selected("s3") {
        all_goals_met &= s3::compare(directory);
    }
    if is_selected("transfers") {
        all_goals_met &= transfers::compare_with_rclone(directory);
    }
    if is_selected("restore") {
        all_goals_met &= transfers::compare_with_restic(directory);
    }
    if is_selected("import") {
        all_goals_met &= jobs::compare_imports(directory);
    }
    if is_selected("scans") {
        all_goals_met &= jobs::count_round_trips(directory);
    }
    if is_selected("sync") {
        all_goals_met &= jobs::compare_syncs(directory);
    }
    print_summary(all_goals_met);
}
