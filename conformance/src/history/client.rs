//! [`Client`]: sends random calls, and records them.

use leasehold_core::{Capability, Error, Result, Store, Version};

use super::{Action, Pending, Recorder, Reply};

/// The keys that all clients use.
const KEYS: [&str; 2] = ["h/x", "h/x/y"];

/// The keys of clients that work like a lock. No record of a lock is the parent of another one.
const LOCK_KEYS: [&str; 2] = ["h/a", "h/.runs/b"];

/// A client that sends random calls to a store, and records them.
///
/// All clients use the same two keys, so their calls compete. The keys must not exist at the start
/// of the history.
///
/// # Examples
///
/// ```
/// use leasehold_conformance::history::{CheckResult, Client, Recorder, check};
/// use leasehold_core::Store;
/// use leasehold_memory::Memory;
///
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// let recorder = Recorder::new();
/// let mut client = Client::new(0, Store::new(Memory::new()), recorder.clone(), 7);
/// for _ in 0..100 {
///     client.call().await?;
/// }
/// assert_eq!(check(&recorder.records()), CheckResult::Linearizable);
/// # Ok(()) }
/// ```
#[derive(Debug)]
pub struct Client {
    number: u64,
    store: Store,
    recorder: Recorder,
    random: fastrand::Rng,
    has_conditional_puts: bool,
    has_conditional_deletes: bool,
    has_increments: bool,
    is_lock: bool,
    /// The latest version of each key that this client knows.
    versions: [Option<Version>; 2],
    calls: u64,
}

impl Client {
    /// Creates a client. Its calls depend on `seed` and on what the store returns.
    ///
    /// All clients of a history need different numbers below 31, and can send 1000 calls each.
    /// Otherwise their values are not unique.
    pub fn new(number: u64, store: Store, recorder: Recorder, seed: u64) -> Self {
        let supports = |capability| store.capabilities().supports(capability);
        Self {
            number,
            has_conditional_puts: supports(Capability::ConditionalPut),
            has_conditional_deletes: supports(Capability::ConditionalDelete),
            has_increments: true,
            is_lock: false,
            store,
            recorder,
            random: fastrand::Rng::with_seed(seed),
            versions: [None, None],
            calls: 0,
        }
    }

    /// Sends only calls without preconditions.
    ///
    /// That excludes increments, because many adapters perform them as conditional writes.
    #[must_use]
    pub fn without_preconditions(self) -> Self {
        Self { has_conditional_puts: false, has_conditional_deletes: false, has_increments: false, ..self }
    }

    /// Sends only the calls that a lock needs: reads and conditional puts.
    #[must_use]
    pub(crate) fn like_a_lock(self) -> Self {
        Self { is_lock: true, ..self }
    }

    /// Sends a random call, and records it.
    ///
    /// If the outcome is unknown, the call remains pending in the history. A call that failed
    /// without an effect is not recorded.
    ///
    /// # Errors
    /// Returns errors that no fault explains, such as a value that was never written.
    ///
    /// # Cancel safety
    /// If the future is dropped, the outcome of the call is recorded as unknown.
    pub async fn call(&mut self) -> Result<()> {
        let index = self.random.usize(..KEYS.len());
        let key = if self.is_lock { LOCK_KEYS[index] } else { KEYS[index] };
        // Every value is unique, so this also works if equal values have equal versions. The values
        // of puts are so far apart that increments cannot reach the next one.
        let unique = (((self.number + 1) * 1000 + self.calls) as i64) << 48;
        self.calls += 1;
        let delta = self.random.i64(1..1 << 40);
        let action = match (self.random.u8(..10), self.versions[index].clone()) {
            (0..3, _) => Action::Get,
            (3..9, Some(version)) if self.is_lock => Action::Replace(version.to_string(), unique),
            _ if self.is_lock => Action::Create(unique),
            (3..5, Some(version)) if self.has_conditional_puts => {
                Action::Replace(version.to_string(), unique)
            }
            (5, Some(version)) if self.has_conditional_deletes => Action::DeleteIf(version.to_string()),
            (6, _) if self.has_conditional_puts => Action::Create(unique),
            (7, _) if self.has_increments => Action::Increment(delta),
            (8, _) => Action::Delete,
            _ => Action::Put(unique),
        };
        let pending = self.recorder.begin(self.number, key, action.clone());
        let store = &self.store;
        match action {
            Action::Get => {
                let result = read(store, key).await;
                if let Ok(Some((_, version))) = &result {
                    self.versions[index] = Some(version.clone());
                }
                let reply = |found: Option<(i64, Version)>| {
                    found.map_or(Reply::Absent, |(value, version)| Reply::Found(value, version.to_string()))
                };
                return end(pending, result, reply);
            }
            Action::Increment(delta) => return end(pending, store.increment(key, delta).await, Reply::Sum),
            Action::Delete => return end(pending, store.delete(key).await, |()| Reply::Deleted),
            Action::DeleteIf(version) => {
                let result = store.delete(key).if_match(Version::new(version)).await;
                return end(pending, result, |()| Reply::Deleted);
            }
            _ => {}
        }
        let put = store.put(key, unique.to_string());
        let result = match action {
            Action::Create(_) => put.if_absent().await,
            Action::Replace(version, _) => put.if_match(Version::new(version)).await,
            _ => put.await,
        };
        if let Ok(version) = &result {
            self.versions[index] = Some(version.clone());
        }
        end(pending, result, |version| Reply::Written(version.to_string()))
    }
}

/// Records the result of a call.
///
/// An indeterminate error leaves the call pending. A retryable error means that the call had no
/// effect, so its record is removed.
fn end<T>(pending: Pending, result: Result<T>, reply: impl FnOnce(T) -> Reply) -> Result<()> {
    match result {
        Ok(value) => pending.end(reply(value)),
        Err(error) if error.is_indeterminate() => drop(pending),
        Err(error) if error.is_conflict() => pending.end(Reply::Conflict),
        Err(error) if error.is_retryable() => pending.withdraw(),
        Err(error) => return Err(error),
    }
    Ok(())
}

async fn read(store: &Store, key: &str) -> Result<Option<(i64, Version)>> {
    let Some(object) = store.get(key).await? else { return Ok(None) };
    let version = object.version().clone();
    let text = object.text().await?;
    let value = text
        .trim_ascii_end()
        .parse()
        .map_err(|_| Error::invalid_input(format!("read the value {text:?}, which was never written")))?;
    Ok(Some((value, version)))
}
