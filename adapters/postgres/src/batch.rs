//! Batches: all operations run in one transaction, without waiting for each response.

use std::{pin::Pin, slice};

use futures_util::future::{self, FutureExt, MaybeDone};
use leasehold_core::{
    Attributes, BatchOptions, BatchStep, Bytes, GetResult, Key, Operation, Outcome, Precondition, PutOptions,
    Result, StorageAdapter, all_or_none, validate_batch,
};
use tokio_postgres::{Row, types::Type};
use uuid::Uuid;

use crate::{
    attempts::Attempts,
    error::{Failure, from_postgres, is_rejected},
    pool::Connection,
    read::GetQuery,
    session::{Access, Session},
    statements::{LOCK_TIMEOUT, Parameter, begin, write_result},
    store::{Inner, Postgres},
    write::{NewRow, conflict, parse_version, version},
};

/// An operation, or the error because of which it cannot run.
type Prepared = (Key, Result<BatchStep>);

/// The error because of which the server has rolled back a transaction.
type RolledBack = tokio_postgres::Error;

impl Postgres {
    pub(crate) async fn perform_batch(
        &self,
        operations: Vec<Operation>,
        options: BatchOptions,
    ) -> Vec<Result<Outcome>> {
        if let Some(rejected) = validate_batch(&self.capabilities(), &operations, options) {
            return rejected;
        }
        // Read all streams before the transaction. A slow stream would block other writers.
        let mut steps = Vec::with_capacity(operations.len());
        for operation in operations {
            let key = operation.key().clone();
            steps.push((key, operation.into_step(self.0.limits.max_value_bytes).await));
        }
        let results = match self.0.run(&steps, options.atomic).await {
            // Nothing was changed. One operation must not prevent the others.
            Err(error) if !options.atomic && is_rejected(&error) => self.0.run_each(&steps).await,
            results => results.unwrap_or_else(|error| steps.iter().map(|_| Err(error.clone())).collect()),
        };
        let with_context =
            |(result, (key, _)): (Result<Outcome>, &Prepared)| result.map_err(self.annotate("batch", key));
        results.into_iter().zip(&steps).map(with_context).collect()
    }
}

impl Inner {
    /// Runs each operation in a transaction of its own.
    async fn run_each(&self, steps: &[Prepared]) -> Vec<Result<Outcome>> {
        let mut results = Vec::with_capacity(steps.len());
        for step in steps {
            results.extend(
                self.run(slice::from_ref(step), false).await.unwrap_or_else(|error| vec![Err(error)]),
            );
        }
        results
    }

    /// Runs the operations in one transaction, and again if it was rolled back because of others.
    async fn run(&self, steps: &[Prepared], atomic: bool) -> Result<Vec<Result<Outcome>>> {
        let mut attempts = Attempts::new(&self.environment);
        loop {
            let error = match self.run_once(steps, atomic).await? {
                Ok(results) => return Ok(results),
                Err(error) => error,
            };
            if Failure::of(&error) == Failure::Rejected || !attempts.retry().await {
                return Err(from_postgres(error));
            }
        }
    }

    /// Runs the operations in one transaction.
    async fn run_once(
        &self,
        steps: &[Prepared],
        atomic: bool,
    ) -> Result<Result<Vec<Result<Outcome>>, RolledBack>> {
        let writes = steps.iter().any(|(_, step)| step.as_ref().is_ok_and(|step| !is_read(step)));
        let connection = self.pool.get(if writes { Access::Write } else { Access::Read }).await?;
        // Dropping the connection ends the transaction.
        let results = match self.run_steps(&connection, steps, atomic).await {
            Ok(results) => results,
            Err(error) => return Ok(Err(error)),
        };
        let has_succeeded = !atomic || results.iter().all(Result::is_ok);
        if writes && has_succeeded {
            return self.commit(connection, results).await;
        }
        if connection.batch_execute("ROLLBACK").await.is_ok() {
            connection.release();
        }
        Ok(Ok(if has_succeeded { results } else { all_or_none(results) }))
    }

    /// Starts a transaction and runs the operations. Sends all statements before the first
    /// response.
    async fn run_steps(
        &self,
        session: &Session,
        steps: &[Prepared],
        atomic: bool,
    ) -> Result<Vec<Result<Outcome>>, RolledBack> {
        let reads = steps.iter().any(|(_, step)| step.as_ref().is_ok_and(is_read));
        // The reads of an atomic batch must see the same state.
        let isolation = if atomic && reads { "REPEATABLE READ" } else { "READ COMMITTED" };
        let begin = begin(isolation, LOCK_TIMEOUT);
        let begin = sent(session.batch_execute(&begin));
        // Two transactions that lock the same keys in the same order cannot block each other.
        let mut order: Vec<usize> = (0..steps.len()).collect();
        order.sort_by_key(|position| &steps[*position].0);
        let mut calls = Vec::with_capacity(steps.len());
        for position in order {
            let (key, step) = &steps[position];
            calls.push((position, step.as_ref().map(|step| sent(self.call(session, key, step)))));
        }
        output(begin).await?;
        let mut results = Vec::with_capacity(steps.len());
        for (position, call) in calls {
            let result = match call {
                Ok(call) => output(call).await?,
                Err(error) => Err(error.clone()),
            };
            results.push((position, result));
        }
        results.sort_by_key(|(position, _)| *position);
        Ok(results.into_iter().map(|(_, result)| result).collect())
    }

