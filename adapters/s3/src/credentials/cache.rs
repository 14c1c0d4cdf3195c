//! Keeps the credentials of a provider, and renews them in a task before they expire.

use std::{sync::Arc, time::Duration};

use leasehold_core::{Backoff, Environment, Error, ErrorKind, Result};
use parking_lot::{Mutex, RwLock};
use tokio::{sync::watch, task::AbortHandle};

use super::CredentialProvider;
use crate::sign::SigningCredentials;

/// Credentials are renewed if they expire within this time.
const MIN_REMAINING_LIFETIME: Duration = Duration::from_secs(300);

/// The shortest time between two attempts to renew credentials that are still valid.
const MIN_RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

/// The time limit for a provider.
const PROVIDER_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of failures in a row after which the provider is called again without a pause.
const MAX_QUICK_RETRIES: u32 = 2;

/// The pauses after further failures. The longest one is shorter than a lease lasts by default.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(4));

type Loaded = Result<Arc<SigningCredentials>>;

/// A provider and its last credentials.
///
/// The provider runs in a task. A caller with a short time limit would otherwise cancel a slow
/// provider each time, and the credentials would never be renewed.
pub(crate) struct CachedCredentials {
    state: Arc<State>,
    environment: Environment,
    last_renewal: Mutex<Option<Renewal>>,
}

struct State {
    provider: CredentialProvider,
    cached: RwLock<Option<Arc<SigningCredentials>>>,
    /// `None` after the provider has succeeded.
    failure: Mutex<Option<Failures>>,
}

/// The failures of the provider since its last success.
#[derive(Clone, Copy)]
struct Failures {
    count: u32,
    last: ErrorKind,
}

impl Failures {
    /// Returns the time from the start of the last call in which callers receive its error.
    fn pause(self) -> Duration {
        // The client retries a request at once. Each attempt would wait for the whole time limit.
        if self.last == ErrorKind::Timeout {
            return PROVIDER_TIMEOUT + MIN_RENEWAL_INTERVAL;
        }
        self.count.checked_sub(MAX_QUICK_RETRIES + 1).map_or(Duration::ZERO, |pauses| BACKOFF.delay(pauses))
    }
}

/// One call of the provider. Dropping it ends the call.
struct Renewal {
    /// The monotonic time of its start.
    started: Duration,
    result: watch::Receiver<Option<Loaded>>,
    task: AbortHandle,
}

impl CachedCredentials {
    pub(crate) fn new(provider: CredentialProvider, environment: Environment) -> Self {
        let state = Arc::new(State { provider, cached: RwLock::new(None), failure: Mutex::new(None) });
        Self { state, environment, last_renewal: Mutex::new(None) }
    }

    /// Returns valid credentials. Waits for the provider only if there are none.
    ///
    /// If they expire soon, this starts a renewal. If that fails, they remain in use.
    pub(crate) async fn get(&self) -> Loaded {
        if let Some(credentials) = self.valid_for(MIN_REMAINING_LIFETIME) {
            return Ok(credentials);
        }
        let Some(credentials) = self.valid_for(Duration::ZERO) else { return self.renew().await };
        self.start_renewal(MIN_RENEWAL_INTERVAL);
        Ok(credentials)
    }

    /// Loads new credentials after the server refused `rejected`. Returns `None` if there are no
    /// other ones.
    ///
    /// # Errors
    /// The error of the provider, if it is retryable. The refusal is then not final.
    pub(crate) async fn replace(
        &self,
        rejected: &SigningCredentials,
    ) -> Result<Option<Arc<SigningCredentials>>> {
        let is_other = |credentials: &Arc<SigningCredentials>| !credentials.has_same_key(rejected);
        if let Some(credentials) = self.valid_for(Duration::ZERO).filter(is_other) {
            return Ok(Some(credentials));
        }
        match self.renew().await {
            Err(error) if error.is_retryable() => Err(error),
            loaded => Ok(loaded.ok().filter(is_other)),
        }
    }

    async fn renew(&self) -> Loaded {
        let min_interval = self.state.failure.lock().map_or(Duration::ZERO, Failures::pause);
        let mut result = self.start_renewal(min_interval);
        let loaded = result.wait_for(Option::is_some).await.ok().and_then(|loaded| loaded.clone());
        loaded.unwrap_or_else(|| {
            Err(Error::new(ErrorKind::Unavailable, "the credentials provider was interrupted; try again"))
        })
    }

    /// Starts a renewal, unless one is running or has started within `min_interval`. Returns the
    /// receiver for the result of the newest one.
    fn start_renewal(&self, min_interval: Duration) -> watch::Receiver<Option<Loaded>> {
        let mut last = self.last_renewal.lock();
        let now = self.environment.clock.monotonic();
        if let Some(last) =
            last.as_ref().filter(|last| last.is_running() || now < last.started + min_interval)
        {
            return last.result.clone();
        }
        let (sender, result) = watch::channel(None);
        let state = self.state.clone();
        let task = tokio::spawn(async move { sender.send_replace(Some(state.load().await)) });
        *last = Some(Renewal { started: now, result: result.clone(), task: task.abort_handle() });
        result
    }

    /// Returns the cached credentials if they are valid for at least `lifetime`.
    fn valid_for(&self, lifetime: Duration) -> Option<Arc<SigningCredentials>> {
        let cached = self.state.cached.read();
        let credentials = cached.as_ref()?;
        let min_expiry = self.environment.clock.wall() + lifetime;
        credentials.expires_at.is_none_or(|time| min_expiry < time).then(|| credentials.clone())
    }
}

impl State {
    async fn load(&self) -> Loaded {
        let is_renewal = self.cached.read().is_some();
        let result = tokio::time::timeout(PROVIDER_TIMEOUT, self.provider.load(is_renewal)).await;
        let result = result.unwrap_or_else(|_| {
            let message =
                format!("the credentials provider did not respond within {PROVIDER_TIMEOUT:?}; check it");
            Err(Error::new(ErrorKind::Timeout, message))
        });
        self.count_failure(result.as_ref().err());
        let credentials = result?;
        tracing::debug!(expires_at = ?credentials.expires_at, "credentials loaded");
        let credentials = Arc::new(credentials);
        *self.cached.write() = Some(credentials.clone());
        Ok(credentials)
    }

    /// Counts a series of failures, and logs its start and its end. A waiting process causes many.
    fn count_failure(&self, error: Option<&Error>) {
        let previous = *self.failure.lock();
        let count = previous.map_or(1, |failures| failures.count.saturating_add(1));
        *self.failure.lock() = error.map(|error| Failures { count, last: error.kind() });
        match error {
            Some(error) if previous.is_none() => tracing::warn!(%error, "credentials cannot be loaded"),
            Some(error) => tracing::debug!(%error, "credentials still cannot be loaded"),
            None if previous.is_some() => tracing::info!("credentials can be loaded again"),
            None => {}
        }
    }
}

impl Renewal {
    fn is_running(&self) -> bool {
        self.result.borrow().is_none() && !self.task.is_finished()
    }
}

impl Drop for Renewal {
    fn drop(&mut self) {
        self.task.abort();
    }
}
