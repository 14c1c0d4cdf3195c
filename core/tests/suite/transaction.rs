//! Transactions on a store in memory, with other writers and faults at chosen moments.
#![expect(clippy::unwrap_used, reason = "a test panics on unexpected results")]

use std::{
    cell::Cell,
    time::{Duration, SystemTime},
};

use futures_util::{FutureExt, StreamExt, future::join, stream};
use leasehold_core::{
    Attributes, BatchOptions, Body, BoxFuture, Bytes, Capabilities, Capability, Clock, Error, ErrorKind,
    GetOptions, GetResult, Key, Limits, Middleware, Operation, Outcome, Result, StorageAdapter, Store,
    Transaction, WatchScope, async_trait,
};
use leasehold_memory::Memory;
use tokio::task::{JoinSet, yield_now};

/// A clock whose delays only let other tasks run.
#[derive(Debug)]
struct NoDelays;

impl Clock for NoDelays {
    fn monotonic(&self) -> Duration {
        Duration::ZERO
    }

    fn boottime(&self) -> Duration {
        Duration::ZERO
    }

    fn wall(&self) -> SystemTime {
        SystemTime::UNIX_EPOCH
    }

    fn sleep(&self, _: Duration) -> BoxFuture<'static, ()> {
        Box::pin(yield_now())
    }
}

/// Lets other tasks run after each read, and changes the results of atomic batches.
struct Network(fn(&mut Vec<Result<Outcome>>));

#[async_trait]
impl Middleware for Network {
    const ATOMIC_BATCHES: bool = true;
    const CONDITIONS: bool = true;

    async fn get(&self, inner: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        if key.as_str() == "unreadable" {
            return Err(Error::new(ErrorKind::Unavailable, "no connection"));
        }
        let result = inner.get(key, options).await;
        yield_now().await;
        result
    }

    async fn atomic_batch(
        &self,
        inner: &dyn StorageAdapter,
        operations: Vec<Operation>,
    ) -> Vec<Result<Outcome>> {
        let mut results = inner.batch(operations, BatchOptions::atomic()).await;
        self.0(&mut results);
        results
    }
}

async fn store_with(values: &[(&str, &str)]) -> Store {
    let store = Store::new(Memory::new()).with_clock(NoDelays);
    for (key, value) in values {
        store.put(*key, *value).await.unwrap();
    }
    store.layer(Network(|_| ()).into_layer())
}

/// Returns all keys and values as `a=1 b=2`.
async fn content(store: &Store) -> String {
    let mut pairs = Vec::new();
    for entry in store.list("").await.unwrap() {
        let value = store.get(&entry.key).await.unwrap().unwrap().text().await.unwrap();
        pairs.push(format!("{}={value}", entry.key));
    }
    pairs.join(" ")
}

async fn transfer(tx: Transaction, from: &str, to: &str) -> Result<()> {
    for (key, delta) in [(from, -1), (to, 1)] {
        let balance: i64 = tx.get_json(key).await?.unwrap_or(0);
        tx.put_json(key, &(balance + delta))?;
    }
    Ok(())
}

#[tokio::test]
async fn transaction_reads_its_own_writes() {
    let store = &store_with(&[("a", "1"), ("b", "2"), ("c", "3")]).await;
    let values = store.transaction(|tx| async move {
        tx.put("a", "4")?;
        tx.delete("b")?;
        tx.get("c").await?;
        tx.delete("c")?;
        tx.put("d", "5")?;
        assert_eq!(content(store).await, "a=1 b=2 c=3");
        tx.get_many(["d", "b", "missing", "a", "c", "d"]).await
    });
    let expected = [Some("5"), None, None, Some("4"), None, Some("5")].map(|value| value.map(Bytes::from));
    assert_eq!(values.await.unwrap(), expected);
    assert_eq!(content(store).await, "a=4 d=5");
}

// Each transaction changes its own key only if the other key is as it was at the start. Both read
// before either commits, so only one of them may write.
#[tokio::test]
async fn write_skew_is_prevented_on_existing_and_missing_keys() {
    for (start, initial) in [(&[("a", "old"), ("b", "old")][..], Some("old")), (&[], None)] {
        let store = store_with(start).await;
        let runs = &Cell::new(0);
        let change = |own, other| {
            store.transaction(move |tx| async move {
                runs.set(runs.get() + 1);
                let is_allowed = tx.get(other).await? == initial.map(Bytes::from);
                if is_allowed {
                    tx.put(own, "new")?;
                }
                Ok::<_, Error>(is_allowed)
            })
        };
        let (a, b) = join(change("a", "b"), change("b", "a")).await;
        assert_eq!((a.unwrap(), b.unwrap(), runs.get()), (true, false, 3), "{initial:?}");
        assert_eq!(content(&store).await, if initial.is_some() { "a=new b=old" } else { "a=new" });
    }
}

