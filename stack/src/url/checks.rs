//! The steps that the checks of roles and of layers have in common.

use std::sync::Mutex;

use futures_util::{
    future::{FutureExt, Shared, WeakShared},
    stream::{self, StreamExt, TryStreamExt},
};
use leasehold_core::{Body, BoxFuture, Error, GetResult, Key, Result, safety::Frame};

type Step = BoxFuture<'static, Result<()>>;

/// Lets concurrent calls share one step. Each of them drives it, so none waits for an idle one.
#[derive(Debug, Default)]
pub(super) struct SharedStep(Mutex<Option<WeakShared<Step>>>);

impl SharedStep {
    /// Returns the step that another call waits for, or else `step`.
    pub(super) fn join_or_run(
        &self,
        step: impl Future<Output = Result<()>> + Send + 'static,
    ) -> Shared<Step> {
        let mut running = self.0.lock().expect("no thread panics with the lock");
        let joined = running.as_ref().and_then(WeakShared::upgrade).filter(|it| it.peek().is_none());
        let step = joined.unwrap_or_else(|| step.boxed().shared());
        *running = step.downgrade();
        step
    }
}

/// Runs `check` before the caller receives a value whose first bytes are `suspicious`.
///
/// A stream is not read here, so it returns the error in place of its first chunk.
pub(super) async fn check_start<F: Future<Output = Result<()>> + Send>(
    mut result: GetResult,
    suspicious: fn(&[u8]) -> bool,
    check: impl FnOnce() -> F + Send + 'static,
) -> Result<GetResult> {
    let GetResult::Found(object) = &mut result else { return Ok(result) };
    // A shorter range would not show the kind of the frame.
    if object.range.start > 0 || object.range.end < object.metadata.size.min(8) {
        return Ok(result);
    }
    match object.body.as_bytes() {
        Some(bytes) if suspicious(bytes) => Box::pin(check()).await?,
        Some(_) => {}
        None => {
            let (size, body) = (object.body.size(), std::mem::replace(&mut object.body, "".into()));
            let checked = async move {
                let (start, body) = Frame::start(body).await?;
                if suspicious(&start) {
                    check().await?;
                }
                Ok::<_, Error>(body.into_stream())
            };
            object.body = Body::from_stream(stream::once(checked).try_flatten().boxed(), size);
        }
    }
    Ok(result)
}

/// Names the caller's own call in the error of a check, because it knows nothing about records.
///
/// The call itself was not sent, so its outcome is known.
pub(super) fn error_of_call(error: &Error, operation: &'static str, key: &Key) -> Error {
    let renamed = Error::new(error.kind(), error.message()).retryable(error.is_retryable());
    let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
    let causes: Vec<_> = causes.map(ToString::to_string).collect();
    let renamed = if causes.is_empty() { renamed } else { renamed.with_source(causes.join(": ")) };
    renamed.with_context(operation, key)
}
