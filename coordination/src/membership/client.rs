//! The `Members` client, which lists the cluster members and waits for changes.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use futures_util::{StreamExt, TryStreamExt, future::join_all, stream};
use leasehold_core::{Error, Prefix, Result, Store, WatchScope, async_trait};
use parking_lot::Mutex;
use tracing::{debug, warn};

use super::{
    member::Join,
    metadata::{NodeMetadata, Role},
    record::{MemberRecord, PREFIX, delete_member, member_record, read_confirmed_silence, read_heartbeat},
    roster::{ListedMember, Listing, MemberChange, Roster},
    view::{MemberState, MemberView, Membership, MembershipView},
};
use crate::{
    Node, NodeName, Wait,
    call::{MAX_CONCURRENT_READS, listed, retry_transient},
    cas_record::Transition,
    node::check_node,
    outdated, preflight,
    watch::{ChangeWaiter, DeadlineWaiter},
};

/// Maximum number of nodes in a cluster. [`Members::list`] fails if there are more.
const MAX_NODES: usize = 10_000;

/// The number of reads that cost as much as one list request on S3.
const READS_PER_LIST: usize = 12;

/// The members of a cluster, stored in one [`Store`].
///
/// Cloning is cheap. All clones share what was observed so far.
///
/// # Examples
/// ```
/// # use leasehold_coordination::{Node, membership::{Members, NodeMetadata, Role}};
/// # #[tokio::main(flavor = "current_thread")] async fn main() -> leasehold_core::Result<()> {
/// # let store = leasehold_core::Store::new(leasehold_memory::Memory::new());
/// let member = Members::join(store.clone(), Node::new("node-1")?)
///     .role(Role::Follower)
///     .metadata(NodeMetadata::default().address("10.0.0.7:8080").zone("a"))
///     .await?;
/// let view = Members::observe(store).await?.list().await?;
/// assert_eq!(view.members[0].node.name(), "node-1");
/// member.leave().await
/// # }
/// ```
#[derive(Clone)]
pub struct Members {
    store: Store,
    check: preflight::StoreCheck,
    /// Whether the clock of the store shows when a node has sent its last heartbeat before the
    /// first list. That clock can be set, so nodes that assign work use it only on request.
    uses_store_clock: bool,
    /// Whether the time in a heartbeat must confirm its age.
    verifies_ages: bool,
    /// Whether `roster` contains ages that the store has reported.
    has_used_ages: Arc<AtomicBool>,
    /// Whether this client removes dead nodes. It then lists only the first ones of too many.
    removes_dead: bool,
    roster: Arc<Mutex<Roster>>,
}

impl Members {
    /// Adds `node` to the cluster. Await the returned [`Join`] to get the
    /// [`Member`](super::Member).
    pub fn join(store: Store, node: Node) -> Join {
        Join::new(store, node)
    }

    /// Observes the cluster without joining it.
    ///
    /// Checks first whether the store supports coordination, as
    /// [`Leases::connect`](crate::Leases::connect) does.
    ///
    /// # Errors
    /// Returns the same errors as [`Leases::connect`](crate::Leases::connect).
    pub async fn observe(store: Store) -> Result<Self> {
        let check = preflight::StoreCheck::for_reads(&store).await?;
        Ok(Self { uses_store_clock: true, ..Self::new(store, check) })
    }

    /// Connects a node that joins the cluster.
    pub(crate) async fn connect(store: Store) -> Result<Self> {
        let check = preflight::StoreCheck::default();
        check.for_writes(&store).await?;
        Ok(Self::new(store, check))
    }

    fn new(store: Store, check: preflight::StoreCheck) -> Self {
        let (has_used_ages, roster) = Default::default();
        Self {
            store,
            check,
            uses_store_clock: false,
            verifies_ages: false,
            has_used_ages,
            removes_dead: false,
            roster,
        }
    }

