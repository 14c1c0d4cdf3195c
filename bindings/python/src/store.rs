//! The operations that only a plain store has: versions, locks and elections.

use std::{collections::HashMap, sync::Arc};

use futures_util::TryStreamExt;
use leasehold::{
    Result, Version,
    coordination::{FencedStore, Locks, Node, Ttl},
};
use pyo3::prelude::*;

use crate::{
    call::Call,
    connection::Connection,
    convert::{InvalidInput, Value, duration, exception, wait},
    deadline::within,
    held::{Guard, Held},
    process::{Owned, Process},
    values::Values,
};

/// A store in one process.
#[pyclass(frozen)]
pub struct Store(Owned<Arc<Connection>>);

#[pymethods]
impl Store {
    #[new]
    fn new(
        py: Python<'_>,
        url: String,
        node: &str,
        variables: HashMap<String, Option<String>>,
    ) -> PyResult<Self> {
        let (process, node) = (Process::current(py)?, Node::new(node).map_err(exception)?);
        Ok(Self(process.own(Arc::new(Connection::new(process, url, node, variables)))))
    }

    fn latest(&self) -> PyResult<Self> {
        Ok(Self(self.0.process.own(Arc::new(self.0.get()?.latest()))))
    }

    fn is_inherited(&self) -> bool {
        !self.0.process.is_current()
    }

    fn open(&self, url: String, create: bool) -> PyResult<Call> {
        self.call(|connection| async move { connection.open(&url, create).await })
    }

    fn close(&self) -> PyResult<Call> {
        self.call(|connection| async move { connection.close().await })
    }

    fn values(&self) -> PyResult<Values> {
        Ok(Values::new(self.0.process, self.0.get()?.clone(), None))
    }

    fn get_with_version(&self, key: String) -> PyResult<Call> {
        self.call(|connection| async move { connection.get(&key).await })
    }

    fn list_own(&self, prefix: String) -> PyResult<Call> {
        self.call(|connection| async move {
            let entries = connection.store().await?.list(prefix).without_internal().stream();
            entries.map_ok(|entry| entry.key.to_string()).try_collect::<Vec<_>>().await
        })
    }

    fn delete_prefix(&self, prefix: String) -> PyResult<Call> {
        self.call(|connection| async move { connection.store().await?.delete_prefix(prefix).await })
    }

    fn read_unfenced(&self, key: String) -> PyResult<Call> {
        self.call(|connection| async move {
            let record = FencedStore::read_unfenced(connection.store().await?, key).await?;
            Ok(record.and_then(|record| record.value).map(Vec::from))
        })
    }

    fn put(&self, key: String, value: Value, if_absent: bool, if_match: Option<String>) -> PyResult<Call> {
        if if_absent && if_match.is_some() {
            return Err(InvalidInput::new_err("if_absent and if_match exclude each other; pass only one"));
        }
        self.call(|connection| async move {
            let put = connection.store().await?.put(key, value.0);
            let put = match if_match {
                Some(version) => put.if_match(Version::new(version)),
                None if if_absent => put.if_absent(),
                None => put,
            };
            Ok(put.await?.to_string())
        })
    }

    /// Requests a lock, or a permit of a semaphore. The result is `None` after the timeout.
    fn lock(
        &self,
        name: (Option<String>, String),
        shared: bool,
        permits: Option<i64>,
        ttl: &Bound<'_, PyAny>,
        timeout: &Bound<'_, PyAny>,
    ) -> PyResult<Call> {
        let (table, name) = name;
        let (process, ttl, wait) = (self.0.process, parse_ttl(ttl)?, wait(timeout)?);
        let permits = permits.map(u32::try_from).transpose();
        let permits = permits.map_err(|_| InvalidInput::new_err("a semaphore has 1 to 1000 permits"))?;
        self.call(|connection| async move {
            let (connection, table, name) = (&connection, &table, &name);
            let attempt = |wait| async move {
                let session = connection.locks(ttl).await?;
                let locks = in_table(&session, table.as_deref());
                let request = match permits {
                    Some(permits) => locks.semaphore(name, permits),
                    None if shared => locks.shared(name),
                    None => locks.exclusive(name),
                };
                Ok(request
                    .wait(wait)
                    .await?
                    .map(|lock| Guard::Lock { lock: Box::new(lock), _session: session }))
            };
            let Some(guard) = within(wait, connection, attempt).await? else { return Ok(None) };
            Held::new(process, connection.clone(), guard).await.map(Some)
        })
    }

    /// Returns the node and the token of each holder of a lock, except those that seem to be dead.
    fn holders(&self, name: (Option<String>, String), is_election: bool) -> PyResult<Call> {
        let (table, name) = name;
        self.call(|connection| async move {
            if is_election {
                let view = connection.elections().await?.observe_alive(name).await?;
                return Ok(Vec::from_iter(view.map(|view| (view.node.name().to_owned(), view.term.get()))));
            }
            let (locks, mut holders) = (connection.locks(Ttl::default()).await?, Vec::new());
            for holder in in_table(&locks, table.as_deref())
                .observe(name)
                .await?
                .into_iter()
                .flat_map(|view| view.holders)
            {
                if locks.session(&holder).await?.is_some_and(|session| !session.seems_expired()) {
                    holders.extend(holder.token.map(|token| (holder.node, token.get())));
                }
            }
            Ok(holders)
        })
    }

    /// Campaigns in an election. The result is `None` after the timeout.
    fn campaign(
        &self,
        name: String,
        proclaim: Option<Value>,
        ttl: &Bound<'_, PyAny>,
        timeout: &Bound<'_, PyAny>,
    ) -> PyResult<Call> {
        let (process, ttl, wait) = (self.0.process, parse_ttl(ttl)?, wait(timeout)?);
        self.call(|connection| async move {
            let (connection, name, proclaim) = (&connection, &name, &proclaim);
            let attempt = |wait| async move {
                let campaign = connection.elections().await?.campaign(name).ttl(ttl);
                let Some(leadership) = campaign.wait(wait).await? else { return Ok(None) };
                if let Some(value) = proclaim {
                    leadership.proclaim(value.0.clone()).await?;
                }
                Ok(Some(Guard::Leadership(Box::new(leadership))))
            };
            let Some(guard) = within(wait, connection, attempt).await? else { return Ok(None) };
            Held::new(process, connection.clone(), guard).await.map(Some)
        })
    }

    fn leader(&self, name: String) -> PyResult<Call> {
        self.call(|connection| async move {
            let view = connection.elections().await?.observe(name).await?.filter(|view| view.is_led());
            Ok(view
                .map(|view| (view.node.name().to_owned(), view.term.get(), view.proclaimed.map(Vec::from))))
        })
    }
}

impl Store {
    fn call<T, F>(&self, operation: impl FnOnce(Arc<Connection>) -> F) -> PyResult<Call>
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
        F: Future<Output = Result<T>> + Send + 'static,
    {
        Ok(Call::new(self.0.process, operation(self.0.get()?.clone())))
    }
}

fn parse_ttl(seconds: &Bound<'_, PyAny>) -> PyResult<Ttl> {
    Ttl::new(duration("ttl", seconds)?).map_err(exception)
}

fn in_table(locks: &Locks, table: Option<&str>) -> Locks {
    table.map_or_else(|| locks.clone(), |table| locks.table(table))
}
