//! The role that a store has in a combined store, for programs that open it alone.
//!
//! These checks are not in `leasehold-composites`, because programs that are built without that
//! crate open underlying stores, too.

mod adapter;

use std::sync::{
    Arc, OnceLock,
    atomic::{AtomicBool, Ordering},
};

use futures_util::future::{join, join3};
use leasehold_core::{
    Attributes, BoxFuture, Error, ErrorKind, GetOptions, GetResult, Key, Metadata, Prefix, Result,
    StorageAdapter, Store,
    safety::{
        Announcement, FOLDER, InternalFolder, Kind, Membership, PLACEHOLDER_BYTES, Phase, Role,
        UNFINISHED_RESTORE, is_placeholder_content,
    },
};
use leasehold_formats::atomic;

use super::{
    FrameGuard,
    atomic_guard::AtomicGuard,
    checks::{check_start, error_of_call},
};
use adapter::RoleAdapter;

/// The record that the check of a store for leases reads before it writes.
const CHECK_RESULT: &str = "_locks/.preflight/result-1";
/// The folder in which that check writes.
pub(super) const CHECK_FOLDER: &str = "_locks/.preflight/";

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
            _ if membership.has_placeholders() => Self::WithTombstones,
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
    /// The guard below these checks. Its record is read beside the role.
    frames: Option<Arc<FrameGuard>>,
}

impl RoleChecks {
    pub(crate) fn new(is_combined: bool, frames: Arc<FrameGuard>) -> Self {
        Self { is_ended: Arc::default(), is_combined, is_outer: false, frames: Some(frames) }
    }

    /// Returns checks for the store around a namespace. They only refuse what a migration forbids.
    #[cfg(any(feature = "stack", feature = "remote"))]
    pub(crate) fn of_outer_store(is_combined: bool) -> Self {
        Self { is_ended: Arc::default(), is_combined, is_outer: true, frames: None }
    }

    /// Adds the checks to `store`.
    pub(crate) fn add_to(&self, store: Store) -> Store {
        let checks = self.clone();
        store.wrap(move |store| checks.add(store, true))
    }

    /// Works like [`add_to`](Self::add_to), but refuses only the values of the layer `Atomic`, and
    /// not its keys. That needs no request.
    #[cfg(any(feature = "stack", feature = "remote"))]
    pub(crate) fn add_above_layers(&self, store: Store) -> Store {
        let checks = self.clone();
        store.wrap(move |store| checks.add(store, false))
    }

