//! Records that only describe running work, or that make later work cheaper.

use std::time::{Duration, SystemTime};

use leasehold::layers::{Mirror, Partitioned, Tiered};
use leasehold_testkit::with_wall_time;
use tokio::time::{sleep, timeout};

use super::{
    content::{long_text, read},
    fields::{assert_fields_remain, read_json},
    sample::{Sample, TIMEOUT},
};

const SAMPLE: &str = "52fdd59/records";

/// The names of promoted parts depend on the path of the cold store, so this test cannot read one.
/// `disk_cache_keeps_its_parts` does.
#[tokio::test]
async fn promoted_copy_and_its_counts_remain() {
    let sample = Sample::unpack(SAMPLE);
    let tiered = Tiered::new(sample.database("promoted/hot").await, sample.database("promoted/cold").await);
    let tiered = tiered.promote(64 << 20).open().await.unwrap();
    let usage = tiered.usage().await.unwrap();
    assert_eq!((usage.promoted_bytes, usage.promoted_hits, usage.promoted_misses), (10_080, 2, 2));

    assert_eq!(read(tiered.store(), "large").await, long_text());
    assert!(read(tiered.store(), "like-a-mark").await.starts_with(b"leasehold-mark/1 "));
}

#[tokio::test]
async fn recorded_read_keeps_its_value_hot() {
    let sample = Sample::unpack(SAMPLE);
    let day_after_the_read = || SystemTime::UNIX_EPOCH + Duration::from_secs(1_900_000_000 + 86_400);
    let hot = sample.directory("reads/hot").await.with_environment(with_wall_time(day_after_the_read));
    let tiered = Tiered::new(hot.clone(), sample.directory("reads/cold").await);
    assert_eq!(tiered.min_bytes(100).open().await.unwrap().run().await.unwrap().moved, 1);
    assert_eq!(read(&hot, "read").await, long_text());
}

#[tokio::test]
async fn interrupted_restore_of_a_mirror_continues() {
    let sample = Sample::unpack(SAMPLE);
    let mirror = Mirror::new(sample.directory("restore/home").await);
    let restored = mirror.copy(sample.directory("restore/copy").await).restore().await.unwrap();
    for number in 0..3 {
        assert_eq!(read(restored.store(), &format!("kept/{number}")).await, format!("value {number}"));
    }
}

#[tokio::test]
async fn interrupted_wait_of_a_move_continues() {
    let sample = Sample::unpack(SAMPLE);
    let (first, key) = (sample.database("wait/0").await, "_leasehold/partitions-wait");
    let old = read_json(&first, key).await;
    let partitioned = Partitioned::new(first.clone()).store(sample.database("wait/1").await);
    let partitioned = partitioned.open().await.unwrap();
    let has_grown = async {
        while read_json(&first, key).await == old {
            sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::select! {
        result = partitioned.balance() => panic!("the move has not waited for an hour: {result:?}"),
        result = timeout(TIMEOUT, has_grown) => result.unwrap(),
    }
    assert_fields_remain(&first, key, &old).await;
    assert!(read_json(&first, key).await["waited_ms"].as_u64() > old["waited_ms"].as_u64());
}
