//! [`SharedStep`]: one request for all calls that wait for it.

use std::{fmt, sync::Mutex};

use futures_util::future::{BoxFuture, FutureExt, Shared, WeakShared};

use crate::Result;

type Step<T> = BoxFuture<'static, Result<T>>;

/// Lets concurrent calls share one step. Each of them drives it, so none waits for an idle one.
pub struct SharedStep<T = ()>(Mutex<Option<WeakShared<Step<T>>>>);

impl<T: Clone> SharedStep<T> {
    /// Returns the step that another call waits for, or else `step`.
    pub fn join_or_run(&self, step: impl Future<Output = Result<T>> + Send + 'static) -> Shared<Step<T>> {
        let mut running = self.0.lock().expect("no thread panics with the lock");
        let joined = running.as_ref().and_then(WeakShared::upgrade).filter(|it| it.peek().is_none());
        let step = joined.unwrap_or_else(|| step.boxed().shared());
        *running = step.downgrade();
        step
    }
}

impl<T> Default for SharedStep<T> {
    fn default() -> Self {
        Self(Mutex::new(None))
    }
}

impl<T> fmt::Debug for SharedStep<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedStep")
    }
}
