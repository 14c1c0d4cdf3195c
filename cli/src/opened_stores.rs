//! Flushes the stores of the command before it exits.

use std::{
    mem,
    sync::{
        Mutex,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::future::join_all;
use leasehold::{Capability, Error, ErrorKind, OpenStack, Store, layers::TieredStore};
use tokio::time;

use crate::exit::CliError;

/// The time limit for a flush. A mirror waits 5 s for its replicas.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(6);

static STORES: Mutex<Vec<Store>> = Mutex::new(Vec::new());

/// Whether the command reads values for its user. Otherwise its reads keep no value hot.
pub(crate) static READS_COUNT: AtomicBool = AtomicBool::new(false);

/// Remembers the store of `stack` for [`flush_after`], unless it has no layers.
///
/// A store without layers has no work in the background. Its flush could only wait for a server
/// that is down.
pub(crate) fn add(stack: OpenStack) -> OpenStack {
    if !READS_COUNT.load(Ordering::Relaxed) {
        stack.tiered.iter().for_each(TieredStore::ignore_reads);
    }
    if !matches!(&*stack.levels, [only] if only.members.is_empty()) {
        STORES.lock().expect("no thread panics with the lock").push(stack.store.clone());
    }
    stack
}

/// Works like [`add`], for a command that must reach each combined store in `stack`.
///
/// # Errors
/// The error of an underlying combined store that could not be opened. The command would skip it.
pub(crate) fn add_complete(mut stack: OpenStack) -> Result<OpenStack, Error> {
    match stack.failed_members.pop() {
        Some(error) => Err(error),
        None => Ok(add(stack)),
    }
}

/// Runs `command`, and then flushes all stores that it has opened, also if it has failed.
///
/// # Errors
/// The error of the command. If it has succeeded, the error of a flush that may have lost writes.
pub(crate) async fn flush_after(command: impl Future<Output = Result<u8, CliError>>) -> Result<u8, CliError> {
    let result = command.await;
    let stores = mem::take(&mut *STORES.lock().expect("no thread panics with the lock"));
    let flushed: Result<(), Error> = join_all(stores.iter().map(flush)).await.into_iter().collect();
    match (result, flushed) {
        (Ok(0), Err(error)) => Err(error.into()),
        (result, _) => result,
    }
}

/// Waits until the uploads that the command has dropped are aborted. Their parts would be billed.
pub(crate) async fn finish_aborts() {
    // The tasks that the command has cancelled drop their uploads when the runtime polls them.
    tokio::task::yield_now().await;
    let _ = time::timeout(FLUSH_TIMEOUT, leasehold::transfer::aborts_sent()).await;
}

async fn flush(store: &Store) -> Result<(), Error> {
    let result = time::timeout(FLUSH_TIMEOUT, store.flush()).await.unwrap_or_else(|_| {
        let message = "the last writes may not be stored; read them before you write again";
        Err(Error::new(ErrorKind::Timeout, message).with_store(store).indeterminate())
    });
    // A durable store has stored all acknowledged writes. Only replicas can be behind.
    if store.capabilities().supports(Capability::Durable) { Ok(()) } else { result }
}
