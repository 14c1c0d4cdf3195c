//! A replicated service for vector search. Its `README.md` explains it.

mod collections;
mod owner;
mod protocol;
mod replica;
mod service;

use std::{process::ExitCode, sync::Arc};

use leasehold::{
    Error, Result,
    coordination::{
        Node,
        shards::{LeaseCoordinator, ShardCoordinator, ShardEvent},
    },
    log::Log,
};
use tokio::{net::TcpListener, task::JoinSet};

use crate::{replica::Replica, service::Service};

/// Each shard is one partition of the log.
const SHARDS: u32 = 4;

#[tokio::main]
async fn main() -> ExitCode {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let result = match &arguments[..] {
        [url, name] => run(url, name, "127.0.0.1:0").await,
        [url, name, address] => run(url, name, address).await,
        _ => Err(Error::invalid_input("usage: vector-service STORE NAME [ADDRESS]")),
    };
    result.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}

/// Runs a node until Ctrl-C is pressed.
async fn run(url: &str, name: &str, address: &str) -> Result<()> {
    let (node, store) = (Node::new(name)?, leasehold::open(url).await?);
    let log = Log::create(&store, "vectors").partitions(SHARDS).exclusive().await?;
    let cannot_listen = |error| Error::invalid_input(format!("cannot listen on {address}: {error}"));
    let listener = TcpListener::bind(address).await.map_err(cannot_listen)?;
    let address = listener.local_addr().map_err(cannot_listen)?.to_string();
    store.put(service::address_key(name), &address).await?;

    let (mut tasks, mut replicas) = (JoinSet::new(), Vec::new());
    for partition in log.status().await?.partitions {
        let replica = Arc::new(Replica::new(&store, &log, partition.first));
        tasks.spawn(replica.clone().follow());
        replicas.push(replica);
    }
    let coordinator = LeaseCoordinator::join(store.clone(), node, SHARDS).ttl("3s".parse()?).await?;
    let service = Arc::new(Service::new(store, log, coordinator, replicas));
    tasks.spawn(protocol::serve(listener, service.clone()));
    println!("{address}");

    let own_shards = async {
        while let Some(event) = service.coordinator.next_event().await {
            match event {
                ShardEvent::Assigned(guard) => _ = tasks.spawn(owner::own(service.clone(), guard)),
                ShardEvent::Failed(error) => eprintln!("{error}"),
                _ => while tasks.try_join_next().is_some() {},
            }
        }
    };
    tokio::select! {
        () = own_shards => {}
        _ = tokio::signal::ctrl_c() => {}
    }
    service.coordinator.leave().await
}
