//! A caller that survives a panic, as a server does after one in a handler.

use std::panic::AssertUnwindSafe;

use futures_util::FutureExt;

/// Awaits `call`. Returns the message of its panic as the error.
pub async fn catch_panic<T>(call: impl IntoFuture<Output = T>) -> Result<T, String> {
    AssertUnwindSafe(async { call.await }).catch_unwind().await.map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message").to_owned()
    })
}
