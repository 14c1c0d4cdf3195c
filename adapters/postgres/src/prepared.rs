//! The prepared statements of a connection.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hasher},
};

use futures_util::future;
use parking_lot::Mutex;
use tokio_postgres::{Client, Error, Row, Statement, error::SqlState, types::Type};

use crate::statements::Parameter;

/// The number of calls after which a statement is prepared again.
///
/// The plan for a small table reads all rows. The server would keep it while the table grows, until
/// it analyzes the table.
const MAX_USES: u32 = 1_000;

/// The statements that a connection has prepared, by their SQL.
#[derive(Default)]
pub(crate) struct PreparedStatements(Mutex<HashMap<String, Entry>>);

#[derive(Default)]
struct Entry {
    /// The statement and the hash of its SQL. `None` until the server has confirmed it.
    statement: Option<(Statement, i64)>,
    /// The number of calls before the statement is prepared again.
    remaining_uses: u32,
}

impl PreparedStatements {
    /// Runs a statement. The first poll sends it, so the statements of a batch keep their order.
    pub(crate) async fn query(
        &self,
        client: &Client,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Error> {
        let known = self.0.lock().get_mut(sql).and_then(|entry| {
            entry.remaining_uses = entry.remaining_uses.checked_sub(1)?;
            Some(entry.statement.clone())
        });
        match known {
            Some(Some((statement, hash))) => {
                let values: Vec<_> = parameters.iter().map(|(value, _)| *value).chain([&hash as _]).collect();
                client.query(&statement, &values).await
            }
            Some(None) => client.query_typed(sql, parameters).await,
            None => Box::pin(self.prepare_and_query(client, sql, parameters)).await,
        }
    }

    /// Prepares a statement for later calls, and runs it without waiting for that.
    async fn prepare_and_query(
        &self,
        client: &Client,
        sql: &str,
        parameters: &[Parameter<'_>],
    ) -> Result<Vec<Row>, Error> {
        self.0.lock().insert(sql.to_owned(), Entry { statement: None, remaining_uses: MAX_USES });
        let types: Vec<_> = parameters.iter().map(|(_, kind)| kind.clone()).chain([Type::INT8]).collect();
        let (guarded, hash) = guard(sql, types.len());
        // In the other order, a failure to prepare would roll back a statement that has succeeded.
        match future::join(client.prepare_typed(&guarded, &types), client.query_typed(sql, parameters)).await
        {
            (Ok(statement), rows) => {
                self.0.lock().entry(sql.to_owned()).or_default().statement = Some((statement, hash));
                rows
            }
            (Err(cause), Err(error)) if error.code() == Some(&SqlState::IN_FAILED_SQL_TRANSACTION) => {
                Err(cause)
            }
            // Another client of a pooler can have the name. The next calls use no name then.
            (Err(_), rows) => rows,
        }
    }
}

/// Returns `sql` with a guard, and the value that the guard expects as the parameter `number`.
///
/// All processes use the same names for their statements. So behind a pooler, a call can reach the
/// statement of another store. A negative limit makes that one fail before it reads or writes.
fn guard(sql: &str, number: usize) -> (String, i64) {
    let mut hasher = DefaultHasher::new();
    hasher.write(sql.as_bytes());
    let hash = hasher.finish().cast_signed();
    (format!("{sql} LIMIT CASE WHEN ${number} <> '{hash}' THEN -1 END"), hash)
}

#[cfg(test)]
mod tests {
    use leasehold_testkit::postgres::Server;

    use super::*;
    use crate::error::from_postgres;

    const INSERT: &str = "INSERT INTO pg_temp.TABLE VALUES ($1)";

    async fn insert(prepared: &PreparedStatements, client: &Client, table: &str) -> Result<Vec<Row>, Error> {
        prepared.query(client, &INSERT.replace("TABLE", table), &[(&1, Type::INT4)]).await
    }

    async fn connect() -> Option<Client> {
        let server = Server::shared()?;
        // This waits until the server has started.
        server.open("started").await;
        let client = server.connect().await.unwrap();
        client.batch_execute("CREATE TEMP TABLE a (n int); CREATE TEMP TABLE b (n int)").await.unwrap();
        Some(client)
    }

    #[tokio::test]
    async fn statement_of_another_store_writes_nothing() {
        let Some(client) = connect().await else { return };
        let prepared = PreparedStatements::default();
        for table in ["a", "b", "a"] {
            insert(&prepared, &client, table).await.unwrap();
        }
        {
            // As behind a pooler, each name now means the other statement.
            let mut entries = prepared.0.lock();
            let mut statements = entries.values_mut().map(|entry| &mut entry.statement.as_mut().unwrap().0);
            std::mem::swap(statements.next().unwrap(), statements.next().unwrap());
        }
        // The server changes to a generic plan after five calls.
        for _ in 0..10 {
            let error = from_postgres(insert(&prepared, &client, "a").await.unwrap_err());
            assert!(error.message().ends_with("remove prepare=true"), "{error}");
        }
        assert_eq!(client.query("TABLE pg_temp.b", &[]).await.unwrap().len(), 1);
    }

    #[tokio::test]
    async fn name_of_another_client_is_not_used() {
        let Some(client) = connect().await else { return };
        let names: Vec<_> = (0..1000).map(|number| format!("PREPARE s{number} AS SELECT")).collect();
        client.batch_execute(&names.join(";")).await.unwrap();
        let prepared = PreparedStatements::default();
        for _ in 0..2 {
            insert(&prepared, &client, "a").await.unwrap();
        }
        assert_eq!(client.query_typed("TABLE pg_temp.a", &[]).await.unwrap().len(), 2);
    }
}
