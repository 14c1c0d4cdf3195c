//! The runs of a batch, each of which is one statement.

use leasehold_core::{
    BatchOptions, DeleteOptions, ErrorKind, GetOptions, Key, Operation, Outcome, Precondition, Version,
};
use leasehold_testkit::postgres::Server;

#[tokio::test]
async fn run_of_puts_is_one_statement() {
    let Some(server) = Server::shared() else { return };
    let store = server.open("runs").await;
    server.execute("ALTER TABLE runs ADD statement timestamptz DEFAULT statement_timestamp()").await;
    let small = (0..300).map(|number| (format!("a{number}"), vec![b'x'; 10]));
    let large = (0..3).map(|number| (format!("b{number}"), vec![0; 1 << 20]));
    assert!(store.put_many(small.chain(large)).await.iter().all(Result::is_ok));
    assert_eq!(server.execute("SELECT count(DISTINCT statement) FROM runs").await, ["4"]);
}

#[tokio::test]
async fn each_operation_of_a_run_has_its_own_result() {
    let Some(server) = Server::shared() else { return };
    let (store, key) = (server.open("results").await, |name| Key::new(name).unwrap());
    server.execute("ALTER TABLE results ADD n bigint, ADD count bigint").await;
    let (old, invalid) = (store.put("b", "old").await.unwrap(), Version::new("no uuid"));
    let put = |name, value: &'static str, condition: Precondition| {
        Operation::Put(key(name), value.into(), condition.into())
    };
    let operations = vec![
        put("c", "first", Precondition::Absent),
        put("b", "new", Precondition::Matches(old.clone())),
        put("c", "second", Precondition::Absent),
        put("a", "never", Precondition::Matches(invalid.clone())),
        Operation::Get(key("c"), GetOptions::default().range(1..3)),
        Operation::Get(key("d"), GetOptions::default()),
        Operation::Get(key("e"), GetOptions::default()),
        Operation::Delete(key("b"), DeleteOptions::matching(old)),
        Operation::Delete(key("f"), DeleteOptions::matching(invalid)),
        Operation::Delete(key("g"), DeleteOptions::default()),
    ];
    let mut results = Vec::new();
    for result in store.batch(operations, BatchOptions::default()).await {
        results.push(match result {
            Ok(Outcome::Got(got)) => match got.found() {
                Some(value) => value.text().await.unwrap(),
                None => "missing".into(),
            },
            Ok(_) => "ok".into(),
            Err(error) if error.kind() == ErrorKind::Conflict => "conflict".into(),
            Err(error) => panic!("{error}"),
        });
    }
    assert_eq!(results.join(" "), "ok ok conflict conflict ir missing missing conflict conflict ok");
}
