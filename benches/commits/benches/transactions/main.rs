//! Compares transfers between two of 10,000 accounts with raw requests and with GlassDB.
//!
//! ```console
//! cargo bench --manifest-path benches/commits/Cargo.toml --bench transactions [native|layer]
//! ```

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

mod backend;

use futures_util::future::try_join;
use glassdb::{Collection, Database};
use leasehold::{BatchOptions, Error, Key, Operation, Precondition, Store, layers::Atomic};
use leasehold_bench_commits::{Bucket, serve_if_asked};
use leasehold_benches::{Comparison, Metric, is_selected, on_tasks, print_summary, runtime};
use tokio::runtime::Runtime;

use crate::backend::StoreBackend;

const ACCOUNTS: u32 = 10_000;

fn main() {
    serve_if_asked();
    let runtime = runtime().unwrap();
    let results = [!is_selected("native") || native(&runtime), !is_selected("layer") || layer(&runtime)];
    print_summary(!results.contains(&false));
}

fn native(runtime: &Runtime) -> bool {
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let sqlite = format!("sqlite:{}", directory.path().join("accounts.db").display());
    let results = [("memory", "mem:", 50_000), ("SQLite", &sqlite, 1_000)].map(|(name, url, operations)| {
        let stores = [runtime.block_on(leasehold::create(url)).unwrap()];
        runtime.block_on(fill(&stores[0]));
        Comparison::new(format!("transfer, {name}"), operations, 1)
            .contender("transaction", on_tasks(runtime, &stores, transfer))
            .contender("by hand", on_tasks(runtime, &stores, transfer_by_hand))
            .goal("by hand", Metric::Rate, 0.9)
            .run()
    });
    !results.contains(&false)
}

fn layer(runtime: &Runtime) -> bool {
    let (bucket, glass_bucket) = runtime.block_on(async { (Bucket::start().await, Bucket::start().await) });
    runtime.block_on(fill(&bucket.direct));
    let (stores, plain) = ([bucket.delayed.clone().layer(Atomic::new())], [glass_bucket.delayed.clone()]);
    let latency = Comparison::new("transfer, bucket", 10, 1)
        .contender("transaction", on_tasks(runtime, &stores, transfer))
        .contender(
            "one get",
            on_tasks(runtime, &plain, |store: Store, _| async move { _ = store.get("key").await.unwrap() }),
        )
        .goal("one get", Metric::Rate, 1.0 / 4.5)
        .run();

    let databases = runtime.block_on(async {
        let (database, accounts) = open_glassdb(&glass_bucket.direct).await;
        for start in (0..ACCOUNTS).step_by(100) {
            let accounts = &accounts;
            let fill = move |tx: glassdb::Transaction| async move {
                (start..start + 100)
                    .try_for_each(|account| tx.write(accounts, account.to_string().as_bytes(), &[0; 8]))
            };
            database.tx(fill).await.unwrap();
        }
        database.shutdown().await;
        [open_glassdb(&glass_bucket.delayed).await]
    });
    let rate = Comparison::new("transfer, bucket", 640, 64)
        .contender("transaction", on_tasks(runtime, &stores, transfer))
        .contender("GlassDB", on_tasks(runtime, &databases, transfer_in_glassdb))
        .goal("GlassDB", Metric::Rate, 0.5)
        .run();
    latency && rate
}

async fn fill(store: &Store) {
    for start in (0..ACCOUNTS).step_by(100) {
        let results =
            store.put_many((start..start + 100).map(|account| (account.to_string(), vec![0; 8]))).await;
        assert!(results.iter().all(Result::is_ok));
    }
}

async fn transfer(store: Store, _task: usize) {
    let accounts = &two_accounts();
    let result = store.transaction(|tx| async move {
        let balances = tx.get_many(accounts).await?;
        for ((account, balance), amount) in accounts.iter().zip(balances).zip([-1, 1]) {
            tx.put(account, add(&balance.unwrap(), amount))?;
        }
        Ok::<_, Error>(())
    });
    result.await.unwrap();
}

async fn transfer_by_hand(store: Store, _task: usize) {
    let (accounts, mut operations) = (two_accounts(), Vec::new());
    for ((account, object), amount) in accounts.iter().zip(store.get_many(&accounts).await).zip([-1, 1]) {
        let object = object.unwrap().unwrap();
        let condition = Precondition::Matches(object.version().clone());
        let balance = add(&object.bytes().await.unwrap(), amount);
        operations.push(Operation::Put(account.clone(), balance.into(), condition.into()));
    }
    assert!(store.batch(operations, BatchOptions::atomic()).await.iter().all(Result::is_ok));
}

async fn open_glassdb(store: &Store) -> (Database, Collection) {
    let database = Database::open("bank", StoreBackend(store.clone())).await.unwrap();
    let accounts = database.create_collection_if_absent("accounts").await.unwrap();
    (database, accounts)
}

async fn transfer_in_glassdb((database, accounts): (Database, Collection), _task: usize) {
    let ([from, to], accounts) = (&two_accounts(), &accounts);
    let result = database.tx(|tx| async move {
        let balances = try_join(tx.read(accounts, from.as_bytes()), tx.read(accounts, to.as_bytes())).await?;
        tx.write(accounts, from.as_bytes(), &add(&balances.0.unwrap(), -1))?;
        tx.write(accounts, to.as_bytes(), &add(&balances.1.unwrap(), 1))
    });
    result.await.unwrap();
}

fn two_accounts() -> [Key; 2] {
    let first = fastrand::u32(..ACCOUNTS);
    [first, (first + fastrand::u32(1..ACCOUNTS)) % ACCOUNTS]
        .map(|account| Key::new(account.to_string()).unwrap())
}

fn add(balance: &[u8], amount: i64) -> Vec<u8> {
    (i64::from_le_bytes(balance.try_into().unwrap()) + amount).to_le_bytes().into()
}
