//! Compares a directory as a store with plain system calls and with other libraries.
//!
//! ```console
//! cargo bench --manifest-path benches/Cargo.toml --bench directory [get|put|durable|batch|cas|list|layer]
//! ```
//!
//! Durable writes need a real disk. The variable `DISK_DIR` selects a directory on it; the default
//! is in the target directory. The other parts use `MEMORY_DIR`, by default `/dev/shm`, to measure
//! the CPU time without the disk.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

mod compare_and_swap;
mod get;
mod layer;
mod list;
mod put;

use std::{future::Future, iter::StepBy, ops::Range, path::Path, sync::Arc};

use leasehold::{Store, fs::Fs};
use leasehold_benches::{directory_from_env, is_selected, print_summary, runtime};
use tempfile::TempDir;
use tokio::runtime::Runtime;

/// The number of different keys that `get` and `put` use.
const KEYS: usize = 512;

fn main() {
    let runtime = runtime().unwrap();
    let memory = directory_from_env("MEMORY_DIR", "/dev/shm");
    let disk = directory_from_env("DISK_DIR", env!("CARGO_TARGET_TMPDIR"));
    let mut all_goals_met = true;
    if is_selected("get") {
        for size in [128, 4096] {
            for tasks in [1, 16] {
                all_goals_met &= get::get(&runtime, &memory, "memory", size, tasks);
                all_goals_met &= get::get(&runtime, &disk, "disk, page cache", size, tasks);
            }
        }
    }
    if is_selected("put") {
        for tasks in [1, 16] {
            all_goals_met &= put::put(&runtime, &memory, tasks);
        }
    }
    if is_selected("durable") {
        all_goals_met &= put::put_durable(&runtime, &disk);
    }
    if is_selected("batch") {
        for overwrite in [true, false] {
            all_goals_met &= put::put_batches(&runtime, &disk, overwrite);
        }
    }
    if is_selected("cas") {
        all_goals_met &= compare_and_swap::compare_and_swap(&runtime, &memory);
    }
    if is_selected("list") {
        all_goals_met &= list::list(&runtime, &memory);
    }
    if is_selected("layer") {
        layer::layer(&runtime);
    }
    print_summary(all_goals_met);
}

fn temp_dir(parent: &Path) -> TempDir {
    tempfile::Builder::new().prefix("leasehold-bench-").tempdir_in(parent).unwrap()
}

fn open(runtime: &Runtime, path: &Path, durable: bool) -> Store {
    Store::new(runtime.block_on(async { Fs::open(path).create(true).durable(durable).await }).unwrap())
}

fn opendal(path: &Path) -> opendal::Operator {
    let builder = opendal::services::Fs::default().root(path.to_str().unwrap());
    opendal::Operator::new(builder).unwrap()
}

fn key_names() -> Arc<Vec<String>> {
    Arc::new((0..KEYS).map(|number| format!("value-{number:04}")).collect())
}

/// Divides the numbers below `operations` among `tasks` concurrent tasks, and runs `work` in each.
fn in_tasks<F: Future<Output = ()> + Send + 'static>(
    runtime: &Runtime,
    operations: usize,
    tasks: usize,
    work: impl Fn(StepBy<Range<usize>>) -> F,
) {
    runtime.block_on(async {
        let running: Vec<_> =
            (0..tasks).map(|task| tokio::spawn(work((task..operations).step_by(tasks)))).collect();
        for task in running {
            task.await.unwrap();
        }
    });
}
