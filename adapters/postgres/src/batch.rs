//! Batches: all operations run in one transaction, without waiting for each response.

use std::{pin::Pin, slice};

use futures_util::future::{self, FutureExt, MaybeDone};
use leasehold_core::{
    Attributes, BatchOptions, BatchStep, Bytes, GetResult, Key, Operation, Outcome, Precondition, Result,
    StorageAdapter, all_or_none, validate_batch,
};
use tokio_postgres::{Row, types::Type};
use uuid::Uuid;

use crate::{
    attempts::Attempts,
    error::{Failure, from_postgres, is_rejected},
    pool::Connection,
    run::{Step, expected_version, runs},
    session::{Access, Session},
    statements::{LOCK_TIMEOUT, Parameter, begin, write_result},
    store::{Inner, Postgres},
    write::{NewRow, conflict, parse_version},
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
            let step = operation.into_step(self.0.limits.max_value_bytes).await;
            steps.push((key, step.and_then(|step| expected_version(&step).map(|_| step))));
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
        let valid = order.iter().filter_map(|it| Some((&steps[*it].0, steps[*it].1.as_ref().ok()?)));
        let valid = Vec::from_iter(valid);
        let calls = Vec::from_iter(runs(&valid).map(|run| sent(self.call(session, run))));
        output(begin).await?;
        let mut outcomes = Vec::with_capacity(steps.len());
        for call in calls {
            outcomes.extend(output(call).await?);
        }
        let mut outcomes = outcomes.into_iter();
        let result = |position: usize| match &steps[position].1 {
            Ok(_) => (position, outcomes.next().expect("a statement returns a row for each operation")),
            Err(error) => (position, Err(error.clone())),
        };
        let mut results = Vec::from_iter(order.into_iter().map(result));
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

    /// Performs a run of operations in the current transaction.
    async fn call(&self, session: &Session, run: &[Step<'_>]) -> Result<Vec<Result<Outcome>>, RolledBack> {
        let (key, step) = run[0];
        match step {
            BatchStep::Get(options) => match options.condition() {
                Some(condition) => {
                    let locked = self.lock(session, key, &condition).await?;
                    Ok(vec![locked.map(|()| Outcome::Got(GetResult::NotModified))])
                }
                None => self.get_all(session, run).await,
            },
            BatchStep::Put(..) => self.put_all(session, run).await,
            BatchStep::Delete(_) => self.delete_all(session, run).await,
        }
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
