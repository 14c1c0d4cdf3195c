//! A store whose writes carry a fencing token.

use std::{collections::HashMap, fmt, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use leasehold_core::{
    Bytes, Capability, Change, Clock, Environment, Error, ErrorKind, IntoKey, Key, Result, Store, Version,
    turns::Turns,
};
use parking_lot::Mutex;

use super::{
    alarm::Alarm,
    cell::{Cells, OwnedCells},
    header::Header,
};
use crate::{
    Token,
    call::{MAX_CALL_TIME, read_with_timeout},
    lease::validity::Validity,
    request_limit::{Access, Permit},
    task::detached,
};

/// The maximum number of attempts of a write, if other handles of the holder write the same key.
pub(super) const MAX_ATTEMPTS: u32 = 100;

/// The maximum number of cached keys, of about 1 kB each. A put of a key that was evicted
/// costs one read more.
const MAX_KEYS: usize = 65_536;

/// A store in which every write carries a fencing token and is conditional.
///
/// Create one with [`Lease::fenced`](crate::Lease::fenced), [`Lock::fenced`](crate::Lock::fenced)
/// or [`Leadership::fenced`](crate::Leadership::fenced). It uses the [latest](Store::latest) handle
/// of its store.
///
/// Clones and [namespaces](FencedStore::namespace) share one cache. Their writers of one key wait
/// for each other, except in transactions. So create the store once, and clone it for each task. A
/// write whose future is not polled delays the other writers of its key by up to two seconds, and
/// can then be applied after them. For a value that many tasks read or update, use a
/// [`cell`](FencedStore::cell).
///
/// # Guarantee
/// After a holder has read or written a key, no holder with an older fencing token can change that
/// key through its own `FencedStore`. This includes writes that were delayed in the network, and
/// writes of a process that was paused for a day. The guarantee does not depend on clocks. The
/// local clock only avoids requests that would be rejected.
///
/// The first access to a key under a new token *seals* the key: it writes the token into the
/// record. This also applies to reads, and to keys that do not exist. Every older write is
/// conditional on a version that no longer exists then.
///
/// # Limits
/// - Keys that the new holder never accesses are not protected. Store values that belong together
///   in one record, change them in a [`transaction`](FencedStore::transaction), or read all of them
///   first.
/// - Only writes through a `FencedStore` are rejected. Plain puts, multipart uploads, deletes and
///   lifecycle rules are not.
/// - Other systems are not protected. Pass them the [`Token`], and let them compare it.
/// - An older holder may still use values that it read before. Its next read after the seal fails
///   with [`Fenced`](ErrorKind::Fenced).
/// - Two leases with the same name in two stores are not distinguished. Use one lease for each set
///   of keys.
/// - Each request must end within 10 s, and before the lease would expire. Store a value that takes
///   longer under a new plain key, and write only that key through the fenced store.
///
/// # Bursts
/// The fenced stores of a lease share a limit of concurrent requests, so that they do not delay its
/// renewals. So do those of all locks of a [`Locks`](crate::Locks), and of all shards of a router.
/// The limit grows while the store responds as fast as usual, and within a tenth of the time to
/// live. Surplus calls wait, and have a certain outcome if the lease ends meanwhile.
///
/// # Stored format
/// A record is one line of text with the lease, the token and the operation ID, followed by the
/// unchanged value. `tail -n +2` prints the value. A delete writes a tombstone and never removes
/// the key, because a missing key could not reject late writes. A list of the plain store therefore
/// contains deleted keys, and its sizes include the first line. Use [`list`](FencedStore::list)
/// instead.
///
/// # Cost
/// - A read costs one read, and one put for the first access to a key under a token.
/// - A write costs one conditional put, and one read for the first access to a key under a token.
#[derive(Clone)]
pub struct FencedStore {
    pub(super) store: Store,
    pub(super) lease: Arc<str>,
    pub(super) token: Token,
    /// `None` disables the local expiry check.
    pub(super) validity: Option<Arc<Validity>>,
    pub(super) sealed: VersionCache,
    pub(super) queues: Arc<Turns>,
    pub(super) cells: Cells,
    /// `None` if cells can have any name.
    pub(super) placement: Option<Arc<Placement>>,
    pub(super) alarms: Arc<[Arc<Alarm>]>,
}

/// Returns the other leases from which the value of a key may pass to the holder, or an error if
/// the key belongs to another lease.
pub(super) type Placement = dyn Fn(&str) -> Result<Vec<String>> + Send + Sync;

/// The last known version of each record that carries the fencing token of its reader, by its path.
#[derive(Clone, Default)]
pub(crate) struct VersionCache(Arc<Mutex<HashMap<String, RecordVersion>>>);

/// The header and the version of a stored record.
#[derive(Clone, Debug)]
pub(super) struct RecordVersion {
    pub(super) header: Header,
    pub(super) version: Version,
}

/// Returns the change to make to a value. May be called many times.
type DecideChange<'a> = dyn FnMut(Option<Bytes>) -> Change + Send + 'a;

/// The result of reading a key.
pub(super) struct CurrentValue {
    /// `None` if there is no record.
    pub(super) base: Option<RecordVersion>,
    /// `None` if there is no record, or it is a tombstone.
    pub(super) value: Option<Bytes>,
}

impl FencedStore {
    pub(crate) fn new(
        store: Store,
        lease: &str,
        token: Token,
        validity: Arc<Validity>,
        cells: &OwnedCells,
    ) -> Self {
        let (sealed, queues, placement, alarms) = Default::default();
        let (store, lease, validity, cells) = (store.latest(), lease.into(), Some(validity), cells.handle());
        Self { store, lease, token, validity, sealed, queues, cells, placement, alarms }
    }

    /// Returns this store with a cache that other holders on the same [`Store`] use, too.
    pub(crate) fn with_cache(self, sealed: VersionCache) -> Self {
        Self { sealed, ..self }
    }

    /// Returns this store with a [`Placement`] of its keys.
    pub(crate) fn with_placement(
        self,
        placement: impl Fn(&str) -> Result<Vec<String>> + Send + Sync + 'static,
    ) -> Self {
        Self { placement: Some(Arc::new(placement)), ..self }
    }

    /// Returns this store with the alarms of its router.
    pub(crate) fn with_alarms(self, alarms: Arc<[Arc<Alarm>]>) -> Self {
        Self { alarms, ..self }
    }

    /// Lets the requests of this handle pass those that have waited for less long.
    pub(crate) fn set_waits_since(&mut self, time: Duration) {
        self.cells.limit.waits_since = Some(time);
    }

    /// Returns whether the cell `name` belongs to this holder.
    pub(crate) fn owns(&self, name: &str) -> bool {
        self.placement.as_ref().is_none_or(|placement| placement(name).is_ok())
    }

    /// Returns a fenced store for the keys under `name`; see [`Store::namespace`].
    ///
    /// It sends no request, so you can call it for each request of a tenant.
    ///
    /// # Errors
    /// Those of [`Store::namespace`].
    pub fn namespace(&self, name: impl IntoKey) -> Result<Self> {
        Ok(Self { store: self.store.namespace(name)?, ..self.clone() })
    }

    /// Returns the fencing token that every write carries.
    pub fn token(&self) -> Token {
        self.token
    }

    /// Returns the same store without the check whether the lease has expired locally.
    ///
    /// Every call is then sent, and only the store rejects it. This is equally safe but slower to
    /// notice the end of the lease. It is meant for tests and demonstrations of the fencing itself.
    #[must_use]
    pub fn without_local_expiry_check(&self) -> Self {
        Self { validity: None, ..self.clone() }
    }

    /// Reads a value. Returns `None` if the key has no value.
    ///
    /// Seals the key first if it does not carry this fencing token yet. For a missing key this
    /// writes a tombstone, so the key exists for plain readers afterwards.
    /// [`read_unfenced`](FencedStore::read_unfenced) writes nothing.
    ///
    /// # Errors
    /// - [`Fenced`](ErrorKind::Fenced) if the lease has ended, or a newer holder has used the key.
    /// - [`Corrupt`](ErrorKind::Corrupt) if the value was not written through a `FencedStore`; see
    ///   [`adopt`](FencedStore::adopt).
    /// - [`InvalidInput`](ErrorKind::InvalidInput) if the record belongs to another lease, which
    ///   [`adopt`](FencedStore::adopt) changes, or has another format. It is not changed.
    /// - Any other error of the store.
    ///
    /// # Cancel safety
    /// If the future is dropped, the key may have been sealed. Its value is unchanged.
    ///
    /// # Cost
    /// One read. The first access to a key under this token costs one conditional put more.
    pub async fn get(&self, key: impl IntoKey + Send) -> Result<Option<Bytes>> {
        // Readers need no turn: after one seal, they write nothing.
        self.read_and_commit(&self.checked(key)?, &mut |_| Change::Keep).await
    }

    /// Deletes a value by writing a tombstone over it, also if the key has no value.
    ///
    /// # Errors
    /// As for [`put`](FencedStore::put).
    ///
    /// # Cancel safety
    /// As for [`put`](FencedStore::put).
    ///
    /// # Cost
    /// As for [`put`](FencedStore::put).
    pub async fn delete(&self, key: impl IntoKey + Send) -> Result<()> {
        self.write(&self.checked(key)?, None).await
    }

    /// Replaces the current value by `value`, or by a tombstone for `None`.
    pub(super) async fn write(&self, key: &Key, value: Option<&Bytes>) -> Result<()> {
        let write = async {
            for _ in 0..MAX_ATTEMPTS {
                let base = match self.cached(key) {
                    Some(sealed) => Some(sealed),
                    None => self.read_current(key).await?.base,
                };
                match self.commit(key, base, value).await {
                    Err(error) if error.is_lost_race() => {}
                    result => return result,
                }
            }
            Err(self.too_many_conflicts(key))
        };
        self.in_turn(key, Box::pin(write)).await
    }

    /// Calls [`read_and_commit`](Self::read_and_commit) after the earlier writers of the key.
    pub(super) fn change<'a>(
        &'a self,
        key: Key,
        decide: &'a mut DecideChange<'_>,
    ) -> BoxFuture<'a, Result<Option<Bytes>>> {
        Box::pin(async move { self.in_turn(&key, self.read_and_commit(&key, decide)).await })
    }

    pub(super) async fn in_turn<T>(&self, key: &Key, write: BoxFuture<'_, T>) -> T {
        // The store refuses a key that is too long.
        let Ok(path) = Key::from_stored(self.path(key)) else { return write.await };
        let mut place = self.queues.enter(path);
        place.take_turn(self.clock()).await;
        place.run(write).await
    }

    /// Reads the value, passes it to `decide`, and writes the result. Starts over if the record has
    /// changed meanwhile. Returns the value that is stored afterwards.
    fn read_and_commit<'a>(
        &'a self,
        key: &'a Key,
        decide: &'a mut DecideChange<'_>,
    ) -> BoxFuture<'a, Result<Option<Bytes>>> {
        Box::pin(async move {
            for _ in 0..MAX_ATTEMPTS {
                let current = self.read_current(key).await?;
                let change = decide(current.value.clone());
                match self.commit_change(key, current, change).await {
                    Err(error) if error.is_lost_race() => {}
                    stored => return stored,
                }
            }
            Err(self.too_many_conflicts(key))
        })
    }

    /// Applies `change` to the value that was read, and returns the new one.
    ///
    /// A value that is kept is also written if it does not carry this fencing token yet. Otherwise
    /// an older holder could still change it after this call has returned it.
    pub(super) async fn commit_change(
        &self,
        key: &Key,
        CurrentValue { base, value }: CurrentValue,
        change: Change,
    ) -> Result<Option<Bytes>> {
        let is_sealed = self.is_sealed(base.as_ref());
        let new = match change {
            Change::Keep if is_sealed => return Ok(value),
            Change::Keep => value,
            Change::Put(new) => Some(new),
            Change::Delete => None,
        };
        self.commit(key, base, new.as_ref()).await.map(|()| new)
    }

    /// Reads a record, and caches its version. Fails if it belongs to another lease or carries a
    /// newer fencing token.
    pub(super) async fn read_current(&self, key: &Key) -> Result<CurrentValue> {
        let current = self.detached(key, |store, key| async move {
            store.read_uncached(&key, store.permit(Access::Read).await).await
        });
        let current = current.await?;
        if let Some(base) = current.base.as_ref().filter(|base| self.is_sealed(Some(base))) {
            self.cache(key, base.clone());
        }
        Ok(current)
    }

    /// Returns whether a record carries the fencing token of this holder.
    pub(super) fn is_sealed(&self, base: Option<&RecordVersion>) -> bool {
        base.is_some_and(|base| base.header.token == self.token && *base.header.lease == *self.lease)
    }

    /// Returns whether the value of `key` may pass from another `lease` to this holder.
    fn inherits(&self, key: &Key, lease: &String) -> bool {
        self.placement
            .as_ref()
            .is_some_and(|placement| placement(key).is_ok_and(|leases| leases.contains(lease)))
    }

    /// Works like [`read_current`](Self::read_current), but changes no cache.
    pub(super) async fn read_uncached(&self, key: &Key, permit: Permit<'_>) -> Result<CurrentValue> {
        let current = permit.send(self.read(key)).await.map_err(|error| self.with_context(error, key))?;
        let error = match current.base.as_ref().map(|base| &base.header) {
            Some(header) if *header.lease != *self.lease && self.inherits(key, &header.lease) => {
                return Ok(current);
            }
            Some(header) if *header.lease != *self.lease => Error::invalid_input(format!(
                "the record belongs to the lease {:?}, not to {:?}; use the lease {0:?}, or adopt the value",
                header.lease, self.lease
            )),
            Some(header) if header.token > self.token => fenced(self.token, header.token),
            _ => return Ok(current),
        };
        Err(self.with_context(error, key))
    }

    async fn read(&self, key: &Key) -> Result<CurrentValue> {
        let read = async {
            let Some(object) = self.store.get(key).await? else {
                return Ok(CurrentValue { base: None, value: None });
            };
            let version = object.version().clone();
            let (header, value) = Header::decode_at(key, &object.bytes().await?)?;
            Ok(CurrentValue { base: Some(RecordVersion { header, version }), value })
        };
        read_with_timeout(self.clock(), self.time_left()?, Box::pin(read)).await
    }

    /// Waits until the limit allows a request. The caller must be a task, or [`detached`].
    pub(super) async fn permit(&self, access: Access) -> Permit<'_> {
        self.cells.limit.acquire(access, &self.store).await
    }

    /// Runs `work` on copies of this store and of `key`; see [`detached`].
    pub(super) fn detached<T: Send + 'static, F: Future<Output = Result<T>> + Send + 'static>(
        &self,
        key: &Key,
        work: impl FnOnce(Self, Key) -> F,
    ) -> impl Future<Output = Result<T>> + Send {
        detached(Box::pin(work(self.clone(), key.clone())))
    }

    pub(crate) fn environment(&self) -> &Environment {
        self.store.environment()
    }

    pub(super) fn clock(&self) -> &dyn Clock {
        &*self.store.environment().clock
    }

    /// Returns the cached version of a record, if it carries this fencing token.
    fn cached(&self, key: &Key) -> Option<RecordVersion> {
        let cached = self.sealed.0.lock().get(&self.path(key)).cloned();
        // In a shared cache, it can be the version of a newer holder, which must not be replaced.
        cached.filter(|it| self.is_sealed(Some(it)))
    }

    /// Caches the version of a record that carries this fencing token.
    pub(super) fn cache(&self, key: &Key, version: RecordVersion) {
        let (path, mut sealed) = (self.path(key), self.sealed.0.lock());
        if sealed.len() >= MAX_KEYS && !sealed.contains_key(&path) {
            // The order of a hash map is random. Clearing it would make nearly all writes miss if
            // there are only a few keys too many.
            let mut position = 0..;
            sealed.retain(|_, _| position.next().is_some_and(|position| position % 16 != 0));
        }
        sealed.insert(path, version);
    }

    /// Removes the version of a record from the cache.
    pub(super) fn uncache(&self, key: &Key) {
        self.sealed.0.lock().remove(&self.path(key));
    }

    /// Returns the full key, which is the same in all namespaces of the store.
    pub(super) fn path(&self, key: &Key) -> String {
        format!("{}{}", self.store.base_and_prefix().1, key.as_str())
    }

    /// Converts the key, and checks the lease and the capabilities of the store.
    pub(super) fn checked(&self, key: impl IntoKey) -> Result<Key> {
        let key = key.into_key()?;
        self.time_left().map_err(|error| self.with_context(error, &key))?;
        let capabilities = self.store.capabilities();
        let missing = [Capability::Linearizable, Capability::ConditionalPut]
            .into_iter()
            .find(|capability| !capabilities.supports(*capability));
        match missing.map(|capability| self.store.require(capability)) {
            Some(Err(error)) => Err(self.with_context(error, &key)),
            _ => Ok(key),
        }
    }

    /// Returns the time limit of the next call.
    ///
    /// # Errors
    /// `Fenced` if the lease has ended.
    pub(crate) fn time_left(&self) -> Result<Duration> {
        let Some(validity) = &self.validity else { return Ok(MAX_CALL_TIME) };
        match validity.end_reason() {
            None => Ok(validity.remaining().min(MAX_CALL_TIME)),
            Some(reason) => Err(Error::new(
                ErrorKind::Fenced,
                format!(
                    "the lease {:?} with fencing token {} has ended: {reason}; stop the work that depends on it",
                    self.lease, self.token
                ),
            )),
        }
    }

    pub(super) fn too_many_conflicts(&self, key: &Key) -> Error {
        let message =
            "other tasks of this holder kept changing the key; nothing was written, try again later";
        self.with_context(Error::conflict(message), key)
    }

    pub(super) fn with_context(&self, error: Error, key: &Key) -> Error {
        error.with_context("fenced", key).with_store(&self.store)
    }
}

fn fenced(own: Token, newer: Token) -> Error {
    Error::new(
        ErrorKind::Fenced,
        format!(
            "a holder with fencing token {newer} has taken over from token {own}; nothing was written, \
             stop the work that depends on the lease"
        ),
    )
}

impl fmt::Debug for FencedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "FencedStore({} under {:?}, token {})", self.store, self.lease, self.token)
    }
}
