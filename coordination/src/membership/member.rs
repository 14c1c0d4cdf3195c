//! A node that takes part in a cluster: joining, heartbeats, leaving.

use std::{
    fmt,
    future::IntoFuture,
    sync::{Arc, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use leasehold_core::{Error, ErrorKind, Result, Routine, Store};
use tokio::sync::watch;

use super::{
    client::Members,
    metadata::{NodeMetadata, Role},
    record::{MemberRecord, delete_member, heartbeat_key, member_record, new_heartbeat},
};
use crate::{
    Node, Ttl,
    call::{CALL_WITHIN, RETRY_FOR, retry_transient, write_with_timeout},
    cas_record::{CasRecord, Transition},
    lease::renewal::RenewalThread,
};

/// A request to join a cluster, created by [`Members::join`]. Await it to get the [`Member`].
///
/// A node that joined earlier under the same name is replaced. A name stands for one machine, so a
/// restarted process does not have to wait.
///
/// # Errors
/// Returns the same errors as [`Leases::connect`](crate::Leases::connect).
///
/// # Cancel safety
/// If it is cancelled, the node may have joined without sending heartbeats. Other nodes then treat
/// it as dead after its time to live.
///
/// # Cost
/// Two puts and one read, in addition to the check of the store.
#[must_use = "the node does not join unless this is awaited"]
#[derive(Debug)]
pub struct Join {
    store: Store,
    node: Node,
    role: Role,
    metadata: NodeMetadata,
    ttl: Ttl,
    renewal_thread: Arc<RenewalThread>,
    members: Option<Members>,
}

impl Join {
    pub(super) fn new(store: Store, node: Node) -> Self {
        let ttl = Ttl::new(Duration::from_secs(30)).unwrap_or_default();
        let renewal_thread = RenewalThread::new(&store);
        Self {
            store,
            node,
            role: Role::default(),
            metadata: NodeMetadata::default(),
            ttl,
            renewal_thread,
            members: None,
        }
    }

    /// Sets the role. The default is [`Role::Follower`].
    pub fn role(mut self, role: Role) -> Self {
        self.role = role;
        self
    }

    /// Sets the metadata that other nodes can read.
    pub fn metadata(mut self, metadata: NodeMetadata) -> Self {
        self.metadata = metadata;
        self
    }

    /// Sets the time without a heartbeat after which other nodes treat this node as dead.
    ///
    /// The default is 30 s. The node sends at least three heartbeats in this time.
    pub fn ttl(mut self, ttl: Ttl) -> Self {
        self.ttl = ttl;
        self
    }

    /// Uses a client that is connected already, with what it has observed.
    pub(crate) fn members(mut self, members: Members) -> Self {
        self.members = Some(members);
        self
    }

    /// Sends the heartbeats from an existing thread.
    pub(crate) fn renewal_thread(mut self, thread: &Arc<RenewalThread>) -> Self {
        self.renewal_thread = thread.clone();
        self
    }
}

impl IntoFuture for Join {
    type Output = Result<Member>;
    type IntoFuture = BoxFuture<'static, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let Self { store, node, role, metadata, ttl, renewal_thread, members } = self;
            let members = match members {
                Some(members) => members,
                None => Members::connect(store.clone()).await?,
            };
            let record = member_record(&store, node.name())?;
            let ttl_ms = u64::try_from(ttl.get().as_millis()).unwrap_or(u64::MAX);
            let incarnation = node.incarnation().to_owned();
            let content = MemberRecord { incarnation, role, draining: false, ttl_ms, metadata };
            record
                .change(|stored| {
                    content.clone_into(stored);
                    Ok(Transition::Write(()))
                })
                .await?;
            let status = watch::Sender::new(MemberStatus { draining: false, is_idle: false, left: None });
            let inner = Arc::new(MemberInner { node, ttl, record, members, status, renewal_thread });
            retry_transient(store.environment(), || inner.send_heartbeat()).await?;
            let heartbeats = run_heartbeats(Arc::downgrade(&inner), inner.status.subscribe());
            inner.renewal_thread.spawn(Box::pin(heartbeats))?;
            Ok(Member { inner })
        })
    }
}

