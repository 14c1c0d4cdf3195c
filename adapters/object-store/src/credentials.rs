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

use crate::transport::TokenSource;

/// The time for which an access token is used after its provider has last returned it.
///
/// Providers do not reveal the expiry, but start to renew a token at least four minutes before it.
/// If a token expires earlier, the refused request waits for the new one.
const MAX_REUSE: Duration = Duration::from_secs(3 * 60);

type Provider<T> = Arc<dyn CredentialProvider<Credential = T>>;
type Load<T> = dyn Fn(&str) -> Result<Provider<T>> + Send + Sync;

/// A credential that requests can contain in the header `Authorization`.
pub(crate) trait Bearer: Send + Sync + 'static {
    /// Returns `None` if the credential is not an access token.
    fn token(&self) -> Option<&str>;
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
    /// The last credential, and the time until which it is used during a renewal.
    last: Option<(Arc<T>, Duration)>,
    renewal: Option<AbortOnDropHandle<Result<Arc<T>>>>,
}

impl<T> State<T> {
    fn remember(&mut self, credential: Arc<T>) -> Arc<T> {
        self.last = Some((credential.clone(), SystemClock.monotonic() + MAX_REUSE));
        credential
    }
}

impl<T: Bearer> Credentials<T> {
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
        let (last, _) = state.last.clone().filter(|(_, end)| SystemClock.monotonic() < *end)?;
        if state.renewal.as_ref().is_none_or(AbortOnDropHandle::is_finished) {
            let provider = state.provider.clone();
            let mut request = async move { provider.get_credential().await }.boxed();
            // A provider responds immediately unless it renews its access token.
            match (&mut request).now_or_never() {
                Some(result) => return Some(result.map_or(last, |credential| state.remember(credential))),
                None => state.renewal = Some(AbortOnDropHandle::new(tokio::spawn(request))),
            }
        }
        Some(last)
    }

    /// Returns the credential for the current content of the file. Waits for its renewal.
    async fn reload(&self) -> Result<Arc<T>> {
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
        provider.get_credential().await.map(|credential| self.lock().remember(credential))
    }

    fn lock(&self) -> MutexGuard<'_, State<T>> {
        self.state.lock().expect("no thread panics with the lock")
    }
}

#[async_trait]
impl<T: Bearer> CredentialProvider for Credentials<T> {
    type Credential = T;

    async fn get_credential(&self) -> Result<Arc<T>> {
        if let Some(credential) = self.without_waiting() {
            return Ok(credential);
        }
        self.reload().await
    }
}

#[async_trait]
impl<T: Bearer> TokenSource for Credentials<T> {
    async fn token_after_refusal(&self) -> Option<String> {
        self.reload().await.ok()?.token().map(str::to_owned)
    }
}

impl<T> fmt::Debug for Credentials<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("file", &self.file).finish_non_exhaustive()
    }
}
