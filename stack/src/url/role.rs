//! The role that a store has in a combined store, for programs that open it alone.
//!
//! These checks are not in `leasehold-composites`, because programs that are built without that
//! crate open underlying stores, too.

mod adapter;

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use futures_util::future::join;
use leasehold_core::{
    Attributes, BoxFuture, Error, ErrorKind, GetOptions, Key, Metadata, Result, StorageAdapter, Store,
    safety::{
        Announcement, FOLDER, InternalFolder, Kind, MARK_BYTES, Membership, Phase, Role, UNFINISHED_RESTORE,
        is_mark_content,
    },
};

use super::atomic_guard::AtomicGuard;
use adapter::RoleAdapter;

/// The record that the check of a store for leases reads before it writes.
const CHECK_RESULT: &str = "_locks/.preflight/result-1";
/// The folder in which that check writes.
const CHECK_FOLDER: &str = "_locks/.preflight/";

/// The effect of a role on programs that open the store alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Effect {
    /// The store has only values of callers, and accepts writes.
    Plain,
    /// The store has stubs in place of the values that are in a cold store.
    Hot,
    /// The store can have tombstones in place of deleted keys.
    WithTombstones,
    /// The same, and the store still lacks values of the old store of its migration.
    Unfilled,
    /// A recovery is filling the store, which can have stubs, or a change of routes moves its keys.
    Recovering,
    /// A migration or a change of routes has replaced the store.
    Old,
}

impl Effect {
    fn of(membership: &Membership) -> Self {
        match membership.role() {
            _ if membership.is_replaced() => Self::Old,
            Role::Hot => Self::Hot,
            Role::New if membership.phase() == Phase::Active => Self::Unfilled,
            _ if membership.has_marks() => Self::WithTombstones,
            _ => Self::Plain,
        }
    }
}

/// Makes the stores of one stack behave as their roles demand.
///
/// The role is read once: by the first write, by the check of the store for leases, or by the first
/// read of a value that could be a stub.
///
/// A combined store needs its underlying stores as they are stored. Its [`Announcement`] ends all
/// checks for this handle.
#[derive(Clone, Debug)]
pub(crate) struct RoleChecks {
    is_ended: Arc<AtomicBool>,
    /// The store combines others. If one of them fails, the keys of the others must stay writable.
    is_combined: bool,
    /// The caller uses a namespace of the store, whose stubs and tombstones are its own.
    is_outer: bool,
}

impl RoleChecks {
    pub(crate) fn new(is_combined: bool) -> Self {
        Self { is_ended: Arc::default(), is_combined, is_outer: false }
    }

    /// Returns checks for the store around a namespace. They only refuse what a migration forbids.
    #[cfg(any(feature = "stack", feature = "remote"))]
    pub(crate) fn of_outer_store(is_combined: bool) -> Self {
        Self { is_outer: true, ..Self::new(is_combined) }
    }

    /// Adds the checks to `store`.
    pub(crate) fn add_to(&self, store: Store) -> Store {
        let checks = self.clone();
        store.wrap(move |store| checks.add(store.clone(), Some(AtomicGuard::new(store, checks.is_combined))))
    }

    /// Works like [`add_to`](Self::add_to), but without the guard of the layer `Atomic`.
    #[cfg(any(feature = "stack", feature = "remote"))]
    pub(crate) fn add_above_layers(&self, store: Store) -> Store {
        let checks = self.clone();
        store.wrap(move |store| checks.add(store, None))
    }

    fn add(&self, store: Store, atomic: Option<AtomicGuard>) -> Store {
        let member = Member {
            atomic,
            inner: store.adapter().clone(),
            store: store.clone(),
            role: OnceLock::new(),
            enclosing: OnceLock::new(),
            must_warn: AtomicBool::new(false),
            part: OnceLock::new(),
            is_ended: self.is_ended.clone(),
            is_combined: self.is_combined,
            is_outer: self.is_outer,
        };
        Store::new(RoleAdapter(Arc::new(member))).with_environment(store.environment().clone())
    }
}

/// A store that may be part of a combined store.
struct Member {
    store: Store,
    /// The adapter of `store`.
    inner: Arc<dyn StorageAdapter>,
    role: OnceLock<Effect>,
    /// The role that decides about writes, if the combined store is part of another one.
    enclosing: OnceLock<Effect>,
    /// Programs use other stores for some or all keys, and no write has reported that yet.
    must_warn: AtomicBool,
    /// The record, if this is a replica, or a store of a route or of partitions.
    part: OnceLock<Membership>,
    atomic: Option<AtomicGuard>,
    is_ended: Arc<AtomicBool>,
    is_combined: bool,
    is_outer: bool,
}

