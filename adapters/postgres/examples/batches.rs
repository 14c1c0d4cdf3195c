//! Compares the server's CPU time for batches with that for one plain statement, and measures the
//! increments of one key. The server must run on this machine, under Linux.
//!
//! ```console
//! cargo run --release -p leasehold-postgres --example batches -- postgres://app@127.0.0.1/app
//! ```
//!
//! The tables `batches` and `batches_plain` are created and not deleted.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{fs, time::Duration};

use futures_util::future::join_all;
use leasehold_core::{Clock, Key, Store, SystemClock};
use leasehold_postgres::Postgres;
use tokio_postgres::{Client, NoTls, types::Type};

const KEYS: usize = 1_000;
const ROUNDS: usize = 20;
const TASKS: usize = 64;
const CREATE: &str =
    "CREATE TABLE IF NOT EXISTS batches_plain (key text COLLATE \"C\" PRIMARY KEY, value text)";
const INSERT: &str = "INSERT INTO batches_plain SELECT unnest($1), $2
                      ON CONFLICT (key) DO UPDATE SET value = excluded.value";
const SELECT: &str = "SELECT key, value FROM batches_plain WHERE key = ANY ($1)";

#[tokio::main]
async fn main() {
    let url = std::env::args().nth(1).expect("the argument is the URL of a database");
    let separator = if url.contains('?') { '&' } else { '?' };
    let store =
        Store::new(Postgres::open(format!("{url}{separator}table=batches")).create(true).await.unwrap());
    let (client, connection) = tokio_postgres::connect(&url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client.batch_execute(CREATE).await.unwrap();
    for bytes in [64, 1_000] {
        let (value, mut times) = ("v".repeat(bytes), [0; 4]);
        for _ in 0..ROUNDS {
            let keys = Vec::from_iter((0..KEYS).map(|_| format!("key/{}", fastrand::u64(..))));
            let plain = [(&keys as _, Type::TEXT_ARRAY), (&value as _, Type::TEXT)];
            times[0] += cpu(&client, store.put_many(keys.iter().map(|key| (key, value.clone())))).await;
            times[1] += cpu(&client, async { client.query_typed(INSERT, &plain).await.unwrap() }).await;
            times[2] += cpu(&client, store.get_many(&keys)).await;
            times[3] += cpu(&client, async { client.query_typed(SELECT, &plain[..1]).await.unwrap() }).await;
        }
        let [puts, gets] = [0, 2].map(|own| times[own] as f64 / times[own + 1] as f64);
        println!("{KEYS} values of {bytes} bytes: put_many {puts:.1}, get_many {gets:.1} times the CPU time");
    }
    let key = Key::new("counter").unwrap();
    let shared = rate(async || store.increment(&key, 1).await.unwrap()).await;
    let alone = rate(async || store.adapter().increment(&key, 1).await.unwrap()).await;
    println!(
        "{TASKS} tasks increment one key {:.1} times as often as with a statement for each",
        shared / alone
    );
}

/// Returns the nanoseconds for which the processes of the server's clients run during `work`.
async fn cpu<T>(client: &Client, work: impl Future<Output = T>) -> u64 {
    let rows = client.query("SELECT pid FROM pg_stat_activity WHERE backend_type = 'client backend'", &[]);
    let files = Vec::from_iter(
        rows.await.unwrap().iter().map(|row| format!("/proc/{}/schedstat", row.get::<_, i32>(0))),
    );
    let time = |file| fs::read_to_string(file).ok()?.split(' ').next()?.parse::<u64>().ok();
    let before: u64 = files.iter().filter_map(time).sum();
    work.await;
    files.iter().filter_map(time).sum::<u64>().saturating_sub(before)
}

/// Returns the calls of all tasks in two seconds.
async fn rate(call: impl AsyncFn() -> i64) -> f64 {
    let end = SystemClock.monotonic() + Duration::from_secs(2);
    let task = async |_| {
        let mut calls = 0.0;
        while SystemClock.monotonic() < end {
            call().await;
            calls += 1.0;
        }
        calls
    };
    join_all((0..TASKS).map(task)).await.into_iter().sum()
}