/// A node that takes part in a cluster. It sends heartbeats until it leaves or is dropped.
///
/// If it is dropped without [`leave`](Member::leave), other nodes treat it as dead after its time
/// to live.
pub struct Member {
    inner: Arc<MemberInner>,
}

/// The reason why a node no longer takes part in a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeaveReason {
    /// The node left, or the [`Member`] was dropped.
    Left,
    /// Another process joined under the same name.
    Replaced,
    /// The record of the node was deleted with [`Members::remove`].
    Removed,
}

impl fmt::Display for LeaveReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Left => "it left",
            Self::Replaced => "another start of it joined under the same name",
            Self::Removed => "its record was removed",
        })
    }
}

impl Member {
    /// Returns the name and the incarnation of the node.
    pub fn node(&self) -> &Node {
        &self.inner.node
    }

    /// Returns the time without a heartbeat after which other nodes treat this node as dead.
    pub fn ttl(&self) -> Ttl {
        self.inner.ttl
    }

    /// Returns a client that lists the members of the cluster.
    pub fn members(&self) -> &Members {
        &self.inner.members
    }

    /// Returns whether the node was asked to release its work, with [`Members::drain`].
    ///
    /// The request arrives within a third of the time to live.
    pub fn is_draining(&self) -> bool {
        self.inner.status.borrow().draining
    }

    /// Waits until the node is asked to release its work.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    pub async fn drained(&self) {
        let mut status = self.inner.status.subscribe();
        // It cannot fail: `self` keeps the sender.
        let _ = status.wait_for(|status| status.draining).await;
    }

    /// Sets whether the node sends only four heartbeats in three times to live.
    ///
    /// A short delay can then make it seem dead. That suits a node which has no work to lose.
    pub(crate) fn set_idle(&self, is_idle: bool) {
        self.inner
            .status
            .send_if_modified(|status| std::mem::replace(&mut status.is_idle, is_idle) != is_idle);
    }

    /// Returns whether the node no longer takes part. Logs the reason if it did not leave itself.
    pub(crate) fn has_left(&self) -> bool {
        let left = self.inner.status.borrow().left.clone();
        if let Some(reason) = left.as_ref().filter(|reason| **reason != LeaveReason::Left) {
            tracing::warn!(node = self.node().name(), %reason, "the node no longer takes part in the cluster");
        }
        left.is_some()
    }

    /// Waits until the node no longer takes part, and returns the reason.
    ///
    /// The node then sends no more heartbeats. It notices a deleted or replaced record within a
    /// third of its time to live.
    ///
    /// # Cancel safety
    /// The call can be cancelled and repeated at any time.
    pub async fn left(&self) -> LeaveReason {
        let mut status = self.inner.status.subscribe();
        match status.wait_for(|status| status.left.is_some()).await {
            Ok(status) => status.left.clone().unwrap_or(LeaveReason::Left),
            Err(_) => LeaveReason::Left,
        }
    }

    /// Changes the role of the node.
    ///
    /// # Errors
    /// - [`Fenced`](ErrorKind::Fenced) if the node no longer takes part.
    /// - The store's error if it is permanent or lasts longer than 10 s.
    ///
    /// # Cost
    /// One conditional put.
    pub async fn set_role(&self, role: Role) -> Result<()> {
        self.inner.update_record(|record| record.role = role).await
    }

    /// Replaces the metadata of the node.
    ///
    /// # Errors
    /// Returns the same errors as [`set_role`](Member::set_role).
    ///
    /// # Cost
    /// One conditional put.
    pub async fn set_metadata(&self, metadata: NodeMetadata) -> Result<()> {
        self.inner.update_record(|record| metadata.clone_into(&mut record.metadata)).await
    }

    /// Leaves the cluster. Other nodes see it with their next read.
    ///
    /// # Errors
    /// - [`Fenced`](ErrorKind::Fenced) if the node no longer took part.
    /// - The store's error, after at most 10 s. Other nodes then treat the node as dead after its
    ///   time to live.
    ///
    /// # Cancel safety
    /// If it is cancelled, the node sends no more heartbeats, but may remain listed as dead.
    ///
    /// # Cost
    /// One conditional put and two deletes.
    pub async fn leave(self) -> Result<()> {
        let inner = &self.inner;
        // Stop the heartbeats first: one that is sent after the deletes would create the key again.
        inner.set_left(LeaveReason::Left);
        let store = inner.members.store();
        let leave = async {
            // This write fails if another process has replaced the node. Its record must not be
            // deleted.
            inner.update_record(|record| record.draining = true).await?;
            delete_member(store, inner.node.name()).await
        };
        // During an outage, the retries would outlast the time that a process has to stop.
        write_with_timeout(&*store.environment().clock, RETRY_FOR, Box::pin(leave)).await
    }
}

