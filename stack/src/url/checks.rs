//! The steps that the checks of roles and of layers have in common.

use futures_util::stream::{self, StreamExt, TryStreamExt};
use leasehold_core::{Body, Error, GetResult, Key, Result, safety::Frame};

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