    fn add(&self, store: Store, guards_keys: bool) -> Store {
        let member = Member {
            atomic: AtomicGuard::new(store.clone(), self.is_combined),
            guards_keys,
            frames: self.frames.clone(),
            inner: store.adapter().clone(),
            store: store.clone(),
            role: OnceLock::new(),
            enclosing: OnceLock::new(),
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
    /// The record, if this is a replica, or a store of a route or of partitions.
    part: OnceLock<Membership>,
    atomic: AtomicGuard,
    guards_keys: bool,
    frames: Option<Arc<FrameGuard>>,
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
                if membership.kind() == Some(Kind::Route) {
                    self.part.get_or_init(|| membership);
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
            Role::Primary => !self.store.list(UNFINISHED_RESTORE).await?.is_empty(),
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
        (self.guards_keys && !self.is_ended.load(Ordering::Relaxed)).then_some(&self.atomic)
    }

    /// Returns `result`, unless its value has the header of a layer `Atomic` that this handle
    /// lacks.
    async fn without_header(self: &Arc<Self>, key: &Key, result: GetResult) -> Result<GetResult> {
        let has_header = |start: &[u8]| start.starts_with(atomic::MAGIC.as_bytes());
        let may_have_header =
            matches!(&result, GetResult::Found(it) if it.body.as_bytes().is_none_or(|it| has_header(it)));
        if !may_have_header || self.is_outer || self.is_ended.load(Ordering::Relaxed) {
            return Ok(result);
        }
        let (member, key) = (self.clone(), key.clone());
        let check = || async move {
            member.atomic.check_again(&key).await.map_err(|error| member.error_of_call(&error, "get", &key))
        };
        Box::pin(check_start(result, has_header, check)).await
    }

    /// Returns the guard of the other layers if it has yet to read its record.
    fn unread_frames(&self) -> Option<&Arc<FrameGuard>> {
        self.frames.as_ref().filter(|frames| frames.known().is_none())
    }

    /// Reads that record, so that a write waits for it only beside the role. The write reports a
    /// failure.
    async fn read_frames(&self) {
        if let Some(frames) = self.unread_frames() {
            _ = frames.record().await;
        }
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
        self.atomic.notice_read(key);
        // A combined store would wait for a silent underlying store here.
        if self.role.get().is_none() && !self.is_combined && key.as_str().ends_with(CHECK_RESULT) {
            // This saves the next write a round trip. That write reports a failure of the role.
            return Box::pin(join3(read, self.role(), self.read_frames())).await.0;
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
        let (role, access, ()) = match self.guard_of(key).is_some() || self.unread_frames().is_some() {
            false => (self.role().await, Ok(()), ()),
            true => Box::pin(join3(self.role(), self.check_access(operation, key), self.read_frames())).await,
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
            Ok(_) => match self.part.get().filter(|part| !self.may_write_alone(part, key)) {
                Some(part) => Error::invalid_input(format!(
                    "the store is {part}, whose programs would not see this write, or would have the same locks and \
                     ids; use their stack file"
                )),
                None => return access,
            },
            Err(error) => error,
        };
        Err(self.error_of_call(&error, operation, key))
    }

    /// Works like [`check_write`](Self::check_write), but a key that a route or a table of
    /// partitions may hide can be deleted. Their stack file does not reach it. The same holds for
    /// a tombstone in a replica, which keeps some servers from storing the keys below it.
    async fn check_delete(&self, operation: &'static str, key: &Key) -> Result<()> {
        let Err(refusal) = self.check_write(operation, key, false).await else { return Ok(()) };
        let may_hide = |part: &Membership| {
            part.unfinished_command().is_none()
                && (part.kind() == Some(Kind::Partitions) || part.routes_elsewhere(key))
        };
        let is_hidden = match self.part.get().filter(|_| self.enclosing.get().is_none()) {
            Some(part) if may_hide(part) => Box::pin(self.inner.head(key)).await?.is_some(),
            Some(part) if matches!(part.role(), Role::Replica(_)) => {
                Box::pin(self.has_tombstone(key)).await?
            }
            _ => false,
        };
        if is_hidden { self.check_access(operation, key).await } else { Err(refusal) }
    }

    async fn has_tombstone(&self, key: &Key) -> Result<bool> {
        let Some(stored) = self.inner.head(key).await? else { return Ok(false) };
        Ok(matches!(self.interpret(key, &stored, None).await?, Stored::Tombstone))
    }

    /// Returns `true` if a replica, a partition or a store of a route accepts a write of `key`.
    fn may_write_alone(&self, part: &Membership, key: &Key) -> bool {
        // A repository, a block store or a namespace can be older than the route around it.
        let is_own_store = || {
            let namespace = self.frames.as_ref().map_or("", |frames| frames.prefix());
            let is_of_job =
                InternalFolder::Snapshots.contains(key) || InternalFolder::Leasehold.contains(key);
            !namespace.is_empty() && Prefix::new(namespace).is_ok_and(|it| part.has_all_of(&it))
                || is_of_job && part.kind() == Some(Kind::Route) && !part.routes_elsewhere(key)
        };
        // A program that only shows locks tests the store, too.
        self.is_ended.load(Ordering::Relaxed) || key.contains(CHECK_FOLDER) || is_own_store()
    }

    fn error_of_call(&self, error: &Error, operation: &'static str, key: &Key) -> Error {
        error_of_call(error, operation, key).with_store(&self.inner)
    }

    /// Returns the meaning of a stored value. `content` is the value, if the caller has read it.
    async fn interpret(&self, key: &Key, metadata: &Metadata, content: Option<&[u8]>) -> Result<Stored> {
        if !may_be_placeholder(metadata) || content.is_some_and(|content| !is_placeholder_content(content)) {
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
        Ok(if metadata.size == 0 && !has("cold") {
            Stored::Value
        } else if has("tombstone") {
            Stored::Tombstone
        } else if has("cold") {
            Stored::Stub
        } else if names().next().is_some()
            || content.is_none() && !self.has_content_of_placeholder(key).await?
        {
            Stored::Value
        } else if matches!(role, Effect::Hot | Effect::Recovering) {
            // A clone of the files has lost the attributes.
            Stored::Stub
        } else {
            Stored::Tombstone
        })
    }

    async fn has_content_of_placeholder(&self, key: &Key) -> Result<bool> {
        match self.inner.get(key, GetOptions::default()).await?.found() {
            Some(object) if object.metadata.size == PLACEHOLDER_BYTES => {
                Ok(is_placeholder_content(&object.bytes().await?))
            }
            _ => Ok(false),
        }
    }
}

/// Returns `true` for a value that can be a tombstone, a stub, or a stub that has lost its content.
fn may_be_placeholder(metadata: &Metadata) -> bool {
    let is_reserved = |(name, _): (&str, _)| name.starts_with(Attributes::RESERVED_PREFIX);
    metadata.size == PLACEHOLDER_BYTES || metadata.size == 0 && metadata.attributes.iter().any(is_reserved)
}

/// The meaning of a value in an underlying store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stored {
    Value,
    /// The value is in a cold store.
    Stub,
    /// The key was deleted.
    Tombstone,
}