impl fmt::Debug for Member {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Member({} in {})", self.inner.node, self.inner.members.store())
    }
}

struct MemberInner {
    node: Node,
    ttl: Ttl,
    record: CasRecord<MemberRecord>,
    members: Members,
    status: watch::Sender<MemberStatus>,
    renewal_thread: Arc<RenewalThread>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct MemberStatus {
    draining: bool,
    is_idle: bool,
    /// `None` while the node takes part.
    left: Option<LeaveReason>,
}

impl MemberInner {
    async fn send_heartbeat(&self) -> Result<()> {
        let store = self.members.store();
        let heartbeat = new_heartbeat(store.environment());
        // The put is unconditional: a late heartbeat does no harm, and a lost one is followed by
        // the next.
        let timeout = CALL_WITHIN.min(self.ttl.renewal());
        let put = store.put(heartbeat_key(self.node.name())?, heartbeat).into_future();
        write_with_timeout(&*store.environment().clock, timeout, put).await.map(drop)
    }

    /// Changes the record of this node, and fails if it belongs to another process or was deleted.
    async fn update_record(&self, mut update: impl FnMut(&mut MemberRecord) + Send) -> Result<()> {
        self.record
            .change(|record| {
                if record.incarnation != self.node.incarnation() {
                    let message = format!("{} is no longer a member: {}", self.node, leave_reason(record));
                    return Err(Error::new(ErrorKind::Fenced, message));
                }
                update(record);
                Ok(Transition::Write(()))
            })
            .await
    }

    /// Sets the reason, unless there is one already.
    fn set_left(&self, reason: LeaveReason) {
        self.status.send_if_modified(|status| {
            let is_member = status.left.is_none();
            if is_member {
                status.left = Some(reason);
            }
            is_member
        });
    }

    /// Sends a heartbeat and reads the record, to learn whether the node was drained or replaced.
    ///
    /// Returns the time until the next heartbeat.
    async fn heartbeat(&self) -> Duration {
        // Errors need no handling: the next heartbeat follows, and other nodes notice missing ones.
        let is_sent = self.status.borrow().left.is_none() && self.send_heartbeat().await.is_ok();
        if is_sent {
            self.read_status().await;
        }
        let environment = self.members.store().environment();
        match (self.status.borrow().is_idle, is_sent) {
            (true, true) => self.ttl.get() * 3 / 4,
            (true, false) => environment.jitter(self.ttl.poll()),
            (false, _) => environment.jitter(self.ttl.renewal()),
        }
    }

    async fn read_status(&self) {
        let Ok(record) = self.record.read().await else { return };
        if record.incarnation != self.node.incarnation() {
            return self.set_left(leave_reason(&record));
        }
        self.status.send_if_modified(|status| {
            let has_changed = status.draining != record.draining;
            status.draining = record.draining;
            has_changed
        });
    }
}

/// Returns why a node is no longer a member, from the record that is stored under its name.
fn leave_reason(found: &MemberRecord) -> LeaveReason {
    if found.exists() { LeaveReason::Replaced } else { LeaveReason::Removed }
}

/// Sends heartbeats until the member leaves or is dropped.
async fn run_heartbeats(member: Weak<MemberInner>, mut status: watch::Receiver<MemberStatus>) {
    let mut pause = None;
    loop {
        let sleep = {
            let Some(member) = member.upgrade() else { return };
            let environment = member.members.store().environment();
            environment.clock.sleep(pause.unwrap_or_else(|| environment.jitter(member.ttl.renewal())))
        };
        tokio::select! {
            biased;
            left = status.wait_for(|status| status.left.is_some()) => {
                drop(left);
                return;
            }
            () = sleep => {}
        }
        let Some(member) = member.upgrade() else { return };
        pause = Some(Routine::mark(Some(Routine::Renewal(member.ttl.get())), member.heartbeat()).await);
    }
}
