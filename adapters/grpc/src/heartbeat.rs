//! Empty messages that keep a connection open while it transfers much data in one direction.
//!
//! If one side receives nothing, it sends an HTTP/2 ping, and closes the connection unless the
//! response arrives in time. On a slow network, that ping waits behind the sender's own data.
//! Heartbeats arrive from the other direction, so no ping is sent while the connection works.

use std::{task::Poll, time::Duration};

use futures_util::{Stream, StreamExt, stream};
use tokio::time::{Instant, MissedTickBehavior, interval_at};

/// The metadata in which a client requests heartbeats. It contains their interval in milliseconds.
pub(crate) const METADATA: &str = "leasehold-heartbeat-ms";

/// Adds an empty message to `messages` after each `interval`, until they end.
pub(crate) fn with_heartbeats<T: Default>(
    mut messages: impl Stream<Item = T> + Unpin,
    interval: Duration,
) -> impl Stream<Item = T> {
    let mut timer = interval_at(Instant::now() + interval, interval);
    timer.set_missed_tick_behavior(MissedTickBehavior::Delay);
    stream::poll_fn(move |context| match messages.poll_next_unpin(context) {
        Poll::Pending => timer.poll_tick(context).map(|_| Some(T::default())),
        message @ Poll::Ready(_) => message,
    })
}

/// Returns the interval that a client has requested, but at least 100 ms.
#[cfg(feature = "server")]
pub(crate) fn requested_interval(headers: &http::HeaderMap) -> Option<Duration> {
    let milliseconds: u32 = headers.get(METADATA)?.to_str().ok()?.parse().ok()?;
    Some(Duration::from_millis(milliseconds.max(100).into()))
}

#[cfg(all(test, feature = "server"))]
mod tests;
