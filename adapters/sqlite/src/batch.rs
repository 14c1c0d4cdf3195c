//! Batches: all operations run in one transaction.

use std::time::SystemTime;

use leasehold_core::{
    BatchOptions, BatchStep, Environment, GetOptions, GetResult, Key, Operation, Outcome, PutOptions, Result,
    StorageAdapter, all_or_none, validate_batch,
};
use rusqlite::Connection;

use crate::{
    error::from_sqlite,
    row::{self, NewValue, SqlResult},
    store::Sqlite,
};

fn run(
    connection: &Connection,
    key: &Key,
    step: &BatchStep,
    environment: &Environment,
) -> SqlResult<Outcome> {
    Ok(match step {
        BatchStep::Get(options) => get(connection, key, options, environment.clock.wall())?,
        BatchStep::Put(bytes, PutOptions { attributes, precondition, .. }) => {
            let value = NewValue { bytes, attributes };
            row::put(connection, key, &value, precondition, environment)?.map(Outcome::Put)
        }
        BatchStep::Delete(options) => {
            row::delete(connection, key, &options.precondition())?.map(|()| Outcome::Deleted)
        }
    })
}

fn get(connection: &Connection, key: &Key, options: &GetOptions, now: SystemTime) -> SqlResult<Outcome> {
    let result = match options.condition() {
        Some(condition) => row::check(connection, key, &condition)?.map(|()| GetResult::NotModified),
        None => row::get(connection, key, options, now)?,
    };
    Ok(result.map(Outcome::Got))
}

/// The operations of a batch, or the errors of those that cannot run.
type Steps = Vec<(Key, Result<BatchStep>)>;

impl Sqlite {
    pub(crate) async fn perform_batch(
        &self,
        operations: Vec<Operation>,
        options: BatchOptions,
    ) -> Vec<Result<Outcome>> {
        if let Some(rejected) = validate_batch(&self.capabilities(), &operations, options) {
            return rejected;
        }
        let keys: Vec<Key> = operations.iter().map(|operation| operation.key().clone()).collect();
        // Read all streams before the transaction. A slow stream would block every other writer.
        let mut steps = Steps::with_capacity(operations.len());
        let mut bytes = 0;
        for operation in operations {
            let key = operation.key().clone();
            let step = operation.into_step(self.0.limits.max_value_bytes).await;
            bytes += if let Ok(BatchStep::Put(content, _)) = &step { content.len() } else { 0 };
            steps.push((key, step));
        }
        let environment = self.0.environment.clone();
        let results = if steps.iter().all(|(_, step)| matches!(step, Ok(BatchStep::Get(_)))) {
            self.read(move |connection| read_all(connection, &steps, &environment)).await
        } else {
            let atomic = options.atomic;
            self.0
                .writer
                .write(bytes, move |connection| run_all(connection, &steps, atomic, &environment))
                .await
        };
        let results = results.unwrap_or_else(|error| keys.iter().map(|_| Err(error.clone())).collect());
        let with_context =
            |(result, key): (Result<Outcome>, &Key)| result.map_err(self.annotate("batch", key));
        results.into_iter().zip(&keys).map(with_context).collect()
    }
}

/// Runs operations that only read, all on the same state of the database.
fn read_all(
    connection: &Connection,
    steps: &Steps,
    environment: &Environment,
) -> Result<Vec<Result<Outcome>>> {
    let transaction = connection.unchecked_transaction().map_err(from_sqlite)?;
    run_all(&transaction, steps, false, environment).map_err(from_sqlite)?
}

/// Runs the operations in the current transaction. If `atomic` is set and one of them fails,
/// reverts all of them.
fn run_all(
    connection: &Connection,
    steps: &Steps,
    atomic: bool,
    environment: &Environment,
) -> SqlResult<Vec<Result<Outcome>>> {
    let run_one = |(key, step): &(Key, Result<BatchStep>)| match step {
        Ok(step) => run(connection, key, step, environment),
        Err(error) => Ok(Err(error.clone())),
    };
    if !atomic {
        return steps.iter().map(run_one).collect::<rusqlite::Result<_>>().map(Ok);
    }
    // The transaction may contain the writes of other callers.
    connection.execute_batch("SAVEPOINT batch")?;
    let results = steps.iter().map(run_one).collect::<rusqlite::Result<Vec<_>>>()?;
    if results.iter().all(Result::is_ok) {
        connection.execute_batch("RELEASE batch")?;
        return Ok(Ok(results));
    }
    connection.execute_batch("ROLLBACK TO batch; RELEASE batch")?;
    Ok(Ok(all_or_none(results)))
}
