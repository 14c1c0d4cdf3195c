//! Copies a key to all replicas, and waits for the fastest ones.

use futures_util::{FutureExt, future::select_all};
use leasehold_core::{Error, Key};

use super::own_write::OwnWrite;
use crate::mirror::{replica::Replica, replication::task::ReplicationTask};

/// Waits until `quorum` of the replicas have `key`. The others receive it in the background.
///
/// # Errors
/// Returns the replica whose failure has made that impossible, and its error. The caller must then
/// keep the key due.
pub(crate) async fn copy_to_quorum<'a>(
    tasks: &'a [ReplicationTask],
    quorum: usize,
    key: &Key,
    own_write: impl Fn(&Replica) -> Option<OwnWrite>,
) -> Result<(), (&'a Replica, Error)> {
    let waits_for_all = quorum == tasks.len();
    let start = |task: &'a ReplicationTask| {
        let (replica, key, write) = (task.replica.clone(), key.clone(), own_write(&task.replica));
        (task, async move { replica.copy_key_for(waits_for_all, &key, write).await }.boxed())
    };
    let (mut running, mut missing) = (Vec::from_iter(tasks.iter().map(start)), quorum);
    while missing > 0 {
        let (result, index, _) = select_all(running.iter_mut().map(|(_, call)| call)).await;
        let (task, _) = running.remove(index);
        match result {
            Ok(()) => missing -= 1,
            Err(error) if running.len() < missing => return Err((&task.replica, error)),
            Err(_) => task.copy_soon(key, own_write(&task.replica)),
        }
    }
    for (task, call) in running {
        task.continue_copy(key, own_write(&task.replica), call);
    }
    Ok(())
}