    /// Commits the transaction of a batch with these results.
    async fn commit(
        &self,
        mut connection: Connection<'_>,
        results: Vec<Result<Outcome>>,
    ) -> Result<Result<Vec<Result<Outcome>>, RolledBack>> {
        let (operation, started) = (self.new_id(), self.environment.clock.boottime());
        let parameters = [(&operation as _, Type::UUID)];
        let record = connection.run(&self.statements.record, &parameters);
        let committed = future::try_join(record, connection.batch_execute("COMMIT")).await;
        match committed {
            Ok(_) => {
                connection.finish(operation);
                connection.release();
                Ok(Ok(results))
            }
            Err(error) if Failure::of(&error) == Failure::Lost => {
                drop(connection);
                Ok(self.resolve(operation, started).await?.map(|_| results).ok_or(error))
            }
            Err(error) => Ok(Err(error)),
        }
    }

    /// Runs an operation in the current transaction.
    async fn call(
        &self,
        session: &Session,
        key: &Key,
        step: &BatchStep,
    ) -> Result<Result<Outcome>, RolledBack> {
        let id = self.new_id();
        let is_applied = async |statement: &str, parameters: &[Parameter<'_>]| {
            let first: [Parameter<'_>; 1] = [(&id, Type::UUID)];
            let rows = session.run(statement, &[&first, parameters].concat()).await?;
            Ok::<_, RolledBack>(write_result(&rows).map(|sum| sum.is_some()))
        };
        Ok(match step {
            BatchStep::Get(options) => {
                if let Some(condition) = options.condition() {
                    let locked = self.lock(session, key, &condition).await?;
                    return Ok(locked.map(|()| Outcome::Got(GetResult::NotModified)));
                }
                let query = GetQuery::new(key, options);
                let rows = session.run(query.statement(self), &query.parameters()).await?;
                query.result(&rows).map(Outcome::Got)
            }
            BatchStep::Put(content, PutOptions { attributes, precondition, .. }) => {
                match NewRow::new(key, content, attributes, precondition, false) {
                    Ok(row) => match is_applied(&self.statements.put, &row.parameters()).await? {
                        Ok(false) => Err(conflict(precondition)),
                        result => result.map(|_| Outcome::Put(version(id))),
                    },
                    Err(error) => Err(error),
                }
            }
            BatchStep::Delete(options) => match options.if_match.as_ref().map(parse_version).transpose() {
                Ok(expected) => {
                    let parameters: [Parameter<'_>; 3] =
                        [(&key.as_str(), Type::TEXT), (&expected, Type::UUID), (&false, Type::BOOL)];
                    match is_applied(&self.statements.delete, &parameters).await? {
                        Ok(false) if expected.is_some() => Err(conflict(&options.precondition())),
                        result => result.map(|_| Outcome::Deleted),
                    }
                }
                Err(error) => Err(error),
            },
        })
    }

    /// Checks a condition, and keeps other writers from the key until the transaction ends.
    async fn lock(
        &self,
        session: &Session,
        key: &Key,
        condition: &Precondition,
    ) -> Result<Result<()>, RolledBack> {
        let rows = match condition {
            Precondition::Matches(version) => match parse_version(version) {
                Ok(expected) => {
                    let parameters: [Parameter<'_>; 2] =
                        [(&key.as_str(), Type::TEXT), (&expected, Type::UUID)];
                    session.run(&self.statements.lock, &parameters).await?
                }
                Err(error) => return Ok(Err(error)),
            },
            Precondition::Absent | Precondition::None => self.lock_missing(session, key).await?,
        };
        Ok(write_result(&rows).and_then(|locked| locked.map(drop).ok_or_else(|| conflict(condition))))
    }

    /// Inserts a row for `key` and deletes it again. Returns the result of the insert.
    ///
    /// A missing key has no row to lock. But its entry in the primary key makes all other inserts
    /// wait, also those of older programs, which would not know an advisory lock.
    async fn lock_missing(&self, session: &Session, key: &Key) -> Result<Vec<Row>, RolledBack> {
        // `notify.sql` sends no notifications for this version.
        let version: Parameter<'_> = (&Uuid::nil(), Type::UUID);
        let empty = Bytes::new();
        let row = NewRow::new(key, &empty, &Attributes::new(), &Precondition::Absent, false)
            .expect("only an expected version can be invalid");
        let put = [&[version.clone()][..], &row.parameters()].concat();
        let delete = [version.clone(), (&key.as_str(), Type::TEXT), version, (&false, Type::BOOL)];
        let (inserted, _) = future::try_join(
            session.run(&self.statements.put, &put),
            session.run(&self.statements.delete, &delete),
        )
        .await?;
        Ok(inserted)
    }
}

/// Returns `true` for a get that is no condition. A condition locks its key like a write.
fn is_read(step: &BatchStep) -> bool {
    matches!(step, BatchStep::Get(options) if options.condition().is_none())
}

/// Polls a future once, so that it sends its statement.
fn sent<F: Future>(future: F) -> Pin<Box<MaybeDone<F>>> {
    let mut future = Box::pin(future::maybe_done(future));
    future.as_mut().now_or_never();
    future
}

/// Waits for a future that was polled before.
async fn output<F: Future>(mut future: Pin<Box<MaybeDone<F>>>) -> F::Output {
    future.as_mut().await;
    future.as_mut().take_output().expect("the future is done, and its output was not taken")
}
