//! Runs the same work with Leasehold and with other libraries, and compares them.
//!
//! [`Comparison`] measures and prints the results. The other functions are shared by the benchmarks
//! in `benches/`.

#[cfg(feature = "etcd")]
pub mod etcd;
mod server_process;

use std::{
    fs::{self, File},
    io::{self, Write},
    path::Path,
    sync::{Mutex, PoisonError},
};

pub use leasehold_bench_comparison::{
    Comparison, Metric, cpu_time, directory_from_env, is_selected, median, print_summary, scaled,
};
pub use server_process::ServerProcess;
use tokio::{runtime::Runtime, task::JoinSet};

/// Creates the async runtime of a benchmark, with two worker threads.
///
/// # Errors
/// Returns an error if the operating system cannot start the threads.
pub fn runtime() -> io::Result<Runtime> {
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()
}

/// Calls `work` with each number below `operations`, divided among `threads` threads.
pub fn on_threads(operations: usize, threads: usize, work: impl Fn(usize) + Sync) {
    std::thread::scope(|scope| {
        for thread in 0..threads {
            let work = &work;
            scope.spawn(move || (thread..operations).step_by(threads).for_each(work));
        }
    });
}

/// Returns the work of a contender whose operations are divided among tasks.
///
/// `operation` receives a client and the number of its task. Tasks share the clients in turn.
pub fn on_tasks<'a, C, F>(
    runtime: &'a Runtime,
    clients: &'a [C],
    operation: impl Fn(C, usize) -> F + Copy + Send + 'static,
) -> impl FnMut(usize, usize) + 'a
where
    C: Clone + Send + 'static,
    F: Future<Output = ()> + Send,
{
    move |operations, tasks| {
        let mut running = JoinSet::new();
        for (task, client) in clients.iter().cloned().cycle().take(tasks).enumerate() {
            let work = async move {
                for _ in (task..operations).step_by(tasks) {
                    operation(client.clone(), task).await;
                }
            };
            running.spawn_on(work, runtime.handle());
        }
        runtime.block_on(running.join_all());
    }
}

/// Writes files durably with plain system calls, as a lower bound for the cost of a durable write.
///
/// Each operation creates a temporary file, writes and syncs it, renames it to `name(number)`, and
/// syncs the directory.
///
/// # Errors
/// Returns the last error of the file system.
pub fn write_raw(
    directory: &Path,
    operations: usize,
    threads: usize,
    name: impl Fn(usize) -> String + Sync,
    value: &[u8],
) -> io::Result<()> {
    let parent = File::open(directory)?;
    let write = |number: usize| {
        let temporary = directory.join(format!(".temporary-{number}"));
        let mut file = File::create(&temporary)?;
        file.write_all(value)?;
        file.sync_all()?;
        fs::rename(&temporary, directory.join(name(number)))?;
        parent.sync_all()
    };
    let result = Mutex::new(Ok(()));
    on_threads(operations, threads, |number| {
        if let Err(error) = write(number) {
            *result.lock().unwrap_or_else(PoisonError::into_inner) = Err(error);
        }
    });
    result.into_inner().unwrap_or_else(PoisonError::into_inner)
}
