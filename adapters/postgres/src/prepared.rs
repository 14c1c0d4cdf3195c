//! The prepared statements of a connection.

use std::collections::HashMap;

use futures_util::future;
use parking_lot::Mutex;
use tokio_postgres::{Client, Error, Row, Statement, error::SqlState};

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
    /// `None` until the server has confirmed it.
    statement: Option<Statement>,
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
            Some(Some(statement)) => {
                let values: Vec<_> = parameters.iter().map(|(value, _)| *value).collect();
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
        let types: Vec<_> = parameters.iter().map(|(_, kind)| kind.clone()).collect();
        // In the other order, a failure to prepare would roll back a statement that has succeeded.
        match future::join(client.prepare_typed(sql, &types), client.query_typed(sql, parameters)).await {
            (Ok(statement), rows) => {
                self.0.lock().entry(sql.to_owned()).or_default().statement = Some(statement);
                rows
            }
            (Err(cause), Err(error)) if error.code() == Some(&SqlState::IN_FAILED_SQL_TRANSACTION) => {
                Err(cause)
            }
            (Err(_), rows) => rows,
        }
    }
}
