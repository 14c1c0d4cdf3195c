//! The tables and functions that released versions have created.

use leasehold_core::{Attributes, Version};
use leasehold_postgres::Postgres;
use leasehold_testkit::postgres::Server;

#[tokio::test]
async fn dump_of_preview_2_continues() {
    let Some(server) = Server::shared() else { return };
    server.wait_until_ready().await;
    let dump = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/samples/bc13b7e/postgres.sql");
    server.execute(&std::fs::read_to_string(dump).unwrap()).await;
    let store = server.open("released").await;

    let mut values = Vec::new();
    for entry in store.list("").await.unwrap() {
        values.push((
            entry.key.to_string(),
            store.get(&entry.key).await.unwrap().unwrap().bytes().await.unwrap(),
        ));
    }
    assert_eq!(values.iter().filter(|(key, _)| !key.starts_with('_')).count(), 20);
    for (key, value) in [("kept/0", &b"value 0"[..]), ("binary", &[0, 1, 254, 255]), ("empty", b"")] {
        assert!(values.contains(&(key.into(), value.into())), "{key}");
    }
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap().with("flag", "").unwrap();
    assert_eq!(store.head("attributes").await.unwrap().unwrap().attributes, attributes);

    // These writes call the functions of the dump.
    let version = Version::new("a75858e0-85fc-36fa-f1b6-beb297588eba");
    let next = store.put("kept/0", "new").if_match(version.clone()).await.unwrap();
    assert!(store.delete("kept/0").if_match(version).await.unwrap_err().is_conflict());
    store.delete("kept/0").if_match(next).await.unwrap();
    store.put("kept/0", "new").if_absent().await.unwrap();
    assert_eq!(store.increment("counter", 1).await.unwrap(), 43);

    let before = store.head("empty").await.unwrap();
    store
        .transaction(async |tx| tx.get_many(["empty", "missing"]).await.and(tx.put("new", "1")))
        .await
        .unwrap();
    assert_eq!((store.head("empty").await.unwrap(), store.head("missing").await.unwrap()), (before, None));

    // The manual advises this SQL for a store of a preview.
    server.execute(&Postgres::open(server.url("released")).schema().unwrap()).await;
    server
        .execute("UPDATE released SET version = gen_random_uuid(), modified = now() + interval '1 hour'")
        .await;
    let time = async || store.head("counter").await.unwrap().unwrap().modified;
    let ahead = time().await;
    assert_eq!(store.increment("counter", 1).await.unwrap(), 44);
    assert!(time().await > ahead);
}
