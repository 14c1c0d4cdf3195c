//! Counts what everyday workloads cost, and compares that with `tests/costs.txt`.
//!
//! The head of that file explains the columns, and has the command that rewrites it.

#![cfg(unix)]
#![expect(clippy::unwrap_used, reason = "a failed assumption fails the test")]

mod cells;
mod cluster;
mod data;
mod jobs;
mod served;
mod simulated;
mod table;
mod threads;

use std::{env, fs};

use leasehold::{
    coordination::shards::{LeaderCoordinator, LeaseCoordinator},
    layers::{Atomic, Compress},
};
use tokio::runtime::Builder;

use crate::{
    simulated::Kind::{Bucket, Database},
    table::{Cost, Table},
};

const PATH: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/costs.txt");

#[test]
fn workloads_cost_what_the_table_says() {
    let measured = measure();
    if env::var_os("LEASEHOLD_WRITE_COSTS").is_some() {
        fs::write(PATH, measured.to_string()).unwrap();
    }
    let changes = Table::parse(&fs::read_to_string(PATH).unwrap()).changes(&measured).join("\n");
    assert!(
        changes.is_empty(),
        "{changes}\nif that is intended, rewrite tests/costs.txt with the command in it"
    );
}

fn measure() -> Table {
    Table::from_iter([
        ("2,000 puts through the stack of docs/layers.md, bucket", paused(data::documented_stack(Bucket))),
        (
            "2,000 puts through the stack of docs/layers.md, database",
            paused(data::documented_stack(Database)),
        ),
        ("1,024 puts through Batch, bucket", paused(data::batch(Bucket))),
        ("1,024 puts through Batch, database", paused(data::batch(Database))),
        ("1,024 puts through Batch, database in a route with a bucket", paused(data::batch_in_route())),
        ("1,000 appends to a log, bucket", paused(data::appends())),
        ("640 increments of one key by 64 tasks, bucket", paused(data::hot_counter())),
        ("640 updates of one key by 64 tasks, bucket", paused(data::hot_value())),
        ("a reader of 64 MiB at 1 MiB/s, bucket", paused(data::slow_reader())),
        ("a list of 2,500 keys, S3", real_time(data::list())),
        ("a list of 200 folders of 300 keys, S3", real_time(data::folders())),
        ("100 puts of new keys in 10 folders, S3 that hides nested keys", real_time(data::new_keys())),
        (
            "a restore of 500 keys in 10 folders, S3 that hides nested keys",
            real_time(data::restore_of_new_keys()),
        ),
        ("a put, mirror of two buckets", paused(data::put_on_mirror())),
        ("a lock, mirror of two buckets", paused(cluster::lock_on_mirror())),
        ("a lock, bucket", paused(cluster::lock_on_bucket())),
        ("160 permits of a semaphore of 32 for 32 tasks, bucket", paused(threads::permits(32))),
        ("160 turns of one lock for 32 tasks, bucket", paused(threads::permits(1))),
        (
            "64 fenced updates of one key that wait for their function, bucket",
            paused(threads::fenced_updates()),
        ),
        ("320 transactions on one key by 64 tasks, Atomic on a bucket", paused(threads::transactions())),
        (
            "3,000 different locks of a table by 63 tasks in 3 processes, bucket",
            paused(threads::names_in_table()),
        ),
        ("an idle minute of a holder, bucket", paused(cluster::holder())),
        ("an idle minute of a waiter behind ten holders, bucket", paused(cluster::waiter(Bucket))),
        ("an idle minute of a waiter behind ten holders, database", paused(cluster::waiter(Database))),
        ("an idle minute of twelve workers of a log, database", paused(cluster::workers())),
        (
            "an idle minute of the leader of 3 nodes with 256 shards, bucket",
            paused(cluster::node(0, async |store, node| LeaderCoordinator::join(store, node, 256).await)),
        ),
        (
            "an idle minute of a follower of 3 nodes with 256 shards, bucket",
            paused(cluster::node(1, async |store, node| LeaderCoordinator::join(store, node, 256).await)),
        ),
        (
            "an idle minute of one of 3 nodes with 256 leases, bucket",
            paused(cluster::node(0, async |store, node| LeaseCoordinator::join(store, node, 256).await)),
        ),
        ("3,200 updates of one cell by 64 clients, bucket", paused(cluster::hot_cell())),
        (
            "4,096 cells, read after each of 3 restarts without a put, bucket",
            paused(cluster::restart_with_cells()),
        ),
        (
            "3,000 updates of different cells at once, bucket with 400 requests a second",
            paused(cells::burst()),
        ),
        ("100 updates of a cell that each delay its alarm, bucket", paused(cells::later_alarms())),
        ("the daily sweep of 2,500 cells with alarms, of which 100 have changed", paused(cells::sweep())),
        ("a snapshot of 2,500 unchanged keys, bucket", paused(jobs::snapshot())),
        ("a sync of 2,500 unchanged keys, mirror of two buckets", paused(jobs::sync())),
        ("the first sync of 1,000 keys, mirror of two buckets", paused(jobs::first_sync())),
        ("a sync of 1,000 overwritten keys in folders, the same", paused(jobs::sync_of_overwrites())),
        ("a list of 1,000 keys through Atomic, bucket", paused(jobs::list_with_sizes(Atomic::new()))),
        ("their exact sizes through Compress, bucket", paused(jobs::list_with_sizes(Compress::default()))),
        ("check of 500 unchanged keys and a log, mirror on S3", real_time(jobs::check())),
        ("maintain of 500 unchanged keys and a log, mirror on S3", real_time(jobs::maintain())),
    ])
}

/// Runs `workload` in simulated time, so that the speed of the machine changes no figure.
fn paused(workload: impl Future<Output = Cost>) -> Cost {
    Builder::new_current_thread().enable_time().start_paused(true).build().unwrap().block_on(workload)
}

/// Runs a `workload` that uses sockets.
fn real_time(workload: impl Future<Output = Cost>) -> Cost {
    Builder::new_current_thread().enable_all().build().unwrap().block_on(workload)
}