#[tokio::test]
async fn change_of_a_read_key_repeats_every_kind_of_attempt() {
    let changes = [(None, Some("2")), (Some("1"), Some("2")), (Some("1"), None)];
    for (before, after) in changes {
        for ending in ["read", "fail", "put", "delete", "put other"] {
            let store = &store_with(before.map(|value| ("k", value)).as_slice()).await;
            let runs = &Cell::new(0);
            let result = store.transaction(|tx| async move {
                let first = tx.get("k").await?;
                if runs.replace(runs.get() + 1) == 0 {
                    assert!(store.compare_and_swap("k", before, after).await?);
                }
                assert_eq!(tx.get_many(["k", "other"]).await?[0], first, "a key is read once");
                match ending {
                    "fail" if runs.get() == 1 => return Err(Error::invalid_input("contradiction")),
                    "put" => tx.put("k", "3")?,
                    "delete" => tx.delete("k")?,
                    "put other" => tx.put("other", "3")?,
                    _ => {}
                }
                Ok(first)
            });
            let expected = (after.map(Bytes::from), 2);
            assert_eq!((result.await.unwrap(), runs.get()), expected, "{before:?} {after:?} {ending}");
        }
    }
}

#[tokio::test]
async fn concurrent_transfers_keep_the_sum_for_all_readers() {
    const ACCOUNTS: [&str; 3] = ["a", "b", "c"];
    let store = store_with(&[]).await;
    let mut tasks = JoinSet::new();
    for to in ["a", "b", "b"] {
        let store = store.clone();
        tasks.spawn(async move {
            for _ in 0..10 {
                store.transaction(|tx| transfer(tx, "c", to)).await.unwrap();
            }
        });
    }
    let sum = |tx: Transaction| async move {
        let mut sum = 0;
        for account in ACCOUNTS {
            sum += tx.get_json::<i64>(account).await?.unwrap_or(0);
        }
        Ok::<_, Error>(sum)
    };
    for _ in 0..10 {
        assert_eq!(store.transaction(sum).await.unwrap(), 0);
    }
    tasks.join_all().await;
    assert_eq!(content(&store).await, "a=10 b=20 c=-30");
}

#[tokio::test]
async fn transaction_without_writes_keeps_versions() {
    let store = store_with(&[("a", "1"), ("b", "2")]).await;
    let before = store.list("").await.unwrap();
    store.transaction(|tx| async move { tx.get_many(["a", "b", "c"]).await }).await.unwrap();
    assert_eq!(store.list("").await.unwrap(), before);
}

/// Reads `config` and the missing key `banned`, deletes the missing key `gone`, and writes `order`.
async fn order(tx: Transaction) -> Result<()> {
    tx.get_many(["config", "banned"]).await?;
    tx.delete("gone")?;
    tx.put("order", "1")
}

#[tokio::test]
async fn commit_only_compares_the_keys_that_it_does_not_change() {
    let store = store_with(&[("app/config", "1")]).await.namespace("app").unwrap();
    let before = store.head("config").await.unwrap();
    let mut watches = Vec::new();
    for key in ["config", "banned", "gone", "order"] {
        let scope = WatchScope::Key(Key::new(key).unwrap());
        watches.push(store.adapter().watch(&scope).await.unwrap().unwrap());
    }
    store.transaction(order).await.unwrap();
    assert_eq!(store.head("config").await.unwrap(), before);
    let notified: Vec<_> = watches.iter_mut().map(|watch| watch.next().now_or_never().is_some()).collect();
    assert_eq!(notified, [false, false, false, true]);
}

/// A layer from before conditions. It forwards atomic batches, and creates new gets for them.
struct OlderLayer;

#[async_trait]
impl Middleware for OlderLayer {
    const ATOMIC_BATCHES: bool = true;

    async fn atomic_batch(
        &self,
        inner: &dyn StorageAdapter,
        operations: Vec<Operation>,
    ) -> Vec<Result<Outcome>> {
        let operations = operations.into_iter().map(|operation| match operation {
            Operation::Get(key, options) => Operation::Get(key, GetOptions::default().range(options.range)),
            operation => operation,
        });
        inner.batch(operations.collect(), BatchOptions::atomic()).await
    }
}

/// Accepts conditions, and then rejects them, as a group does while one of its members is older.
struct OlderMember;

#[async_trait]
impl Middleware for OlderMember {
    const ATOMIC_BATCHES: bool = true;
    const CONDITIONS: bool = true;

