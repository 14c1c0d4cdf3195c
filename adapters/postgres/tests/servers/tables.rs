//! The tables as other programs see them, and tables that are not a store.

use std::time::Duration;

use leasehold_core::{
    Attributes, BatchOptions, Capability, ErrorKind, GetOptions, Key, OmittedNames, Operation, Store,
};
use leasehold_postgres::Postgres;
use leasehold_testkit::postgres::Server;
use tokio::task::JoinSet;

#[tokio::test]
async fn other_programs_can_read_and_write_the_table() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("shared").await;
    let attributes = Attributes::new().with("content-type", "text/plain").unwrap();
    store.put("text", "größer").attributes(attributes).await.unwrap();
    store.put("bytes", &[0xff, 0]).await.unwrap();
    let old = store.put("count", "41").await.unwrap();
    let rows = server
        .execute("SELECT key, value, bytes, attributes ->> 'content-type' FROM shared ORDER BY key")
        .await;
    assert_eq!(rows, [r"bytes||\xff00|", "count|41||", "text|größer||text/plain"]);

    server.execute("UPDATE shared SET value = '42' WHERE key = 'count'").await;
    server.execute("INSERT INTO shared (key, value) VALUES ('new', 'x'), (E'a\\nb', 'x')").await;
    assert!(store.put("count", "1").if_match(old).await.unwrap_err().is_conflict());
    assert_eq!(store.increment("count", 1).await.unwrap(), 43);
    let new = store.head("new").await.unwrap().unwrap();
    assert!(new.age.unwrap() < Duration::from_secs(60));
    store.put("new", "y").if_match(new.version).await.unwrap();
    let omitted = OmittedNames::default();
    let entries = store.list("").count_omitted(&omitted).await.unwrap();
    assert_eq!(
        entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(),
        ["bytes", "count", "new", "text"]
    );
    assert_eq!(omitted.count(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_opens_create_one_store() {
    let Some(server) = Server::shared() else { return };
    server.open("ready").await;
    for round in 0..5 {
        let mut tasks = JoinSet::new();
        for _ in 0..8 {
            let url = server.url(&format!("opened_{round}&notify=true"));
            tasks.spawn(async move {
                let store = Store::new(Postgres::open(url).create(true).await.unwrap());
                store.increment("opens", 1).await.unwrap()
            });
        }
        assert_eq!(tasks.join_all().await.into_iter().max(), Some(8));
    }
}

#[tokio::test]
async fn administrator_can_create_the_tables() {
    let Some(server) = Server::shared() else { return };
    server.open("ready").await;
    server.execute("CREATE ROLE guest LOGIN").await;
    server.execute("REVOKE CREATE ON SCHEMA public FROM public").await;
    let url = server.url("prepared").replace("app@", "guest@");
    let error = Postgres::open(&url).create(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
    assert!(error.to_string().contains("leasehold init --sql"), "{error}");

    let schema = Postgres::open(&url).schema().unwrap();
    server.execute(&schema).await;
    server.execute(&schema).await;
    let store = Store::new(Postgres::open(&url).create(true).await.unwrap());
    let error = store.put("k", "v").await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::PermissionDenied, "{error}");
    let grant = "GRANT SELECT, INSERT, UPDATE, DELETE ON prepared, prepared_operations TO guest";
    server.execute(grant).await;
    store.put("k", "v").await.unwrap();
}

#[tokio::test]
async fn open_foreign_or_missing_table_fails() {
    let Some(server) = Server::shared() else { return };
    server.open("ready").await;
    server.execute("CREATE TABLE foreign_table (key text, value text)").await;
    let error = Postgres::open(server.url("foreign_table")).create(true).await.unwrap_err();
    assert!(error.to_string().contains("another application"), "{error}");
    let error = Postgres::open(server.url("missing")).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::StoreNotFound, "{error}");
    let error =
        Postgres::open(server.url("t").replace("/postgres?", "/none?")).create(true).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InvalidInput, "{error}");
}

