//! A node: a process that serves shards and stores a result for each of their files.

use std::{
    io::{self, Write},
    pin::pin,
};

use futures_util::{StreamExt, stream::FuturesUnordered};
use leasehold_coordination::{
    FencedStore, Node, Ttl,
    shards::{LeaderCoordinator, LeaseCoordinator, ShardCoordinator, ShardEvent, ShardGuard},
};
use leasehold_core::{Error, ErrorKind, Result, Store};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    sync::watch,
    time,
};

use crate::{
    args::Coordinator,
    failed,
    files::Summary,
    protocol::{Entry, Event, Task, parse_record, record_key},
    workspace,
};

/// Runs one node until its stdin is closed.
pub(crate) async fn run(store: Option<Store>) -> Result<()> {
    let mut lines = BufReader::new(tokio::io::stdin()).lines();
    let Ok(Some(task)) = lines.next_line().await else { return Ok(()) };
    let task: Task = serde_json::from_str(&task)
        .map_err(|_| Error::invalid_input("only the demo can start a node; run the demo instead"))?;
    let store = match store {
        Some(store) => store,
        None => workspace::open_directory(&task.directory).await?,
    };
    let (finish, finishing) = watch::channel(false);
    let worker = Worker { store: store.namespace(&task.namespace)?, task, finishing };
    let read_stdin = async {
        while let Ok(Some(_)) = lines.next_line().await {
            finish.send_replace(true);
        }
    };
    tokio::select! {
        result = worker.run() => result,
        () = read_stdin => Ok(()),
    }
}

/// Serves the shards that are assigned to this node.
struct Worker {
    task: Task,
    store: Store,
    /// `true` when the last file of each shard can be processed.
    finishing: watch::Receiver<bool>,
}

impl Worker {
    async fn run(&self) -> Result<()> {
        let coordinator = loop {
            match self.join().await {
                Err(error) if error.is_transient() || error.is_conflict() => {
                    time::sleep(self.task.args.ttl / 10).await
                }
                joined => break joined?,
            }
        };
        let mut served = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(event) = coordinator.next_event() => if let ShardEvent::Assigned(guard) = event {
                    served.push(self.serve(guard));
                },
                Some(result) = served.next() => result?,
                else => return Ok(()),
            }
        }
    }

    async fn join(&self) -> Result<Box<dyn ShardCoordinator>> {
        let (store, node, ttl) =
            (self.store.clone(), Node::new(&self.task.node)?, Ttl::new(self.task.args.ttl)?);
        let count = self.task.shards.len() as u32;
        Ok(match self.task.args.coordinator {
            Coordinator::Lease => Box::new(LeaseCoordinator::join(store, node, count).ttl(ttl).await?),
            Coordinator::Leader | Coordinator::Consensus => {
                Box::new(LeaderCoordinator::join(store, node, count).ttl(ttl).await?)
            }
        })
    }

    /// Serves one shard until its lease ends or the shard is revoked.
    async fn serve(&self, guard: ShardGuard) -> Result<()> {
        let result = {
            let mut work = pin!(self.process(&guard));
            tokio::select! {
                result = &mut work => result,
                // A write can be dropped here before its outcome is known. The first read of the
                // next owner fences it.
                () = guard.revoked() => if guard.is_valid() { Ok(None) } else { work.await },
            }
        };
        let refused = match result {
            // The next owner continues after the last write that was applied.
            Err(error) if error.is_transient() || error.is_conflict() => None,
            result => result?,
        };
        report(Event::Ended { shard: guard.shard().get() as usize, token: guard.token().get(), refused });
        // A lease that has expired needs no release.
        let _ = guard.release().await;
        Ok(())
    }

    /// Processes the remaining files of a shard, and then keeps the shard until its lease ends.
    ///
    /// If a write was sent after another node had acquired the shard, returns whether the store
    /// refused it. Otherwise returns `None`.
    async fn process(&self, guard: &ShardGuard) -> Result<Option<bool>> {
        let (shard, token) = (guard.shard().get() as usize, guard.token().get());
        let (key, fenced) = (record_key(shard), guard.fenced(self.store.clone()));
        let mut entries = match fenced.get(&*key).await {
            Err(error) if error.kind() == ErrorKind::Fenced => return Ok(None),
            record => parse_record(record?.as_deref())?,
        };
        report(Event::Acquired { shard, token, done: entries.len() });
        let files = &self.task.shards[shard];
        for path in files.iter().skip(entries.len()) {
            // Leases are renewed by another thread, so reading a file here cannot delay that.
            let summary = Summary::read(&self.task.args.input.join(path)).ok();
            if entries.len() + 1 == files.len() {
                let mut finishing = self.finishing.clone();
                tokio::select! {
                    _ = guard.ended() => {}
                    _ = finishing.wait_for(|finishing| *finishing) => {}
                }
            }
            entries.push(Entry { path: path.clone(), token, summary });
            let record = serde_json::to_vec(&entries).map_err(failed)?;
            match fenced.put(&*key, record.clone()).await {
                Ok(()) => report(Event::Written { shard, token, done: entries.len() }),
                Err(error) if error.kind() == ErrorKind::Fenced => {
                    return self.write_stale(&fenced, &key, record).await;
                }
                Err(error) => return Err(error),
            }
        }
        guard.ended().await;
        Ok(None)
    }

    /// Sends the pending write although the lease has expired, if another node has acquired the
    /// shard.
    ///
    /// The local expiry check is disabled, so only the store can refuse the write.
    async fn write_stale(&self, fenced: &FencedStore, key: &str, record: Vec<u8>) -> Result<Option<bool>> {
        let current = FencedStore::read_unfenced(&self.store, key).await?;
        if current.is_none_or(|current| current.token <= fenced.token()) {
            return Ok(None);
        }
        match fenced.without_local_expiry_check().put(key, record).await {
            Ok(()) => Ok(Some(false)),
            Err(error) if error.kind() == ErrorKind::Fenced => Ok(Some(true)),
            Err(error) => Err(error),
        }
    }
}

fn report(event: Event) {
    // If the parent process is gone, stdin is closed too, and this process ends.
    let _ = writeln!(io::stdout().lock(), "{}", serde_json::json!(event));
}
