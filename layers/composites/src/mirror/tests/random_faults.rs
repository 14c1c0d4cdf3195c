//! Several processes copy the same keys over connections that lose and delay calls.
//!
//! The test records each state of home. A copy must show these states in the same order, and the
//! last one in the end.

use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use leasehold_core::{Store, Version};
use leasehold_layers::FaultInjection;

use super::{MirrorStore, memory, open};
use crate::{mirror::replica::source_attribute::Stored, reserved_attributes::ReservedAttributes};

const ROUNDS: u64 = 50;
const WRITES: usize = 40;

fn faults(seed: u64) -> FaultInjection {
    let faults = FaultInjection::seeded(seed).lose_request(0.05).lose_reply(0.05).apply_late(0.05);
    faults.delay(0.5, Duration::from_micros(100))
}

/// Writes through random mirrors. Returns the versions that the key had at home.
async fn write(primary: &Store, mirrors: &[MirrorStore], random: &mut fastrand::Rng) -> Vec<Version> {
    let mut versions = Vec::new();
    for number in 0..WRITES {
        let store = mirrors[random.usize(..mirrors.len())].store();
        // The outcome of a failed write does not matter: the next line reads it.
        _ = match random.bool() {
            true => store.put("k", number.to_string()).await.map(drop),
            false => store.delete("k").await,
        };
        versions.extend(primary.head("k").await.unwrap().map(|metadata| metadata.version));
        // Some writes follow each other faster than they can be copied.
        tokio::time::sleep(Duration::from_micros(random.u64(..300))).await;
    }
    versions
}

/// Returns the version of home that the copy shows, or `None` if the key is deleted there.
async fn shown(replica: &Store) -> Option<Version> {
    match Stored::read(replica.head("k").await.unwrap()?, &ReservedAttributes::at_depth(1)).unwrap() {
        Stored::Copy(metadata) => Some(metadata.version),
        Stored::Tombstone(_) | Stored::Foreign => None,
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn replicas_follow_primary_in_order_despite_faults() {
    for seed in 0..ROUNDS {
        let (primary, replica) = (memory(), memory());
        open(&primary, &replica).await;
        let connections = [seed, seed + ROUNDS, seed + 2 * ROUNDS].map(faults);
        let mut mirrors = Vec::new();
        for faults in &connections {
            mirrors.push(open(&primary, &replica.clone().layer(faults.clone())).await);
        }
        let is_done = AtomicBool::new(false);
        let observe = async {
            let mut seen = Vec::new();
            while !is_done.load(Ordering::Relaxed) {
                seen.extend(shown(&replica).await);
                tokio::task::yield_now().await;
            }
            seen
        };
        let run = async {
            let versions = write(&primary, &mirrors, &mut fastrand::Rng::with_seed(seed)).await;
            for faults in &connections {
                faults.apply_late_writes().await;
            }
            is_done.store(true, Ordering::Relaxed);
            versions
        };
        let (mut seen, versions) = tokio::join!(observe, run);
        drop(mirrors);
        let mirror = open(&primary, &replica).await;
        mirror.run().await.unwrap();
        seen.extend(shown(&replica).await);
        seen.dedup();
        let positions: Vec<_> =
            seen.iter().map(|version| versions.iter().rposition(|other| other == version)).collect();
        assert!(positions.is_sorted() && !positions.contains(&None), "seed {seed}: {positions:?}");
        assert_eq!(mirror.verify_contents().await.unwrap().different, 0, "seed {seed}");
    }
}
