//! Databases that were restored from the output of `pg_dump`.

use std::process::Stdio;

use leasehold_core::{ErrorKind, Result, Store, safety::Identity};
use leasehold_postgres::Postgres;
use leasehold_testkit::postgres::{Server, open_when_ready};

/// Copies the database `dumped` into a new one, and opens its store.
async fn restore(server: &Server, name: &str, options: &[&str]) -> Result<Store> {
    server.execute(&format!("CREATE DATABASE {name}")).await;
    let mut dump =
        server.client("pg_dump").args(options).arg("dumped").stdout(Stdio::piped()).spawn().unwrap();
    let restore =
        server.client("psql").args(["-X", name]).stdin(dump.stdout.take().unwrap()).output().unwrap();
    assert!(dump.wait().unwrap().success() && restore.status.success());
    // The first schema of the search path must not get a second table.
    assert!(server.client("psql").args(["-Xqc", "CREATE SCHEMA app", name]).status().unwrap().success());
    Postgres::open(url(server, name)).await.map(Store::new)
}

fn url(server: &Server, database: &str) -> String {
    server.url("leasehold").replace("/postgres?", &format!("/{database}?"))
}

/// Writes the origin without the ids of the database.
async fn record_like_release_0_2_0(store: &Store) {
    let witness = store.put("_leasehold/origin", "").await.unwrap();
    store
        .put("_leasehold/origin-version", witness.as_str().to_owned())
        .attributes(leasehold_core::Attributes::new().with("place", "0").unwrap())
        .await
        .unwrap();
}

#[tokio::test]
async fn failover_and_another_permission_make_no_clone() {
    let Some(mut primary) = Server::start(&[], &[]) else { return };
    Identity::record(&primary.open("app").await).await.unwrap();
    let setup = "CREATE USER limited; GRANT ALL ON ALL TABLES IN SCHEMA public TO limited;
                 REVOKE EXECUTE ON FUNCTION pg_control_system FROM PUBLIC";
    primary.execute(setup).await;
    let standby = primary.start_standby();
    standby.wait_until_ready().await;
    standby.wait_until_replicated(&primary).await;
    primary.stop();
    standby.execute("SELECT pg_promote()").await;
    for url in [standby.url("app"), standby.url("app").replace("app@", "limited@")] {
        assert!(Identity::read(&open_when_ready(&url).await).await.unwrap().is_original(), "{url}");
    }
}

/// A new server gives its first table the same object ids.
#[tokio::test]
async fn dump_on_another_server_is_a_clone() {
    let Some((production, staging)) = Server::start(&[], &[]).zip(Server::start(&[], &[])) else { return };
    Identity::record(&production.open("app").await).await.unwrap();
    let store = staging.open("app").await;
    let mut dump = production.client("pg_dump");
    let mut dump = dump.args(["--data-only", "postgres"]).stdout(Stdio::piped()).spawn().unwrap();
    let restore = staging.client("psql").args(["-X", "postgres"]).stdin(dump.stdout.take().unwrap()).output();
    assert!(dump.wait().unwrap().success() && restore.unwrap().status.success());
    assert!(Identity::is_clone(&store).await.unwrap());
    assert!(Identity::adopt(&store).await.unwrap().is_original());
}

#[tokio::test]
async fn dump_restores_to_a_store() {
    let Some(server) = Server::shared() else { return };
    server.open("ready").await;
    server.execute("CREATE DATABASE dumped").await;
    let original = Store::new(Postgres::open(url(server, "dumped")).create(true).await.unwrap());
    let version = original.put("k", "1").await.unwrap();
    record_like_release_0_2_0(&original).await;
    assert!(Identity::record(&original).await.unwrap().is_original());
    for (name, options) in
        [("whole", &[][..]), ("no_comments", &["--no-comments"]), ("one_table", &["--table=leasehold"])]
    {
        let store = restore(server, name, options).await.unwrap();
        assert!(Identity::is_clone(&store).await.unwrap(), "{name}");
        store.put("k", "2").if_match(version.clone()).await.unwrap();
        assert_eq!(store.increment("k", 1).await.unwrap(), 3, "{name}");
        store.delete("k").await.unwrap();
    }
    let error = restore(server, "unfinished", &["--section=pre-data"]).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.message().contains("restore"), "{error}");
}
