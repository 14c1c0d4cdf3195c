//! Three regions in memory, and processes that each have their own clock and connections.

use std::{
    sync::Arc,
    time::{Duration, SystemTime},
};

use futures_util::stream::TryStreamExt;
use leasehold_core::{Environment, Random, Store};
use leasehold_layers::FaultInjection;
use leasehold_memory::Memory;
use leasehold_testkit::{SeededRandom, TestClock};
use tokio::time::sleep;

use crate::{Geo, GeoConflict, MirrorStore};

pub(super) const NAMES: [&str; 3] = ["eu", "us", "asia"];
pub(super) const EU: usize = 0;
pub(super) const US: usize = 1;
pub(super) const ASIA: usize = 2;
pub(super) const HOUR: Duration = Duration::from_secs(3_600);

/// The stores of the regions. The home of all keys is eu, except for those of `patterns`.
pub(super) struct World {
    pub(super) stores: [Store; 3],
    /// The write-anywhere patterns of the processes that start from now on.
    pub(super) patterns: Vec<&'static str>,
    clock: TestClock,
    random: Arc<dyn Random>,
}

/// A process. Dropping it kills it.
pub(super) struct Process {
    pub(super) geo: MirrorStore,
    /// Its connection to each region.
    pub(super) links: [FaultInjection; 3],
    region: usize,
}

impl World {
    pub(super) fn new() -> Self {
        Self {
            stores: [(); 3].map(|()| Store::new(Memory::new())),
            patterns: vec!["carts/**"],
            clock: TestClock::paused(),
            random: SeededRandom::new(1),
        }
    }

    /// Returns the settings of a process with a right clock and good connections.
    pub(super) fn geo(&self, region: usize) -> Geo {
        self.geo_with(region, Duration::ZERO, &[(); 3].map(|()| FaultInjection::new()))
    }

    pub(super) fn geo_with(&self, region: usize, ahead: Duration, links: &[FaultInjection; 3]) -> Geo {
        let start = SystemTime::UNIX_EPOCH + Duration::from_secs(1_700_000_000) + ahead;
        let clock = Arc::new(self.clock.clone().starting_at(start));
        let environment = Environment { clock, random: self.random.clone() };
        let mut geo = Geo::at(NAMES[region]);
        for ((name, store), link) in NAMES.iter().zip(&self.stores).zip(links) {
            geo = geo.region(name, store.clone().layer(link.clone()).with_environment(environment.clone()));
        }
        self.patterns.iter().fold(geo, |geo, pattern| geo.write_anywhere(pattern).unwrap())
    }

    pub(super) async fn start(&self, region: usize) -> Process {
        self.start_with(region, Duration::ZERO, |geo| geo).await
    }

    pub(super) async fn start_with(&self, region: usize, ahead: Duration, set: fn(Geo) -> Geo) -> Process {
        let links = [(); 3].map(|()| FaultInjection::new());
        Process { geo: set(self.geo_with(region, ahead, &links)).open().await.unwrap(), links, region }
    }

    pub(super) async fn start_all(&self) -> [Process; 3] {
        [self.start(EU).await, self.start(US).await, self.start(ASIA).await]
    }

    /// Runs one pass in a new process.
    pub(super) async fn merge(&self) {
        assert!(self.start(ASIA).await.geo.run().await.unwrap().is_complete());
    }
}

impl Process {
    pub(super) fn store(&self) -> &Store {
        self.geo.store()
    }

    /// Cuts or restores the connections to the other regions.
    pub(super) fn set_isolated(&self, is_isolated: bool) {
        let others = self.links.iter().enumerate().filter(|(index, _)| *index != self.region);
        others.for_each(|(_, link)| link.set_disconnected(is_isolated));
    }

    /// Writes a value that only a pass of another process replicates, and lets some time pass.
    pub(super) async fn write_alone(&self, key: &str, value: &'static str) {
        self.set_isolated(true);
        self.store().put(key, value).await.unwrap();
        sleep(Duration::from_millis(1)).await;
    }

    pub(super) async fn conflict(&self, key: &str) -> Option<GeoConflict> {
        self.geo.conflicts(key).try_next().await.unwrap()
    }

    /// Returns the contents of the losers of `key`. A delete is `deleted`.
    pub(super) async fn siblings(&self, key: &str) -> Vec<String> {
        let siblings = self.conflict(key).await.map(|conflict| conflict.losers).unwrap_or_default();
        let contents = siblings.into_iter().map(|sibling| sibling.content.unwrap_or("deleted".into()));
        contents.map(|content| String::from_utf8(content.into()).unwrap()).collect()
    }
}
