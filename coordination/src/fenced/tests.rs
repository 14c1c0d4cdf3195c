//! Tests L5 on a faulty store, without clocks.
//!
//! Several holders write the same keys. The store loses replies and applies writes late, and
//! futures are dropped before they complete. Each run depends only on its seed.

use std::{collections::HashMap, sync::Arc};

use futures_util::FutureExt;
use leasehold_core::{
    Body, Bytes, DeleteOptions, Environment, Error, ErrorKind, GetOptions, GetResult, Key, Precondition,
    PutOptions, Random as _, Result, StorageAdapter, Store, Version, async_trait,
};
use leasehold_memory::Memory;
use leasehold_testkit::{Hooked, Hooks, SeededRandom, TestClock};
use parking_lot::Mutex;

use super::{
    header::Header,
    store::{FencedStore, VersionCache},
};
use crate::Token;

/// A store in memory that loses replies and applies writes late.
#[derive(Clone, Debug)]
struct FaultyStore(Arc<FaultyStoreInner>);

#[derive(Debug)]
struct FaultyStoreInner {
    memory: Memory,
    random: Arc<SeededRandom>,
    late_writes: Mutex<Vec<(Key, Bytes, Precondition)>>,
    /// The token of the last write that was applied to each key.
    tokens: Mutex<HashMap<Key, Token>>,
    applied_late: Mutex<usize>,
}

/// Returns a clock that stands still. A sleep ends immediately or never, so that a call is dropped.
fn random_clock(seed: u64) -> TestClock {
    let random = SeededRandom::new(seed);
    TestClock::manual().with_sleep(move |_| match random.next_u64() % 4 {
        0 => Box::pin(std::future::pending()),
        _ => Box::pin(std::future::ready(())),
    })
}

impl FaultyStore {
    fn new(seed: u64) -> Self {
        Self(Arc::new(FaultyStoreInner {
            memory: Memory::new(),
            random: SeededRandom::new(seed),
            late_writes: Mutex::default(),
            tokens: Mutex::default(),
            applied_late: Mutex::default(),
        }))
    }

    fn below(&self, end: u64) -> u64 {
        self.0.random.next_u64() % end
    }

    async fn apply(&self, key: &Key, bytes: Bytes, precondition: Precondition) -> Result<Version> {
        let version = self.0.memory.put(key, Body::from(bytes.clone()), precondition.into()).await?;
        let (header, _) = Header::decode(&bytes).unwrap();
        let before = self.0.tokens.lock().insert(key.clone(), header.token);
        assert!(before.is_none_or(|before| before <= header.token), "L5: an older token wrote {key}");
        Ok(version)
    }

    async fn apply_late_writes(&self) {
        loop {
            let (key, bytes, precondition) = {
                let mut late_writes = self.0.late_writes.lock();
                if late_writes.is_empty() || self.below(3) == 0 {
                    return;
                }
                let chosen = self.below(late_writes.len() as u64) as usize;
                late_writes.swap_remove(chosen)
            };
            if self.apply(&key, bytes, precondition).await.is_ok() {
                *self.0.applied_late.lock() += 1;
            }
        }
    }
}

#[async_trait]
impl Hooks for FaultyStore {
    fn inner(&self) -> &dyn StorageAdapter {
        &self.0.memory
    }

    async fn get(&self, key: &Key, options: GetOptions) -> Result<GetResult> {
        if self.below(4) == 0 {
            self.apply_late_writes().await;
        }
        self.0.memory.get(key, options).await
    }

    async fn put(&self, key: &Key, body: Body, options: PutOptions) -> Result<Version> {
        let bytes = body.bytes().await?;
        let lost = || Error::new(ErrorKind::Timeout, "lost").indeterminate();
        if self.below(4) == 0 {
            self.apply_late_writes().await;
        }
        match self.below(10) {
            0 => {
                self.apply(key, bytes, options.precondition).await?;
                self.apply_late_writes().await;
                Err(lost())
            }
            1 => {
                self.0.late_writes.lock().push((key.clone(), bytes, options.precondition));
                Err(lost())
            }
            2 => {
                self.0.late_writes.lock().push((key.clone(), bytes, options.precondition));
                std::future::pending().await
            }
            3 => Err(Error::new(ErrorKind::Unavailable, "unavailable")),
            _ => self.apply(key, bytes, options.precondition).await,
        }
    }

