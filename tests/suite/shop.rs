//! Runs the example `shop` in two processes.

#![allow(clippy::unwrap_used, reason = "these are tests")]

use std::{process::Stdio, time::Duration};

use leasehold::{coordination::Cell, log::Log};
use tokio::{
    io::{AsyncBufReadExt, BufReader},
    process::Command,
    time::{sleep, timeout},
};

use crate::{examples::example_path, routed_service::request};

#[tokio::test]
async fn shop_lists_and_logs_orders_and_moves_points() {
    let directory = tempfile::tempdir().unwrap();
    let url = format!("fs:{}", directory.path().join("store").display());
    let store = leasehold::create(&url).await.unwrap().namespace("shop").unwrap();
    let (mut children, mut addresses) = (Vec::new(), Vec::new());
    for _ in 0..2 {
        let mut command = Command::new(example_path("shop"));
        let mut child =
            command.args([&url, "127.0.0.1:0"]).stdout(Stdio::piped()).kill_on_drop(true).spawn().unwrap();
        let line = BufReader::new(child.stdout.take().unwrap()).lines().next_line().await.unwrap().unwrap();
        addresses.push(line.strip_prefix("listening on ").unwrap().to_owned());
        children.push(child);
    }
    for (number, (line, body, expected)) in [
        ("POST /acme/1", r#"{"add":"tea"}"#, (200, "")),
        ("POST /acme/2", r#"{"add":"jam"}"#, (200, "")),
        ("POST /acme/1", r#""checkout""#, (200, "")),
        ("POST /acme/1", r#"{"add":"jam"}"#, (400, "the order is placed")),
        ("POST /acme/3", r#""checkout""#, (400, "there is no such cart")),
        ("GET /acme", "", (200, r#"{"acme/1":["tea"]}"#)),
        ("POST /ada", r#"{"send":["bob",5]}"#, (200, "")),
        ("POST /ada", r#"{"send":["bob",7]}"#, (200, "")),
        ("POST /ada", r#"{"send":["bob",99]}"#, (400, "the wallet has too few points")),
    ]
    .into_iter()
    .enumerate()
    {
        let (status, text) = request(&addresses[number % 2], line, body).await.unwrap();
        assert_eq!((status, &*text), expected, "{line} {body}");
    }
    let alarms = async {
        let mut events = Log::open(&store, "orders").await.unwrap().read_all().follow();
        assert_eq!(events.next().await.unwrap().unwrap().json::<Vec<String>>().unwrap(), ["tea"]);
        let wallets = store.namespace("wallets").unwrap();
        let points = async || {
            let all = Cell::<serde_json::Value>::list(&wallets, "").await.unwrap();
            Vec::from_iter(all.iter().map(|(_, wallet)| wallet["points"].as_i64().unwrap()))
        };
        while points().await != [-12, 12] {
            sleep(Duration::from_millis(50)).await;
        }
    };
    timeout(Duration::from_secs(300), alarms).await.unwrap();
    assert_eq!(store.list("orders/").await.unwrap().len(), 2);
}
