//! Compares stores with random stacks of layers and injected faults with a model.
//!
//! Several tasks make random calls. Each task has its own keys, so its model knows what they can
//! contain: one value, or several after a write with an unknown outcome. Every read must return one
//! of them. A failure prints the seed. Set `LEASEHOLD_SEED` to repeat it.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{collections::BTreeMap, fmt::Write as _, time::Duration};

use fastrand::Rng;
use leasehold::{
    BatchOptions, ByteRange, DeleteOptions, Error, GetOptions, Key, Object, Operation, Outcome, PutOptions,
    Result, Store, Version,
    layers::{
        Batch, Cache, Codec, Compress, Encrypt, FaultInjection, KeyRing, Limit, Metrics, Namespace, Retry,
        Timeout, Trace, Verify,
    },
    memory::Memory,
};
use leasehold_testkit::effort;

const SEEDS: usize = 60;
const TASKS: usize = 6;
const STEPS: usize = 150;

/// A store with random layers.
struct RandomStack {
    store: Store,
    /// The names of the layers from the bottom to the top.
    description: String,
    faults: FaultInjection,
}

/// Adds random layers in an order that makes sense.
fn random_stack(random: &mut Rng) -> RandomStack {
    let mut description = String::from("memory");
    // The caller does not learn that a delayed write has failed. So inject no faults with
    // write-write_behind.
    let write_behind = random.u8(..5) == 0;
    let share = if write_behind { 0.0 } else { 0.1 };
    let faults = FaultInjection::seeded(random.u64(..))
        .lose_request(share / 2.0)
        .lose_reply(share)
        .truncate_body(share);
    let mut store = Store::new(Memory::new()).layer(faults.clone().delay(0.1, Duration::from_micros(50)));
    let mut add = |name: &str, percent: u8, add_layer: &dyn Fn(Store, &mut Rng) -> Store| {
        if random.u8(..100) < percent {
            write!(description, " < {name}").unwrap();
            store = add_layer(store.clone(), random);
        }
    };
    add("limit", 30, &|store, random| store.layer(Limit::new().max_concurrent(random.usize(1..8))));
    add("timeout", 30, &|store, _| store.layer(Timeout::after(Duration::from_secs(30))));
    add("namespace", 30, &|store, _| store.layer(Namespace::new("n/1").unwrap()));
    add("retry", 60, &|store, random| {
        let waits = (Duration::from_micros(1), Duration::from_micros(20));
        store.layer(Retry::new().max_attempts(random.u32(1..6)).backoff(waits.0, waits.1))
    });
    add("metrics", 30, &|store, _| store.layer(Metrics::new()));
    let batch = move |random: &mut Rng| {
        let batch = if write_behind { Batch::write_behind() } else { Batch::group_commit() };
        let batch =
            batch.wait(Duration::from_micros(500)).max_entries(random.usize(1..20)).coalesce(random.bool());
        batch.interval("*/a/**", Duration::from_micros(random.u64(..300))).unwrap()
    };
    let percent = if write_behind { 100 } else { 50 };
    add("batch", percent, &|store, random| store.layer(batch(random)));
    add("verify", 20, &|store, random| store.layer(Verify::new().chunk_bytes(1 << random.u32(10..16))));
    add("encrypt", 20, &|store, random| {
        let keys = KeyRing::new("k", [7; 32]).unwrap();
        store.layer(Encrypt::new(keys).chunk_bytes(1 << random.u32(10..16)))
    });
    add("compress", 40, &|store, random| {
        let codec = [Codec::Gzip, Codec::Lz4, Codec::Zstd][random.usize(..3)];
        store.layer(
            Compress::new(codec).min_size(random.usize(64..2_000)).chunk_bytes(1 << random.u32(10..16)),
        )
    });
    add("cache", 60, &|store, random| {
        let capacity = [2_000, 20_000, 1 << 20][random.usize(..3)];
        let age = Duration::from_millis(random.u64(1..1_000));
        let cache =
            if random.bool() { Cache::revalidate(capacity) } else { Cache::bounded_staleness(capacity, age) };
        let disk_bytes = [50_000, 1 << 20][random.usize(..2)];
        let cache = if random.bool() { cache.on_disk(Store::new(Memory::new()), disk_bytes) } else { cache };
        store.layer(cache.max_value_bytes(random.u64(10..5_000)))
    });
    add("trace", 20, &|store, _| store.layer(Trace::new()));
    if write_behind {
        description.push_str(" (write-behind)");
    }
    RandomStack { store, description, faults }
}

