//! [`Check`]: reads and writes the records that the rules ask for.

use std::{
    sync::{Arc, Mutex, RwLock, atomic::Ordering},
    time::Duration,
};

use futures_util::future::{OptionFuture, join3, select};
use leasehold_core::{
    Body, Bytes, Error, ErrorKind, Key, Metadata, Result, Routine, Store,
    safety::{Announcement, Frame, is_out_of_reach},
    transfer::SharedStep,
};
use tokio::{runtime, task::JoinSet};

use super::{
    Guard, Roles,
    atomic::{AtomicUse, has_marker, read_namespaces},
    role::{Effect, Meaning, Standing, interpret, may_be_placeholder},
    rules::{Call, Records, Stop, Stored, judge},
};

/// The age at which the role is read again, beside the next write.
const REFRESH_AGE: Duration = Duration::from_secs(50);
/// The age at which a write waits for that read, unless it is a renewal.
const MAX_AGE: Duration = Duration::from_secs(60);
/// The limit of that wait. An underlying store that is down must not stop the keys of the others.
const MAX_WAIT: Duration = Duration::from_secs(2);
pub(super) const NOT_POISONED: &str = "no thread panics with the lock";

/// A [`Guard`] at one level of its store. Each level can have a role of its own.
pub(super) struct Check {
    pub(super) guard: Arc<Guard>,
    /// The store below this check.
    pub(super) store: Store,
    pub(super) is_below_layers: bool,
    known: RwLock<Known>,
    refreshing: SharedStep,
}

#[derive(Default)]
struct Known {
    role: Option<Standing>,
    /// The time on the monotonic clock of the last attempt to read the role.
    role_time: Duration,
    /// The time until which writes wait for the read of the role that is in flight.
    deadline: Option<Duration>,
    atomic: AtomicUse,
}

/// The read of a role for which no call waits. Dropping it ends the read.
pub(super) type Background = Mutex<JoinSet<Result<()>>>;

impl Check {
    pub(super) fn new(guard: Arc<Guard>, store: Store, is_below_layers: bool) -> Self {
        Self { guard, store, is_below_layers, known: RwLock::default(), refreshing: SharedStep::default() }
    }

    /// Judges `call` by what is known.
    pub(super) fn judge(&self, call: &Call<'_>) -> Result<(), Stop> {
        let (known, layers) = (self.known.read().expect(NOT_POISONED), self.guard.layers.known());
        let records = Records {
            is_below_layers: self.is_below_layers,
            is_member: self.guard.is_member(),
            role: known.role.as_ref(),
            layers: layers.as_ref(),
            atomic: &known.atomic,
        };
        judge(&self.guard.handle, &records, call)
    }

    /// Returns an error unless `call` may be sent. `body` is the value of a put.
    pub(super) async fn admit(
        &self,
        operation: &'static str,
        mut call: Call<'_>,
        mut body: Option<&mut Body>,
    ) -> Result<()> {
        while let Err(stop) = self.judge(&call) {
            if let (Stop::ReadStart, Some(body)) = (&stop, body.as_deref_mut()) {
                let (start, unread) = Box::pin(Frame::start(std::mem::replace(body, "".into()))).await?;
                (call.start, *body) = (Some(start), unread);
            } else {
                let resolved = Box::pin(self.resolve(stop, &mut call)).await;
                resolved.map_err(|error| self.error_of_call(&error, operation, call.key))?;
            }
        }
        Ok(())
    }

    async fn resolve(&self, stop: Stop, call: &mut Call<'_>) -> Result<()> {
        match stop {
            Stop::Refused(error) => return Err(error),
            Stop::Read { role, layers, atomic } => {
                self.read_records(role, layers, atomic).await?;
                call.has_read_atomic |= atomic;
            }
            Stop::ReadMarker(bytes) => match has_marker(&self.store, &call.key[..bytes]).await? {
                true => call.is_marked = true,
                false => self.known.write().expect(NOT_POISONED).atomic.allow(&call.key[..bytes]),
            },
            // A store writes the sum of an increment without a frame.
            Stop::ReadStart => call.start = Some("".into()),
            Stop::ReadStored => call.stored = Some(self.read_stored(call.key).await?),
            Stop::RecordOwn => self.guard.record_own().await?,
            Stop::RecordAdded(layers) => self.guard.record_added(layers).await?,
        }
        Ok(())
    }

    /// Reads records at the same time.
    ///
    /// A lock would let a list that is not polled block other calls.
    pub(super) async fn read_records(&self, role: bool, layers: bool, atomic: bool) -> Result<()> {
        // This saves a later put a round trip. That put reports a failure.
        let wants_layers = layers || role && self.guard.handle.roles == Roles::All;
        let (role_read, layers_read, atomic_read) = join3(
            OptionFuture::from(role.then(|| self.read_role())),
            OptionFuture::from(wants_layers.then(|| self.guard.read_layers())),
            OptionFuture::from(atomic.then(|| self.read_atomic())),
        )
        .await;
        [role_read, atomic_read, layers_read.filter(|_| layers)].into_iter().flatten().collect()
    }

