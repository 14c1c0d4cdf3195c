//! A demonstration of shard coordination with real processes and real faults.
//!
//! Several processes share a store and process the files of a directory tree. One is killed, and
//! another is paused until its leases have expired and then continues with writes that the store
//! has to refuse. Afterwards every result is compared with the file.
//!
//! There are two commands: `leasehold-demo` uses a temporary directory, and `leasehold demo` any
//! store.

mod args;
mod cluster;
mod faults;
mod files;
mod node;
mod protocol;
mod report;
mod state;
mod verify;
mod view;
mod workspace;

use std::io::{self, Write};

use futures_util::future::LocalBoxFuture;
use leasehold_core::{Environment, Error, ErrorKind, Result, Store};
use tokio::signal::unix::{SignalKind, signal};

pub use self::args::DemoArgs;
use self::{
    cluster::Cluster,
    files::{Files, Summary},
    protocol::Task,
    workspace::Workspace,
};

/// Runs the demo and returns the exit code of the program.
///
/// The exit code is 0 if every result is correct, 1 if not, and 128 + N after signal N.
///
/// The processes share `store`, or a temporary directory if it is `None`. To start a node, the demo
/// calls the current program with `node_arguments`, which must call [`run_node`] with the same
/// store.
///
/// # Errors
/// [`InvalidInput`](ErrorKind::InvalidInput) if the input directory has no files. Any error of the
/// store, and the unexpected end of a node; the data of the run is kept then.
pub fn run(
    args: DemoArgs,
    store: Option<Store>,
    node_arguments: Vec<String>,
) -> LocalBoxFuture<'static, Result<u8>> {
    // A boxed future is compiled once, here, and not again in each command.
    Box::pin(run_demo(args, store, node_arguments))
}

/// Runs one node until its stdin is closed.
///
/// Only a process that was started by [`run`] calls this function. `store` is the store that was
/// given to [`run`].
///
/// # Errors
/// Any error of the store that is not transient.
pub fn run_node(store: Option<Store>) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(node::run(store))
}

async fn run_demo(mut args: DemoArgs, store: Option<Store>, node_arguments: Vec<String>) -> Result<u8> {
    // Until signals are received, Ctrl-C ends the program. There is nothing to clean up yet.
    if store.is_none() && args.uses_consensus() {
        let message = "this program cannot replicate a store; use `leasehold demo --coordinator consensus`";
        return Err(Error::invalid_input(message));
    }
    let files = Files::read(&args)?;
    args.seed.get_or_insert_with(|| Environment::default().random.next_u64() % 1_000_000);
    let terminated = terminated().map_err(|error| failed(format!("cannot receive signals: {error}")))?;
    let workspace = Workspace::create(store).await?;
    let task = Task::new(args, &files, &workspace);
    let mut cluster = Cluster::new(node_arguments, task, files.files.len());
    let result = tokio::select! {
        result = run_and_verify(&files, &workspace.store, &mut cluster) => result,
        signal = terminated => Ok((128 + signal, String::new())),
    };
    cluster.kill().await;
    cluster.view.clear();
    if let Ok((exit_code, report)) = &result {
        // A closed stdout does not change the result.
        let _ = io::stdout().write_all(report.as_bytes());
        if *exit_code != 1 {
            return workspace.remove().await.map(|()| *exit_code);
        }
    }
    cluster.view.print(&format!("the data of this run is kept in {}", workspace.keep()));
    result.map(|(exit_code, _)| exit_code)
}

/// Lets the nodes process the files despite the faults, and verifies the results.
///
/// Returns the exit code and the text for stdout.
async fn run_and_verify(files: &Files, store: &Store, cluster: &mut Cluster) -> Result<(u8, String)> {
    let seed = cluster.task.args.seed.unwrap_or_default();
    cluster.view.print(&format!("{} files, {} bytes, seed {seed}", files.files.len(), files.bytes));
    cluster.view.print(&format!("namespace {}", cluster.task.namespace));
    for (reason, count) in &files.skipped {
        cluster.view.print(&format!("skipped {count} {reason}"));
    }
    faults::run(cluster).await?;
    cluster.kill().await;

    let records = verify::read(store, cluster.state.shards.len()).await?;
    let has_changed = |path: &str, before: &Summary| {
        !Summary::read(&cluster.task.args.input.join(path)).is_ok_and(|after| after == *before)
    };
    let findings = verify::verify(&records, &files.files, &cluster.state.acknowledged, has_changed);
    // The first errors are enough to see what went wrong.
    for error in findings.errors().take(20) {
        cluster.view.print(error);
    }
    Ok(report::report(files, cluster, &findings))
}

/// Receives the signals that terminate a program, and returns the number of the first one.
fn terminated() -> io::Result<impl Future<Output = u8>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => 2,
            _ = terminate.recv() => 15,
            _ = hangup.recv() => 1,
        }
    })
}

/// Returns an error of this machine, and not of the store.
fn failed(message: impl ToString) -> Error {
    Error::new(ErrorKind::Unexpected, message.to_string())
}