/// Describes a value for error messages.
fn describe(value: Option<&[u8]>) -> String {
    match value {
        None => "nothing".into(),
        Some(bytes) if bytes.len() > 40 => format!("{} bytes", bytes.len()),
        Some(bytes) => format!("{:?}", String::from_utf8_lossy(bytes)),
    }
}

/// Returns the number in a counter, or `None` if the value is not a counter.
fn parse_counter(value: Option<&[u8]>) -> Option<i64> {
    match value {
        None => Some(0),
        Some(bytes) => std::str::from_utf8(bytes).ok()?.parse().ok(),
    }
}

/// The values that a key can have, according to the only task that writes it.
#[derive(Clone, Debug)]
struct KeyModel {
    /// At least one value. `None` means that the key does not exist.
    values: Vec<Option<Vec<u8>>>,
    /// The version of the only possible value, if it is known.
    version: Option<Version>,
}

impl KeyModel {
    /// A key whose value is known.
    fn known(value: Option<Vec<u8>>) -> Self {
        Self { values: vec![value], version: None }
    }

    /// Records the result of writing `value`.
    fn record_write<T>(&mut self, value: Option<Vec<u8>>, result: &Result<T>) {
        match result {
            Ok(_) => *self = Self::known(value),
            Err(error) if error.is_indeterminate() => {
                self.values.push(value);
                self.version = None;
            }
            Err(_) => {}
        }
    }

    /// Checks a value that was read. Afterwards, it is the only possible one.
    fn check_read(&mut self, value: Option<&[u8]>) {
        // Counters can have white space after the number.
        let value = value.map(<[u8]>::trim_ascii_end);
        let possible = self.values.iter().any(|possible| possible.as_deref() == value);
        let values: Vec<_> = self.values.iter().map(|possible| describe(possible.as_deref())).collect();
        assert!(possible, "read {}, but possible are {values:?}", describe(value));
        if self.values.len() > 1 {
            *self = Self::known(value.map(<[u8]>::to_vec));
        }
    }
}

/// A task that makes random calls on its own keys and checks the results against its models.
struct Client {
    store: Store,
    random: Rng,
    models: BTreeMap<String, KeyModel>,
}

impl Client {
    fn new(store: Store, random: Rng, task: usize) -> Self {
        let keys =
            ["a/1", "a/2", "b", "c/1/2"].map(|name| (format!("t{task}/{name}"), KeyModel::known(None)));
        Self { store, random, models: keys.into() }
    }

    fn random_key(&mut self) -> String {
        let position = self.random.usize(..self.models.len());
        self.models.keys().nth(position).unwrap().clone()
    }

    fn random_value(&mut self) -> Vec<u8> {
        let size = [0, 3, 100, 3_000][self.random.usize(..4)];
        (0..size).map(|_| self.random.u8(b'a'..=b'e')).collect()
    }

    fn model(&mut self, key: &str) -> &mut KeyModel {
        self.models.get_mut(key).unwrap()
    }

    async fn run(mut self, prefix: String) {
        for _ in 0..STEPS {
            self.random_call(&prefix).await;
        }
        self.store.flush().await.unwrap();
        for key in self.models.keys().cloned().collect::<Vec<_>>() {
            self.get(&key).await;
        }
    }