    async fn read_role(&self) -> Result<()> {
        let read = Standing::read(&self.store, self.guard.handle.roles, self.guard.is_combined).await;
        let mut known = self.known.write().expect(NOT_POISONED);
        (known.role_time, known.deadline) = (self.store.environment().clock.monotonic(), None);
        known.role = Some(match read {
            Err(_) if self.guard.is_combined => known.role.take().unwrap_or_default(),
            read => read?,
        });
        Ok(())
    }

    async fn read_atomic(&self) -> Result<()> {
        let marked = match read_namespaces(&self.store).await {
            Err(error) if self.guard.is_combined && error.kind() != ErrorKind::InvalidInput => [].into(),
            marked => marked?,
        };
        self.known.write().expect(NOT_POISONED).atomic.marked.get_or_insert_default().extend(marked);
        Ok(())
    }

    /// Reads the role again if it is old. If that fails, the known one stays.
    pub(super) async fn refresh_role(self: &Arc<Self>, background: &Background) {
        let clock = &self.store.environment().clock;
        let age = match &*self.known.read().expect(NOT_POISONED) {
            // This state ends with the recovery.
            Known { role: Some(role), .. } if role.effect == Effect::Recovering => MAX_AGE,
            Known { role: Some(_), role_time, .. } => clock.monotonic().saturating_sub(*role_time),
            _ => return,
        };
        if age < REFRESH_AGE || self.guard.is_member() {
            return;
        }
        let check = self.clone();
        let read = self.refreshing.join_or_run(async move { check.read_role().await });
        if let (Ok(runtime), Ok(mut tasks)) = (runtime::Handle::try_current(), background.try_lock()) {
            tasks.try_join_next();
            if tasks.is_empty() {
                tasks.spawn_on(read.clone(), &runtime);
            }
        }
        // A read that hangs delays only the writes of its first seconds.
        let now = clock.monotonic();
        let deadline = *self.known.write().expect(NOT_POISONED).deadline.get_or_insert(now + MAX_WAIT);
        if age >= MAX_AGE && now < deadline && !matches!(Routine::current(), Some(Routine::Renewal(_))) {
            select(read, clock.sleep(deadline.saturating_sub(now))).await;
        }
    }

    pub(super) fn knows_role(&self) -> bool {
        self.guard.is_member() || self.known.read().expect(NOT_POISONED).role.is_some()
    }

    /// Returns the effect of the role on reads, or `None` if the role was not read yet.
    pub(super) fn known_effect(&self) -> Option<Effect> {
        match self.guard.handle.roles {
            Roles::All if !self.guard.is_member() => {
                Some(self.known.read().expect(NOT_POISONED).role.as_ref()?.effect)
            }
            _ => Some(Effect::Plain),
        }
    }

    /// Works like [`known_effect`](Self::known_effect), but reads the role.
    pub(super) async fn effect(&self) -> Result<Effect> {
        if self.known_effect().is_none_or(|effect| effect == Effect::Recovering) {
            Box::pin(self.read_role()).await?;
        }
        Ok(self.known_effect().unwrap_or_default())
    }

    async fn read_stored(&self, key: &Key) -> Result<Stored> {
        let Some((metadata, start)) = read_start(&self.store, key).await? else { return Ok(Stored::Missing) };
        let is_tombstone = may_be_placeholder(&metadata, Some(&start))
            && interpret(self.effect().await?, &metadata, Some(&start)) == Some(Meaning::Tombstone);
        Ok(if is_tombstone { Stored::Tombstone } else { Stored::Value(start) })
    }

    /// Lets the calls of a layer pass if `key` is its announcement. Returns `true` if that is all.
    pub(super) fn notice_read(&self, key: &Key) -> bool {
        let announcement = Announcement::of(key);
        match announcement {
            Some(Announcement::Composite) => self.guard.is_member.store(true, Ordering::Relaxed),
            // The store below refuses this read if it has the layer, too.
            Some(Announcement::Atomic(prefix)) => {
                self.known.write().expect(NOT_POISONED).atomic.allow(prefix)
            }
            None => {}
        }
        announcement == Some(Announcement::Composite)
    }

    /// Names the caller's own call in an error, because it knows nothing about records.
    ///
    /// The call itself was not sent, so its outcome is known.
    pub(super) fn error_of_call(&self, error: &Error, operation: &'static str, key: &Key) -> Error {
        let renamed = Error::new(error.kind(), error.message()).retryable(error.is_retryable());
        let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
        let causes: Vec<_> = causes.map(ToString::to_string).collect();
        let renamed = if causes.is_empty() { renamed } else { renamed.with_source(causes.join(": ")) };
        renamed.with_context(operation, key).with_store(&self.store)
    }
}

/// Returns the metadata and the first bytes of a value, or `None` if it is missing or unreadable.
pub(super) async fn read_start(store: &Store, key: &Key) -> Result<Option<(Metadata, Bytes)>> {
    match store.get(key).range(0..Frame::NESTED_BYTES).await {
        Ok(Some(object)) => Ok(Some((object.metadata.clone(), object.bytes().await?))),
        Err(error) if !is_out_of_reach(&error) => Err(error),
        _ => Ok(None),
    }
}