    async fn atomic_batch(
        &self,
        inner: &dyn StorageAdapter,
        operations: Vec<Operation>,
    ) -> Vec<Result<Outcome>> {
        let has_conditions = operations.iter().any(|operation| matches!(operation, Operation::Get(..)));
        match has_conditions {
            true => operations.iter().map(|_| Err(Error::unsupported(Capability::AtomicBatch))).collect(),
            false => inner.batch(operations, BatchOptions::atomic()).await,
        }
    }
}

#[tokio::test]
async fn commit_without_conditions_still_notices_changes() {
    for changed in ["config", "banned"] {
        let older_layer = store_with(&[("config", "1")]).await.layer(OlderLayer.into_layer());
        let older_member = store_with(&[("config", "1")]).await.layer(OlderMember.into_layer());
        for store in [older_layer, older_member] {
            let runs = Cell::new(0);
            let result = store.transaction(async |tx| {
                order(tx).await?;
                if runs.replace(runs.get() + 1) == 0 {
                    store.put(changed, "2").await?;
                }
                Ok::<_, Error>(())
            });
            result.await.unwrap();
            let expected = if changed == "config" { "config=2 order=1" } else { "banned=2 config=1 order=1" };
            assert_eq!((runs.get(), content(&store).await.as_str()), (2, expected), "{store:?}");
        }
    }
}

const FENCED: &str = "leasehold-fenced/1 lease=a token=1 sequence=1 op=a recent= state=value\n1";

#[tokio::test]
async fn write_of_a_fenced_value_is_refused() {
    let store = store_with(&[("fenced", FENCED)]).await;
    for steps in ["put", "delete", "get put", "get delete", "other put"] {
        let result = store.transaction(async |tx| {
            for step in steps.split(' ') {
                match step {
                    "get" => drop(tx.get("fenced").await?),
                    "put" => tx.put("fenced", "2")?,
                    "delete" => tx.delete("fenced")?,
                    other => tx.put(other, "2")?,
                }
            }
            Ok::<_, Error>(())
        });
        let error = result.await.unwrap_err();
        assert!(error.kind() == ErrorKind::InvalidInput && error.message().contains("fenced"), "{error}");
        assert_eq!(content(&store).await, format!("fenced={FENCED}"), "{steps}");
    }
}

// `Network` lets the other task run between the look at the old value and the commit.
#[tokio::test]
async fn value_that_is_fenced_during_a_commit_keeps_its_fence() {
    for start in [&[("k", "plain")][..], &[]] {
        let store = store_with(start).await;
        let (written, sealed) =
            join(store.transaction(async |tx| tx.put("k", "2")), store.put("k", FENCED).into_future()).await;
        assert!(written.is_err() && sealed.is_ok(), "{written:?}");
        assert_eq!(content(&store).await, format!("k={FENCED}"));
    }
}

#[tokio::test]
async fn blind_write_replaces_any_plain_value() {
    let store = store_with(&[("empty", "")]).await;
    let attributes = Attributes::new().with("owner", "ada").unwrap();
    store.put("large", vec![0; 5 << 20]).attributes(attributes).await.unwrap();
    store.transaction(async |tx| tx.put("empty", "1").and(tx.put("large", "2"))).await.unwrap();
    assert_eq!(content(&store).await, "empty=1 large=2");
    assert!(store.head("large").await.unwrap().unwrap().attributes.is_empty());
}

#[tokio::test]
async fn commit_keeps_the_attributes_of_read_keys() {
    let store = store_with(&[]).await;
    let attributes = Attributes::new().with("owner", "ada").unwrap();
    for key in ["read", "changed"] {
        store.put(key, "1").attributes(attributes.clone()).await.unwrap();
    }
    let change = |tx: Transaction| async move {
        tx.get_many(["read", "changed"]).await?;
        tx.put("changed", "2")
    };
    store.transaction(change).await.unwrap();
    for key in ["read", "changed"] {
        assert_eq!(store.head(key).await.unwrap().unwrap().attributes, attributes);
    }
}

#[tokio::test]
async fn error_of_the_caller_is_returned_without_writes() {
    let store = store_with(&[("a", "1")]).await;
    let result = store.transaction(|tx| async move {
        transfer(tx, "a", "b").await?;
        Err::<(), Box<dyn std::error::Error>>("refused".into())
    });
    assert_eq!(result.await.unwrap_err().to_string(), "refused");
    assert_eq!(content(&store).await, "a=1");
}