    async fn random_call(&mut self, prefix: &str) {
        let key = self.random_key();
        match self.random.u8(..12) {
            0..3 => self.put(&key).await,
            3 => {
                let result = self.store.delete(key.as_str()).await;
                self.model(&key).record_write(None, &result);
            }
            4 => self.put_with_precondition(&key).await,
            5 => self.increment(&key).await,
            6 => self.get_range(&key).await,
            7 => self.get_many().await,
            8 => self.list(prefix).await,
            9 => self.batch(&key).await,
            _ => self.get(&key).await,
        }
    }

    async fn get(&mut self, key: &str) {
        let Ok(object) = self.store.get(key).await else { return };
        let version = object.as_ref().map(|object| object.version().clone());
        if self.check_read(key, object).await
            && let Some(version) = version
        {
            let model = self.model(key);
            if let Some(written) = &model.version {
                assert_eq!(*written, version, "the version of {key}");
            }
            model.version = Some(version);
        }
    }

    /// Checks the result of a read. Returns `false` if an injected fault interrupted the body.
    async fn check_read(&mut self, key: &str, object: Option<Object>) -> bool {
        let bytes = match object {
            None => None,
            Some(object) => match object.bytes().await {
                Ok(bytes) => Some(bytes),
                Err(_) => return false,
            },
        };
        self.model(key).check_read(bytes.as_deref());
        true
    }

    async fn put(&mut self, key: &str) {
        let value = self.random_value();
        let result = self.store.put(key, value.clone()).await;
        let model = self.model(key);
        model.record_write(Some(value), &result);
        if let Ok(version) = result {
            model.version = Some(version);
        }
    }

    /// Writes with a precondition that holds, or with one that does not.
    async fn put_with_precondition(&mut self, key: &str) {
        let new = self.random_value();
        let model = self.models[key].clone();
        let [current] = &model.values[..] else { return self.get(key).await };
        let put = self.store.put(key, new.clone());
        let (result, holds) = match (&model.version, self.random.bool()) {
            (Some(version), true) => (put.if_match(version.clone()).await, current.is_some()),
            (_, true) => (put.if_absent().await, current.is_none()),
            _ => (put.if_match(Version::new("0-0")).await, false),
        };
        let model = self.model(key);
        match result {
            Ok(version) => {
                assert!(holds, "a write to {key} succeeded although its precondition did not hold");
                *model = KeyModel { values: vec![Some(new)], version: Some(version) };
            }
            Err(error) if error.is_indeterminate() => model.record_write::<()>(Some(new), &Err(error)),
            Err(error) => {
                let conflict = error.is_conflict();
                assert!(!(conflict && holds), "a write to {key} failed although its precondition held");
            }
        }
    }

    async fn increment(&mut self, key: &str) {
        let delta = self.random.i64(-5..5);
        let model = self.models[key].clone();
        let [current] = &model.values[..] else { return self.get(key).await };
        let counter = parse_counter(current.as_deref());
        let result = self.store.increment(key, delta).await;
        match (counter, &result) {
            (Some(number), _) => {
                let expected = number + delta;
                if let Ok(sum) = &result {
                    assert_eq!(*sum, expected, "the sum of {key}");
                }
                self.model(key).record_write(Some(expected.to_string().into_bytes()), &result);
            }
            (None, Ok(_)) => panic!("increment succeeded although {key} is not a counter"),
            (None, Err(_)) => {}
        }
    }

    async fn get_range(&mut self, key: &str) {
        let model = self.models[key].clone();
        let [Some(value)] = &model.values[..] else { return self.get(key).await };
        // The size of a counter is not known, because it can have white space after the number.
        if parse_counter(Some(value)).is_some() {
            return self.get(key).await;
        }
        let (one, other) = (self.random.usize(..=value.len()), self.random.usize(..=value.len()));
        let (start, end) = (one.min(other), one.max(other));
        let range = ByteRange::Bounded(start as u64, end as u64);
        let Ok(object) = self.store.get(key).range(range).await else { return };
        let object = object.expect("the key exists");
        assert_eq!(object.metadata.size, value.len() as u64, "the size of {key}");
        if let Ok(bytes) = object.bytes().await {
            assert_eq!(bytes, value[start..end], "{start}..{end} of {key}");
        }
    }

