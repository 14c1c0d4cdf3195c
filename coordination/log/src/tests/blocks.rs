//! Logs whose segments are in other stores, which are lost, damaged and mixed up.

use std::{collections::BTreeMap, future::ready, ops::Range, sync::Arc};

use leasehold_core::{
    Error,
    ErrorKind::{Conflict, Corrupt, InvalidInput, StoreNotFound, Unavailable},
    Store,
    safety::Origin,
};
use leasehold_formats::log::BLOCKS;
use parking_lot::Mutex;

use super::{append_numbers, assert_fails, at, backup::save_with, keys, network::Network, numbers};
use crate::{BlockStores, Log, Opener, Placement, Retention};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// The store of a log, and the block stores that are mounted.
struct Site {
    home: Store,
    mounted: Arc<Mutex<BTreeMap<String, Store>>>,
}

/// Returns an empty store. Each seed gives it another identity.
fn store(seed: u64) -> Store {
    Network::new(seed, u64::MAX).store()
}

async fn copy(from: &Store, to: Store) -> Store {
    for entry in from.list("").all().await.unwrap() {
        to.put(&entry.key, from.get(&entry.key).await.unwrap().unwrap().bytes().await.unwrap())
            .await
            .unwrap();
    }
    to
}

async fn block_keys(store: &Store) -> Vec<String> {
    store.list(BLOCKS).await.unwrap().into_iter().map(|entry| entry.key.to_string()).collect()
}

impl Site {
    fn new() -> Self {
        let mounted = (1..).zip(NAMES).map(|(seed, name)| (name.to_owned(), store(seed))).collect();
        Self { home: store(0), mounted: Arc::new(Mutex::new(mounted)) }
    }

    /// Creates a log with the messages up to `2 * blocks`, two in each block.
    async fn with_log(stores: BlockStores, blocks: u64) -> Self {
        let site = Self::new();
        Log::create(&site.home, "log").block_stores(stores).opener(&site.opener()).await.unwrap();
        for block in 0..blocks {
            site.write_block(2 * block..2 * block + 2).await;
        }
        site
    }

    async fn write_block(&self, numbers: Range<u64>) {
        append_numbers(&self.log().await.writer(), numbers).await;
        self.log().await.compact().await.unwrap();
    }

    /// Returns a copy of the store of the log, with new versions and the same block stores.
    async fn copy_values_of_home(&self) -> Self {
        Self { home: copy(&self.home, store(10)).await, mounted: self.mounted.clone() }
    }

    /// Returns a copy that only the gates can recognise, as that of a database or a disk.
    async fn copy_home(&self) -> Self {
        let clone = self.copy_values_of_home().await;
        for key in block_keys(&clone.home).await {
            clone.home.delete(key).await.unwrap();
        }
        Origin::new(&clone.home, "_leasehold/").record().await.unwrap();
        clone
    }

    async fn assert_cannot_delete(&self) {
        assert_fails(self.log().await.check_removal().await, InvalidInput, "another clone");
        assert_fails(self.log().await.trim(at(2)).await, InvalidInput, "another clone");
        assert_fails(
            Log::delete_with(&self.home, "log", &self.opener()).await,
            InvalidInput,
            "another clone",
        );
    }

    fn opener(&self) -> Opener {
        let mounted = self.mounted.clone();
        Opener::new(move |name| {
            ready(mounted.lock().get(&name).cloned().ok_or_else(|| Error::new(StoreNotFound, "not mounted")))
        })
    }

    /// Opens the log as a new process does.
    async fn log(&self) -> Log {
        Log::open(&self.home, "log").await.unwrap().with_opener(&self.opener())
    }

    fn store(&self, name: &str) -> Store {
        self.mounted.lock()[name].clone()
    }

    /// Replaces or removes a store. Returns the one that was there.
    fn mount(&self, name: &str, store: Option<Store>) -> Option<Store> {
        match store {
            Some(store) => self.mounted.lock().insert(name.to_owned(), store),
            None => self.mounted.lock().remove(name),
        }
    }

    async fn copies(&self) -> Vec<usize> {
        let mut counts = Vec::new();
        for name in NAMES {
            counts.push(block_keys(&self.store(name)).await.len());
        }
        counts
    }

    async fn assert_has(&self, expected: Range<u64>) {
        assert_eq!(numbers(self.log().await.read_all()).await.unwrap(), Vec::from_iter(expected));
    }

    async fn missing(&self) -> u64 {
        self.log().await.block_status().await.unwrap().unwrap().missing()
    }
}

#[tokio::test(start_paused = true)]
async fn placement_fills_the_stores_of_a_partition_or_all() {
    let stores = BlockStores::new(NAMES).copies(2);
    let mut copies = Site::with_log(stores.clone(), 12).await.copies().await;
    copies.sort();
    assert_eq!(copies, [0, 0, 12, 12]);
    let site = Site::with_log(stores.placement(Placement::Block), 12).await;
    let copies = site.copies().await;
    assert!(copies.iter().sum::<usize>() == 24 && !copies.contains(&0), "{copies:?}");
    for key in keys(&site.home, "s").await {
        assert_eq!(site.home.head(&key).await.unwrap().unwrap().size, 0, "{key}");
    }
    site.assert_has(0..24).await;
}