impl Member {
    async fn role(&self) -> Result<Effect> {
        if self.is_ended.load(Ordering::Relaxed) {
            return Ok(Effect::Plain);
        }
        if let Some(role) = self.role.get() {
            return Ok(*role);
        }
        let role = match Box::pin(Membership::read_outermost(&self.store)).await {
            Ok(membership) if self.is_outer => {
                self.restrict_writes(membership.as_ref());
                if membership.is_some_and(|it| it.is_current()) {
                    Box::pin(self.read_enclosing()).await?;
                }
                Effect::Plain
            }
            // This state ends with the recovery, so it is read again.
            Ok(Some(membership)) if Box::pin(self.is_recovering(&membership)).await? => {
                if membership.kind() == Some(Kind::Route) && self.part.set(membership).is_ok() {
                    self.must_warn.store(true, Ordering::Relaxed);
                }
                return Ok(Effect::Recovering);
            }
            Ok(membership) => {
                let is_part = |it: &Membership| {
                    it.is_current() && matches!(it.role(), Role::Store(_) | Role::Replica(_))
                };
                let effect = membership.as_ref().map_or(Effect::Plain, Effect::of);
                let enclosing = match membership.as_ref().is_some_and(Membership::is_current) {
                    true => Box::pin(self.read_enclosing()).await?,
                    false => None,
                };
                if let Some(part) = membership.into_iter().chain(enclosing).find(is_part) {
                    self.must_warn.store(true, Ordering::Relaxed);
                    self.part.get_or_init(|| part);
                }
                effect
            }
            // The caller may only write, or the record was written through other layers.
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::PermissionDenied | ErrorKind::Corrupt | ErrorKind::InvalidInput
                ) =>
            {
                Effect::Plain
            }
            Err(_) if self.is_combined => Effect::Plain,
            Err(error) => return Err(error),
        };
        Ok(*self.role.get_or_init(|| role))
    }

    /// Reads the role of the combined store of which this store is a part.
    async fn read_enclosing(&self) -> Result<Option<Membership>> {
        let enclosing = match Membership::read_enclosing(&self.store).await {
            Err(_) if self.is_combined => None,
            read => read?,
        };
        self.restrict_writes(enclosing.as_ref());
        Ok(enclosing)
    }

    /// Lets a role in a migration decide about writes, without an effect on reads.
    fn restrict_writes(&self, membership: Option<&Membership>) {
        if let Some(effect @ (Effect::Old | Effect::Unfilled)) = membership.map(Effect::of) {
            self.enclosing.get_or_init(|| effect);
        }
    }

    /// Returns `true` if a new hot store or primary still lacks values of the lost one, and during
    /// a change of routes.
    async fn is_recovering(&self, membership: &Membership) -> Result<bool> {
        Ok(match membership.role() {
            _ if membership.unfinished_command().is_none() => false,
            Role::Hot => true,
            Role::Home => !self.store.list(UNFINISHED_RESTORE).await?.is_empty(),
            _ => membership.kind() == Some(Kind::Route),
        })
    }

    /// Ends the checks, and returns `true`, if `key` announces a combined store.
    fn ends_checks(&self, key: &Key) -> bool {
        let ends = Announcement::of(key) == Some(Announcement::Composite);
        if ends {
            self.is_ended.store(true, Ordering::Relaxed);
        }
        ends
    }

    /// Returns the guard of the layer `Atomic`, unless a combined store uses this one.
    fn guard(&self) -> Option<&AtomicGuard> {
        self.atomic.as_ref().filter(|_| !self.is_ended.load(Ordering::Relaxed))
    }

    /// Returns the guard if it may refuse `key`.
    fn guard_of(&self, key: &Key) -> Option<&AtomicGuard> {
        self.guard().filter(|guard| !guard.is_known_to_allow(key))
    }

    /// Checks that `key` does not belong to the layer `Atomic`.
    async fn check_access(&self, operation: &'static str, key: &Key) -> Result<()> {
        let Some(guard) = self.guard_of(key) else { return Ok(()) };
        Box::pin(guard.check(key)).await.map_err(|error| self.error_of_call(&error, operation, key))
    }

    /// Returns the result of `read` if [`check_access`](Self::check_access) succeeds.
    async fn read<T>(&self, operation: &'static str, key: &Key, read: BoxFuture<'_, Result<T>>) -> Result<T> {
        if let Some(guard) = self.guard() {
            guard.notice_read(key);
        }
        // A combined store would wait for a silent underlying store here.
        if self.role.get().is_none() && !self.is_combined && key.as_str().ends_with(CHECK_RESULT) {
            // This saves the next write a round trip. That write reports a failure of the role.
            return Box::pin(join(read, self.role())).await.0;
        }
        if self.guard_of(key).is_none() {
            return read.await;
        }
        // At the same time, so that the first read takes no longer than others.
        let (result, access) = Box::pin(join(read, self.check_access(operation, key))).await;
        result.and_then(|value| access.map(|()| value))
    }

    /// Checks that `operation` may change `key`.
    ///
    /// `relies_on_absence` is set if the operation would start a missing key again, as a counter.
    async fn check_write(&self, operation: &'static str, key: &Key, relies_on_absence: bool) -> Result<()> {
        // These records end a role, or move an inner store away.
        if key.starts_with(FOLDER) || self.is_outer && InternalFolder::Leasehold.contains(key) {
            return Ok(());
        }
        let (role, access) = match self.guard_of(key) {
            None => (self.role().await, Ok(())),
            Some(_) => Box::pin(join(self.role(), self.check_access(operation, key))).await,
        };
        let enclosing = self.enclosing.get().copied().filter(|_| !self.is_ended.load(Ordering::Relaxed));
        let error = match role.map(|role| enclosing.unwrap_or(role)) {
            Ok(Effect::Old) => Error::invalid_input(
                "the store is the old store of a migration or of a change of routes, and accepts no writes; use the \
                 new store, or see `leasehold migrate --help` for --release",
            ),
            Ok(Effect::Unfilled) if relies_on_absence || InternalFolder::is_coordination(key) => {
                Error::invalid_input(
                    "the store is the new store of a migration, and this write could hide a value, a lock or a log of the \
                 old one; use the stack file that has both until `leasehold migrate` has copied all values",
                )
            }
            Ok(Effect::Recovering) if relies_on_absence || InternalFolder::is_coordination(key) => {
                Error::invalid_input(
                    "a recovery into the store, or a change of its routes, has not ended, so this write could repeat an \
                     id or hide a value; wait for its command, or run it again",
                )
            }
            Ok(_) if self.part_with_record(key).is_some_and(|it| matches!(it.role(), Role::Replica(_))) => {
                Error::invalid_input(
                    "the store is a replica, whose primary has the same locks, ids and logs; use the stack file of \
                     the mirror",
                )
            }
            Ok(_) if relies_on_absence && self.may_be_elsewhere(key) => Error::invalid_input(
                "the store is part of a route or of partitions, and another part can have this key; use their stack file",
            ),
            Ok(_) => {
                if !self.is_ended.load(Ordering::Relaxed)
                    && !key.contains(CHECK_FOLDER)
                    && self.must_warn.swap(false, Ordering::Relaxed)
                    && let Some(part) = self.part.get()
                {
                    tracing::warn!(
                        "{} is {part}, whose programs may not see this write, or may acquire the same locks and \
                         ids; use their stack file",
                        self.inner
                    );
                }
                return access;
            }
            Err(error) => error,
        };
        Err(self.error_of_call(&error, operation, key))
    }

    /// Returns `true` if a new `key` could be a second lock, sequence or log of the same name.
    fn may_be_elsewhere(&self, key: &Key) -> bool {
        self.part_with_record(key)
            .is_some_and(|part| part.kind() == Some(Kind::Partitions) || part.routes_elsewhere(key))
    }

    /// Returns the role of a store that is used alone, if `key` is a lock, a sequence or a log.
    fn part_with_record(&self, key: &Key) -> Option<&Membership> {
        let is_record = || InternalFolder::is_coordination(key) && !key.contains(CHECK_FOLDER);
        self.part.get().filter(|_| !self.is_ended.load(Ordering::Relaxed) && is_record())
    }

    /// Names the caller's own call in the error of a check, because it knows nothing about records.
    fn error_of_call(&self, error: &Error, operation: &'static str, key: &Key) -> Error {
        let renamed = Error::new(error.kind(), error.message()).retryable(error.is_retryable());
        let causes = std::iter::successors(std::error::Error::source(error), |cause| cause.source());
        let causes: Vec<_> = causes.map(ToString::to_string).collect();
        let renamed = if causes.is_empty() { renamed } else { renamed.with_source(causes.join(": ")) };
        renamed.with_context(operation, key).with_store(&self.inner)
    }

    /// Returns the meaning of a stored value. `content` is the value, if the caller has read it.
    async fn interpret(&self, key: &Key, metadata: &Metadata, content: Option<&[u8]>) -> Result<Stored> {
        if metadata.size != MARK_BYTES || content.is_some_and(|content| !is_mark_content(content)) {
            return Ok(Stored::Value);
        }
        let role = self.role().await?;
        if role == Effect::Plain {
            return Ok(Stored::Value);
        }
        let names = || {
            metadata
                .attributes
                .iter()
                .map(|(name, _)| name)
                .filter(|name| name.starts_with(Attributes::RESERVED_PREFIX))
        };
        let has =
            |searched| names().any(|name| name.trim_start_matches(Attributes::RESERVED_PREFIX) == searched);
        Ok(if has("tombstone") {
            Stored::Tombstone
        } else if has("cold") {
            Stored::Mark
        } else if names().next().is_some() || content.is_none() && !self.has_content_of_mark(key).await? {
            Stored::Value
        } else if matches!(role, Effect::Hot | Effect::Recovering) {
            // A clone of the files has lost the attributes.
            Stored::Mark
        } else {
            Stored::Tombstone
        })
    }

    async fn has_content_of_mark(&self, key: &Key) -> Result<bool> {
        match self.inner.get(key, GetOptions::default()).await?.found() {
            Some(object) if object.metadata.size == MARK_BYTES => Ok(is_mark_content(&object.bytes().await?)),
            _ => Ok(false),
        }
    }
}

/// The meaning of a value in an underlying store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stored {
    Value,
    /// The value is in a cold store.
    Mark,
    /// The key was deleted.
    Tombstone,
}
