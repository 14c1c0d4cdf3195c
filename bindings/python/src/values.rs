//! The operations that plain and fenced stores share.

use std::sync::Arc;

use futures_util::TryStreamExt;
use leasehold::{Bytes, Change, Key, Result, coordination::FencedStore};
use pyo3::prelude::*;

use crate::{
    attempts::{Argument, Attempts, Failure, Function, Transaction},
    call::Call,
    connection::Connection,
    convert::Value,
    download::Content,
    process::{Owned, Process},
};

/// The values of a plain or a fenced store.
#[pyclass(frozen)]
pub struct Values(Owned<Target>);

#[derive(Clone)]
pub struct Target {
    connection: Arc<Connection>,
    fenced: Option<FencedStore>,
}

/// Evaluates an expression for either kind of store. They have similar methods, but no common
/// trait.
macro_rules! with_store {
    ($target:ident, |$store:ident| $expression:expr) => {
        match (&$target.fenced, $target.connection.store().await?) {
            (Some($store), _) => $expression,
            (None, $store) => $expression,
        }
    };
}

#[pymethods]
impl Values {
    fn get(&self, key: String) -> PyResult<Call> {
        let (process, Target { connection, fenced }) = (self.0.process, self.0.get()?.clone());
        Ok(Call::new(process, async move {
            let Some(fenced) = fenced else {
                return Ok(connection.get(&key).await?.map(|(content, _)| content));
            };
            let Some(value) = fenced.get(key).await? else { return Ok(None) };
            Content::new(process, value.into()).await.map(Some)
        }))
    }

    fn put(&self, key: String, value: Value, if_absent: bool) -> PyResult<Call> {
        let target = self.0.get()?.clone();
        Ok(Call::new(self.0.process, async move {
            with_store!(target, |store| {
                let put = store.put(key, value.0);
                if if_absent { put.if_absent() } else { put }.await.map(drop)
            })
        }))
    }

    fn delete(&self, key: String) -> PyResult<Call> {
        let target = self.0.get()?.clone();
        Ok(Call::new(self.0.process, async move { with_store!(target, |store| store.delete(key).await) }))
    }

    fn list(&self, prefix: String, delimiter: Option<char>, all: bool) -> PyResult<Call> {
        let Target { connection, fenced } = self.0.get()?.clone();
        Ok(Call::new::<Vec<String>>(self.0.process, async move {
            if let Some(fenced) = fenced {
                // Only the values show which keys are deleted, so all of them are read.
                let below = |key: &str| Some(key[prefix.len()..].split_once(delimiter?)?.1.len());
                let name = |key: &str| key[..key.len() - below(key).unwrap_or(0)].to_owned();
                let names = fenced.list(&prefix).stream().map_ok(|(key, _)| name(&key));
                let mut names: Vec<_> = names.try_collect().await?;
                names.dedup();
                return Ok(names);
            }
            let list = connection.store().await?.list(prefix);
            let list = if all { list.all() } else { list };
            let Some(delimiter) = delimiter else {
                return list.stream().map_ok(|entry| entry.key.to_string()).try_collect().await;
            };
            let items = list.delimiter(delimiter).allow_empty_prefixes().stream();
            items.map_ok(|item| item.name().to_owned()).try_collect().await
        }))
    }

    fn increment(&self, key: String, delta: i64) -> PyResult<Call> {
        let target = self.0.get()?.clone();
        let sum = async move { with_store!(target, |store| store.increment(key, delta).await) };
        Ok(Call::new(self.0.process, sum))
    }

    fn update(&self, key: String) -> PyResult<Attempts> {
        let target = self.0.get()?.clone();
        Ok(Attempts::new(self.0.process, |function| target.update(key, function)))
    }

    fn transaction(&self) -> PyResult<Attempts> {
        let (process, target) = (self.0.process, self.0.get()?.clone());
        Ok(Attempts::new(process, |function| async move {
            let transaction = |attempt| Transaction(process.own((attempt, target.clone())));
            let body = |attempt| function.call(Argument::Transaction(transaction(attempt)));
            with_store!(target, |store| store.transaction(body).await.map(drop))
        }))
    }
}

impl Values {
    pub fn new(process: &'static Process, connection: Arc<Connection>, fenced: Option<FencedStore>) -> Self {
        Self(process.own(Target { connection, fenced }))
    }
}

impl Target {
    /// Returns a value that this target has read, if it is fit for the caller.
    pub async fn checked(&self, key: &str, value: Option<Bytes>) -> Result<Option<Vec<u8>>> {
        match self.fenced {
            Some(_) => Ok(value.map(Vec::from)),
            None => self.connection.checked(key, value).await,
        }
    }

    /// The closure of the library's `update` cannot wait for Python without blocking a thread of
    /// the runtime. So `function` runs between the steps of an update.
    async fn update(self, key: String, function: Function) -> Result<(), Failure> {
        // Returns `None` if there is nothing to write.
        let decide = async |old: &Option<Bytes>| -> Result<_, Failure> {
            let new = function.call(Argument::Value(self.checked(&key, old.clone()).await?)).await?;
            Ok(new.filter(|new| Some(new) != old.as_ref()))
        };
        let Some(store) = &self.fenced else {
            let mut update = self.connection.store().await?.start_update(Key::new(&key)?);
            while let Some(new) = decide(&update.read().await?).await?
                && !update.write(Some(new)).await?
            {}
            return Ok(());
        };
        let change = async |old| Ok::<_, Failure>(decide(&old).await?.map_or(Change::Keep, Change::Put));
        store.try_update_async(&key, change).await.map(drop)
    }
}