#[tokio::test(start_paused = true)]
async fn quorum_survives_the_loss_of_all_its_stores_but_one() {
    for survivor in ["a", "b", "c"] {
        let site = Site::with_log(BlockStores::new(NAMES).copies(4).write_quorum(3), 0).await;
        let down = ["c", "d"].map(|name| site.mount(name, None));
        append_numbers(&site.log().await.writer(), 0..3).await;
        assert_fails(site.log().await.compact().await, Unavailable, "cannot be used");
        assert_eq!(
            (keys(&site.home, "slots/").await.len(), keys(&site.home, "segments/").await),
            (3, vec![])
        );
        let [c, d] = down;
        site.mount("c", c);
        site.log().await.compact().await.unwrap();
        site.mount("d", d);
        assert_eq!(site.missing().await, 1);

        let lost = ["a", "b", "c"].into_iter().filter(|name| *name != survivor);
        for (seed, name) in (10..).zip(lost.clone()) {
            site.mount(name, Some(store(seed)));
        }
        site.assert_has(0..3).await;
        for name in lost {
            site.log().await.replace_block_store(name, name, false).await.unwrap();
        }
        let status = site.log().await.repair_blocks().await.unwrap().unwrap();
        assert_eq!((status.restored, status.missing(), site.copies().await), (3, 0, vec![1; 4]));
    }
}

#[tokio::test(start_paused = true)]
async fn damaged_copy_is_passed_over_and_repaired() {
    let site = Site::with_log(BlockStores::new(["a", "b"]), 2).await;
    let (log, [a, b]) = (site.log().await, ["a", "b"].map(|name| site.store(name)));
    let [key, other] = <[String; 2]>::try_from(block_keys(&a).await).unwrap();
    let read = async |key: &str| a.get(key).await.unwrap().unwrap().bytes().await.unwrap();
    let original = read(&key).await;
    let mut damaged = vec![original.slice(..0), original.slice(..100), read(&other).await];
    for index in (0..original.len()).step_by(7) {
        let mut changed = original.to_vec();
        changed[index] ^= 1;
        damaged.push(changed.into());
    }
    for (bytes, store) in damaged.iter().flat_map(|bytes| [(bytes, &a), (bytes, &b)]) {
        store.put(&key, bytes.clone()).await.unwrap();
        site.assert_has(0..4).await;
        assert_eq!(log.repair_blocks().await.unwrap().unwrap().restored, 1);
        assert_eq!(store.get(&key).await.unwrap().unwrap().bytes().await.unwrap(), original);
    }
    a.put(&key, "damaged").await.unwrap();
    b.delete(&key).await.unwrap();
    assert_fails(numbers(log.read_all()).await, Corrupt, "offset 0");
    assert_eq!(log.repair_blocks().await.unwrap().unwrap().unreadable, [at(2)]);
    log.trim(at(2)).await.unwrap();
    site.assert_has(2..4).await;
}

#[tokio::test(start_paused = true)]
async fn wrong_block_store_causes_errors_and_no_deletion() {
    let site = Site::with_log(BlockStores::new(["a"]), 3).await;
    site.log().await.set_retention(Retention::default().with_max_bytes(1)).await.unwrap();
    append_numbers(&site.log().await.writer(), 6..7).await;
    let (right, before) = (site.store("a"), keys(&site.home, "").await);
    let foreign = store(11);
    leasehold_core::safety::StoreId::ensure(&foreign).await.unwrap();
    for wrong in [None, Some(store(10)), Some(foreign)] {
        site.mount("a", wrong.clone());
        let log = site.log().await;
        for result in [
            numbers(log.read_all()).await.map(drop),
            log.compact().await,
            log.trim(at(7)).await,
            log.repair().await.map(drop),
            log.cut_at_gaps().await.map(drop),
            Log::delete_with(&site.home, "log", &site.opener()).await,
        ] {
            assert_fails(result, Unavailable, "block store \"a\" cannot be used");
        }
        assert_fails(log.replace_block_store("a", "b", false).await, InvalidInput, "no other store");
        assert_eq!((site.missing().await, keys(&site.home, "").await), (3, before.clone()));
        if let Some(wrong) = wrong {
            assert_eq!(block_keys(&wrong).await, [""; 0]);
        }
    }
    // The store has only moved.
    site.mount("b", Some(right));
    site.log().await.replace_block_store("a", "b", false).await.unwrap();
    site.assert_has(0..7).await;
    assert_fails(site.log().await.replace_block_store("b", "c", true).await, InvalidInput, "works");
}