    /// Returns a client that uses the age of a heartbeat only if the time in it confirms that age.
    ///
    /// Use it before you act on dead nodes. On a server that keeps the time of the first write of a
    /// key, the first [`list`](Self::list) of other observers shows live nodes as dead.
    #[must_use]
    pub fn verify_ages(self) -> Self {
        if self.verifies_ages {
            return self;
        }
        // Earlier lists of this client may have used wrong ages.
        let roster = if self.has_used_ages.load(Ordering::Relaxed) { Arc::default() } else { self.roster };
        Self { verifies_ages: true, has_used_ages: Arc::default(), roster, ..self }
    }

    /// Returns a client that finds and removes dead nodes, also if they exceed the limit.
    pub(crate) fn removing_dead(self) -> Self {
        Self { uses_store_clock: true, removes_dead: true, ..self.verify_ages() }
    }

    /// Returns all nodes that joined and did not leave.
    ///
    /// The first call finds dead nodes only if the store reports the [age] of its values.
    /// Otherwise, this observer must first measure the time between heartbeats. The members of a
    /// cluster always do that.
    ///
    /// [age]: leasehold_core::Metadata::age
    ///
    /// # Errors
    /// - [`Corrupt`](leasehold_core::ErrorKind::Corrupt) if a record cannot be parsed.
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if a record has another format,
    ///   or if there are more than 10,000 nodes.
    /// - The store's error if it is permanent or lasts longer than 10 s.
    ///
    /// # Cost
    /// One list request, and one read for each record that changed since the last call. The first
    /// call needs two reads for each node.
    pub async fn list(&self) -> Result<MembershipView> {
        let environment = self.store.environment();
        let listing = retry_transient(environment, || self.list_records()).await?;
        let changed = self.roster.lock().changed_records(&listing);
        let records = stream::iter(changed)
            .map(|name| async move { Ok((member_record(&self.store, &name)?.read().await?, name)) })
            .buffer_unordered(MAX_CONCURRENT_READS)
            // A node can leave between the list request and the read.
            .try_filter_map(|(record, name)| async move {
                Ok::<_, Error>(record.exists().then_some((name, record)))
            })
            .try_collect::<BTreeMap<_, _>>()
            .await?;
        let silences = self.silences(&records).await;
        let now = environment.clock.monotonic();
        let mut roster = self.roster.lock();
        for (node, change) in roster.update(listing, records, &silences, now) {
            match change {
                MemberChange::StateChanged(MemberState::Dead) => {
                    warn!(node, "member suspected: no heartbeat for its time to live")
                }
                MemberChange::StateChanged(state) => {
                    debug!(node, state = state.name(), "member changed its state")
                }
                MemberChange::Joined => debug!(node, "member joined"),
                MemberChange::Left => debug!(node, "member left"),
            }
        }
        Ok(MembershipView { generation: roster.generation, members: roster.members(now) })
    }

    /// Waits until the members, their states or their metadata differ from the view with this
    /// generation.
    ///
    /// Returns `None` if nothing changed within `wait`. `generation` must come from a view of this
    /// observer or of one of its clones.
    ///
    /// # Errors
    /// Returns the same errors as [`list`](Members::list). Transient errors are retried until the
    /// time limit.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time; no change is lost. Each call starts with
    /// a [`list`](Members::list), so a deadline must be longer than that.
    ///
    /// # Cost
    /// One [`list`](Members::list) at least three times in the shortest time to live of all
    /// members, and one for each change that the store reports.
    pub async fn changed(&self, generation: u64, wait: Wait) -> Result<Option<MembershipView>> {
        let mut changes = DeadlineWaiter::of_prefix(&self.store, &format!("{PREFIX}/nodes/"), wait)?;
        loop {
            let view = changes.retry(|| self.list()).await?;
            if view.generation != generation {
                return Ok(Some(view));
            }
            let heartbeat_interval = view.members.iter().map(|member| member.ttl.renewal()).min();
            let interval = heartbeat_interval.unwrap_or(Duration::from_secs(10));
            if !changes.pause(self.until_next_expiry(interval)).await {
                return Ok(None);
            }
        }
    }

    /// Records whether a call to `node` succeeded, for its
    /// [`unreliability`](super::MemberView::unreliability).
    pub fn report(&self, node: &NodeName, answered: bool) {
        let now = self.store.environment().clock.monotonic();
        self.roster.lock().record_call(node.as_str(), answered, now);
    }

