//! Compares puts and gets with plain SQL, and measures how fast a lock changes hands.
//!
//! ```console
//! cargo run --release -p leasehold-postgres --example speed -- postgres://app@127.0.0.1/app
//! ```
//!
//! The contenders take turns, and the ratios are medians. The tables `speed` and `speed_plain` are
//! created and not deleted.

#![expect(clippy::unwrap_used, reason = "a benchmark fails by panicking")]

use std::{future::IntoFuture, time::Duration};

use futures_util::future::join_all;
use leasehold_coordination::{Locks, Node};
use leasehold_core::{Clock, Store, SystemClock};
use leasehold_postgres::Postgres;
use tokio_postgres::{
    Client, NoTls,
    types::{ToSql, Type},
};

const ROUNDS: usize = 9;
const ROUND_TIME: Duration = Duration::from_secs(1);
const KEYS: usize = 10_000;
const WAITING: usize = 8;
const VALUE: &str = "a value of 64 bytes: 0123456789 0123456789 0123456789 0123456789";
const SELECT: &str = "SELECT value, version FROM speed_plain WHERE key = $1";
const INSERT: &str = "INSERT INTO speed_plain (key, value, version) VALUES ($1, $2, gen_random_uuid())
                      ON CONFLICT (key) DO UPDATE SET value = excluded.value, version = excluded.version";

#[tokio::main]
async fn main() {
    let url = std::env::args().nth(1).expect("the argument is the URL of a database");
    let separator = if url.contains('?') { '&' } else { '?' };
    for clients in [1, 16] {
        let open = async |prepare: bool| {
            let url = format!("{url}{separator}table=speed&max_connections={clients}&prepare={prepare}");
            Store::new(Postgres::open(url).create(true).await.unwrap())
        };
        let stores = [open(false).await, open(true).await];
        let plain = join_all((0..clients).map(|_| connect(&url))).await;
        fill(&plain[0]).await;
        println!("puts, {clients} at a time:");
        let put = async |store: &Store, key| drop(store.put(key, VALUE).await.unwrap());
        compare(&stores, put, &plain, INSERT, &[Type::TEXT, Type::TEXT]).await;
        println!("gets, {clients} at a time:");
        let get = async |store: &Store, key| drop(store.get(key).await.unwrap().unwrap());
        compare(&stores, get, &plain, SELECT, &[Type::TEXT]).await;
    }
    for notify in [false, true] {
        let url = format!("{url}{separator}table=speed_locks_{notify}&notify={notify}");
        println!(
            "notify={notify}: a lock changes hands {:.0} times/s with {WAITING} waiting",
            hand_over(&url).await
        );
    }
}

/// Gives both tables a value for each key.
async fn fill(client: &Client) {
    let rows = format!("SELECT 'key/' || n, '{VALUE}' FROM generate_series(0, {KEYS} - 1) AS n");
    let sql = format!(
        "CREATE TABLE IF NOT EXISTS speed_plain (key text COLLATE \"C\" PRIMARY KEY, value text, version uuid);
         INSERT INTO speed_plain (key, value) {rows} ON CONFLICT DO NOTHING;
         INSERT INTO speed (key, value) {rows} ON CONFLICT DO NOTHING"
    );
    client.batch_execute(&sql).await.unwrap();
}

/// Prints the rates of `call` without and with `prepare=true`, beside those of `sql`.
///
/// The parameters of `sql` have the `types`. They are the key, and the value if there are two.
async fn compare(
    stores: &[Store; 2],
    call: impl AsyncFn(&Store, String),
    plain: &[Client],
    sql: &str,
    types: &[Type],
) {
    let prepared = join_all(plain.iter().map(async |client| client.prepare(sql).await.unwrap())).await;
    let mut rounds = Vec::new();
    for _ in 0..=ROUNDS {
        rounds.push([
            rate(plain.len(), async |_, key| call(&stores[0], key).await).await,
            rate(plain.len(), async |_, key| call(&stores[1], key).await).await,
            rate(plain.len(), async |client, key| {
                let values: [&(dyn ToSql + Sync); 2] = [&key, &VALUE];
                let parameters: Vec<_> = values.into_iter().zip(types.iter().cloned()).collect();
                plain[client].query_typed(sql, &parameters).await.unwrap();
            })
            .await,
            rate(plain.len(), async |client, key| {
                let values: [&(dyn ToSql + Sync); 2] = [&key, &VALUE];
                plain[client].query(&prepared[client], &values[..types.len()]).await.unwrap();
            })
            .await,
        ]);
    }
    // The first round only fills the caches.
    let rounds = &rounds[1..];
    for (own, name) in ["default", "prepare=true"].into_iter().enumerate() {
        let ratio = |other: usize| median(rounds.iter().map(|rates| rates[own] / rates[other]));
        let rate = median(rounds.iter().map(|rates| rates[own]));
        println!("  {name}: {rate:.0}/s, {:.2} of plain SQL, {:.2} of prepared SQL", ratio(2), ratio(3));
    }
}

async fn connect(url: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

/// Returns the number of calls per second with `clients` concurrent callers.
async fn rate(clients: usize, call: impl AsyncFn(usize, String)) -> f64 {
    let start = SystemClock.monotonic();
    let callers = (0..clients).map(async |client| {
        let mut calls = 0;
        while SystemClock.monotonic().saturating_sub(start) < ROUND_TIME {
            call(client, format!("key/{}", fastrand::usize(..KEYS))).await;
            calls += 1;
        }
        calls
    });
    let calls: u32 = join_all(callers).await.into_iter().sum();
    f64::from(calls) / SystemClock.monotonic().saturating_sub(start).as_secs_f64()
}

async fn hand_over(url: &str) -> f64 {
    let nodes = (0..=WAITING).map(async |number| {
        let store = Store::new(Postgres::open(url).create(true).await.unwrap());
        Locks::connect(store, Node::new(format!("node-{number}")).unwrap()).into_future().await.unwrap()
    });
    let nodes = join_all(nodes).await;
    rate(nodes.len(), async |node, _| {
        nodes[node].exclusive("contended").fair().await.unwrap().release().await.unwrap();
    })
    .await
}

fn median(values: impl Iterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}