#[tokio::test]
async fn writes_raise_only_a_synchronous_commit_that_is_off() {
    let Some(server) = Server::start(&[], &[]) else { return };
    server.open("durable").await;
    // The trigger runs at the commit.
    let record_settings = "CREATE TABLE seen (setting text); GRANT ALL ON seen TO app;
        CREATE FUNCTION see() RETURNS trigger LANGUAGE plpgsql AS
        'BEGIN INSERT INTO public.seen VALUES (current_setting(''synchronous_commit'')); RETURN NULL; END';
        CREATE CONSTRAINT TRIGGER see AFTER INSERT OR UPDATE OR DELETE ON durable
        INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION see()";
    server.execute(record_settings).await;
    for (setting, parameter, expected) in [
        ("off", "", "on"),
        ("off", "&prepare=true", "on"),
        ("off", "&durable=false", "off"),
        ("local", "", "local"),
    ] {
        server.execute(&format!("DELETE FROM seen; ALTER ROLE app SET synchronous_commit = {setting}")).await;
        let store = Store::new(Postgres::open(server.url("durable") + parameter).create(true).await.unwrap());
        assert_eq!(store.capabilities().supports(Capability::Durable), expected != "off");
        store.put("k", "1").await.unwrap();
        store.increment("k", 1).await.unwrap();
        assert!(store.put_many([("a", ""), ("b", "")]).await.iter().all(Result::is_ok));
        store.delete("k").await.unwrap();
        assert_eq!(server.execute("TABLE seen").await, [expected; 5], "{setting}{parameter}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_of_finished_writes_are_deleted() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("finished").await;
    for number in 0..1000 {
        store.put("k", number.to_string()).await.unwrap();
    }
    let count = server.execute("SELECT count(*) FROM finished_operations").await;
    assert!(count[0].parse::<u32>().unwrap() <= 100, "{count:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn contended_increments_succeed_if_default_is_serializable() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("strict&options=-c%20default_transaction_isolation%3Dserializable").await;
    // Each write holds its row for so long that the others wait for it.
    let slow = "CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.02); RETURN new; END';
                CREATE TRIGGER slow AFTER UPDATE ON strict FOR EACH ROW EXECUTE FUNCTION slow()";
    server.execute(slow).await;
    let mut tasks = JoinSet::new();
    for _ in 0..150 {
        let store = store.clone();
        tasks.spawn(async move { store.increment("count", 1).await.unwrap() });
    }
    assert_eq!(tasks.join_all().await.into_iter().max(), Some(150));
}

#[tokio::test]
async fn read_only_role_reads_and_is_not_called_a_standby() {
    let Some(server) = Server::shared() else { return };
    server.open("reported").await.put("k", "1").await.unwrap();
    let create = "CREATE ROLE reporter LOGIN; GRANT SELECT ON reported TO reporter;
                  ALTER ROLE reporter SET default_transaction_read_only = on";
    server.execute(create).await;
    let store = Store::new(
        Postgres::open(server.url("reported").replace("app@", "reporter@")).create(true).await.unwrap(),
    );
    assert_eq!(store.list("").await.unwrap().len(), 1);
    let get = Operation::Get(Key::new("k").unwrap(), GetOptions::default());
    store.batch(vec![get], BatchOptions::atomic()).await.remove(0).unwrap();
    let error = store.put("k", "2").await.unwrap_err();
    assert!(error.kind() == ErrorKind::PermissionDenied && error.message().contains("read-only"), "{error}");

    server.execute("CREATE DATABASE retired").await;
    server.execute("ALTER DATABASE retired SET default_transaction_read_only = on").await;
    let error =
        Postgres::open(server.url("t").replace("/postgres?", "/retired?")).create(true).await.unwrap_err();
    assert!(error.kind() == ErrorKind::Unavailable && error.message().contains("read_only"), "{error}");
}

#[tokio::test]
async fn overwrite_after_a_clock_step_has_a_later_time() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("stepped").await;
    let time = async || store.head("a").await.unwrap().unwrap().modified.unwrap();
    store.put("a", "1").await.unwrap();
    server
        .execute("UPDATE stepped SET version = gen_random_uuid(), modified = now() + interval '1 hour'")
        .await;
    let mut times = vec![time().await];
    let version = store.put("a", "2").await.unwrap();
    times.push(time().await);
    store.put("a", "3").if_match(version).await.unwrap();
    times.push(time().await);
    store.increment("a", 1).await.unwrap();
    times.push(time().await);
    assert!(times.is_sorted_by(|earlier, later| earlier < later), "{times:?}");
}

#[tokio::test]
async fn increment_removes_the_attributes_of_the_old_content() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("counted").await;
    let attributes = Attributes::new().with("mtime", "1").unwrap();
    store.put("n", "1").attributes(attributes.with("owner", "ada").unwrap()).await.unwrap();
    store.increment("n", 1).await.unwrap();
    let attributes = store.head("n").await.unwrap().unwrap().attributes;
    assert_eq!(Vec::from_iter(attributes.iter()), [("owner", "ada")]);
}
