//! The conformance suite. Each case has its own table, and each handle its own connections.

use leasehold_conformance::{Effort, Fixture, Options, Subject, run};
use leasehold_core::{Environment, Store};
use leasehold_postgres::Postgres;
use leasehold_testkit::postgres::Server;

fn subject(server: &'static Server, parameters: &'static str) -> Subject {
    Subject::new(format!("postgres {parameters}"), move || async move {
        let table = format!("t{}{parameters}", Environment::default().random_id());
        let url = server.url(&table);
        let limited_url = url.clone();
        let open = move || {
            let url = url.clone();
            async move { Ok(Store::new(Postgres::open(url).create(true).await?)) }
        };
        let open_limited = move |bytes| {
            let url = limited_url.clone();
            async move { Ok(Store::new(Postgres::open(url).create(true).max_value_bytes(bytes).await?)) }
        };
        Ok(Fixture::new(open).limited(open_limited))
    })
}

async fn run_suite(parameters: &'static str) {
    let Some(server) = Server::shared() else { return };
    server.open("ready").await;
    let report = run(&subject(server, parameters), &Options::default().effort(Effort::Light)).await;
    println!("{report}");
    assert!(report.passed(), "{report}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn table_passes_conformance_suite() {
    run_suite("").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn table_with_notifications_passes_conformance_suite() {
    run_suite("&notify=true").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "slow"]
async fn table_with_prepared_statements_passes_conformance_suite() {
    run_suite("&prepare=true").await;
}
