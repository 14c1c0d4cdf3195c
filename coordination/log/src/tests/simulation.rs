//! Runs writers, readers, two compactions, trims and resizes on a faulty network, and kills them.
//!
//! A seed determines the whole run. `LEASEHOLD_SEED` repeats one.

use std::{collections::BTreeMap, future::ready, sync::Arc, time::Duration};

use futures_util::future::join_all;
use leasehold_coordination::Token;
use leasehold_core::{Bytes, ErrorKind, Result};
use leasehold_testkit::effort;
use parking_lot::Mutex;
use tokio::{
    task::JoinSet,
    time::{sleep, timeout},
};

use super::network::{Network, Weather};
use crate::{BlockStores, Log, Message, Opener, Placement, Position, StoredMessage, Writer};

/// So small that a few messages fill a slot, and a few slots fill a segment.
const MAX_VALUE_BYTES: u64 = 1024;
const DURATION: Duration = Duration::from_secs(20);

/// One append, and what its caller has learned.
#[derive(Debug)]
struct Call {
    /// The number of the writer. For an exclusive one, that is its token.
    writer: u64,
    key: u64,
    /// `None` if the caller was killed.
    result: Option<Result<Position>>,
}

struct World {
    network: Network,
    log: Log,
    /// The value of a message is its index here.
    calls: Mutex<Vec<Call>>,
    /// The messages that each reader has received.
    reads: Mutex<Vec<Vec<StoredMessage>>>,
    writers: Mutex<u64>,
}

#[derive(Clone, Copy)]
enum Role {
    Writer,
    Reader,
    Compaction,
    Trim,
    Resize,
}

impl World {
    /// Starts a process again and again. Each is killed after a random time.
    async fn run(self: Arc<Self>, role: Role) {
        loop {
            let pause = if matches!(role, Role::Resize) { 10_000 } else { 300 };
            sleep(Duration::from_millis(self.network.below(pause))).await;
            let life = Duration::from_millis(self.network.below(10_000));
            if let Ok(Err(error)) = timeout(life, self.process(role)).await {
                assert!(!matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::Unexpected), "G3: {error}");
            }
        }
    }

    async fn process(&self, role: Role) -> Result<()> {
        match role {
            Role::Writer => self.write().await,
            Role::Reader => self.read().await,
            Role::Compaction if self.network.below(8) == 0 => {
                self.log.repair().await?;
                self.log.repair_blocks().await.map(drop)
            }
            Role::Compaction => self.log.compact().await,
            Role::Resize => self.log.resize(1 + self.network.below(3) as u32).await,
            Role::Trim => {
                let partitions = self.log.status().await?.partitions;
                let end = partitions[self.network.below(partitions.len() as u64) as usize].end;
                self.log
                    .trim(Position { offset: end.offset.saturating_sub(self.network.below(3)), ..end })
                    .await
            }
        }
    }

    async fn write(&self) -> Result<()> {
        *self.writers.lock() += 1;
        let number = *self.writers.lock();
        let writer = match self.log.is_exclusive() {
            true => self.log.take_over(0, Token::new(number)).await?,
            false => self.log.writer(),
        };
        loop {
            // Some bursts have more slots than an owner sends at the same time.
            let most = if self.log.is_exclusive() && self.network.below(4) == 0 { 40 } else { 6 };
            let calls = (0..=self.network.below(most)).map(|_| self.append(&writer, number));
            let results: Result<()> = join_all(calls).await.into_iter().collect();
            if self.log.is_exclusive() {
                results?;
            }
            sleep(Duration::from_millis(self.network.below(300))).await;
        }
    }

    async fn append(&self, writer: &Writer, number: u64) -> Result<()> {
        let (key, index) = (self.network.below(3), self.calls.lock().len());
        self.calls.lock().push(Call { writer: number, key, result: None });
        let value = format!("{index:width$}", width = self.network.below(600) as usize);
        let result = writer.append(Message::new(value).key(key.to_string())).await;
        self.calls.lock()[index].result = Some(result.clone());
        result.map(drop)
    }

    async fn read(&self) -> Result<()> {
        let (mut reader, index) = (self.log.read_all().follow(), self.reads.lock().len());
        self.reads.lock().push(Vec::new());
        loop {
            let message = reader.next().await?.expect("a follower does not end");
            self.reads.lock()[index].push(message);
        }
    }

    fn check(&self, remaining: &[StoredMessage]) {
        let (oracle, calls) = (self.network.oracle.lock(), self.calls.lock());
        assert_eq!(oracle.violations, [""; 0], "G5: keys were deleted that must stay");
        let messages = oracle.messages();
        let (mut positions, mut last_calls) = (BTreeMap::new(), BTreeMap::new());
        for (message, token) in &messages {
            let index = index(&message.value);
            let Call { writer, key, .. } = calls[index];
            assert_eq!(positions.insert(index, message.position), None, "G2: call {index} is repeated");
            assert!(
                last_calls.insert((writer, key), index) < Some(index),
                "G2: call {index} is out of order"
            );
            assert_eq!(message.token.get(), *token);
            assert!(!self.log.is_exclusive() || writer == *token, "G4: call {index} follows a newer fence");
        }
        for (index, call) in calls.iter().enumerate() {
            match &call.result {
                Some(Ok(position)) => assert_eq!(positions.get(&index), Some(position), "G1: call {index}"),
                Some(Err(error)) => {
                    assert!(
                        !matches!(error.kind(), ErrorKind::Corrupt | ErrorKind::Unexpected),
                        "G3: {error}"
                    );
                    assert!(
                        error.is_indeterminate() || !positions.contains_key(&index),
                        "G2: {index}: {error}"
                    );
                }
                None => {}
            }
        }
        let truth: BTreeMap<_, _> = messages.iter().map(|(message, _)| (message.position, message)).collect();
        for read in self.reads.lock().iter() {
            let (mut next, mut generation) = (BTreeMap::new(), 0);
            for message @ StoredMessage { position, .. } in read {
                assert_eq!(truth.get(position), Some(&message), "G3: a reader has seen another log");
                let expected = next.insert((position.generation, position.partition), position.next());
                assert!(expected.is_none_or(|it| it == *position), "G3: a reader has jumped to {position}");
                assert!(position.generation >= generation, "G3: a reader has returned to {position}");
                generation = position.generation;
            }
        }
        let expected = truth.into_values().filter(|message| !oracle.is_removed(message.position));
        assert!(remaining.iter().eq(expected), "G1: the log lacks messages, or has others");
    }
}

