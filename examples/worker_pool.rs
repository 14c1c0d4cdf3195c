//! Shows a pool of workers that divides 8 shards between several machines.
//!
//! Each shard has one worker at a time. If a machine joins or leaves, the shards are divided again.
//! The store rejects the writes of a worker whose shard was assigned to another machine.
//!
//! ```sh
//! cargo run -p leasehold --example worker_pool    # three machines in one process
//! # On each machine, with its own name:
//! cargo run -p leasehold --example worker_pool --features s3 -- s3://my-bucket/pool node-1
//! ```

use std::time::Duration;

use leasehold::{
    Result, Store,
    coordination::{
        Node,
        shards::{LeaseCoordinator, ShardCoordinator, ShardEvent, ShardGuard},
    },
};

const SHARDS: u32 = 8;

#[tokio::main]
async fn main() -> Result<()> {
    let mut arguments = std::env::args().skip(1);
    if let (Some(url), Some(name)) = (arguments.next(), arguments.next()) {
        let store = leasehold::open(&url).await?;
        return machine(join(&store, &name).await?, store).await;
    }
    let store = leasehold::open("mem:").await?;
    let mut machines = Vec::new();
    for name in ["node-1", "node-2", "node-3"] {
        let shards = join(&store, name).await?;
        machines.push((tokio::spawn(machine(shards.clone(), store.clone())), shards));
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    for (machine, shards) in machines {
        println!("{}: leaving", shards.node().name());
        shards.leave().await?;
        machine.await.expect("no machine panics")?;
        tokio::time::sleep(Duration::from_millis(300)).await;
    }
    let processed = store.list("progress/").await?.len();
    assert_eq!(processed, SHARDS as usize, "every shard was processed");
    println!("all {processed} shards were processed");
    Ok(())
}

async fn join(store: &Store, name: &str) -> Result<LeaseCoordinator> {
    LeaseCoordinator::join(store.clone(), Node::new(name)?, SHARDS).ttl("1s".parse()?).await
}

/// Runs one machine: it starts a worker for each shard that it is assigned.
async fn machine(shards: LeaseCoordinator, store: Store) -> Result<()> {
    let mut workers = tokio::task::JoinSet::new();
    while let Some(event) = shards.next_event().await {
        match event {
            ShardEvent::Assigned(guard) => {
                println!(
                    "{}: shard {} with fencing token {}",
                    shards.node().name(),
                    guard.shard(),
                    guard.token()
                );
                workers.spawn(work(guard, store.clone()));
            }
            ShardEvent::Revoked(shard) => println!("{}: releasing shard {shard}", shards.node().name()),
            ShardEvent::Failed(error) => eprintln!("{error}"),
            _ => {}
        }
    }
    workers.join_all().await;
    Ok(())
}

/// Processes one shard until it is revoked or lost.
async fn work(guard: ShardGuard, store: Store) {
    let progress = guard.fenced(store);
    let key = format!("progress/{}", guard.shard());
    let steps = async {
        for step in 0_u64.. {
            if progress.put(&key, step.to_string()).await.is_err() {
                return; // another machine has taken over the shard
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        () = steps => {}
        () = guard.revoked() => {}
        _ = guard.ended() => {}
    }
    // Release the shard only now that the work has stopped. The next worker starts immediately.
    // Ignore the error: a shard that was lost needs no release.
    let _ = guard.release().await;
}