    async fn delete(&self, _: &Key, _: DeleteOptions) -> Result<()> {
        panic!("a fenced store never deletes a key");
    }
}

fn fenced_store(store: &Store, token: u64) -> FencedStore {
    FencedStore {
        store: store.clone(),
        lease: "l".into(),
        token: Token::new(token),
        validity: None,
        sealed: VersionCache::default(),
        queues: Arc::default(),
        cells: super::OwnedCells::new(crate::Ttl::default()).handle(),
        placement: None,
        alarms: Arc::default(),
    }
}

/// The values that the newest holder of each key expects.
#[derive(Default)]
struct ExpectedValues {
    newest: HashMap<String, (u64, Option<Bytes>)>,
    /// Writes with an unknown outcome, with their tokens.
    unknown: HashMap<String, Vec<(u64, Option<Bytes>)>>,
    fenced: usize,
    reads: usize,
}

impl ExpectedValues {
    fn set(&mut self, key: &str, token: u64, value: Option<Bytes>) {
        self.newest.insert(key.into(), (token, value));
    }
}

/// Runs one simulation. Returns the numbers of rejected calls, successful reads and late writes.
fn run(seed: u64) -> (usize, usize, usize) {
    let faulty = FaultyStore::new(seed);
    let environment = Environment {
        clock: Arc::new(random_clock(seed ^ 0x5555)),
        random: SeededRandom::new(seed.wrapping_mul(31)),
    };
    let store = Store::new(Hooked(faulty.clone())).with_environment(environment);
    let stores: Vec<_> = (1..=4).map(|token| fenced_store(&store, token)).collect();
    let mut expected = ExpectedValues::default();
    for step in 0..300 {
        // Older holders continue to write after a newer one has started, as if they had been
        // paused.
        let token = 1 + faulty.below(1 + step / 75).min(3);
        let fenced = &stores[token as usize - 1];
        let key = format!("k{}", faulty.below(3));
        let context = format!("seed {seed}, step {step}, token {token}, {key}");
        let stale = expected.newest.get(&key).is_some_and(|(newest, _)| *newest > token);
        let value = (faulty.below(4) > 0).then(|| Bytes::from(format!("{step}")));
        if faulty.below(2) == 0 {
            match fenced.get(key.as_str()).now_or_never() {
                Some(Ok(read)) => {
                    assert!(!stale, "L5: an older holder has read a value, {context}");
                    let known = expected.newest.get(&key).filter(|(newest, _)| *newest == token);
                    let own_write = (token, read.clone());
                    let may_be_own_write =
                        expected.unknown.get(&key).is_some_and(|unknown| unknown.contains(&own_write));
                    assert!(known.is_none_or(|(_, known)| *known == read) || may_be_own_write, "{context}");
                    expected.reads += 1;
                    expected.set(&key, token, read);
                }
                Some(Err(error)) if error.kind() == ErrorKind::Fenced => expected.fenced += 1,
                Some(Err(_)) | None => {}
            }
        } else {
            let result = match &value {
                Some(value) => fenced.put(key.as_str(), value.clone()).into_future().now_or_never(),
                None => fenced.delete(key.as_str()).now_or_never(),
            };
            match result {
                Some(Ok(())) => {
                    assert!(!stale, "L5: a write of an older holder was acknowledged, {context}");
                    expected.set(&key, token, value);
                }
                Some(Err(error)) if error.kind() == ErrorKind::Fenced => expected.fenced += 1,
                Some(Err(error)) if !error.is_indeterminate() => {}
                Some(Err(_)) | None if !stale => {
                    expected.unknown.entry(key).or_default().push((token, value));
                }
                Some(Err(_)) | None => {}
            }
        }
    }
    let late = *faulty.0.applied_late.lock();
    (expected.fenced, expected.reads, late)
}

#[test]
fn fenced_store_rejects_older_tokens_despite_faults() {
    let mut all = (0, 0, 0);
    for seed in 0..200 {
        let (fenced, reads, late) = run(seed);
        all = (all.0 + fenced, all.1 + reads, all.2 + late);
    }
    assert!(all.0 > 1000 && all.1 > 1000 && all.2 > 200, "too few faults: {all:?}");
}
