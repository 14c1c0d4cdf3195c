//! Lets an update or a transaction run a Python function, without calling Python from Rust.

use std::sync::Arc;

use futures_util::FutureExt;
use leasehold::{Bytes, Error, Result};
use pyo3::prelude::*;
use tokio::sync::{Mutex, mpsc, oneshot};

use crate::{
    call::Call,
    convert::{Value, exception, panicked},
    process::{Owned, Process},
    values::Target,
};

/// A task that needs the result of a Python function for each of its attempts.
///
/// Once this is dropped, the function fails, which ends the task.
#[pyclass(frozen)]
pub struct Attempts(Owned<Arc<Mutex<Inbox>>>);

struct Inbox {
    requests: mpsc::Receiver<Request>,
    reply: Option<Reply>,
}

/// The next attempt, or `None` if the last one is final.
type Request = Result<Option<(Argument, Reply)>>;
type Reply = oneshot::Sender<Option<Bytes>>;

/// The argument of the Python function.
#[derive(IntoPyObject)]
#[expect(clippy::large_enum_variant, reason = "Python receives it at once")]
pub enum Argument {
    Value(Option<Vec<u8>>),
    Transaction(Transaction),
}

#[pymethods]
impl Attempts {
    /// Reports how the function ended. The result is a tuple with the argument of the next attempt,
    /// or `None` if the last attempt is final.
    fn next(&self, succeeded: bool, value: Option<Value>) -> PyResult<Call> {
        let inbox = self.0.get()?.clone();
        Ok(Call::new(self.0.process, async move {
            // Never contended: the caller waits for each call before it makes the next one.
            let mut inbox = inbox.lock().await;
            if let Some(reply) = inbox.reply.take().filter(|_| succeeded) {
                reply.send(value.map(|value| value.0)).map_err(|_| panicked())?;
            }
            let request = inbox.requests.recv().await.ok_or_else(panicked)??;
            let Some((argument, reply)) = request else { return Ok(None) };
            inbox.reply = Some(reply);
            Ok(Some((argument,)))
        }))
    }
}

impl Attempts {
    pub fn new<F>(process: &'static Process, run: impl FnOnce(Function) -> F) -> Self
    where
        F: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let (sender, requests) = mpsc::channel(1);
        let attempts = run(Function(sender.clone())).boxed();
        process.runtime.spawn(async move {
            let last = match attempts.await {
                Ok(()) | Err(Failure::Raised) => Ok(None),
                Err(Failure::Store(error)) => Err(error),
            };
            // Fails if the caller was cancelled.
            let _ = sender.send(last).await;
        });
        Self(process.own(Arc::new(Mutex::new(Inbox { requests, reply: None }))))
    }
}

/// The Python function, for the task.
pub struct Function(mpsc::Sender<Request>);

impl Function {
    pub async fn call(&self, argument: Argument) -> Result<Option<Bytes>, Failure> {
        let (reply, result) = oneshot::channel();
        self.0.send(Ok(Some((argument, reply)))).await.map_err(|_| Failure::Raised)?;
        result.await.map_err(|_| Failure::Raised)
    }
}

/// The reason why an attempt failed.
pub enum Failure {
    /// The function raised an exception, which stays in Python.
    Raised,
    Store(Error),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        Self::Store(error)
    }
}

/// One attempt of a transaction.
#[pyclass(frozen)]
pub struct Transaction(pub Owned<(leasehold::Transaction, Target)>);

#[pymethods]
impl Transaction {
    fn get(&self, key: String) -> PyResult<Call> {
        let (transaction, target) = self.0.get()?.clone();
        Ok(Call::new(self.0.process, async move { target.checked(&key, transaction.get(&key).await?).await }))
    }

    fn put(&self, key: &str, value: Value) -> PyResult<()> {
        self.0.get()?.0.put(key, value.0).map_err(exception)
    }

    fn delete(&self, key: &str) -> PyResult<()> {
        self.0.get()?.0.delete(key).map_err(exception)
    }
}
