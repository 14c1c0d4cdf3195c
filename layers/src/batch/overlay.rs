//! The view of write-behind readers: pending writes on top of the stored values.

use std::{
    collections::{HashMap, VecDeque},
    num::NonZeroUsize,
    sync::Arc,
};

use leasehold_core::{
    DeleteOptions, Error, GetOptions, GetResult, Key, Metadata, Outcome, Precondition, PutOptions, Result,
    Version, WatchRegistry,
};
use lru::LruCache;
use parking_lot::Mutex;

use super::OnError;
use crate::cached_read::CachedRead;

/// The number of keys whose store version is remembered.
const MAX_VERSIONS: NonZeroUsize = NonZeroUsize::new(10_000).expect("10,000 is not zero");

/// Pending writes that reads through this layer must see.
pub(super) struct Overlay {
    /// A random identifier that makes the versions of this layer unique.
    id: String,
    state: Mutex<OverlayState>,
    /// Watchers that are notified when a pending write changes what reads return.
    pub(super) watchers: Arc<WatchRegistry>,
    on_error: Option<OnError>,
}

struct OverlayState {
    last_version: u64,
    /// The pending writes of each key, oldest first. Reads return the last one.
    pending: HashMap<Key, VecDeque<PendingWrite>>,
    /// For each key, the version that the caller received and the one that the store assigned.
    aliases: LruCache<Key, VersionAliases>,
    failures: u64,
    failure: Option<Error>,
}

/// A write that is not stored yet.
struct PendingWrite {
    number: u64,
    value: CachedRead,
}

impl OverlayState {
    /// Removes a completed write. The writes of a key complete in order, so it is the first one.
    fn remove(&mut self, key: &Key, number: u64) -> Option<PendingWrite> {
        let pending = self.pending.get_mut(key)?;
        let write = pending.pop_front_if(|first| first.number == number);
        if pending.is_empty() {
            self.pending.remove(key);
        }
        write
    }
}

/// Two names of the same version.
struct VersionAliases {
    returned: Version,
    stored: Version,
}

impl Overlay {
    pub(super) fn new(id: u64, on_error: Option<OnError>) -> Self {
        Self {
            id: format!("{id:x}"),
            state: Mutex::new(OverlayState {
                last_version: 0,
                pending: HashMap::new(),
                aliases: LruCache::new(MAX_VERSIONS),
                failures: 0,
                failure: None,
            }),
            watchers: Arc::default(),
            on_error,
        }
    }

    /// Creates a version for a write that the store has not received yet.
    pub(super) fn next_version(&self) -> Version {
        let mut state = self.state.lock();
        state.last_version += 1;
        Version::new(format!("~{}-{:x}", self.id, state.last_version))
    }

    pub(super) fn pending(&self, key: &Key) -> Option<CachedRead> {
        self.state.lock().pending.get(key)?.back().map(|write| write.value.clone())
    }

    pub(super) fn insert(&self, key: &Key, number: u64, value: CachedRead) {
        let mut state = self.state.lock();
        let pending = state.pending.entry(key.clone()).or_default();
        match pending.back_mut().filter(|last| last.number == number) {
            // The write replaced the last queued put, which will never be sent.
            Some(last) => last.value = value,
            None => pending.push_back(PendingWrite { number, value }),
        }
    }

    /// Removes a write that was stored or has failed.
    pub(super) fn complete(&self, key: &Key, number: u64, result: &Result<Outcome>) {
        let mut state = self.state.lock();
        let write = state.remove(key, number);
        match result {
            Ok(Outcome::Put(stored)) => {
                if let Some(PendingWrite { value: CachedRead::Value(metadata, _), .. }) = write {
                    let aliases = VersionAliases { returned: metadata.version, stored: stored.clone() };
                    state.aliases.put(key.clone(), aliases);
                }
            }
            Ok(_) => {}
            Err(error) => {
                state.failures += 1;
                state.failure.get_or_insert_with(|| error.clone());
                drop(state);
                tracing::warn!(%key, %error, "a delayed write has failed after its call had returned");
                // Reads returned the pending value until now. It was never stored, so this is a
                // change.
                self.watchers.notify(key);
                if let Some(on_error) = &self.on_error {
                    on_error(key, error);
                }
            }
        }
    }

    /// Translates a version that a caller received into the version of the store.
    fn to_stored_version(&self, key: &Key, version: Version) -> Version {
        match self.state.lock().aliases.get(key) {
            Some(aliases) if aliases.returned == version => aliases.stored.clone(),
            _ => version,
        }
    }

    /// Translates the version of the store back into the one that the caller received.
    pub(super) fn to_returned_version(&self, key: &Key, metadata: &mut Metadata) {
        if let Some(aliases) = self.state.lock().aliases.get(key)
            && aliases.stored == metadata.version
        {
            metadata.version = aliases.returned.clone();
        }
    }

    fn stored_precondition(&self, key: &Key, precondition: Precondition) -> Precondition {
        match precondition {
            Precondition::Matches(version) => Precondition::Matches(self.to_stored_version(key, version)),
            other => other,
        }
    }

    pub(super) fn get_options(&self, key: &Key, mut options: GetOptions) -> GetOptions {
        options.if_none_match = options.if_none_match.map(|version| self.to_stored_version(key, version));
        options
    }

    pub(super) fn delete_options(&self, key: &Key, mut options: DeleteOptions) -> DeleteOptions {
        options.if_match = options.if_match.map(|version| self.to_stored_version(key, version));
        options
    }

    pub(super) fn put_options(&self, key: &Key, mut options: PutOptions) -> PutOptions {
        options.precondition = self.stored_precondition(key, options.precondition);
        options
    }

    pub(super) fn restore_result(&self, key: &Key, mut result: GetResult) -> GetResult {
        if let GetResult::Found(object) = &mut result {
            self.to_returned_version(key, &mut object.metadata);
        }
        result
    }

    /// Returns the first error since the last call, and resets the count.
    pub(super) fn take_failure(&self) -> Result<()> {
        let mut state = self.state.lock();
        let failures = std::mem::take(&mut state.failures);
        match state.failure.take() {
            None => Ok(()),
            Some(error) => {
                let message = format!(
                    "{failures} write(s) failed after their calls had returned; the first error: {}",
                    error.message()
                );
                let first = Error::new(error.kind(), message).retryable(false).with_source(error.clone());
                Err(if error.is_indeterminate() { first.indeterminate() } else { first })
            }
        }
    }
}

impl Drop for Overlay {
    fn drop(&mut self) {
        for key in self.state.get_mut().pending.keys() {
            tracing::warn!(%key, "a delayed write is lost; call close or flush before the runtime ends");
        }
    }
}
