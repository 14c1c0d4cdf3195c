//! The real store in three regions, with partitions, wrong clocks, kills, and lost and late writes.

use std::{collections::BTreeSet, time::Duration};

use leasehold_core::Version;
use leasehold_layers::{Fault, FaultInjection, OperationKind};
use leasehold_testkit::effort;
use tokio::time::sleep;

use super::world::{HOUR, NAMES, Process, World};

const KEY: &str = "carts/a";
const STEPS: usize = 60;

/// One call of a writer.
#[derive(Debug)]
struct Write {
    region: usize,
    /// `None` for a delete.
    content: Option<String>,
    /// The content that a read in its region has returned just before.
    read: Option<String>,
    is_acknowledged: bool,
}

struct Simulation {
    world: World,
    random: fastrand::Rng,
    /// One writer in each region.
    writers: Vec<Process>,
    /// One process in each region that only reads, and has no faults.
    readers: [Process; 3],
    /// The connections of killed writers. Their late writes can still arrive.
    closed_links: Vec<FaultInjection>,
    writes: Vec<Write>,
}

impl Simulation {
    async fn run(seed: u64) -> usize {
        let world = World::new();
        let (readers, writers) = (world.start_all().await, world.start_all().await.into());
        let random = fastrand::Rng::with_seed(seed);
        let mut simulation =
            Self { world, random, writers, readers, closed_links: Vec::new(), writes: Vec::new() };
        for _ in 0..STEPS {
            simulation.step().await;
        }
        simulation.finish(seed).await
    }

    async fn step(&mut self) {
        let (region, other) = (self.random.usize(..NAMES.len()), self.random.usize(..NAMES.len()));
        let link = &self.writers[region].links[other];
        match self.random.u8(..12) {
            0..=3 => self.write(region).await,
            4 => self.writers[region].set_isolated(self.random.bool()),
            5 => link.set_disconnected(region != other),
            6 | 7 => {
                let faults = [Fault::LoseRequest, Fault::LoseReply, Fault::ApplyLate];
                link.next(OperationKind::Put, faults[self.random.usize(..faults.len())]);
            }
            8 => self.deliver_late_writes().await,
            9 => {
                let restarted = self.world.start_with(region, HOUR * self.random.u32(..3), |geo| geo).await;
                self.closed_links.extend(std::mem::replace(&mut self.writers[region], restarted).links);
            }
            // Replication runs only while the time passes.
            _ => sleep(Duration::from_millis(self.random.u64(..3_000))).await,
        }
    }

    async fn write(&mut self, region: usize) {
        // A task that runs between the read and the write would change what the writer has seen.
        let (store, reader) = (self.writers[region].store(), &self.readers[region]);
        let content = (self.random.u8(..4) > 0).then(|| self.writes.len().to_string());
        let read_and_write = async {
            let read = state(reader).await.map(|(_, content)| content);
            let result = match content.clone() {
                Some(content) => store.put(KEY, content).await.map(drop),
                None => store.delete(KEY).await,
            };
            (read, result, state(reader).await.map(|(_, content)| content))
        };
        let (read, result, after) = tokio::task::unconstrained(read_and_write).await;
        if result.is_ok() {
            assert_eq!(after, content, "a region reads its write");
        }
        if result.as_ref().err().is_none_or(|error| error.is_indeterminate()) {
            self.writes.push(Write { region, content, read, is_acknowledged: result.is_ok() });
        }
    }

    async fn deliver_late_writes(&self) {
        for link in self.writers.iter().flat_map(|writer| &writer.links).chain(&self.closed_links) {
            link.apply_late_writes().await;
        }
    }

    /// Kills all writers, runs one pass, and checks the result. Returns the number of losers.
    async fn finish(mut self, seed: u64) -> usize {
        self.closed_links.extend(self.writers.drain(..).flat_map(|writer| writer.links));
        self.world.merge().await;
        self.deliver_late_writes().await;
        // A write with an unknown outcome may just have been applied.
        let is_applied_late = self.readers[0].geo.verify().await.unwrap().different > 0;
        if is_applied_late {
            assert!(self.writes.iter().any(|write| !write.is_acknowledged), "seed {seed}");
            self.world.merge().await;
        }
        let (current, siblings) = (state(&self.readers[0]).await, self.readers[0].siblings(KEY).await);
        for reader in &self.readers {
            assert_eq!(
                (&state(reader).await, &reader.siblings(KEY).await),
                (&current, &siblings),
                "seed {seed}"
            );
        }
        assert!(siblings.len() < NAMES.len(), "seed {seed}");

        let current = current.map(|(_, content)| content);
        let remaining: BTreeSet<_> = siblings.iter().chain(&current).collect();
        for (number, write) in self.writes.iter().enumerate().filter(|(_, write)| write.is_acknowledged) {
            let replaces = |later: &&Write| later.region == write.region || later.read == write.content;
            let replacements: Vec<_> = self.writes[number + 1..].iter().filter(replaces).collect();
            let Some(content) = &write.content else {
                let remains = current.is_none() || siblings.iter().any(|sibling| sibling == "deleted");
                assert!(remains || !replacements.is_empty(), "seed {seed}: {write:?} is lost");
                continue;
            };
            match remaining.contains(content) {
                true => assert!(
                    replacements.iter().all(|later| !later.is_acknowledged),
                    "seed {seed}: {write:?} is back"
                ),
                false => assert!(!replacements.is_empty(), "seed {seed}: {write:?} is lost"),
            }
        }
        siblings.len()
    }
}

/// Returns what a read returns.
async fn state(process: &Process) -> Option<(Version, String)> {
    let object = process.store().get(KEY).await.unwrap()?;
    Some((object.version().clone(), object.text().await.unwrap()))
}

#[tokio::test(start_paused = true)]
async fn regions_with_faults_converge_and_lose_nothing() {
    let (mut runs, mut siblings) = (0, 0);
    for seed in effort::seeds(1, 30, 300) {
        siblings += Box::pin(Simulation::run(seed)).await;
        runs += 1;
    }
    assert!(siblings >= runs / 4, "only {siblings} losers, so few writes were concurrent");
}