    async fn get_many(&mut self) {
        let keys: Vec<String> = self.models.keys().cloned().collect();
        for (key, result) in keys.iter().zip(self.store.get_many(&keys).await) {
            if let Ok(object) = result {
                self.check_read(key, object).await;
            }
        }
    }

    async fn list(&mut self, prefix: &str) {
        let Ok(entries) = self.store.list(prefix).await else { return };
        let keys: Vec<&str> = entries.iter().map(|entry| entry.key.as_str()).collect();
        assert!(keys.is_sorted());
        for (key, model) in &self.models {
            let listed = keys.contains(&key.as_str());
            let possible = model.values.iter().any(|value| value.is_some() == listed);
            assert!(possible, "{key} is listed: {listed}, but its model is {model:?}");
        }
    }

    /// Performs several operations on one key and one on another, in one batch.
    async fn batch(&mut self, key: &str) {
        let other = self.random_key();
        let (first, second) = (self.random_value(), self.random_value());
        let parse = |key: &str| Key::new(key).unwrap();
        let mut operations = vec![
            Operation::Put(parse(key), first.clone().into(), PutOptions::default()),
            Operation::Get(parse(key), GetOptions::default()),
            Operation::Put(parse(key), second.clone().into(), PutOptions::default()),
        ];
        if other != key {
            operations.push(Operation::Delete(parse(&other), DeleteOptions::default()));
        }
        let mut results = self.store.batch(operations, BatchOptions::default()).await;
        if other != key {
            let deleted = results.pop().unwrap();
            self.model(&other).record_write(None, &deleted);
        }
        let [first_put, get, second_put] = <[Result<Outcome>; 3]>::try_from(results).unwrap();
        self.model(key).record_write(Some(first), &first_put);
        if let Ok(Outcome::Got(result)) = get {
            self.check_read(key, result.found()).await;
        }
        self.model(key).record_write(Some(second), &second_put);
    }
}

/// Runs the tasks of one seed. Returns the number of injected faults.
async fn run_seed(seed: u64) -> u64 {
    let mut random = Rng::with_seed(seed);
    let RandomStack { store, description, faults } = random_stack(&mut random);
    let tasks = (0..TASKS).map(|task| {
        let client = Client::new(store.clone(), Rng::with_seed(random.u64(..)), task);
        tokio::spawn(client.run(format!("t{task}/")))
    });
    for task in tasks.collect::<Vec<_>>() {
        if let Err(panic) = task.await {
            std::panic::panic_any(format!("seed {seed}, {description}: {panic}"));
        }
    }
    let injected = faults.injected();
    injected.lost_requests + injected.lost_replies + injected.truncated_bodies
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn random_calls_on_random_stacks_match_model() {
    let mut faults = 0;
    for seed in effort::seeds(effort::seed(), (SEEDS / 10).max(20), SEEDS) {
        match tokio::spawn(run_seed(seed)).await {
            Ok(injected) => faults += injected,
            Err(error) => panic!("set LEASEHOLD_SEED={seed} to repeat this: {error}"),
        }
    }
    assert!(faults > 0 || effort::given_seed().is_some(), "no fault was injected");
}

/// Checks the model itself: it must reject a value that was never written.
#[test]
#[should_panic(expected = "but possible are")]
fn model_read_of_unwritten_value_panics() {
    let mut model = KeyModel::known(None);
    model.record_write::<()>(Some(b"new".to_vec()), &Err(Error::invalid_input("no")));
    model.check_read(Some(b"new"));
}
