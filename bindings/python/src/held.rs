//! A lock, a permit or a leadership that this process holds.

use std::{future::ready, sync::Arc, time::Duration};

use futures_util::FutureExt;
use leasehold::{
    Result, Store,
    coordination::{EndReason, Leadership, Lock, Locks},
};
use parking_lot::Mutex;
use pyo3::prelude::*;

use crate::{
    call::Call,
    connection::Connection,
    convert::{Fenced, duration, exception},
    process::{Owned, Process},
    values::Values,
};

/// A guard of the library. Dropping it starts the release.
pub enum Guard {
    Lock { lock: Box<Lock>, _session: Arc<Locks> },
    Leadership(Box<Leadership>),
}

/// One acquisition.
#[pyclass(frozen)]
pub struct Held {
    #[pyo3(get)]
    token: u64,
    /// `None` after the release.
    holding: Owned<Mutex<Option<Holding>>>,
}

struct Holding {
    guard: Guard,
    store: Store,
    connection: Arc<Connection>,
}

#[pymethods]
impl Held {
    fn is_valid(&self) -> bool {
        self.holding.get().is_ok_and(|holding| match holding.lock().as_ref().map(|holding| &holding.guard) {
            Some(Guard::Lock { lock, .. }) => lock.is_valid(),
            Some(Guard::Leadership(leadership)) => leadership.is_valid(),
            None => false,
        })
    }

    fn ended(&self, timeout: Option<&Bound<'_, PyAny>>) -> PyResult<Call> {
        let limit = timeout.map_or(Ok(Duration::MAX), |seconds| duration("timeout", seconds))?;
        let ended = match self.holding.get()?.lock().as_ref().map(|holding| &holding.guard) {
            Some(Guard::Lock { lock, .. }) => lock.ended().boxed(),
            Some(Guard::Leadership(leadership)) => leadership.ended().boxed(),
            None => ready(EndReason::Released).boxed(),
        };
        Ok(Call::new(self.holding.process, async move {
            Ok(tokio::time::timeout(limit, ended).await.ok().map(|reason| reason.to_string()))
        }))
    }

    fn fenced(&self, namespace: &str) -> PyResult<Values> {
        let holding = self.holding.get()?.lock();
        let Some(Holding { guard, store, connection }) = &*holding else {
            return Err(Fenced::new_err("the lock was released; acquire it again"));
        };
        let store = store.namespace(namespace).map_err(exception)?;
        let fenced = match guard {
            Guard::Lock { lock, .. } => lock.fenced(store).map_err(exception)?,
            Guard::Leadership(leadership) => leadership.fenced(store),
        };
        Ok(Values::new(self.holding.process, connection.clone(), Some(fenced)))
    }

    /// Returns `None` if it was released before, or belongs to the parent process.
    fn release(&self) -> Option<Call> {
        let Holding { guard, connection, .. } = self.holding.get().ok()?.lock().take()?;
        Some(Call::new(self.holding.process, async move {
            let _connection = connection;
            match guard {
                Guard::Lock { lock, _session } => lock.release().await,
                Guard::Leadership(leadership) => leadership.resign().await,
            }
        }))
    }
}

impl Held {
    pub async fn new(process: &'static Process, connection: Arc<Connection>, guard: Guard) -> Result<Self> {
        let token = match &guard {
            Guard::Lock { lock, .. } => lock.token(),
            Guard::Leadership(leadership) => leadership.term(),
        };
        let holding = Holding { guard, store: connection.store().await?.clone(), connection };
        Ok(Self { token: token.get(), holding: process.own(Mutex::new(Some(holding))) })
    }
}
