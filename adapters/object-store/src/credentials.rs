//! Renews access tokens in the background, and reads their file again after a refusal.

use std::{
    fmt, fs,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use async_trait::async_trait;
use futures_util::FutureExt;
use leasehold_core::{Clock, SystemClock};
use object_store::{CredentialProvider, Result};
use tokio_util::task::AbortOnDropHandle;

/// The time for which an access token is used after its provider has last returned it.
///
/// Providers do not reveal the expiry, but start to renew a token at least four minutes before it.
/// If a token of Google or Azure expires earlier, the refused request waits for the new one.
const MAX_REUSE: Duration = Duration::from_secs(3 * 60);

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;
/// A credential, and the time until which it is used during a renewal.
type Reusable<T> = (Arc<T>, Duration);
type Load<T> = dyn Fn(&str) -> Result<Provider<T>> + Send + Sync;

/// Wraps a provider of `object_store`, so that requests continue during an outage of its source.
///
/// Such a provider renews its credentials five minutes before they expire. Until it succeeds, each
/// request waits or fails. The wrapper renews them in a task, and returns the last credentials for
/// up to three minutes. See [a client for leases](crate#a-client-for-leases) for an example.
pub fn renew_in_background<T: Send + Sync + 'static>(
    provider: Arc<dyn CredentialProvider<Credential = T>>,
) -> Arc<dyn CredentialProvider<Credential = T>> {
    Credentials::new(None, String::new(), move |_| Ok(provider.clone())).expect("the closure cannot fail")
}

/// A provider of `object_store`, which is replaced when its file has changed.
pub(crate) struct Credentials<T> {
    file: Option<PathBuf>,
    load: Box<Load<T>>,
    state: Mutex<State<T>>,
}

struct State<T> {
    /// The content of the file that `provider` has.
    content: String,
    provider: Provider<T>,
    last: Option<Reusable<T>>,
    renewal: Option<AbortOnDropHandle<Result<Reusable<T>>>>,
}

impl<T: Send + Sync + 'static> Credentials<T> {
    /// Starts with the `content` that `file` has. `load` returns the provider for a content.
    pub(crate) fn new(
        file: Option<PathBuf>,
        content: String,
        load: impl Fn(&str) -> Result<Provider<T>> + Send + Sync + 'static,
    ) -> Result<Arc<Self>> {
        let state = Mutex::new(State { provider: load(&content)?, content, last: None, renewal: None });
        Ok(Arc::new(Self { file, load: Box::new(load), state }))
    }

    /// Returns a credential that is in use, and continues its renewal in the background.
    fn without_waiting(&self) -> Option<Arc<T>> {
        let mut state = self.lock();
        // The provider does not keep a credential that expires soon, and may not return it again.
        if let Some(renewal) = state.renewal.take_if(|renewal| renewal.is_finished())
            && let Some(Ok(Ok(renewed))) = renewal.now_or_never()
            && state.last.as_ref().is_none_or(|(_, end)| *end <= renewed.1)
        {
            state.last = Some(renewed);
        }
        let (last, _) = state.last.clone().filter(|(_, end)| SystemClock.monotonic() < *end)?;
        if state.renewal.is_none() {
            let mut request = fetch(state.provider.clone()).boxed();
            // A provider responds immediately unless it renews its access token.
            match (&mut request).now_or_never() {
                Some(Ok(current)) => return Some(state.last.insert(current).0.clone()),
                Some(Err(_)) => {}
                None => state.renewal = Some(AbortOnDropHandle::new(tokio::spawn(request))),
            }
        }
        Some(last)
    }

    /// Returns the credential for the current content of the file. Waits for its renewal.
    pub(crate) async fn reload(&self) -> Result<Arc<T>> {
        let provider = {
            let mut state = self.lock();
            // While the file is being replaced, it can be missing or incomplete.
            if let Some(Ok(content)) = self.file.as_ref().map(fs::read_to_string)
                && content != state.content
                && let Ok(provider) = (self.load)(&content)
            {
                *state = State { content, provider, last: None, renewal: None };
            }
            state.provider.clone()
        };
        fetch(provider).await.map(|current| self.lock().last.insert(current).0.clone())
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().expect("no thread panics with the lock")
    }
}

#[async_trait]
impl<T: Send + Sync + 'static> CredentialProvider for Credentials<T> {
    type Credential = T;

    async fn get_credential(&self) -> Result<Arc<T>> {
        if let Some(credential) = self.without_waiting() {
            return Ok(credential);
        }
        self.reload().await
    }
}

async fn fetch<T>(provider: Provider<T>) -> Result<Reusable<T>> {
    Ok((provider.get_credential().await?, SystemClock.monotonic() + MAX_REUSE))
}

impl<T> fmt::Debug for Credentials<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("file", &self.file).finish_non_exhaustive()
    }
}
