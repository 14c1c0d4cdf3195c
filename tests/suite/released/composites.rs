//! Combined stores that were stopped in the middle of their work.

use std::time::Duration;

use leasehold::{
    Store,
    layers::{
        FaultInjection, Geo, Migration, Mirror, Partitioned, Route, Tiered, mirror::MirrorStore,
        partitioned::MoveOptions, tiered::TieredStore,
    },
};
use tokio::time::timeout;

use super::{
    content::{assert_content, assert_values, continue_coordinating, continue_writing, read},
    fields::{assert_fields_remain, read_json},
    sample::{Sample, TIMEOUT},
};

async fn open_tiered(hot: Store, cold: Store) -> TieredStore {
    Tiered::new(hot, cold).min_idle(Duration::ZERO).min_bytes(1).open().await.unwrap()
}

/// Checks that a pass brings the copies up to date, before and after further writes.
async fn continue_mirror(mirror: &MirrorStore) {
    assert!(mirror.status().await.iter().all(|replica| replica.last_pass.is_some()));
    assert_eq!(mirror.run().await.unwrap().failed, 0);
    assert_content(mirror.store()).await;
    assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
    continue_writing(mirror.store()).await;
    assert_eq!(mirror.run().await.unwrap().failed, 0);
    assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
}

#[tokio::test]
async fn tiered_store_continues() {
    let sample = Sample::unpack("bc13b7e/tiered");
    let tiered = open_tiered(sample.directory("hot").await, sample.directory("cold").await).await;
    assert!(tiered.usage().await.unwrap().cold_values > 0);
    assert_content(tiered.store()).await;
    assert_eq!(tiered.run().await.unwrap().failed, 0);
    assert_content(tiered.store()).await;
    continue_writing(tiered.store()).await;
    continue_coordinating(tiered.store()).await;
    assert_eq!(tiered.run().await.unwrap().failed, 0);
    assert_content(tiered.store()).await;
}

#[tokio::test]
async fn copy_of_a_mirror_catches_up() {
    let (sample, primary) = (Sample::unpack("bc13b7e/mirror"), FaultInjection::new());
    let mirror = Mirror::new(sample.database("home").await.layer(primary.clone()));
    let mirror = mirror.copy(sample.directory("copy").await).failover_reads().open().await.unwrap();
    continue_mirror(&mirror).await;
    primary.set_disconnected(true);
    assert_values(mirror.store()).await;
}

#[tokio::test]
async fn outdated_copy_replaces_a_failed_primary() {
    let (sample, primary) = (Sample::unpack("bc13b7e/mirror"), FaultInjection::new());
    primary.set_disconnected(true);
    let mirror = Mirror::new(sample.database("home").await.layer(primary));
    let mirror = mirror.copy(sample.directory("copy").await).failover_reads().open().await.unwrap();
    assert_eq!(read(mirror.store(), "kept/0").await, "value 0");
    assert_eq!(read(mirror.store(), "changed/0").await, "first");
    for key in ["deleted/0", "deleted/1"] {
        assert!(mirror.store().get(key).await.unwrap().is_none());
    }
}

#[tokio::test]
async fn region_catches_up() {
    let (sample, eu) = (Sample::unpack("bc13b7e/geo"), FaultInjection::new());
    let geo = Geo::at("us").region("eu", sample.database("eu").await.layer(eu.clone()));
    let geo = geo.region("us", sample.database("us").await).keys("kept/**", "us").unwrap();
    let geo = geo.open().await.unwrap();
    continue_mirror(&geo).await;
    eu.set_disconnected(true);
    assert_values(geo.store()).await;
}

#[tokio::test]
async fn mirror_with_a_tiered_copy_continues() {
    let sample = Sample::unpack("bc13b7e/nested");
    let replica = open_tiered(sample.database("hot").await, sample.directory("cold").await).await;
    let mirror =
        Mirror::new(sample.database("home").await).copy(replica.store().clone()).open().await.unwrap();
    assert_eq!(mirror.verify_contents().await.unwrap().different, 0);
    assert_eq!(replica.run().await.unwrap().failed, 0);
    continue_mirror(&mirror).await;
}