    /// Asks a node to release its work, or withdraws that request.
    ///
    /// The request stays in effect until the node leaves or restarts. Returns `false` if the node
    /// does not exist.
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `node` is not a valid name.
    /// - The store's error if it is permanent or lasts longer than 10 s.
    ///
    /// # Cost
    /// One read and one conditional put.
    pub async fn drain(&self, node: impl AsRef<str> + Send, draining: bool) -> Result<bool> {
        let node = node.as_ref();
        check_node(node)?;
        self.check.for_writes(&self.store).await?;
        member_record(&self.store, node)?
            .change(|record| {
                if !record.exists() {
                    return Ok(Transition::Keep(false));
                }
                if record.draining == draining {
                    return Ok(Transition::Keep(true));
                }
                record.draining = draining;
                Ok(Transition::Write(true))
            })
            .await
    }

    /// Deletes the record of a dead node.
    ///
    /// If the node is alive, it stops taking part and reports [`LeaveReason::Removed`].
    ///
    /// # Errors
    /// - [`InvalidInput`](leasehold_core::ErrorKind::InvalidInput) if `node` is not a valid name.
    /// - The store's error if it is permanent or lasts longer than 10 s.
    ///
    /// # Cost
    /// Two deletes.
    ///
    /// [`LeaveReason::Removed`]: super::LeaveReason::Removed
    pub async fn remove(&self, node: impl AsRef<str> + Send) -> Result<()> {
        let node = node.as_ref();
        check_node(node)?;
        delete_member(&self.store, node).await
    }

