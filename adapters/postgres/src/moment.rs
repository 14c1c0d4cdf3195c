//! A view of one moment: a read-only transaction on a connection of its own.
//!
//! A pooler keeps a transaction on one server connection. Concurrent reads are pipelined.

use std::sync::Arc;

use futures_util::FutureExt;
use leasehold_core::{
    BoxStream, Entry, Error, ErrorKind, GetOptions, GetResult, Key, ListOptions, Metadata, Middleware,
    Result, StorageAdapter, Store, async_trait,
};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio_postgres::{Row, types::Type};
use uuid::Uuid;

use crate::{
    attempts::Attempts,
    error::standby,
    read::{self, GetQuery, metadata},
    session::{Access, Session},
    statements::{Parameter, check_unfiltered},
    store::Postgres,
};

/// The server ends the transaction if this machine disappears, because it keeps old rows alive.
///
/// As in `pg_dump`, `transaction_timeout` does not apply. Only PostgreSQL 17 and later have it.
const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY;
     SET LOCAL idle_in_transaction_session_timeout = '10min';
     SELECT set_config('transaction_timeout', '0', true)
       WHERE current_setting('transaction_timeout', true) IS NOT NULL";

impl Postgres {
    /// Returns a store that can also be read [at one moment](Store::at_one_moment).
    ///
    /// Each view is a transaction on one more connection. Until it is dropped, the server cannot
    /// vacuum the rows that were replaced meanwhile.
    pub fn into_store(self) -> Store {
        Store::new(self.clone()).with_moments(move || self.clone().open_moment())
    }

    async fn open_moment(self) -> Result<Store> {
        let mut attempts = Attempts::new(&self.0.environment);
        let session = loop {
            let connection = self.0.pool.get(Access::Read).await.map_err(|error| error.with_store(&self))?;
            let Err(error) = connection.batch_execute(BEGIN).await else { break connection.into_session() };
            let error = connection.explain(error);
            drop(connection);
            if !attempts.retry().await {
                return Err(error.with_store(&self));
            }
        };
        let transaction = Transaction { store: self.clone(), session, queries: Mutex::new(0) };
        Ok(Store::new(self).layer(Moment(Arc::new(transaction)).into_layer()))
    }
}

/// Sends the reads of a store to a transaction.
struct Moment(Arc<Transaction>);

struct Transaction {
    store: Postgres,
    session: Session,
    /// The number of queries in flight.
    queries: Mutex<usize>,
}

#[async_trait]
impl Middleware for Moment {
    async fn head(&self, _: &dyn StorageAdapter, key: &Key) -> Result<Option<Metadata>> {
        let (transaction, owned) = (self.0.clone(), key.clone());
        let head = in_task(async move {
            let parameters: [Parameter<'_>; 2] = [(&owned.as_str(), Type::TEXT), (&None::<Uuid>, Type::UUID)];
            metadata(&transaction.query(&transaction.store.0.statements.head, &parameters).await?[0])
        });
        head.await.map_err(self.0.store.annotate("head", key))
    }

    async fn get(&self, _: &dyn StorageAdapter, key: &Key, options: GetOptions) -> Result<GetResult> {
        let (transaction, owned) = (self.0.clone(), key.clone());
        let get = in_task(async move {
            let query = GetQuery::new(&owned, &options);
            query
                .result(&transaction.query(query.statement(&transaction.store.0), &query.parameters()).await?)
        });
        get.await.map_err(self.0.store.annotate("get", key))
    }

    fn list(&self, _: &dyn StorageAdapter, options: ListOptions) -> BoxStream<'static, Result<Entry>> {
        let transaction = self.0.clone();
        read::list(self.0.store.clone(), options, move |page| {
            let transaction = transaction.clone();
            let rows = async move {
                transaction.query(&transaction.store.0.statements.list, &page.parameters()).await
            };
            in_task(rows).boxed()
        })
    }
}

impl Transaction {
    /// Runs a query whose first column says whether the server is a standby. Returns a row or more.
    async fn query(&self, statement: &str, parameters: &[Parameter<'_>]) -> Result<Vec<Row>> {
        let _in_flight = InFlight::start(self);
        let rows = self.session.query_typed(statement, parameters).await;
        let rows = rows.map_err(|error| self.session.explain(error))?;
        if rows.first().is_none_or(|row| row.get(0)) {
            return Err(standby());
        }
        check_unfiltered(&rows).map(|()| rows)
    }
}

/// Lets the timeout of the session apply for as long as any query waits.
struct InFlight<'a>(&'a Transaction);

impl<'a> InFlight<'a> {
    fn start(transaction: &'a Transaction) -> Self {
        let mut queries = transaction.queries.lock();
        *queries += 1;
        transaction.session.set_awaited(Some(Access::Read));
        Self(transaction)
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        let mut queries = self.0.queries.lock();
        *queries -= 1;
        self.0.session.set_awaited((*queries > 0).then_some(Access::Read));
    }
}

/// Runs `query` in a task. A response that its caller does not poll would block all later ones.
async fn in_task<T: Send + 'static>(query: impl Future<Output = Result<T>> + Send + 'static) -> Result<T> {
    let mut task = JoinSet::new();
    task.spawn(query);
    let ended = task.join_next().await.expect("the set has a task");
    ended.map_err(|error| {
        Error::new(ErrorKind::Unexpected, "a read of the store was aborted").with_source(error)
    })?
}