async fn open_route(sample: &Sample, phase: &str) -> Store {
    let route = Route::new(sample.directory(&format!("{phase}/default")).await);
    route.keys("kept/**", sample.directory(&format!("{phase}/kept")).await).unwrap().open().await.unwrap()
}

#[tokio::test]
async fn route_continues() {
    let sample = Sample::unpack("bc13b7e/route");
    let store = open_route(&sample, "active").await;
    assert_content(&store).await;
    continue_writing(&store).await;
    continue_coordinating(&store).await;
}

#[tokio::test]
async fn interrupted_creation_of_a_route_finishes() {
    let sample = Sample::unpack("bc13b7e/route");
    open_route(&sample, "new").await.put("kept/0", "new").await.unwrap();
    assert_eq!(read(&open_route(&sample, "new").await, "kept/0").await, "new");
}

#[tokio::test]
async fn migration_finishes_from_each_phase() {
    let sample = Sample::unpack("bc13b7e/migration");
    for phase in ["copying", "copied", "ended"] {
        let old = sample.database(&format!("{phase}/old")).await;
        let new = sample.database(&format!("{phase}/new")).await;
        let migration = Migration::new(old, new.clone()).min_wait(Duration::ZERO).open().await.unwrap();
        assert_eq!(migration.has_ended().await.unwrap(), phase == "ended");
        assert_content(migration.store()).await;
        if phase != "ended" {
            // Only values that still name their source are compared.
            let verification = migration.verify().await.unwrap();
            assert!(verification.equal > 0 && verification.different == 0, "{phase}: {verification:?}");
            continue_writing(migration.store()).await;
            continue_coordinating(migration.store()).await;
            assert_eq!(migration.copy().await.unwrap().failed, 0);
        }
        migration.finish().await.unwrap();
        assert_content(&new).await;
        continue_writing(&new).await;
    }
}

/// Finishes the move of the partitions 2,048 to 14,335 from two stores to a third one.
async fn finish_move(phase: &str) {
    let sample = Sample::unpack("bc13b7e/partitions");
    let open = async |number: u8| sample.database(&format!("{phase}/{number}")).await;
    let first = open(0).await;
    let key = "_leasehold/partitions";
    let mut table = read_json(&first, key).await;
    let partitioned = Partitioned::new(first.clone()).store(open(1).await).store(open(2).await).segments(2);
    let partitioned = partitioned.min_wait(Duration::ZERO).open().await.unwrap();
    assert_content(partitioned.store()).await;

    timeout(TIMEOUT, partitioned.run_moves(MoveOptions::default())).await.unwrap().unwrap();
    let ranges = partitioned.partitions().await.unwrap().into_iter();
    let ranges: Vec<_> = ranges.map(|range| (range.partitions, range.store, range.source)).collect();
    assert_eq!(ranges, [(0..2_048, 0, None), (2_048..14_336, 2, None), (14_336..16_384, 1, None)]);
    assert_content(partitioned.store()).await;
    continue_writing(partitioned.store()).await;
    continue_coordinating(partitioned.store()).await;
    // No range moves any more, so the ranges have fewer fields.
    table["ranges"].take();
    assert_fields_remain(&first, key, &table).await;
}

#[tokio::test]
async fn closing_partitions_finish_their_move() {
    finish_move("closing").await;
}

#[tokio::test]
async fn copying_partitions_finish_their_move() {
    finish_move("copying").await;
}

#[tokio::test]
async fn copied_partitions_finish_their_move() {
    finish_move("copied").await;
}

#[tokio::test]
async fn ending_partitions_finish_their_move() {
    finish_move("ending").await;
}