fn index(value: &Bytes) -> usize {
    str::from_utf8(value).unwrap().trim().parse().unwrap()
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    Shared,
    Exclusive,
    /// Shared, with two copies of each block in three stores.
    Blocks,
}

async fn simulate(seed: u64, mode: Mode) -> Arc<World> {
    let network = Network::new(seed, MAX_VALUE_BYTES);
    let block_stores = [1, 2, 3].map(|number| Network::new(seed + (number << 16), u64::MAX));
    let stores = block_stores.each_ref().map(Network::store);
    let opener = Opener::new(move |address| ready(Ok(stores[address.parse::<usize>().unwrap()].clone())));
    let create = Log::create(&network.store(), "log").opener(&opener);
    let create = match mode {
        Mode::Shared => create,
        Mode::Exclusive => create.exclusive(),
        Mode::Blocks => {
            create.block_stores(BlockStores::new(["0", "1", "2"]).copies(2).placement(Placement::Block))
        }
    };
    let log = create.await.unwrap();
    block_stores.iter().for_each(|store| store.set_weather(Weather::Faulty));
    let (calls, reads, writers) = Default::default();
    let world = Arc::new(World { network, log, calls, reads, writers });
    let mut roles = vec![Role::Writer, Role::Writer, Role::Reader, Role::Compaction, Role::Compaction];
    roles.extend((seed & 1 == 0).then_some(Role::Writer));
    roles.extend((seed & 2 == 0).then_some(Role::Trim));
    roles.extend((seed & 4 == 0).then_some(Role::Resize));
    world.network.set_weather(Weather::Faulty);
    let mut processes: JoinSet<()> = roles.into_iter().map(|role| world.clone().run(role)).collect();
    if let Ok(ended) = timeout(DURATION, processes.join_next()).await {
        panic!("{ended:?}");
    }
    processes.shutdown().await;
    // The late puts arrive.
    sleep(DURATION).await;
    world.network.set_weather(Weather::Instant);
    // A write quorum of two survives the loss of any one store.
    let lost = block_stores[seed as usize % 3].store();
    block_stores.iter().for_each(|store| store.set_weather(Weather::Instant));
    for entry in lost.list("").all().await.unwrap() {
        lost.delete(entry.key).await.unwrap();
    }
    let (mut reader, mut remaining) = (world.log.read_all(), Vec::new());
    while let Some(message) = reader.next().await.unwrap() {
        remaining.push(message);
    }
    world.check(&remaining);
    world
}

fn run(seed: u64, mode: Mode) -> Arc<World> {
    println!("seed {seed}");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.unwrap().block_on(simulate(seed, mode))
}

fn run_all(mode: Mode) {
    // Such a run takes longer, and shares most of its code with the others.
    let light = if mode == Mode::Blocks { 12 } else { 48 };
    let (mut seeds, mut acknowledged, mut recreated, mut void) = (0, 0, 0, 0);
    for world in effort::seeds(0, light, 2 * light).map(|seed| run(seed, mode)) {
        seeds += 1;
        acknowledged +=
            world.calls.lock().iter().filter(|call| matches!(call.result, Some(Ok(_)))).count() as u64;
        recreated += world.network.oracle.lock().recreated;
        void += world.network.oracle.lock().void_slots() as u64;
    }
    if effort::given_seed().is_some() {
        return;
    }
    // The runs must contain what they are meant to test.
    assert!(acknowledged > 20 * seeds && recreated > seeds / 2, "{acknowledged} calls, {recreated} slots");
    assert!(mode != Mode::Exclusive || void > seeds / 4, "{void} void slots");
}

#[test]
fn shared_log_keeps_g1_to_g5() {
    run_all(Mode::Shared);
}

#[test]
fn exclusive_log_keeps_g1_to_g5() {
    run_all(Mode::Exclusive);
}

#[test]
fn log_with_blocks_keeps_g1_to_g5_and_survives_a_lost_store() {
    run_all(Mode::Blocks);
}

#[test]
fn same_seed_repeats_the_run() {
    let messages = || run(0, Mode::Shared).network.oracle.lock().messages();
    assert_eq!(messages(), messages());
}
