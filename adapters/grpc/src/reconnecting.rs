//! [`Reconnecting`]: replaces a connection on which a call was cancelled because it was slow.

use std::{fmt, sync::Arc, time::Duration};

use futures_util::FutureExt;
use leasehold_core::Result;
use parking_lot::Mutex;
use tokio::{runtime::Handle, time::Instant};

/// A connection to one server that is replaced after it has become [silent](Connection::is_silent).
///
/// A NAT can drop a connection without notice. The keep-alive of HTTP/2 finds that later than a
/// lease ends. Calls in flight stay on the old connection, which closes after the last of them.
pub struct Reconnecting<C> {
    connect: Box<dyn Fn() -> Result<C> + Send + Sync>,
    current: Mutex<Arc<Connection<C>>>,
    /// The runtime of the connections. A call can come from another one, which may end earlier.
    runtime: Handle,
}

impl<C> Reconnecting<C> {
    /// Creates each channel with `connect`. Must be called in a Tokio runtime.
    ///
    /// # Errors
    /// Returns the error of the first call of `connect`.
    pub fn new(
        max_silence: Duration,
        connect: impl Fn() -> Result<C> + Send + Sync + 'static,
    ) -> Result<Self> {
        let current = Mutex::new(Connection::new(connect()?, max_silence));
        Ok(Self { connect: Box::new(connect), current, runtime: Handle::current() })
    }

    /// Returns the connection for the next call.
    pub fn current(&self) -> Arc<Connection<C>> {
        let mut current = self.current.lock();
        if current.is_silent() {
            let _runtime = self.runtime.enter();
            // This fails while the files of a certificate are being replaced.
            if let Ok(channel) = (self.connect)() {
                *current = Connection::new(channel, current.max_silence);
            }
        }
        current.clone()
    }
}

impl<C> fmt::Debug for Reconnecting<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reconnecting").finish_non_exhaustive()
    }
}

/// A channel, and what its calls have shown about it.
#[derive(Debug)]
pub struct Connection<C> {
    /// The channel that sends the calls.
    pub channel: C,
    max_silence: Duration,
    health: Mutex<Health>,
}

#[derive(Debug, PartialEq)]
enum Health {
    /// No call has a result yet. Replacing it would restart the handshake, which then never ends
    /// for callers with a short time limit.
    New,
    /// The time of the last result.
    Responded(Instant),
    Silent,
}

impl<C> Connection<C> {
    fn new(channel: C, max_silence: Duration) -> Arc<Self> {
        Arc::new(Self { channel, max_silence, health: Mutex::new(Health::New) })
    }

    /// Returns `true` if a call was cancelled that had waited for `max_silence`, while no other
    /// call received a result either.
    pub fn is_silent(&self) -> bool {
        *self.health.lock() == Health::Silent
    }

    /// Records whether `call`, which uses this connection, has a result before it is dropped.
    pub fn track<F: Future>(&self, call: F) -> impl Future<Output = F::Output> {
        let tracked = TrackedCall { connection: self, start: Instant::now() };
        call.inspect(move |_| tracked.finish())
    }
}

struct TrackedCall<'a, C> {
    connection: &'a Connection<C>,
    start: Instant,
}

impl<C> TrackedCall<'_, C> {
    fn finish(self) {
        *self.connection.health.lock() = Health::Responded(Instant::now());
    }
}

impl<C> Drop for TrackedCall<'_, C> {
    fn drop(&mut self) {
        let mut health = self.connection.health.lock();
        if let Health::Responded(last) = *health
            && last.max(self.start).elapsed() >= self.connection.max_silence
        {
            *health = Health::Silent;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::time::{sleep, timeout};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    async fn responding() -> Reconnecting<()> {
        let server = Reconnecting::new(SECOND, || Ok(())).unwrap();
        server.current().track(ready(())).await;
        server
    }

    /// Cancels a call after `limit`. Returns whether the next call has another connection.
    async fn is_replaced_after(server: &Reconnecting<()>, limit: Duration) -> bool {
        let connection = server.current();
        timeout(limit, connection.track(pending::<()>())).await.unwrap_err();
        !Arc::ptr_eq(&connection, &server.current())
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_slow_cancelled_call_replaces_the_connection() {
        let server = responding().await;
        server.current().track(sleep(60 * SECOND)).await;
        sleep(60 * SECOND).await;
        assert!(!is_replaced_after(&server, SECOND / 2).await);
        assert!(is_replaced_after(&server, SECOND).await);
    }

    #[tokio::test(start_paused = true)]
    async fn connection_that_answers_other_calls_stays() {
        let server = responding().await;
        let connection = server.current();
        let other = connection.track(sleep(SECOND * 3 / 2));
        assert!(!tokio::join!(is_replaced_after(&server, 2 * SECOND), other).0);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_handshake_is_not_restarted() {
        let server = responding().await;
        // The second call still waits on the old connection when that is replaced.
        let (first, _) =
            tokio::join!(is_replaced_after(&server, SECOND), is_replaced_after(&server, 3 * SECOND));
        assert!(first && !server.current().is_silent());
        assert!(!is_replaced_after(&server, 2 * SECOND).await);
    }
}