    /// Turns the record of a dead node into that of an observer without metadata. If the node was
    /// only paused, it stops taking part.
    ///
    /// Unlike [`remove`](Self::remove), this does not affect a later start of the node.
    pub(crate) async fn retire(&self, node: &Node) -> Result<()> {
        let incarnation = self.store.environment().random_id();
        member_record(&self.store, node.name())?
            .change(|record| {
                if record.incarnation != node.incarnation() {
                    return Ok(Transition::Keep(()));
                }
                record.incarnation.clone_from(&incarnation);
                (record.role, record.metadata) = (Role::Observer, NodeMetadata::default());
                Ok(Transition::Write(()))
            })
            .await
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    /// Returns the members of the last list, if their heartbeats show that they are still alive.
    ///
    /// It finds no new member and no changed record. `own` is the running node, which needs no
    /// read. Returns `None` if a list is necessary, or cheaper.
    pub(crate) async fn confirm(&self, own: &Node) -> Option<MembershipView> {
        let clock = &self.store.environment().clock;
        let known = self.roster.lock().members(clock.monotonic());
        if known.len() > READS_PER_LIST {
            return None;
        }
        let others: Vec<_> = known.iter().filter(|it| it.node != *own).map(|it| it.node.name()).collect();
        let reads: Vec<_> = others.iter().map(|name| read_heartbeat(&self.store, name)).collect();
        let heartbeats = join_all(reads).await;
        let (mut roster, now) = (self.roster.lock(), clock.monotonic());
        roster.record_heartbeat(own.name(), None, now);
        for (name, heartbeat) in others.into_iter().zip(heartbeats) {
            roster.record_heartbeat(name, Some(heartbeat.ok()??.version), now);
        }
        let members = roster.members(now);
        let is_alive = |it: &MemberView| it.state != MemberState::Dead && it.silent < it.ttl.takeover_delay();
        members.iter().all(is_alive).then_some(MembershipView { generation: roster.generation, members })
    }

    /// Returns the result of the last list, and its monotonic time. This sends no request.
    pub(crate) fn last_view(&self) -> (MembershipView, Duration) {
        let roster = self.roster.lock();
        let members = roster.members(roster.listed_at);
        (MembershipView { generation: roster.generation, members }, roster.listed_at)
    }

    /// Returns `true` if `node` has joined or sent a heartbeat since the first list of this client.
    pub(crate) fn has_heard_from(&self, node: &Node) -> bool {
        self.roster.lock().has_heard_from(node.name())
    }

    /// Returns a waiter for changes of the records. Heartbeats do not wake it.
    pub(crate) fn change_waiter(&self) -> ChangeWaiter {
        let records = Prefix::new(format!("{PREFIX}/nodes/")).expect("the prefix is a valid constant");
        ChangeWaiter::new(self.store.clone(), WatchScope::Prefix(records)).eager()
    }

    /// Returns the time until the next node is dead without a further heartbeat, at most `limit`.
    pub(crate) fn until_next_expiry(&self, limit: Duration) -> Duration {
        let Some(expiry) = self.roster.lock().next_expiry() else { return limit };
        let remaining = expiry.saturating_sub(self.store.environment().clock.monotonic());
        limit.min(remaining.max(Duration::from_millis(10)))
    }

    /// Returns the age of the last heartbeat of each new node, if it is known.
    async fn silences(&self, records: &BTreeMap<String, MemberRecord>) -> BTreeMap<String, Duration> {
        if !self.uses_store_clock {
            return BTreeMap::new();
        }
        let new: Vec<_> = records.keys().filter(|name| !self.roster.lock().contains(name)).cloned().collect();
        let read = |name: String| async move {
            // Without the age, the time until the next heartbeat is measured.
            let age = match self.verifies_ages {
                true => read_confirmed_silence(&self.store, &name).await.ok()?,
                false => read_heartbeat(&self.store, &name).await.ok()??.age,
            };
            Some((name, age?))
        };
        let silences: BTreeMap<String, Duration> = stream::iter(new)
            .map(read)
            .buffer_unordered(MAX_CONCURRENT_READS)
            .filter_map(std::future::ready)
            .collect()
            .await;
        self.has_used_ages.fetch_or(!silences.is_empty(), Ordering::Relaxed);
        silences
    }

    async fn list_records(&self) -> Result<Listing> {
        let prefix = format!("{PREFIX}/");
        let mut entries = listed(&self.store, &prefix);
        let (mut listing, mut heartbeats) = (Listing::new(), HashMap::new());
        let mut first_skipped = None::<String>;
        while let Some(entry) = entries.try_next().await? {
            if entry.key.as_str().starts_with(outdated::MEMBERS) {
                return Err(outdated::error().with_context("list", &entry.key).with_store(&self.store));
            }
            let version = entry.metadata.version;
            let path = entry.key.as_str().strip_prefix(&prefix).unwrap_or_default();
            match path.split_once('/') {
                Some(("heartbeats", name)) if self.removes_dead && heartbeats.len() == MAX_NODES => {
                    first_skipped.get_or_insert_with(|| name.to_owned());
                }
                // A node whose heartbeat was skipped would seem dead.
                Some(("nodes", name)) if first_skipped.as_deref().is_some_and(|first| name >= first) => break,
                Some(("nodes", _)) if self.removes_dead && listing.len() == MAX_NODES => break,
                // Lists are in byte order, so all of `heartbeats/` comes before `nodes/`.
                Some(("heartbeats", name)) => drop(heartbeats.insert(name.to_owned(), version)),
                Some(("nodes", name)) if !name.contains('/') => {
                    let heartbeat = heartbeats.remove(name);
                    listing.insert(name.to_owned(), ListedMember { record: version, heartbeat });
                }
                _ => {}
            }
            if listing.len().max(heartbeats.len()) > MAX_NODES {
                let message = format!("the cluster has more than {MAX_NODES} nodes; remove dead nodes");
                return Err(Error::invalid_input(message).with_operation("list").with_store(&self.store));
            }
        }
        Ok(listing)
    }
}

#[async_trait]
impl Membership for Members {
    async fn list(&self) -> Result<MembershipView> {
        Self::list(self).await
    }

    async fn changed(&self, generation: u64, wait: Wait) -> Result<Option<MembershipView>> {
        Self::changed(self, generation, wait).await
    }

    fn report(&self, node: &NodeName, answered: bool) {
        Self::report(self, node, answered);
    }
}

impl fmt::Debug for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Members({})", self.store)
    }
}
