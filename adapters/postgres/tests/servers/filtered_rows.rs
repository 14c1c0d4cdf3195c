//! Tables of which the server hides rows.

use leasehold_core::{BatchOptions, DeleteOptions, Error, GetOptions, Key, Operation, Store, Version};
use leasehold_postgres::Postgres;
use leasehold_testkit::postgres::Server;

/// Checks that no call takes the hidden key `k` for a missing one.
async fn assert_refused(store: &Store, url: &str, version: Version) {
    let key = Key::new("k").unwrap();
    let batch = vec![
        Operation::Get(key.clone(), GetOptions::default()),
        Operation::Delete(key, DeleteOptions::default()),
    ];
    let mut errors: Vec<Error> = vec![
        Postgres::open(url).create(true).await.unwrap_err(),
        store.get("k").await.unwrap_err(),
        store.head("k").await.unwrap_err(),
        store.list("").await.unwrap_err(),
        store.delete("k").await.unwrap_err(),
        store.put("k", "2").if_match(version).await.unwrap_err(),
        store.put("k", "2").if_absent().await.unwrap_err(),
    ];
    errors.extend(store.batch(batch, BatchOptions::default()).await.into_iter().map(Result::unwrap_err));
    for error in errors {
        assert!(error.message().contains("can hide values") && !error.is_indeterminate(), "{error}");
    }
}

#[tokio::test]
async fn row_level_security_fails_every_call() {
    let Some(server) = Server::shared() else { return };
    let owner = server.open("secured").await;
    server.execute("CREATE ROLE tenant LOGIN; GRANT ALL ON secured, secured_operations TO tenant").await;
    let url = server.url("secured").replace("app@", "tenant@");
    let store = Store::new(Postgres::open(&url).create(true).await.unwrap());
    let version = store.put("k", "1").await.unwrap();
    server.execute("ALTER TABLE secured ENABLE ROW LEVEL SECURITY").await;
    assert_refused(&store, &url, version).await;

    assert_eq!(owner.list("").await.unwrap().len(), 1);
    server.execute("ALTER ROLE tenant BYPASSRLS").await;
    assert_eq!(Store::new(Postgres::open(&url).create(true).await.unwrap()).list("").await.unwrap().len(), 1);
}

#[tokio::test]
async fn view_in_place_of_the_table_fails_every_call() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("viewed").await;
    let version = store.put("k", "1").await.unwrap();
    let replace = "ALTER TABLE viewed RENAME TO behind_view;
                   CREATE VIEW viewed AS SELECT * FROM behind_view WHERE key <> 'k';
                   COMMENT ON VIEW viewed IS 'Leasehold store, format 1'";
    server.execute(replace).await;
    assert_refused(&store, &server.url("viewed"), version).await;
}
