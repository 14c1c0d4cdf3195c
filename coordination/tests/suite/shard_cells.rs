//! The cells of a router: their shards, their limit, and changes of the number of shards.

use std::time::Duration;

use futures_util::future::join_all;
use leasehold_coordination::{
    Cell, FencedStore, Node,
    shards::{LeaderCoordinator, ShardId, ShardRouter},
};
use leasehold_core::{ErrorKind, Result};
use tokio::time::sleep;

use crate::{
    cluster::{Bucket, Kind},
    service::{Service, keys},
};

const SETTLE: Duration = Duration::from_secs(60);

async fn start(service: &Service, shards: u32, present: u32) -> Result<ShardRouter> {
    let router = service.try_join("a", shards, present).await?.0.await;
    sleep(SETTLE).await;
    Ok(router)
}

fn cell(router: &ShardRouter, name: &str) -> Cell<u64> {
    router.local(name).unwrap().unwrap().cell(name).unwrap()
}

/// Checks that each of 100 cells has `expected`, and adds one to it.
async fn count_all(router: &ShardRouter, expected: u64) {
    let count = async |number| {
        let cell = cell(router, &format!("user-{number}"));
        assert_eq!(cell.read(|count| *count).await.unwrap(), expected);
        cell.update(|count| *count += 1).await.unwrap();
    };
    join_all((0..100).map(count)).await;
}

#[tokio::test(start_paused = true)]
async fn name_has_cells_only_in_its_shard() {
    let router = start(&Service::new(Kind::Leader, 2, Bucket::default()), 2, 2).await.unwrap();
    let [own, other] = &keys(2)[..] else { panic!("there are two shards") };
    let shard = router.local(own).unwrap().unwrap();
    let orders = shard.store().namespace("orders").unwrap();
    for error in [shard.cell::<u64>(other).unwrap_err(), orders.cell::<u64>(other).unwrap_err()] {
        assert!(
            error.kind() == ErrorKind::InvalidInput && error.message().contains("shard 1, not"),
            "{error}"
        );
    }
    orders.cell::<u64>(own).unwrap().update(|count| *count = 7).await.unwrap();
    assert_eq!(cell(&router, own).read(|count| *count).await.unwrap(), 0);
}

#[tokio::test(start_paused = true)]
async fn shards_of_a_router_share_one_limit() {
    let service = Service::new(Kind::Leader, 64, Bucket::default());
    let router = service.join("a").await.0.max_cell_bytes(64 << 10).await;
    sleep(SETTLE).await;
    let keys = keys(64);
    for key in &keys {
        cell(&router, key).update(|count| *count = 1).await.unwrap();
        // Only a cell that was evicted notices this.
        service.store().delete(key).await.unwrap();
    }
    let mut in_memory = 0;
    for key in keys.iter().rev() {
        in_memory += cell(&router, key).read(|count| *count).await.unwrap();
    }
    assert_eq!(in_memory, 47);
}

#[tokio::test(start_paused = true)]
async fn other_number_of_shards_must_name_the_present_one() {
    for kind in Kind::ALL {
        let service = Service::new(kind, 256, Bucket::default());
        let join = LeaderCoordinator::join(service.store(), Node::new("a").unwrap(), 256);
        ShardRouter::start(join.await.unwrap(), service.store()).await.shutdown().await.unwrap();
        let unnamed = LeaderCoordinator::join(service.store(), Node::new("a").unwrap(), 265).await;
        for error in [unnamed.unwrap_err(), start(&service, 265, 128).await.unwrap_err()] {
            assert_eq!(error.kind(), ErrorKind::InvalidInput);
            assert!(error.message().contains("reshard_from(256)"), "{error}");
        }
        let running = start(&service, 256, 256).await.unwrap();
        let error = service.try_join("b", 265, 256).await.unwrap_err();
        assert!(error.message().contains("the running node"), "{error}");
        running.shutdown().await.unwrap();
        // The refused node has recorded nothing.
        assert_eq!(start(&service, 256, 256).await.unwrap().coordinator().former_counts(), [0; 0]);
    }
}

#[tokio::test(start_paused = true)]
async fn cells_follow_each_change_of_the_number() {
    for kind in Kind::ALL {
        let (service, mut present) = (Service::new(kind, 8, Bucket::default()), 8);
        // The cells are not used with 11 shards, and 8 returns.
        for (shards, expected) in [(8, Some(0)), (11, None), (32, Some(1)), (32, Some(2)), (8, Some(3))] {
            let router = start(&service, shards, std::mem::replace(&mut present, shards)).await.unwrap();
            if let Some(expected) = expected {
                count_all(&router, expected).await;
            }
            router.shutdown().await.unwrap();
        }
        let record = FencedStore::read_unfenced(&service.store(), "user-1").await.unwrap().unwrap();
        assert_eq!((record.lease, record.sequence), (format!("shard-{}", ShardId::of("user-1", 8)), 4));
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_cells_can_be_replaced_on_their_new_shards() {
    let service = Service::new(Kind::Leader, 8, Bucket::default());
    for (shards, value) in [(8, "{"), (11, "7")] {
        let router = start(&service, shards, 8).await.unwrap();
        for name in keys(8) {
            router.local(&name).unwrap().unwrap().store().put(&name, value).await.unwrap();
            assert_eq!(cell(&router, &name).read(|count| *count).await.ok(), value.parse().ok());
        }
        router.shutdown().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn cell_passes_only_from_its_former_shard() {
    let service = Service::new(Kind::Leader, 8, Bucket::default());
    let router = start(&service, 8, 8).await.unwrap();
    let shards = [8, 16].map(|count| ShardId::of("ada", count));
    let stranger = keys(8).into_iter().find(|key| !shards.contains(&ShardId::of(key, 8))).unwrap();
    router.local(stranger).unwrap().unwrap().store().put("ada", "1").await.unwrap();
    router.shutdown().await.unwrap();
    let router = start(&service, 16, 8).await.unwrap();
    let error = cell(&router, "ada").update(|count| *count += 1).await.unwrap_err();
    assert!(error.message().contains("belongs to the lease"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn shard_map_has_the_number_that_was_not_recorded() {
    let service = Service::new(Kind::Leader, 8, Bucket::default());
    start(&service, 8, 8).await.unwrap().shutdown().await.unwrap();
    service.store().delete(leasehold_core::Key::new("_cluster/shard-counts").unwrap()).await.unwrap();
    assert!(start(&service, 16, 16).await.unwrap_err().message().contains("reshard_from(8)"));
    assert_eq!(start(&service, 16, 8).await.unwrap().coordinator().former_counts(), [8]);
}
