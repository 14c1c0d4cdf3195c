//! An operation for which a thread or an event loop waits.

use std::{
    io::{Read, Write},
    mem,
    os::{fd::AsRawFd, unix::net::UnixStream},
    panic::AssertUnwindSafe,
    sync::Arc,
    time::Duration,
};

use futures_util::FutureExt;
use leasehold::{BoxFuture, Result};
use parking_lot::Mutex;
use pyo3::{IntoPyObjectExt, exceptions::PyRuntimeError, prelude::*};
use tokio::{task::JoinHandle, time::timeout};

use crate::{
    convert::{exception, panicked},
    process::{Owned, Process},
};

/// The longest time for which a waiting thread does not notice Ctrl-C.
const SIGNAL_INTERVAL: Duration = Duration::from_millis(50);

/// A result that the waiting thread converts, because that needs the GIL.
type Output = Result<Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>>;

/// An operation that starts with `wait` or `start`.
#[pyclass(frozen, generic)]
pub struct Call(Owned<Mutex<Option<State>>>);

enum State {
    New(BoxFuture<'static, Output>),
    Running(JoinHandle<Output>),
}

#[pymethods]
impl Call {
    /// Waits for the result without the GIL. An exception of a signal handler cancels the call.
    fn wait(&self, py: Python<'_>) -> PyResult<Py<PyAny>> {
        loop {
            let slot = self.0.get()?;
            let state = slot.lock().take().ok_or_else(|| PyRuntimeError::new_err("the call has ended"))?;
            match py.detach(|| self.0.process.runtime.block_on(state.advance())) {
                Ok(output) => return output.map_err(exception)?(py),
                Err(task) => *slot.lock() = Some(State::Running(task)),
            }
            py.check_signals().inspect_err(|_| self.cancel(py))?;
        }
    }

    /// Starts the call, and adds `id` to `completions` when `wait` can return its result.
    fn start(&self, completions: &Completions, id: u64) -> PyResult<()> {
        let queue = completions.0.get()?.clone();
        let mut slot = self.0.get()?.lock();
        if let Some(State::New(future)) = slot.take() {
            let task = self.0.process.runtime.spawn(future.inspect(move |_| queue.push(id)));
            *slot = Some(State::Running(task));
        }
        Ok(())
    }

    /// Drops the operation, or its result. Either releases a lock that it has acquired.
    fn cancel(&self, py: Python<'_>) {
        let state = self.0.get().ok().and_then(|slot| slot.lock().take());
        if let Some(State::Running(task)) = state {
            task.abort();
            // An exit right after this call must find that the session is no longer in use.
            py.detach(|| self.0.process.runtime.block_on(task.map(drop)));
        }
    }
}

impl Call {
    pub fn new<T>(process: &'static Process, future: impl Future<Output = Result<T>> + Send + 'static) -> Self
    where
        T: for<'py> IntoPyObject<'py> + Send + 'static,
    {
        // Boxed first, because each wrapper would copy a large future on the stack.
        let future = AssertUnwindSafe(future.boxed()).catch_unwind().map(|result| -> Output {
            let value = result.map_err(|_| panicked())??;
            Ok(Box::new(|py| value.into_py_any(py)))
        });
        Self(process.own(Mutex::new(Some(State::New(future.boxed())))))
    }
}

impl State {
    /// Returns the output, or the running task if it is time to check for signals.
    async fn advance(self) -> Result<Output, JoinHandle<Output>> {
        match self {
            // A short call is faster on the caller's thread. A long one must continue while that
            // thread waits for the GIL, because it can hold a permit that a renewal needs.
            Self::New(mut future) => {
                timeout(SIGNAL_INTERVAL, &mut future).await.map_err(|_| tokio::spawn(future))
            }
            Self::Running(mut task) => match timeout(SIGNAL_INTERVAL, &mut task).await {
                Ok(joined) => Ok(joined.unwrap_or_else(|_| Err(panicked()))),
                Err(_) => Err(task),
            },
        }
    }
}

/// The finished calls of one event loop, with a socket that is readable while there are any.
#[pyclass(frozen)]
pub struct Completions(Owned<Arc<Queue>>);

#[pymethods]
impl Completions {
    #[new]
    fn new(py: Python<'_>) -> PyResult<Self> {
        let (reader, writer) = UnixStream::pair()?;
        Ok(Self(Process::current(py)?.own(Arc::new(Queue { ids: Mutex::default(), reader, writer }))))
    }

    fn fileno(&self) -> PyResult<i32> {
        Ok(self.0.get()?.reader.as_raw_fd())
    }

    fn take(&self) -> PyResult<Vec<u64>> {
        let queue = self.0.get()?;
        let mut ids = queue.ids.lock();
        if !ids.is_empty() {
            (&queue.reader).read_exact(&mut [0])?;
        }
        Ok(mem::take(&mut ids))
    }
}

/// The socket contains one byte exactly if `ids` is not empty, so neither side blocks.
struct Queue {
    ids: Mutex<Vec<u64>>,
    reader: UnixStream,
    writer: UnixStream,
}

impl Queue {
    fn push(&self, id: u64) {
        let mut ids = self.ids.lock();
        if ids.is_empty() {
            (&self.writer).write_all(&[0]).expect("the socket is open and empty");
        }
        ids.push(id);
    }
}

/// Runs `releases`, and then closes all stores of this process. Returns `false` if that takes more
/// than `seconds`.
#[pyfunction]
pub fn close_stores(py: Python<'_>, releases: Vec<Py<Call>>, seconds: u64) -> PyResult<Call> {
    let process = Process::current(py)?;
    let mut futures = Vec::new();
    for release in releases {
        if let Some(State::New(future)) = release.get().0.get()?.lock().take() {
            futures.push(future);
        }
    }
    let close = async move {
        // A lock that cannot be released expires.
        futures_util::future::join_all(futures).await;
        process.exit.send_replace(());
        process.exit.closed().await;
    };
    Ok(Call::new(process, async move { Ok(timeout(Duration::from_secs(seconds), close).await.is_ok()) }))
}