#[tokio::test]
async fn ignored_error_prevents_the_commit() {
    let large = &Bytes::from(vec![0; 3 << 20]);
    let store = store_with(&[]).await;
    store.put("large", large).await.unwrap();
    store.put("too large", vec![0; (4 << 20) + 1]).await.unwrap();
    let before = store.list("").await.unwrap();
    for cause in ["100 keys", "4 MiB", "4 MiB;", "not a key", "own state", "stream", "no connection"] {
        let result = store.transaction(|tx| async move {
            tx.put("first", "1")?;
            let ignored = match cause {
                "100 keys" => tx.get_many((0..).map(|number: u64| number.to_string())).await.map(drop),
                "4 MiB" => tx.get("large").await.and_then(|_| tx.put("copy", large)),
                "4 MiB;" => tx.get("too large").await.map(drop),
                "not a key" => tx.delete("\n"),
                "own state" => tx.get("tenant/_locks/a").await.map(drop),
                "stream" => tx.put("k", Body::from_stream(Box::pin(stream::empty()), None)),
                _ => tx.get("unreadable").await.map(drop),
            };
            assert!(ignored.is_err(), "{cause}");
            Ok::<_, Error>(())
        });
        let error = result.await.unwrap_err();
        assert!(error.message().contains(cause), "{cause}: {error}");
        assert_eq!(store.list("").await.unwrap(), before, "{cause}");
    }
}

#[tokio::test]
async fn transaction_at_its_limits_commits() {
    let store = store_with(&[]).await;
    store.put("0", vec![0; 4 << 20]).await.unwrap();
    let result = store.transaction(|tx| async move {
        tx.get_many((0..100).map(|number| number.to_string())).await?;
        tx.put("0", vec![1; 4 << 20])
    });
    result.await.unwrap();
    assert_eq!(store.get("0").await.unwrap().unwrap().bytes().await.unwrap()[0], 1);
}

// The other operations of such a batch report conflicts, which must not cause a repetition.
#[tokio::test]
async fn limit_of_the_store_is_returned_without_repetition() {
    let store = Store::new(Memory::new().limits(Limits { max_value_bytes: 1, ..Limits::default() }));
    let mut runs = 0;
    let result = store.transaction(|tx| {
        runs += 1;
        transfer(tx, "b", "a")
    });
    assert_eq!((result.await.unwrap_err().kind(), runs), (ErrorKind::InvalidInput, 1));
    assert_eq!(content(&store).await, "");
}

#[tokio::test]
async fn unknown_outcome_is_reported_and_not_repeated() {
    let faults = [
        Network(|results| results.fill_with(|| Err(Error::new(ErrorKind::Timeout, "lost").indeterminate()))),
        Network(|results| {
            *results = vec![Err(Error::conflict("x")), Err(Error::conflict("x").indeterminate())]
        }),
        // These adapters break the contract.
        Network(|results| results[1] = Err(Error::conflict("x"))),
        Network(|results| results[1] = Err(Error::invalid_input("x"))),
        Network(Vec::clear),
    ];
    for (number, fault) in faults.into_iter().enumerate() {
        let store = store_with(&[]).await.layer(fault.into_layer());
        let error = store.transaction(|tx| transfer(tx, "a", "b")).await.unwrap_err();
        assert!(error.is_indeterminate() && !error.is_retryable(), "{number}: {error}");
        assert_eq!(content(&store).await, "a=-1 b=1", "{number}");
    }
}

#[tokio::test]
async fn permanent_contention_ends_after_100_attempts() {
    let store = &store_with(&[]).await;
    let result = store.transaction(|tx| async move {
        transfer(tx, "a", "b").await?;
        store.increment("a", 1).await
    });
    let error = result.await.unwrap_err();
    assert!(error.is_lost_race(), "{error}");
    assert_eq!(content(store).await, "a=100");
}

#[tokio::test]
async fn store_without_a_capability_is_refused_first() {
    struct Without(Capability);

    impl Middleware for Without {
        const ATOMIC_BATCHES: bool = true;

        fn capabilities(&self, inner: Capabilities) -> Capabilities {
            inner.without(self.0)
        }
    }

    for capability in [Capability::AtomicBatch, Capability::Linearizable] {
        let store = store_with(&[]).await.layer(Without(capability).into_layer());
        let result: Result<()> = store.transaction(|_| async { panic!("the closure ran") }).await;
        let error = result.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::Unsupported(capability));
        assert_eq!(error.message().contains("the layer Atomic"), capability == Capability::AtomicBatch);
        assert!(error.message().contains(&format!("::Without removes {capability}")), "{error}");
    }
}

#[tokio::test]
async fn transaction_used_after_its_closure_fails() {
    let store = store_with(&[]).await;
    let escaped = store.transaction(|tx| async { Ok::<_, Error>(tx) }).await.unwrap();
    assert!(escaped.put("a", "1").unwrap_err().message().contains("has ended"));
    assert!(escaped.get("a").await.is_err());
}