#[tokio::test(start_paused = true)]
async fn retention_trim_and_delete_remove_all_copies() {
    let site = Site::with_log(BlockStores::new(NAMES).copies(4), 5).await;
    let (log, a) = (site.log().await, site.store("a"));
    log.trim(at(3)).await.unwrap();
    assert_eq!(site.copies().await, [4; 4]);
    let size = a.list(BLOCKS).await.unwrap()[0].metadata.size;
    log.set_retention(Retention::default().with_max_bytes(2 * size)).await.unwrap();
    log.compact().await.unwrap();
    assert_eq!(site.copies().await, [2; 4]);
    site.assert_has(6..10).await;
    assert_fails(Log::delete(&site.home, "log").await, InvalidInput, "Opener");
    Log::delete_with(&site.home, "log", &site.opener()).await.unwrap();
    assert_eq!(site.copies().await, [0; 4]);
}

#[tokio::test(start_paused = true)]
async fn old_copy_of_the_home_deletes_blocks_only_after_adoption() {
    let site = Site::with_log(BlockStores::new(["a"]), 1).await;
    let clone = site.copy_home().await;
    site.write_block(2..4).await;
    clone.assert_cannot_delete().await;
    site.assert_has(0..4).await;
    clone.log().await.adopt_blocks().await.unwrap();
    site.assert_cannot_delete().await;
    clone.log().await.trim(at(2)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn copy_of_an_idle_home_deletes_blocks_only_after_adoption() {
    let site = Site::with_log(BlockStores::new(["a"]), 2).await;
    // As in preview 3, only the log has records of its origin.
    site.home.delete("_leasehold/origin-version").await.unwrap();
    let clone = site.copy_values_of_home().await;
    clone.assert_cannot_delete().await;
    site.assert_has(0..4).await;
    site.log().await.check_removal().await.unwrap();
    clone.log().await.adopt_blocks().await.unwrap();
    site.assert_cannot_delete().await;
    clone.log().await.trim(at(2)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn clone_of_the_home_compacts_and_no_block_is_deleted() {
    let site = Site::with_log(BlockStores::new(["a"]), 1).await;
    let clone = site.copy_values_of_home().await;
    append_numbers(&clone.log().await.writer(), 7..9).await;
    clone.log().await.compact().await.unwrap();
    assert_eq!(numbers(clone.log().await.read_all()).await.unwrap(), [0, 1, 7, 8]);
    site.log().await.trim(at(2)).await.unwrap();
    assert_eq!(numbers(clone.log().await.read_all()).await.unwrap(), [0, 1, 7, 8]);
}

/// The gate accepts the home that writes first, which need not be the original.
#[tokio::test(start_paused = true)]
async fn two_homes_that_write_blocks_delete_none() {
    let site = Site::with_log(BlockStores::new(["a"]), 1).await;
    let clone = site.copy_home().await;
    // Both get other messages at the same offsets.
    clone.write_block(7..9).await;
    site.write_block(2..4).await;
    assert!(block_keys(&site.store("a")).await.last().unwrap().ends_with("/forked"));
    for copy in [&clone, &site] {
        copy.assert_cannot_delete().await;
        assert_fails(copy.log().await.check_removal().await, InvalidInput, "the clone that stays");
    }
    assert_eq!(numbers(clone.log().await.read_all()).await.unwrap(), [0, 1, 7, 8]);
    site.assert_has(0..4).await;

    site.log().await.adopt_blocks().await.unwrap();
    clone.assert_cannot_delete().await;
    site.log().await.trim(at(2)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn backup_has_the_blocks_and_needs_no_block_store() {
    let site = Site::with_log(BlockStores::new(["a"]), 2).await;
    let restored = save_with(&site.home, &site.opener()).await.restore(&store(10)).await;
    assert!(restored.block_status().await.unwrap().is_none());
    assert_eq!(numbers(restored.read_all()).await.unwrap(), [0, 1, 2, 3]);
}

#[tokio::test(start_paused = true)]
async fn impossible_stores_and_a_missing_opener_are_refused() {
    let site = Site::new();
    site.mount("home", Some(site.home.clone()));
    site.mount("alias", Some(site.store("a")));
    site.mount("small", Some(Network::new(10, 1 << 20).store()));
    let create = |stores| Log::create(&site.home, "log").block_stores(stores).opener(&site.opener());
    let two = BlockStores::new(["a", "b"]);
    for (stores, words) in [
        (BlockStores::new([""; 0]), "impossible"),
        (two.clone().copies(3), "impossible"),
        (two.clone().write_quorum(3), "impossible"),
        (two.clone().write_quorum(0), "impossible"),
        (BlockStores::new(["a", "alias"]), "already"),
        (BlockStores::new(["home"]), "already"),
        (BlockStores::new(["small"]), "64 MiB"),
    ] {
        assert_fails(create(stores).await, InvalidInput, words);
    }
    create(two.clone()).await.unwrap();
    create(two.clone().copies(2)).await.unwrap();
    assert_fails(create(two.copies(1)).await, Conflict, "other block stores");
    let writer = Log::open(&site.home, "log").await.unwrap().writer();
    assert_fails(writer.append(crate::Message::new("0")).await, InvalidInput, "Opener");
}
